//go:build linux

package brokers

import (
	"crypto/rand"
	"errors"
	"flag"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"
	"golang.org/x/sys/unix"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/offsetslog"
	"github.com/seglog/seglog/txn"
)

var span = flag.Duration("span", 500*time.Millisecond, "length of a round of transactions")

// transactor returns a function that commits one transaction. Records go to the partitions
// in turn, also from one transaction to the next.
type transactor func(records, partitions int) (commit func())

// TestTransactions prints transactions per second, as a table in Markdown.
func TestTransactions(t *testing.T) {
	var all table
	// With its defaults, Kafka pauses 20 ms when a transaction begins before the markers of
	// the last one are written. The second run shortens that pause.
	for _, kafka := range []struct{ name, setting string }{{"Kafka", ""}, {"Kafka, 1 ms pause", "add.partitions.to.txn.retry.backoff.ms=1"}} {
		b := startKafka(t, kafka.setting)
		b.warmUpTransactions()
		measureTransactions(b.transactor, all.column(kafka.name))
		b.Kill()
	}
	for _, policy := range []string{"never", "always"} {
		b := startSeglog(t, policy)
		measureTransactions(b.transactor, all.column("served, `--sync "+policy+"`"))
		b.Kill()
	}
	measureTransactions(embedded(t, seglog.SyncAlways), all.column("Go API"))
	measureTransactions(embedded(t, seglog.SyncNever), all.column("Go API, `SyncNever`"))
	all.print()
}

func measureTransactions(begin transactor, note notes) {
	for _, partitions := range []int{1, 10} {
		for _, records := range []int{1, 10, 100} {
			commit := begin(records, partitions)
			for range 10 {
				commit()
			}
			unix.Sync() // earlier writes must not slow this part down
			for range *rounds {
				note(fmt.Sprintf("%d over %d", records, partitions), rate(*span, commit))
			}
		}
	}
}

func rate(span time.Duration, commit func()) float64 {
	n, start := 0.0, time.Now()
	for ; time.Since(start) < span; n++ {
		commit()
	}
	return n / time.Since(start).Seconds()
}

// warmUpTransactions gives the JVM work to compile. Many producers take turns, so that none
// runs into the pause.
func (b *broker) warmUpTransactions() {
	var commits []func()
	for i := range 8 {
		commits = append(commits, b.transactor(10, 1+i%2*9))
	}
	rate(time.Duration(*warmups)*5*time.Second, func() {
		for _, commit := range commits {
			commit()
		}
	})
}

func (b *broker) transactor(records, partitions int) func() {
	topic, next := b.newTopic(int32(partitions)), 0
	client := b.connect(kgo.TransactionalID(topic), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ManualFlushing(), kgo.RequestRetries(1000))
	b.t.Cleanup(client.Close)
	return func() {
		require.NoError(b.t, client.BeginTransaction())
		results := kgo.AbortingFirstErrPromise(client)
		for range records {
			client.Produce(b.t.Context(), &kgo.Record{Topic: topic, Partition: int32(next % partitions), Value: value}, results.Promise())
			next++
		}
		require.NoError(b.t, client.Flush(b.t.Context()))
		require.NoError(b.t, results.Err())
		require.NoError(b.t, client.EndTransaction(b.t.Context(), kgo.TryCommit))
	}
}

func embedded(t *testing.T, policy seglog.SyncPolicy) transactor {
	check := func(err error) {
		if err != nil {
			t.Fatal(err)
		}
	}
	ctx := t.Context()
	dir, err := seglog.OpenDir(t.TempDir(), txn.Configure(seglog.DirOptions{AutoJournal: true, Log: seglog.Options{Sync: policy}}))
	check(err)
	store, err := offsetslog.Open(dir, offsetslog.Options{})
	check(err)
	coordinator, err := txn.Open(dir, store, txn.Options{Sync: policy})
	check(err)
	t.Cleanup(func() { check(errors.Join(coordinator.Close(), store.Close(), dir.Close())) })
	return func(records, partitions int) func() {
		topic, next := rand.Text(), 0
		for n := range partitions {
			_, err := dir.CreatePartition(topic, int32(n), nil)
			check(err)
		}
		producer, err := coordinator.Init(ctx, topic, 0)
		check(err)
		touched := make([]txn.TopicPartition, min(records, partitions))
		batch := slices.Repeat([]seglog.Record{{Value: value}}, records/len(touched))
		return func() {
			for i := range touched {
				touched[i], next = txn.TopicPartition{Topic: topic, Partition: int32(next % partitions)}, next+1
			}
			tx, err := producer.Begin(ctx)
			check(err)
			check(tx.Include(ctx, touched))
			for _, tp := range touched {
				_, err := tx.Append(ctx, topic, tp.Partition, batch...)
				check(err)
			}
			check(tx.Commit(ctx))
		}
	}
}
