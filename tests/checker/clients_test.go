package checker

import (
	"context"
	"errors"
	"math/rand/v2"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// options are franz-go's defaults, which keep five requests in flight, but with shorter waits after an error.
func (w *world) options(more ...kgo.Opt) []kgo.Opt {
	return append([]kgo.Opt{
		kgo.SeedBrokers(w.bootstrap),
		kgo.RetryBackoffFn(func(int) time.Duration { return 30 * time.Millisecond }),
		kgo.MetadataMinAge(50 * time.Millisecond),
		kgo.UnknownTopicRetries(-1),
		kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.ProducerLinger(0),
		kgo.FetchMaxWait(200 * time.Millisecond),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()),
		kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()),
		kgo.SessionTimeout(3 * time.Second),
		kgo.RebalanceTimeout(3 * time.Second),
		kgo.HeartbeatInterval(300 * time.Millisecond),
	}, more...)
}

func (w *world) connect(more ...kgo.Opt) *kgo.Client {
	client, err := kgo.NewClient(w.options(more...)...)
	if err != nil {
		panic(err) // only wrong options fail
	}
	return client
}

// recordOf returns the record of a write. Those of the topic plain are older than Kafka's default retention.
func recordOf(op *write) *kgo.Record {
	r := &kgo.Record{Topic: op.partition.topic, Partition: op.partition.n, Value: op.value()}
	if op.key != "" {
		r.Key = []byte(op.key)
	}
	if op.partition.topic == plain {
		r.Timestamp = time.Now().AddDate(0, 0, -30)
	}
	return r
}

func readsOf(records []*kgo.Record) (reads []read) {
	for _, r := range records {
		reads = append(reads, newRead(partition{r.Topic, r.Partition}, r.Offset, r.LeaderEpoch, r.Value))
	}
	return reads
}

// produce is an idempotent producer that does not wait for answers. It ends when ctx is done and all is answered.
func (w *world) produce(ctx context.Context, name string, random *rand.Rand, partitions ...partition) {
	client := w.connect(kgo.MaxBufferedRecords(30))
	defer client.Close()
	for sent := 0; ctx.Err() == nil; sent++ {
		op := w.history.send(newWrite(name, random, partitions))
		client.Produce(w.running, recordOf(op), func(r *kgo.Record, err error) { w.history.answer(op, r.Offset, err) })
		if sent > 600 { // the first records quickly fill some segments
			w.pace.pause(random)
		}
	}
	_ = client.Flush(w.running) // unanswered writes stay unknown
}

// produceOne sends one record, and waits for the answer.
func (w *world) produceOne(client *kgo.Client, attempt write) error {
	op := w.history.send(attempt)
	r, err := client.ProduceSync(w.running, recordOf(op)).First()
	w.history.answer(op, r.Offset, err)
	return err
}

// transact runs transactions over several partitions, and aborts some. After an error it starts a new client.
func (w *world) transact(ctx context.Context, name string, random *rand.Rand, partitions ...partition) {
	for ctx.Err() == nil || w.running.Err() == nil {
		client := w.connect(kgo.TransactionalID(name), kgo.TransactionTimeout(20*time.Second))
		_, _, err := client.ProducerID(w.running) // aborts what an earlier client left open
		for err == nil && ctx.Err() == nil {
			err = w.transactOnce(client, name, random, partitions)
		}
		client.Close()
		if err == nil {
			return
		}
		w.logf("%s: %v", name, err)
		time.Sleep(50 * time.Millisecond) // backs off while the server is down
	}
}

func (w *world) transactOnce(client *kgo.Client, name string, random *rand.Rand, partitions []partition) error {
	if err := client.BeginTransaction(); err != nil {
		return err
	}
	t := w.history.begin()
	for range 2 + random.IntN(4) {
		attempt := newWrite(name, random, partitions)
		attempt.txn = t
		if err := w.produceOne(client, attempt); err != nil {
			w.history.end(t, failed)
			return err
		}
		w.pace.pause(random) // keeps the transaction open for faults to hit it
	}
	if random.IntN(4) == 0 {
		w.history.end(t, failed)
		return client.EndTransaction(w.running, kgo.TryAbort)
	}
	w.history.commit(t)
	if err := client.EndTransaction(w.running, kgo.TryCommit); err != nil {
		return err
	}
	w.history.end(t, done)
	return nil
}

// process copies each record of the topic ledger to the topic copies exactly once: it commits its
// offsets in the transaction that has the copies.
func (w *world) process(ctx context.Context) {
	for ctx.Err() == nil {
		session, err := kgo.NewGroupTransactSession(w.options(kgo.TransactionalID(copier), kgo.TransactionTimeout(20*time.Second),
			kgo.ConsumerGroup(copier), kgo.ConsumeTopics(ledger))...)
		if err != nil {
			panic(err)
		}
		_, _, err = session.Client().ProducerID(ctx)
		for err == nil {
			err = w.processOnce(ctx, session)
		}
		session.Close()
		w.logf("%s: %v", copier, err)
		time.Sleep(50 * time.Millisecond) // backs off while the server is down
	}
}

