package exactlyonce

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/interop"
	"github.com/seglog/seglog/offsetslog"
	"github.com/seglog/seglog/txn"
)

// statePartitions gives each prepared transaction a partition of its own in both internal
// topics, so that its last records can be cut off. All others share partition 0.
const statePartitions = 9

// A specimen is a transaction that is left in a state. Its name is that of its
// transactional id, its group and its topic.
type specimen struct {
	name    string
	writer  string
	state   txn.State
	v2      bool
	timeout time.Duration
}

func (s specimen) prepared() bool { return s.state == txn.PrepareCommit || s.state == txn.PrepareAbort }

func specimens() (all []specimen) {
	own := int32(0)
	add := func(s specimen) {
		partition := int32(0)
		if s.prepared() {
			own++
			partition = own
		}
		for n := 0; s.name == "" || offsetslog.PartitionFor(s.name, statePartitions) != partition; n++ {
			s.name = fmt.Sprintf("%s-%s-%d-%d", s.writer, s.state, len(all), n)
		}
		all = append(all, s)
	}
	for _, writer := range []string{"kafka", "seglog"} {
		for state := txn.Empty; state <= txn.CompleteAbort; state++ {
			add(specimen{"", writer, state, false, 15 * time.Minute})
			add(specimen{"", writer, state, true, 15 * time.Minute})
		}
	}
	add(specimen{"", "kafka", txn.Ongoing, true, time.Millisecond})
	add(specimen{"", "embedded", txn.CompleteCommit, true, time.Minute})
	return all
}

// outcome is the state after recovery, and after the client has committed what is still open.
func (s specimen) outcome() txn.State {
	switch {
	case s.state == txn.PrepareAbort || s.timeout == time.Millisecond:
		return txn.CompleteAbort
	case s.state == txn.PrepareCommit || s.state == txn.Ongoing:
		return txn.CompleteCommit
	}
	return s.state
}

func (s specimen) connect(t *testing.T, addr string, opts ...kgo.Opt) *kgo.Client {
	if !s.v2 {
		opts = append(opts, kgo.MaxVersions(kversion.V3_5_0()))
	}
	return connect(t, addr, opts...)
}

func (s specimen) write(t *testing.T, addr string) {
	client := s.connect(t, addr, kgo.TransactionalID(s.name), kgo.TransactionTimeout(s.timeout))
	defer client.Close()
	id, epoch, err := client.ProducerID(t.Context())
	require.NoError(t, err)
	if s.state == txn.Empty {
		return
	}
	require.NoError(t, client.BeginTransaction())
	require.NoError(t, client.ProduceSync(t.Context(),
		&kgo.Record{Topic: s.name, Value: []byte("x")}, &kgo.Record{Topic: s.name, Partition: 1, Value: []byte("x")}).FirstErr())
	if !s.v2 {
		add := kmsg.AddOffsetsToTxnRequest{TransactionalID: s.name, ProducerID: id, ProducerEpoch: epoch, Group: s.name}
		require.Zero(t, must(add.RequestWith(t.Context(), client)).ErrorCode)
	}
	commit := kmsg.TxnOffsetCommitRequest{
		TransactionalID: s.name, ProducerID: id, ProducerEpoch: epoch, Group: s.name, Generation: -1,
		Topics: []kmsg.TxnOffsetCommitRequestTopic{{
			Topic: s.name, TopicID: must(kadm.NewClient(client).ListTopics(t.Context(), s.name))[s.name].ID,
			Partitions: []kmsg.TxnOffsetCommitRequestTopicPartition{{Offset: 1, LeaderEpoch: -1}},
		}},
	}
	interop.Await(t, "the offset is taken", func() bool {
		return must(commit.RequestWith(t.Context(), client)).Topics[0].Partitions[0].ErrorCode == 0
	})
	if s.state != txn.Ongoing {
		require.NoError(t, client.EndTransaction(t.Context(), s.outcome() == txn.CompleteCommit))
		s.await(t, client, s.outcome())
	}
}

func (s specimen) await(t *testing.T, client *kgo.Client, state txn.State) (d kadm.DescribedTransaction) {
	interop.Await(t, fmt.Sprint(s.name, " is in state ", state), func() bool {
		all, _ := kadm.NewClient(client).DescribeTransactions(t.Context(), s.name) // fails while Kafka loads
		d = all[s.name]
		return d.State == state.String()
	})
	return d
}

// finish checks what a broker makes of the specimen, and returns how it describes it.
func (s specimen) finish(t *testing.T, addr, path string) kadm.DescribedTransaction {
	client := s.connect(t, addr)
	defer client.Close()
	if s.state == txn.Ongoing && s.outcome() == txn.CompleteCommit {
		d := s.await(t, client, txn.Ongoing)
		require.Zero(t, committed(t, client, s.name, s.name))
		end := kmsg.EndTxnRequest{TransactionalID: s.name, ProducerID: d.ProducerID, ProducerEpoch: d.ProducerEpoch, Commit: true}
		require.Zero(t, must(end.RequestWith(t.Context(), client)).ErrorCode)
	}
	d := s.await(t, client, s.outcome())
	want := 0
	if s.outcome() == txn.CompleteCommit {
		want = 1
	}
	require.Equal(t, want, committed(t, client, s.name, s.name), s.name)
	require.Len(t, stored(t, path, s.name, seglog.ReadCommitted), 2*want, s.name)
	for _, p := range s.fetch(t, addr) {
		require.Equal(t, p.HighWatermark, p.LastStableOffset, s.name)
		require.Equal(t, s.outcome() == txn.CompleteAbort, len(p.AbortedTransactions) == 1, s.name)
	}
	return d
}

