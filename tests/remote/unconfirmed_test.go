package remote_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/consumer"
	"github.com/seglog/seglog/embedded"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/testkit/effort"
	"github.com/seglog/seglog/internal/testkit/simstore"
	"github.com/seglog/seglog/internal/vfs/faultfs"
	"github.com/seglog/seglog/logtest"
	"github.com/seglog/seglog/offsetslog"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/remote"
)

// application is a node with the partition t-0, and with Remote.Sync if it has a store.
type application struct {
	*testing.T
	*embedded.Node
	log *seglog.Log
}

var partitionT = offsetslog.TopicPartition{Topic: "t"}

func openApplication(t *testing.T, fsys seglog.FS, store remote.Store) *application {
	node, err := embedded.Open("data", func(o *embedded.Options) {
		o.Dir.FS = fsys
		o.Dir.ManualMaintenance = true
		o.Dir.Log.SegmentIndexBytes = 1024
		o.Dir.Remote = seglog.RemoteOptions{Store: store, Sync: store != nil, Timeout: 5 * time.Second}
		o.Groups.Partitions = 1
		o.Transactions.Partitions = 1
		o.Transactions.CheckInterval = -1 // its wait for a mutex would stop the fake clock
	})
	require.NoError(t, err)
	t.Cleanup(func() { _ = node.Close() }) // the test may have broken the disk or the store
	log, err := node.Dir().Partition("t", 0)
	if errors.Is(err, seglog.ErrNoPartition) {
		log, err = node.Dir().CreatePartition("t", 0, nil)
	}
	require.NoError(t, err)
	return &application{t, node, log}
}

// count returns how often a value is stored, as a committed record or as the metadata of an offset.
func (a *application) count(value string) (n int) {
	committed := testkit.ReadCommitted(a.T, a.log, 0)
	for _, r := range testkit.ReadAll(a.T, a.log, 0) {
		if string(r.Value) == value && slices.Contains(committed, r.Offset) {
			n++
		}
	}
	require.NoError(a, a.Groups().Load(a.Context()))
	offsets, err := a.Groups().Fetch(a.Context(), offsetslog.FetchRequest{Group: "g"})
	require.NoError(a, err)
	if len(offsets) > 0 && offsets[0].Metadata == value {
		n++
	}
	return n
}

func oneRecord(value string) []seglog.Record {
	return []seglog.Record{{Timestamp: time.Now().UnixMilli(), Value: []byte(value)}}
}

func (a *application) batch(offset int64, value string) []byte {
	var b record.Builder
	b.Reset(record.BuilderOptions{BaseOffset: offset})
	require.NoError(a, b.Append(oneRecord(value)[0]))
	data, err := b.Build()
	require.NoError(a, err)
	return data
}

// waysToWrite store a value once, and return when it is durable.
var waysToWrite = map[string]func(ctx context.Context, a *application, value string) error{
	"Append": func(_ context.Context, a *application, value string) error {
		_, err := a.log.Append(oneRecord(value), nil)
		return err
	},
	"AppendBatch": func(_ context.Context, a *application, value string) error {
		_, err := a.log.AppendBatch(a.batch(0, value), nil)
		return err
	},
	"AppendReplicated": func(_ context.Context, a *application, value string) error {
		end := a.log.Offsets().End // half of this write includes the whole first batch
		_, err := a.log.AppendReplicated(append(a.batch(end, value), a.batch(end+1, "a longer second batch")...), nil)
		return err
	},
	"AppendAsync": func(ctx context.Context, a *application, value string) error {
		ticket, err := a.log.AppendAsync(oneRecord(value))
		if err != nil {
			return err
		}
		return ticket.Durable(ctx)
	},
	"AppendLater": func(ctx context.Context, a *application, value string) error {
		pending, err := a.log.AppendLater(oneRecord(value))
		if err == nil {
			_, err = pending.Wait(ctx)
		}
		return err
	},
	"Flush": func(_ context.Context, a *application, value string) error {
		if _, err := a.log.AppendLater(oneRecord(value)); err != nil {
			return err
		}
		return a.log.Flush()
	},
	"Commit": func(ctx context.Context, a *application, value string) error {
		offsets := []offsetslog.Commit{{TopicPartition: partitionT, Metadata: value}}
		return a.Groups().Commit(ctx, offsetslog.CommitRequest{Group: "g", Offsets: offsets})
	},
	"CommitSync": func(ctx context.Context, a *application, value string) error {
		c, err := a.NewConsumer("g", func(o *consumer.Options) { o.ManualCommit = true })
		require.NoError(a, err)
		require.NoError(a, c.Assign(ctx, partitionT))
		return c.CommitSync(ctx, map[offsetslog.TopicPartition]consumer.OffsetAndMetadata{partitionT: {Metadata: value}})
	},
	"transaction": func(ctx context.Context, a *application, value string) error {
		p, err := a.Transactions().Init(ctx, "id", 0)
		if err != nil {
			return err
		}
		tx, err := p.Begin(ctx)
		if err != nil {
			return err
		}
		// Commit reports the errors of these calls.
		_, _ = tx.Append(ctx, "t", 0, oneRecord(value)...)
		_ = tx.SendOffsets(ctx, "g", nil, offsetslog.Commit{TopicPartition: partitionT})
		if tx.Commit(ctx) == nil {
			return nil
		}
		return tx.Commit(ctx) // a retry must report the outcome correctly too
	},
}