func (w *world) processOnce(ctx context.Context, session *kgo.GroupTransactSession) error {
	records := session.PollFetches(ctx).Records()
	if len(records) == 0 {
		return ctx.Err()
	}
	if err := session.Begin(); err != nil {
		return err
	}
	t := w.history.begin()
	answers := make(chan error, len(records))
	for _, r := range readsOf(records) {
		op := w.history.send(write{writer: copier, partition: partition{copies, 0}, source: r.id, txn: t})
		session.Produce(ctx, recordOf(op), func(r *kgo.Record, err error) {
			w.history.answer(op, r.Offset, err)
			answers <- err
		})
	}
	var err error
	for range records {
		err = errors.Join(err, <-answers)
	}
	if err != nil {
		w.history.end(t, failed)
		return err
	}
	w.history.commit(t)
	committed, err := session.End(ctx, kgo.TryCommit)
	if committed {
		w.history.end(t, done)
	} else if err == nil {
		w.history.end(t, failed)
	}
	return err
}

// follow reads with a fixed assignment.
func (w *world) follow(ctx context.Context, r *reader) {
	client := w.connect(kgo.ConsumeTopics(r.topics...))
	defer client.Close()
	for ctx.Err() == nil {
		w.history.deliver(r, readsOf(w.poll(ctx, client, r))...)
	}
}

func (w *world) poll(ctx context.Context, client *kgo.Client, r *reader) []*kgo.Record {
	time.Sleep(20 * time.Millisecond) // lets records gather, so that a poll returns several
	fetches := client.PollFetches(ctx)
	fetches.EachError(func(topic string, n int32, err error) { w.logf("%s: %s-%d: %v", r.name, topic, n, err) })
	return fetches.Records()
}

// consume is a member of a classic group. It commits after each poll, and is replaced from time to time.
func (w *world) consume(ctx context.Context, r *reader) {
	for ctx.Err() == nil {
		client := w.connect(kgo.ConsumerGroup(r.name), kgo.ConsumeTopics(r.topics...), kgo.DisableAutoCommit(), kgo.BlockRebalanceOnPoll())
		for polls := 0; polls < 50 && ctx.Err() == nil; polls++ {
			records := w.poll(ctx, client, r)
			reads, sent := readsOf(records), time.Now()
			w.history.deliver(r, reads...)
			if len(records) > 0 && client.CommitRecords(ctx, records...) == nil {
				w.history.confirm(r, sent, reads...)
			}
			client.AllowRebalance()
		}
		client.CloseAllowingRebalance()
	}
}

// work is a member of a share group, and accepts each record. franz-go 1.21.7 stops fetching for good once a
// share fetch has had no answer for five seconds, so a client that sends no more fetches is replaced.
func (w *world) work(ctx context.Context, r *reader) {
	for ctx.Err() == nil {
		fetching, stop := context.WithCancel(ctx)
		w.workUntil(fetching, r, fetchWatch{time.AfterFunc(fetchSilence, stop)})
		stop()
	}
}

const fetchSilence = 10 * time.Second

// fetchWatch is a hook that delays its timer with each share fetch.
type fetchWatch struct{ *time.Timer }

func (f fetchWatch) OnBrokerWrite(_ kgo.BrokerMetadata, key int16, _ int, _, _ time.Duration, _ error) {
	if key == kmsg.ShareFetch.Int16() {
		f.Reset(fetchSilence)
	}
}

func (w *world) workUntil(ctx context.Context, r *reader, watch fetchWatch) {
	answers := make(chan kgo.ShareAckResults, 1000)
	client := w.connect(kgo.WithHooks(watch), kgo.ShareGroup(r.name), kgo.ConsumeTopics(r.topics...), kgo.ShareAckCallback(func(_ *kgo.Client, results kgo.ShareAckResults) {
		select {
		case answers <- results:
		default:
		}
	}))
	defer client.Close()
	for ctx.Err() == nil {
		records := w.poll(ctx, client, r)
		reads, sent := readsOf(records), time.Now()
		w.history.deliver(r, reads...)
		for _, record := range records {
			record.Ack(kgo.AckAccept)
		}
		accepted := client.FlushAcks(ctx) == nil && len(answers) > 0
		for len(answers) > 0 {
			accepted = (<-answers).Ok() && accepted
		}
		if accepted {
			w.history.confirm(r, sent, reads...)
		}
	}
}
