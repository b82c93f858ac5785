package serve_test

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/interop"
)

// The requests of a transaction with records, at which the checker can hold a copy.
const atAdd, atRecords, atPosition, atEnd = "AddPartitions", "records", "position", "EndTxn"

// What happens to the process of a copy. If it is killed during the outage, the next run starts at once.
const survives, killedInOutage, killedInNext = "survives", "killed in the outage", "killed in its next transaction"

// When another producer begins a transaction in the same partitions. It ends that transaction after the outage.
const alone, olderOther, newerOther = "alone", "older transaction", "newer transaction"

// plan is what happens to one copy in a round.
type plan struct {
	follow          bool
	at, fate, other string
	// delivered sends the held request to the broker although its copy was killed.
	delivered   bool
	otherAborts bool
	records     int // for each partition
	valueBytes  int
}

func (p plan) String() string {
	return fmt.Sprintf("follow=%t,%s,%s,%s", p.follow, p.at, p.fate, p.other)
}

func plansAtCommit() (all []plan) {
	for _, follow := range []bool{false, true} {
		for _, fate := range []string{survives, killedInOutage, killedInNext} {
			for _, other := range []string{alone, olderOther} {
				all = append(all, plan{follow: follow, at: atEnd, fate: fate, other: other, records: 1, valueBytes: 10})
			}
		}
	}
	return all
}

func (c *checker) drawPlans() (all []plan) {
	one := func(of ...string) string { return of[c.random.IntN(len(of))] }
	coin := func() bool { return c.random.IntN(2) == 0 }
	for range c.copies {
		all = append(all, plan{
			follow: coin(), at: one(atAdd, atRecords, atPosition, atEnd, atEnd), fate: one(survives, killedInOutage, killedInNext),
			other: one(alone, olderOther, newerOther), delivered: coin(), otherAborts: coin(), records: 1 + c.random.IntN(40), valueBytes: c.random.IntN(1000),
		})
	}
	return all
}

type topicPartition struct {
	topic  string
	number int32
}

// checkedCopy is one copy, with a source and topics of its own.
type checkedCopy struct {
	name string
	// In the faults, the first topic has one partition with a single replica on each broker. The second has one
	// partition with three replicas.
	topics []string
	source *seglog.Dir
	want   map[topicPartition][]string // the keys of the source's records
	merge  bool
	failed bool // it takes part in no further round

	mu         sync.Mutex
	hasRecords bool // the copy's open transaction has sent records
	hold       *hold
}

// hold keeps one request from the broker.
type hold struct {
	at      string
	reached chan struct{}
	deliver chan bool
}

func newCheckedCopy(t *testing.T, name string) *checkedCopy {
	source, err := seglog.OpenDir(t.TempDir(), seglog.DirOptions{Log: seglog.Options{Sync: seglog.SyncNever}})
	require.NoError(t, err)
	t.Cleanup(func() { source.Close() })
	return &checkedCopy{name: name, topics: []string{name + "-topic-a", name + "-topic-b"}, source: source, want: map[topicPartition][]string{}}
}

func (k *checkedCopy) partitions() []topicPartition {
	return []topicPartition{{k.topics[0], 0}, {k.topics[0], 1}, {k.topics[0], 2}, {k.topics[1], 0}}
}

func (k *checkedCopy) append(t *testing.T, topic string, n int32, records, size int) {
	log, err := k.source.EnsurePartition(topic, n)
	require.NoError(t, err)
	for tp := (topicPartition{topic, n}); records > 0; records-- {
		key := fmt.Sprint(len(k.want[tp]))
		_, err := log.Append([]seglog.Record{{Key: []byte(key), Value: make([]byte, size)}}, nil)
		require.NoError(t, err)
		k.want[tp] = append(k.want[tp], key)
	}
	require.NoError(t, log.Sync())
}

