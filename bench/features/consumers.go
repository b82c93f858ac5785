package main

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/consumer"
	"github.com/seglog/seglog/embedded"
)

// pollRecords is the default of consumer.Options.MaxPollRecords.
const pollRecords = 500

var (
	copyingScan = side{"a scan that copies", func(t *trial) {
		t.inPolls(t.reader(), func([]seglog.Record) {})
	}}
	feedingScan = side{"a scan that feeds four goroutines", func(t *trial) {
		l, jobs := t.reader(), make(chan seglog.Record, pollRecords)
		var workers sync.WaitGroup
		var done atomic.Int64
		t.measure(func() {
			for range 4 {
				workers.Go(func() {
					for range jobs {
						done.Add(1)
					}
				})
			}
			for r, err := range l.Records(ctx, 0, nil) {
				check(err)
				jobs <- r.Clone()
			}
			close(jobs)
			workers.Wait()
		})
		expectCount(int(done.Load()), t.n)
	}}
	appendingScan = side{"a scan that appends and syncs each 500 records", func(t *trial) {
		out := t.open(t.path("out-0"), seglog.Options{})
		t.inPolls(t.reader(), func(records []seglog.Record) { must(out.Append(records, nil)) })
		expectCount(int(out.Offsets().End), t.n)
	}}
)

// inPolls measures a scan that copies the records into new memory, and hands them over 500 at a time.
func (t *trial) inPolls(l *seglog.Log, take func([]seglog.Record)) {
	n := 0
	t.measure(func() {
		var poll []seglog.Record
		for r, err := range l.Records(ctx, 0, nil) {
			check(err)
			poll, n = append(poll, r.Clone()), n+1
			if len(poll) == pollRecords || n == t.n {
				take(poll)
				poll = poll[:0]
			}
		}
	})
	expectCount(n, t.n)
}

// node opens a copy of the input with the defaults.
func (t *trial) node() *embedded.Node {
	node := must(embedded.Open(t.copyOfData()))
	t.atEnd(func() { check(node.Close()) })
	return node
}

// untilAll measures a function that runs until it has reported all records of the input as done.
func (t *trial) untilAll(work func(ctx context.Context, done func(n int)) error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var count atomic.Int64
	t.measure(func() {
		err := work(ctx, func(n int) {
			if count.Add(int64(n)) == int64(t.n) {
				cancel()
			}
		})
		if !errors.Is(err, context.Canceled) {
			check(err)
		}
	})
	expectCount(int(count.Load()), t.n)
}

func consumerRows() []row {
	return []row{
		{"library: `Consumer.Records`", func(t *trial) {
			c, n := must(t.node().NewConsumer("g")), 0
			t.measure(func() {
				check(c.Subscribe("t"))
				for _, err := range c.Records(ctx) {
					check(err)
					if n++; n == t.n {
						break
					}
				}
			})
			check(c.Close())
			expectCount(n, t.n)
		}, copyingScan, 1.6},
		{"library: `Queue`, four workers", func(t *trial) {
			node := t.node()
			t.untilAll(func(ctx context.Context, done func(int)) error {
				queue := consumer.Queue{Topic: "t", Group: "g", Workers: 4}
				return queue.Run(ctx, node.Dir(), node.Groups(), func(context.Context, consumer.Job) error {
					done(1)
					return nil
				})
			})
		}, feedingScan, 4},
		{"library: `ExactlyOnce`", func(t *trial) {
			node, last := t.node(), 0
			out := must(node.Dir().EnsurePartition("out", 0))
			t.untilAll(func(ctx context.Context, done func(int)) error {
				p := consumer.Processor{ID: "p", Group: "g", Topics: []string{"t"}, Done: func(err error) {
					check(err)
					done(last)
				}}
				return consumer.ExactlyOnce(ctx, node.Transactions(), p, func(_ context.Context, in []consumer.Record, out *consumer.Output) error {
					for _, r := range in {
						out.Append("out", 0, r.Record)
					}
					last = len(in)
					return nil
				})
			})
			expectCount(int(must(out.Count(ctx, 0, nil))), t.n)
		}, appendingScan, 3},
		{"library: `Dedup`", func(t *trial) {
			l := t.reader()
			seen := must(consumer.OpenDedup(t.open(t.path("seen-0"), seglog.Options{CleanupPolicy: seglog.CleanupCompact}), consumer.DedupOptions{ID: consumer.KeyID}))
			t.inPolls(l, func(records []seglog.Record) {
				check(seen.Done(seen.Filter(records), records[len(records)-1].Offset+1))
			})
			expectCount(seen.Len(), t.keys)
		}, appendingScan, 0},
	}
}