func (a *application) write(way, value string) error {
	ctx, cancel := context.WithTimeout(a.Context(), 20*time.Second)
	defer cancel()
	defer synctest.Wait()
	return waysToWrite[way](ctx, a, value)
}

// allowedCounts waits for an unconfirmed write, and returns how often its value may be stored.
func allowedCounts(t *testing.T, err error) []int {
	var written *seglog.UnconfirmedError
	require.Equal(t, errors.Is(err, seglog.ErrUnconfirmed), errors.As(err, &written))
	switch {
	case err == nil:
		return []int{1}
	case written == nil:
		return []int{0}
	}
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	if err := written.Wait(ctx); err != nil {
		require.ErrorIs(t, err, seglog.ErrUnconfirmed)
		return []int{0, 1}
	}
	return []int{1}
}

func TestOnlyUnconfirmedWritesAppearAfterADiskFault(t *testing.T) {
	for way := range waysToWrite {
		run := func(t *testing.T, arm func(*faultfs.FS)) {
			disk := logtest.NewDisk(logtest.DiskOptions{})
			fsys := faultfs.New(disk.FS())
			a := openApplication(t, fsys, nil)
			require.NoError(t, a.write(way, "first"))
			arm(fsys)
			err := a.write(way, "second")
			fsys.Clear()
			allowed := allowedCounts(t, err)
			for _, after := range append(slices.Collect(disk.States(effort.Size(4, 32), 1)), disk.Kill()) {
				require.Contains(t, allowed, openApplication(t, after.FS(), nil).count("second"), "%v on %v", err, after)
			}
		}
		var calls []faultfs.Call // numbered from the start of the second write
		synctest.Test(t, func(t *testing.T) {
			var mu sync.Mutex
			run(t, func(fsys *faultfs.FS) {
				fsys.Do(faultfs.Op(), func(c faultfs.Call) error {
					mu.Lock()
					defer mu.Unlock()
					c.N = len(calls) + 1
					calls = append(calls, c)
					return nil
				})
			})
		})
		require.NotEmpty(t, calls)
		faults := map[string]func(*faultfs.FS){
			"error after a whole write": func(fsys *faultfs.FS) {
				fsys.FailAfter(faultfs.Op(faultfs.Write), 1<<20, syscall.EIO)
			},
			"failed rollback": func(fsys *faultfs.FS) {
				fsys.FailAfter(faultfs.Op(faultfs.Write, faultfs.Truncate), 1<<20, syscall.EIO)
			},
			"failed fsync of a rollback": func(fsys *faultfs.FS) {
				fsys.FailAfter(faultfs.Op(faultfs.Write, faultfs.Sync), 1<<20, syscall.EIO)
			},
		}
		for fault := range faultfs.Faults(calls) {
			faults[fault.String()] = fault.Arm
		}
		for name, arm := range faults {
			t.Run(way+"/"+name, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) { run(t, arm) })
			})
		}
	}
}

