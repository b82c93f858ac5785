// Package rewind_test runs the same histories on each kind of directory, and expects the same outcome.
package rewind_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/consumer"
	"github.com/seglog/seglog/embedded"
	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/testkit/simstore"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/internal/vfs/crashfs"
	"github.com/seglog/seglog/offsetslog"
	"github.com/seglog/seglog/share"
	"github.com/seglog/seglog/txn"
)

// The kinds of directory. In the last two, seglog may not raise the leader epoch.
const (
	plain     = "embedded"
	served    = "served"
	shipping  = "shipping"
	brokers   = "broker"
	ownEpochs = "own epochs"
)

const debitPath = "data/debit-0"

var (
	debit  = txn.TopicPartition{Topic: "debit"}
	credit = txn.TopicPartition{Topic: "credit"}
)

// world is a directory with all coordinators, on a simulated disk.
type world struct {
	*testing.T
	kind   string
	disk   *crashfs.FS
	store  *simstore.Store
	client *simstore.Client
	node   *embedded.Node
	shares *share.Coordinator
	resets []string // the truncations that consumers have reported

	wasElsewhere bool // debit was opened where nothing shows that it is a broker's
}

func onEachKind(t *testing.T, test func(*world)) {
	onKinds(t, []string{plain, served, shipping, brokers, ownEpochs}, test)
}

// withoutAStore omits the shipping kind, whose store would restore the lost records. tests/remote covers
// that case.
func withoutAStore(t *testing.T, test func(*world)) {
	onKinds(t, []string{plain, served, brokers, ownEpochs}, test)
}

func onKinds(t *testing.T, kinds []string, test func(*world)) {
	for _, kind := range kinds {
		t.Run(kind, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { test(newWorld(t, kind)) })
		})
	}
}

func newWorld(t *testing.T, kind string) *world {
	w := &world{T: t, kind: kind, disk: crashfs.New(crashfs.Options{}), store: simstore.New()}
	if kind == brokers {
		w.must(vfs.MakeDirectory(w.disk, "data"))
		w.must(vfs.MakeEmpty(w.disk, "data/"+layout.KRaftBootstrapName))
	}
	w.start()
	t.Cleanup(w.kill)
	w.log(debit)
	w.log(credit)
	if kind == ownEpochs {
		w.must(w.log(debit).SetLeaderEpoch(7))
	}
	if kind == shipping {
		w.must(w.node.Dir().Ship(t.Context()))
	}
	return w
}

func (w *world) must(err error) {
	w.Helper()
	require.NoError(w, err)
}

func (w *world) logOptions() seglog.Options {
	o := seglog.AppOptions()
	o.FS = w.disk
	o.SegmentIndexBytes = 1024
	return o
}

func (w *world) start() {
	w.client = w.store.Client()
	node, err := embedded.Open("data", func(o *embedded.Options) {
		o.Dir.FS = w.disk
		o.Dir.Log.SegmentIndexBytes = 1024
		o.Dir.ManualMaintenance = true
		o.Dir.Served = w.kind == served
		if w.kind == shipping {
			o.Dir.Remote = seglog.RemoteOptions{Store: w.client, Interval: time.Hour}
		}
		o.Groups.Partitions = 1
		o.Groups.Topics = onlyDebit{}
		o.Groups.InitialRebalanceDelay = -1
		o.Transactions.Partitions = 1
	})
	w.must(err)
	w.node = node
	w.shares, err = share.Open(node.Dir(), node.Groups(), share.Options{Partitions: 1})
	w.must(err)
}

type onlyDebit struct{}

func (onlyDebit) Lookup(string) ([16]byte, int32) { return [16]byte{1}, 1 }
func (onlyDebit) Name([16]byte) string            { return debit.Topic }
func (onlyDebit) Names() []string                 { return []string{debit.Topic} }

func (w *world) stop() { w.must(errors.Join(w.shares.Close(), w.node.Close())) }

func (w *world) kill() {
	w.client.Kill()
	w.disk = w.disk.Kill()
	_ = errors.Join(w.shares.Close(), w.node.Close()) // they have the old disk, and no store
}

func (w *world) log(tp txn.TopicPartition) *seglog.Log {
	w.Helper()
	l, err := w.node.Dir().EnsurePartition(tp.Topic, tp.Partition)
	w.must(err)
	return l
}

// add appends n values of one size to debit, and returns them.
func (w *world) add(prefix string, n int) (values []string) {
	for i := range n {
		values = append(values, fmt.Sprintf("%s-%02d", prefix, i))
		_, err := w.log(debit).Append([]seglog.Record{{Value: []byte(values[i])}}, nil)
		w.must(err)
	}
	return values
}

func (w *world) newConsumer(group string, configure ...func(*consumer.Options)) *consumer.Consumer {
	c, err := w.node.NewConsumer(group, append(configure, func(o *consumer.Options) {
		o.Events.Reset = func(_ offsetslog.TopicPartition, from, to int64, cause error) {
			if !errors.Is(cause, consumer.ErrNoOffset) {
				w.resets = append(w.resets, fmt.Sprint(from, " to ", to))
			}
		}
	})...)
	w.must(err)
	return c
}

func (w *world) subscribe(group string, configure ...func(*consumer.Options)) *consumer.Consumer {
	c := w.newConsumer(group, configure...)
	w.must(c.Subscribe(debit.Topic))
	return c
}