// pass is the filter for the requests of all clients. See interop.LongLink.Filter.
func (k *checkedCopy) pass(request []byte) bool {
	if !bytes.Contains(request[:min(len(request), 100)], []byte("seglog-copy-"+k.name)) {
		return true
	}
	k.mu.Lock()
	var at string
	switch key, toTopic := kmsg.Key(binary.BigEndian.Uint16(request)), bytes.Contains(request, []byte(k.name+"-topic-")); {
	case key == kmsg.AddPartitionsToTxn && toTopic && bytes.Contains(request, []byte(stateTopic)):
		at = atAdd
	case key == kmsg.Produce && !bytes.Contains(request, []byte(stateTopic)):
		at, k.hasRecords = atRecords, true
	case key == kmsg.Produce && k.hasRecords:
		at = atPosition
	case key == kmsg.EndTxn && k.hasRecords:
		at, k.hasRecords = atEnd, false
	case key == kmsg.InitProducerID:
		k.hasRecords = false
	}
	h := k.hold
	if h == nil || h.at != at {
		k.mu.Unlock()
		return true
	}
	k.hold = nil
	k.mu.Unlock()
	close(h.reached)
	return <-h.deliver
}

// holdAt holds the copy's next request of a kind.
func (k *checkedCopy) holdAt(t *testing.T, at string) *hold {
	h := &hold{at, make(chan struct{}), make(chan bool, 1)}
	t.Cleanup(func() { close(h.deliver) })
	k.mu.Lock()
	defer k.mu.Unlock()
	k.hold = h
	return h
}

func (h *hold) isReached() bool {
	select {
	case <-h.reached:
		return true
	default:
		return false
	}
}

func (k *checkedCopy) start(t *testing.T, brokers []string, flags ...string) *interop.Process {
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
	t.Cleanup(cancel)
	args := []string{"copy", k.source.Path(), "kafka://" + strings.Join(brokers, ","), "--name", k.name, fmt.Sprint("--merge=", k.merge)}
	return interop.StartProcess(t, exec.CommandContext(ctx, chosenLogtool(t), append(args, flags...)...))
}

// maxRuns is how many runs in a row may fail in a healthy cluster. A broker that has just started can make one fail.
const maxRuns = 3

// run is the copy's part of a round. It calls `ready` when the fault may begin.
func (k *checkedCopy) run(t *testing.T, brokers []string, p plan, ready func(), o *outage) {
	target, runs := at(t, brokers[0]), 0
	k.merge = k.merge || p.other != alone
	start := func() *interop.Process { return k.start(t, brokers, fmt.Sprint("--follow=", p.follow)) }
	again := func(ended *interop.Process) *interop.Process {
		runs++
		require.LessOrEqual(t, runs, maxRuns, "the copy cannot finish: %s", ended.Output())
		return k.start(t, brokers)
	}
	addRecords := func() {
		for _, tp := range k.partitions() {
			k.append(t, tp.topic, tp.number, p.records, p.valueBytes)
		}
	}
	// reach runs the copy until a request is held.
	reach := func(h *hold, copying *interop.Process) *interop.Process {
		interop.Await(t, "the copy reaches "+h.at, func() bool {
			if copying.Exited() && !h.isReached() {
				copying = again(copying)
			}
			return h.isReached()
		})
		runs = 0
		return copying
	}
	other := k.newOther(target, p)

	if p.other == olderOther {
		other.write()
	}
	addRecords()
	h := k.holdAt(t, p.at)
	copying := reach(h, start())
	if p.other != alone {
		other.write()
	}
	ready()

	<-o.down
	if p.fate == killedInOutage {
		copying.Kill()
		h.deliver <- p.delivered
		copying = start()
	} else {
		h.deliver <- true
	}

	<-o.up
	if p.fate == killedInNext {
		if !p.follow && copying.Wait() == 0 {
			require.Empty(t, k.openTransactions(target, other.id), "the copy has ended with status 0")
			if p.other == alone {
				k.check(target)
			}
		}
		h = k.holdAt(t, atEnd)
		addRecords()
		reach(h, copying).Kill()
		h.deliver <- p.delivered
		copying = k.start(t, brokers)
	} else if p.follow {
		other.end()
		copying.Await("the records are readable without another run", func() bool { return k.problem(target) == "" })
		copying.Stop()
		copying = k.start(t, brokers)
	}
	for copying.Wait() != 0 {
		t.Logf("a run has failed: %s", copying.Output())
		copying = again(copying)
	}
	require.Empty(t, k.openTransactions(target, other.id), "the copy has ended with status 0")
	other.end()
	k.check(target)
}