// fetch returns what a reader of committed records gets from the broker.
func (s specimen) fetch(t *testing.T, addr string) (got []kmsg.FetchResponseTopicPartition) {
	client := connect(t, addr, kgo.MaxVersions(kversion.V2_8_0())) // topics go by name
	defer client.Close()
	req := kmsg.NewPtrFetchRequest()
	req.IsolationLevel, req.Topics = 1, []kmsg.FetchRequestTopic{{Topic: s.name}}
	for n := range int32(2) {
		p := kmsg.NewFetchRequestTopicPartition()
		p.Partition, p.PartitionMaxBytes = n, 1<<20
		req.Topics[0].Partitions = append(req.Topics[0].Partitions, p)
	}
	interop.Await(t, "the partitions are served", func() bool {
		got = must(req.RequestWith(t.Context(), client)).Topics[0].Partitions
		return got[0].ErrorCode == 0 && got[1].ErrorCode == 0
	})
	return got
}

// cut takes a transaction back to its decision: the end and two of three markers go.
func (s specimen) cut(t *testing.T, dir *seglog.Dir) {
	n := offsetslog.PartitionFor(s.name, statePartitions)
	for topic, n := range map[string]int32{txn.Topic: n, offsetslog.Topic: n, s.name: 1} {
		log := must(dir.Partition(topic, n))
		require.NoError(t, log.ForceTruncateTo(log.Offsets().End-1))
	}
	require.NoError(t, os.Remove(filepath.Join(dir.Path(), "seglog.rewound"))) // a crash leaves none
}

func (s specimen) writeEmbedded(t *testing.T, path string) {
	c, closeAll := openCoordinator(path, nil)
	tx := must(must(c.Init(t.Context(), s.name, s.timeout)).Begin(t.Context()))
	must(tx.Append(t.Context(), s.name, 0, seglog.Record{Value: []byte("x")}))
	must(tx.Append(t.Context(), s.name, 1, seglog.Record{Value: []byte("x")}))
	require.NoError(t, tx.SendOffsets(t.Context(), s.name, nil, offsetslog.Commit{TopicPartition: txn.TopicPartition{Topic: s.name}, Offset: 1}))
	require.NoError(t, tx.Commit(t.Context()))
	require.NoError(t, closeAll())
}

// Kafka and seglog each leave transactions in every state in one directory. Then each
// recovers a copy of it, and the two must agree.
func TestKafkaAndSeglogFinishEachOthersTransactions(t *testing.T) {
	t.Parallel()
	all := specimens()
	kafka := interop.StartKafka(t, interop.BrokerOptions{Config: map[string]string{
		"offsets.topic.num.partitions": fmt.Sprint(statePartitions), "transaction.state.log.num.partitions": fmt.Sprint(statePartitions),
		"transaction.abort.timed.out.transaction.cleanup.interval.ms": "3600000", // seglog does that
	}})
	var names []string
	for _, s := range all {
		names = append(names, s.name)
	}
	createTopics(t, connect(t, kafka.Addr), 2, names...)
	write := func(writer, addr string) {
		for _, s := range all {
			if s.writer == writer {
				s.write(t, addr)
			}
		}
	}
	write("kafka", kafka.Addr)
	kafka.Stop()
	ours := interop.StartServer(t, kafka.LogDir)
	write("seglog", ours.Addr)
	ours.Stop()
	all[len(all)-1].writeEmbedded(t, kafka.LogDir)

	dir := must(seglog.OpenDir(kafka.LogDir, seglog.DirOptions{}))
	for _, s := range all {
		if s.prepared() {
			s.cut(t, dir)
		}
	}
	statuses := map[txn.Status]int{}
	for _, o := range must(txn.FindOpen(t.Context(), dir)) {
		statuses[o.Status]++
	}
	require.Equal(t, map[txn.Status]int{txn.Running: 4 * 3, txn.Committing: 4 * 2, txn.Aborting: 4 * 2}, statuses)
	require.NoError(t, dir.Close())

	ours = interop.StartServer(t, copyDir(t, kafka.LogDir))
	kafka.Start()
	for _, s := range all {
		require.Equal(t, s.finish(t, kafka.Addr, kafka.LogDir), s.finish(t, ours.Addr, ours.LogDir))
	}
	kafka.Kill()
	ours.Stop()
	for _, path := range []string{kafka.LogDir, ours.LogDir} {
		dir := must(seglog.OpenDir(path, seglog.DirOptions{ReadOnly: true}))
		require.Empty(t, must(txn.FindOpen(t.Context(), dir)))
		require.NoError(t, dir.Close())
	}
}