// drain returns the values that the consumer reads within one second.
func (w *world) drain(c *consumer.Consumer) (values []string) {
	ctx, cancel := context.WithTimeout(w.Context(), time.Second)
	defer cancel()
	for r, err := range c.Records(ctx) {
		if err != nil {
			require.ErrorIs(w, err, context.DeadlineExceeded)
			break
		}
		values = append(values, string(r.Value))
	}
	return values
}

// consume reads and commits all new records with a new member of the group.
func (w *world) consume(group string) []string {
	c := w.subscribe(group)
	values := w.drain(c)
	w.must(c.Close())
	return values
}

// commit commits as a Kafka client that knows no leader epochs.
func (w *world) commit(group string, offset int64) {
	offsets := []offsetslog.Commit{{TopicPartition: debit, Offset: offset, LeaderEpoch: -1}}
	w.must(w.node.Groups().Commit(w.Context(), offsetslog.CommitRequest{Group: group, Offsets: offsets}))
}

func (w *world) offset(group string) int64 {
	f, err := w.node.Groups().Fetch(w.Context(), offsetslog.FetchRequest{Group: group, Partitions: []txn.TopicPartition{debit}})
	w.must(err)
	return f[0].Offset
}

func (w *world) setShareStart(offset int64) {
	w.must(w.shares.SetStarts(w.Context(), "queue", []share.Start{{TopicPartition: debit, Offset: offset}}))
}

func (w *world) shareStart() int64 {
	synctest.Wait()
	progress, err := w.shares.Progress(w.Context(), "queue")
	w.must(err)
	return progress[0].Start
}

func (w *world) session(v2 bool) txn.Session {
	s, err := w.node.Transactions().Hooks().InitProducerID(w.Context(), txn.Session{ID: "teller", ProducerID: -1, V2: v2}, 15*time.Minute)
	w.must(err)
	return s
}

// transfer writes a value to both partitions, as a Kafka client does.
func (w *world) transfer(s txn.Session, value string) {
	w.must(w.node.Transactions().Hooks().AddPartitions(w.Context(), s, debit, credit))
	for _, tp := range []txn.TopicPartition{debit, credit} {
		who := seglog.Producer{ID: s.ProducerID, Epoch: s.Epoch, Transactional: true}
		known, err := w.log(tp).Producers()
		w.must(err)
		for _, p := range known {
			if p.ID == who.ID && p.Epoch == who.Epoch {
				who.Sequence = p.LastSequence + 1
			}
		}
		_, err = w.node.Transactions().Hooks().Produce(w.Context(), s, tp, who.Sequence, func(l *seglog.Log) (seglog.AppendResult, error) {
			return l.Append([]seglog.Record{{Value: []byte(value)}}, &seglog.AppendOptions{Producer: &who})
		})
		w.must(err)
	}
}

func (w *world) end(s txn.Session, result seglog.TransactionResult) txn.Session {
	s, err := w.node.Transactions().Hooks().End(w.Context(), s, result)
	w.must(err)
	return s
}

// transact runs a whole transaction in a new session.
func (w *world) transact(value string, result seglog.TransactionResult) {
	w.log(debit)
	s := w.session(true)
	w.transfer(s, value)
	w.end(s, result)
}

func (w *world) committed(l *seglog.Log) (values []string) {
	require.Equal(w, l.Offsets().End, testkit.Stable(w.T, l), "a transaction hangs in %s", l.Dir())
	for r, err := range l.Records(w.Context(), l.Offsets().Start, &seglog.IterOptions{Isolation: seglog.ReadCommitted}) {
		w.must(err)
		values = append(values, string(r.Value))
	}
	return values
}

func (w *world) problems() (texts string) {
	for _, p := range w.node.Dir().HealthProblems() {
		texts += p.Text + "\n"
	}
	return texts
}

// edit changes the segment of debit that has the base offset.
func (w *world) edit(base int64, change func([]byte) []byte) {
	path := debitPath + "/" + layout.LogName(base)
	data, err := vfs.ReadFile(w.disk, path, 1<<30)
	w.must(err)
	w.must(vfs.WriteFileAtomic(w.disk, path, change(bytes.Clone(data))))
}

// loseDurableEnd removes the note of what was synced, as a power loss may. An open then cuts damage at the end.
func (w *world) loseDurableEnd() { w.must(checkpoint.RemoveDurableEnd(w.disk, debitPath)) }

// flip damages the first batch of a segment, which is not known to be synced.
func (w *world) flip(base int64) {
	w.loseDurableEnd()
	w.edit(base, func(data []byte) []byte {
		data[65] ^= 0x10
		return data
	})
}

func (w *world) repair() {
	_, err := seglog.Repair(w.Context(), debitPath, seglog.RepairOptions{Apply: true, FS: w.disk})
	w.must(err)
}

// recover follows the manual: it copies the valid batches, moves the copy into place, and repairs it.
func (w *world) recover(skip bool) {
	_, err := seglog.Recover(w.Context(), debitPath, "new/debit-0", seglog.RecoverOptions{FS: w.disk, SkipBadBatches: skip})
	w.must(err)
	w.move("new/debit-0", debitPath)
	w.repair()
}

// move replaces a directory.
func (w *world) move(from, to string) {
	w.must(vfs.RemoveTree(w.disk, to))
	w.must(vfs.MakeDirectory(w.disk, to))
	entries, err := w.disk.ReadDir(from)
	w.must(err)
	for _, e := range entries {
		data, err := vfs.ReadFile(w.disk, from+"/"+e.Name(), 1<<30)
		w.must(err)
		w.must(vfs.WriteFileAtomic(w.disk, to+"/"+e.Name(), data))
	}
	w.must(vfs.RemoveTree(w.disk, from))
}