// otherProducer writes one transaction to all partitions of a copy. Its records have no key.
type otherProducer struct {
	k      *checkedCopy
	target cluster
	client *kgo.Client
	commit kgo.TransactionEndTry
	id     int64 // -1 unless the transaction is open
}

func (k *checkedCopy) newOther(target cluster, p plan) *otherProducer {
	client := target.connect(kgo.TransactionalID("other-"+k.name), kgo.TransactionTimeout(10*time.Minute))
	return &otherProducer{k, target, client, kgo.TransactionEndTry(!p.otherAborts), -1}
}

func (o *otherProducer) write() {
	t := o.target.t
	if o.id < 0 {
		require.NoError(t, o.client.BeginTransaction())
	}
	var records []*kgo.Record
	for _, tp := range o.k.partitions() {
		records = append(records, &kgo.Record{Topic: tp.topic, Partition: tp.number, Value: []byte("other")})
	}
	require.NoError(t, o.client.ProduceSync(limited(t), records...).FirstErr())
	o.id = records[0].ProducerID
}

func (o *otherProducer) end() {
	if o.id < 0 {
		return
	}
	require.NoError(o.target.t, o.client.EndTransaction(limited(o.target.t), o.commit))
	interop.Await(o.target.t, "the other producer's markers arrive", func() bool {
		return len(o.k.openTransactions(o.target, -1)) == len(o.k.openTransactions(o.target, o.id))
	})
	o.id = -1
}

// openTransactions describes the open transactions in the copy's partitions, except those of one producer.
func (k *checkedCopy) openTransactions(target cluster, except int64) []string {
	var partitions kadm.TopicsSet
	for tp := range k.want {
		partitions.Add(tp.topic, tp.number)
	}
	return target.openTransactions(partitions, except)
}

func (c cluster) openTransactions(partitions kadm.TopicsSet, except int64) (open []string) {
	asked := 0
	partitions.Each(func(string, int32) { asked++ })
	interop.Await(c.t, "the leaders describe their producers", func() bool {
		described, err := c.admin.DescribeProducers(limited(c.t), partitions)
		open = nil
		described.EachProducer(func(p kadm.DescribedProducer) {
			if p.CurrentTxnStartOffset >= 0 && p.ProducerID != except {
				open = append(open, fmt.Sprintf("a transaction hangs in %s-%d at offset %d", p.Topic, p.Partition, p.CurrentTxnStartOffset))
			}
		})
		answered := slices.DeleteFunc(described.SortedPartitions(), func(p kadm.DescribedProducersPartition) bool { return p.Err != nil })
		return err == nil && len(answered) == asked
	})
	return open
}

// problem says what is wrong in the target, or returns "". The other producer must have ended its transaction.
func (k *checkedCopy) problem(target cluster) string {
	if open := k.openTransactions(target, -1); len(open) > 0 {
		return open[0]
	}
	for tp, want := range k.want {
		if got := target.committedKeys(tp); !slices.Equal(want, got) {
			return fmt.Sprintf("a read_committed consumer of %s-%d gets %d records, want %d: %.200s", tp.topic, tp.number, len(got), len(want), strings.Join(got, " "))
		}
	}
	return ""
}

func (k *checkedCopy) check(target cluster) {
	require.Empty(target.t, k.problem(target), "the copy has ended with status 0")
}

// committedKeys returns the keys that a read_committed consumer gets from a partition.
func (c cluster) committedKeys(tp topicPartition) (keys []string) {
	var end kadm.ListedOffset
	interop.Await(c.t, "the leader tells the last stable offset", func() (found bool) {
		ends, _ := c.admin.ListCommittedOffsets(limited(c.t), tp.topic)
		end, found = ends.Lookup(tp.topic, tp.number)
		return found && end.Err == nil
	})
	client := c.connect(kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.KeepControlRecords(),
		kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{tp.topic: {tp.number: kgo.NewOffset().AtStart()}}))
	defer client.Close()
	for ctx, next := limited(c.t), int64(0); next < end.Offset; {
		fetches := client.PollFetches(ctx)
		require.NoError(c.t, fetches.Err())
		for _, r := range fetches.Records() {
			if next = r.Offset + 1; !r.Attrs.IsControl() && r.Key != nil {
				keys = append(keys, string(r.Key))
			}
		}
	}
	return keys
}