func TestOnlyUnconfirmedWritesAppearAfterAStoreFault(t *testing.T) {
	for way := range waysToWrite {
		requests, unconfirmed := 1, 0
		if way == "transaction" {
			requests = 4
		}
		for fault := simstore.Fail; fault <= simstore.Doubled; fault++ {
			for from := range requests {
				t.Run(fmt.Sprintf("%s/fault %d from request %d", way, fault, from), func(t *testing.T) {
					synctest.Test(t, func(t *testing.T) {
						disk, client := logtest.NewDisk(logtest.DiskOptions{}), simstore.New().Client()
						a := openApplication(t, disk.FS(), client)
						require.NoError(t, a.write(way, "first"))
						first := len(client.Requests()) + from
						client.SetFaults(func(r simstore.Request) simstore.Fault {
							if r.N < first {
								return simstore.None
							}
							return fault
						})
						err := a.write(way, "second")
						if errors.Is(err, seglog.ErrUnconfirmed) {
							unconfirmed++
						}
						client.SetFaults(nil)
						allowed := allowedCounts(t, err)
						if !client.Killed() {
							require.Len(t, allowed, 1, "Wait succeeds once the store is back")
						}
						if way != "transaction" { // its markers follow later
							require.Contains(t, allowed, a.count("second"), err)
						}
						require.Contains(t, allowed, openApplication(t, disk.Kill().FS(), nil).count("second"), err)
					})
				})
			}
		}
		require.NotZero(t, unconfirmed, way)
	}
}

func TestUnconfirmedAppendKeepsItsCauseAndOffsets(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client := simstore.New().Client()
		a := openApplication(t, logtest.NewDisk(logtest.DiskOptions{}).FS(), client)
		require.NoError(t, a.write("Append", "first"))
		client.SetFaults(func(simstore.Request) simstore.Fault { return simstore.Fail })
		err := a.write("AppendReplicated", "second")
		var written *seglog.UnconfirmedError
		require.ErrorAs(t, err, &written)
		require.ErrorIs(t, err, seglog.ErrNotShipped)
		require.Equal(t, []int64{1, 2}, []int64{written.BaseOffset, written.LastOffset})

		client.SetFaults(nil)
		require.NoError(t, a.log.TruncateTo(1))
		require.NoError(t, a.write("Append", "third"))
		require.NoError(t, a.write("Append", "fourth"))
		require.ErrorIs(t, written.Wait(t.Context()), seglog.ErrTruncated, "other records have the offsets")

		client.SetFaults(func(simstore.Request) simstore.Fault { return simstore.Fail })
		time.AfterFunc(time.Second, func() { _ = a.log.Close() })
		err = a.write("Append", "fifth")
		require.ErrorIs(t, err, seglog.ErrUnconfirmed)
		err = a.write("Append", "sixth")
		require.ErrorIs(t, err, seglog.ErrClosed)
		require.NotErrorIs(t, err, seglog.ErrUnconfirmed)
	})
}

func TestCanceledWaitForABufferedRecordIsUnconfirmed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := openApplication(t, logtest.NewDisk(logtest.DiskOptions{}).FS(), nil)
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		err := waysToWrite["AppendLater"](ctx, a, "value")
		require.ErrorIs(t, err, context.Canceled)
		require.Equal(t, []int{1}, allowedCounts(t, err))
		require.Equal(t, 1, a.count("value"))
	})
}

func TestQueueWaitsForAnUnconfirmedDeadLetter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client := simstore.New().Client()
		a := openApplication(t, logtest.NewDisk(logtest.DiskOptions{}).FS(), client)
		require.NoError(t, a.write("Append", "job"))
		q := consumer.Queue{Topic: "t", Group: "workers"}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		err := q.Run(ctx, a.Dir(), a.Groups(), func(context.Context, consumer.Job) error {
			client.SetFaults(func(simstore.Request) simstore.Fault { return simstore.Fail })
			time.AfterFunc(8*time.Second, func() { client.SetFaults(nil) })
			return consumer.ErrPermanent
		})
		require.Error(t, ctx.Err(), "Run has ended early: %v", err)
		dead := testkit.Partition(t, a.Dir(), q.DeadLetterTopic(), 0)
		require.Equal(t, seglog.Offsets{Durable: 1, End: 1}, dead.Offsets())
	})
}
