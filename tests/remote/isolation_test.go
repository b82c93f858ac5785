package remote_test

import (
	"context"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/testkit/effort"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/logtest"
	"github.com/seglog/seglog/offsetslog"
	"github.com/seglog/seglog/txn"
)

// stallingFS is a file system that can block one kind of call in the directory of slow-0.
type stallingFS struct {
	vfs.FS
	call    atomic.Pointer[string]
	reached chan struct{}
	resume  chan struct{}
	once    sync.Once
}

func (s *stallingFS) wait(call, name string) {
	if c := s.call.Load(); c != nil && *c == call && strings.Contains(name, "slow-0") {
		s.once.Do(func() { close(s.reached) })
		<-s.resume
	}
}

func (s *stallingFS) OpenFile(name string, flag int, perm fs.FileMode) (vfs.File, error) {
	if flag&os.O_CREATE != 0 && strings.HasSuffix(name, ".log") {
		s.wait("create", name)
	} else if flag&os.O_RDWR != 0 && strings.HasSuffix(name, ".log") {
		s.wait("open", name)
	}
	f, err := s.FS.OpenFile(name, flag, perm)
	if err == nil && flag&(os.O_RDWR|os.O_WRONLY) != 0 {
		f = stallingFile{f, s}
	}
	return f, err
}

type stallingFile struct {
	vfs.File
	fs *stallingFS
}

func (f stallingFile) WriteAt(p []byte, position int64) (int, error) {
	if strings.Contains(f.Name(), "seglog.state") {
		f.fs.wait("write state", f.Name())
	} else if strings.Contains(f.Name(), "seglog.manifest") {
		f.fs.wait("write manifest", f.Name())
	}
	return f.File.WriteAt(p, position)
}

func (f stallingFile) Truncate(size int64) error {
	f.fs.wait("truncate", f.Name())
	return f.File.Truncate(size)
}

func TestSlowPartitionDoesNotDelayOthers(t *testing.T) {
	for name, c := range map[string]struct {
		call string
		do   func(*world, *seglog.Log) error
	}{
		"roll": {"create", func(_ *world, l *seglog.Log) error {
			_, err := l.Roll()
			return err
		}},
		"trim":     {"write manifest", func(_ *world, l *seglog.Log) error { return l.DeleteBefore(1) }},
		"truncate": {"truncate", func(_ *world, l *seglog.Log) error { return l.TruncateTo(1) }},
		"close":    {"write state", func(_ *world, l *seglog.Log) error { return l.Close() }},
		"reindex": {"write state", func(w *world, _ *seglog.Log) error {
			_, err := w.Reindex(w.Context(), "slow", 0, seglog.ReindexOptions{})
			return err
		}},
		"reopen": {"open", func(w *world, l *seglog.Log) error {
			_ = l.Close()
			_, err := w.Partition("slow", 0)
			return err
		}},
		"create": {"create", func(w *world, _ *seglog.Log) error {
			_, err := w.CreatePartition("also-slow", 0, nil)
			return err
		}},
	} {
		for _, journal := range []bool{false, true} {
			t.Run(name, func(t *testing.T) {
				disk := &stallingFS{reached: make(chan struct{}), resume: make(chan struct{})}
				w := started(t, func(o *seglog.DirOptions) {
					disk.FS, o.FS = o.FS, disk
					o.Remote.Sync, o.Remote.Timeout, o.Journal, o.JournalBytes = true, time.Minute, journal, 1<<20
				})
				resume := sync.OnceFunc(func() { close(disk.resume) })
				defer resume()
				slow, healthy := w.log("slow", 0), w.log("z", 0)
				w.write(slow, 3)
				require.NoError(t, slow.SyncLocal(slow.Offsets().End))
				disk.call.Store(&c.call)
				done := make(chan error, 1)
				go func() { done <- c.do(w, slow) }()
				select {
				case <-disk.reached:
				case err := <-done:
					require.Fail(t, "the call was not blocked", err)
				}
				ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
				defer cancel()
				go w.KeepSynced(ctx)
				defer context.AfterFunc(ctx, resume)()
				for range 3 {
					require.Equal(t, healthy.LeaderEpoch(), slow.LeaderEpoch(), "a server's Metadata asks for both")
					w.write(healthy, 1)
					require.NoError(t, healthy.Sync())
				}
				require.NoError(t, ctx.Err(), "the appends have waited for the slow partition")
				require.Equal(t, healthy.Offsets().End, restored(t, w.store.Client(), time.Time{})["z-0"].End)
				resume()
				require.NoError(t, <-done)
				w.ship()
				require.Equal(t, viewOf(t, w.Dir), restored(t, w.store.Client(), time.Time{}))
			})
		}
	}
}

// faults has ways in which the files of bad-0 become unreadable.
var faults = map[string]func(*world){
	"removed": func(w *world) { require.NoError(w, vfs.RemoveTree(w.disk.FS(), "data/bad-0")) },
	"moved":   func(w *world) { require.NoError(w, w.disk.FS().Rename("data/bad-0", "elsewhere")) },
	"no permission": func(w *world) {
		w.disk.Fail(logtest.Calls{Kind: logtest.OpenFile, Name: "data/bad-0/*"}, syscall.EACCES)
		w.disk.Fail(logtest.Calls{Kind: logtest.ReadDir, Name: "bad-0"}, syscall.EACCES)
	},
	"read errors": func(w *world) { w.disk.Fail(logtest.Calls{Kind: logtest.Read, Name: "data/bad-0/*"}, syscall.EIO) },
}

func (w *world) reportsBad() bool {
	return slices.ContainsFunc(w.HealthProblems(), func(p seglog.HealthProblem) bool {
		return p.Cause == "remote_store" && strings.Contains(p.Text, "topic=bad")
	})
}

func TestAnUnreadablePartitionIsLeftOutOfShipments(t *testing.T) {
	for name, fault := range faults {
		for _, sync := range []bool{false, true} {
			t.Run(fmt.Sprint(name, "/sync=", sync), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					w := started(t, func(o *seglog.DirOptions) { o.Remote.Sync = sync })
					bad, healthy := w.log("bad", 0), w.log("healthy", 0)
					w.write(bad, 40)
					advanceClock(5 * time.Second)
					testkit.Roll(t, bad)
					w.write(bad, 1)
					w.ship()
					before := viewOf(t, w.Dir)["bad-0"]
					synctest.Wait() // the sync that follows the roll must not hit the fault, or it would fail the log
					fault(w)
					w.write(bad, 1)
					for range 3 { // long enough for the clean-up to remove what no point needs
						began := time.Now()
						w.write(healthy, 30)
						require.NoError(t, healthy.Sync())
						require.Less(t, time.Since(began), 100*time.Millisecond, "on the fake clock")
						advanceClock(window)
					}
					require.True(t, w.reportsBad())
					require.ErrorContains(t, w.RemoteStats().Err, "partition bad-0 is not shipped")
					leftOut := func() []string {
						point, err := seglog.RestoreFrom(t.Context(), w.store.Client(), "", seglog.RestoreFromOptions{DryRun: true})
						require.NoError(t, err)
						return point.LeftOut
					}
					require.Equal(t, []string{"bad-0"}, leftOut())
					got := restored(t, w.store.Client(), time.Time{})
					require.Equal(t, healthy.Offsets().End, got["healthy-0"].End)
					require.Equal(t, before.Records, got["bad-0"].Records[:len(before.Records)])
					if sync || name == "read errors" {
						require.Equal(t, before, got["bad-0"])
						require.ErrorIs(t, bad.Ship(t.Context()), seglog.ErrNotShipped)
					} else {
						require.Equal(t, bad.Offsets().End, got["bad-0"].End, "the open file still has the acknowledged records")
					}
					if name == "removed" {
						return
					}
					if sync && name == "no permission" { // with the other faults, a sync fails the log
						require.ErrorIs(t, bad.Sync(), seglog.ErrNotShipped)
					}
					if w.disk.Heal(); name == "moved" {
						require.NoError(t, w.disk.FS().Rename("elsewhere", "data/bad-0"))
					}
					w.ship()
					require.NoError(t, bad.Sync())
					require.False(t, w.reportsBad())
					require.NoError(t, w.RemoteStats().Err)
					require.Empty(t, leftOut())
					require.Equal(t, viewOf(t, w.Dir), restored(t, w.store.Client(), time.Time{}))
				})
			})
		}
	}
}

func TestCloseReportsRecordsThatCouldNotBeShipped(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := started(t, nil)
		bad := w.log("bad", 0)
		w.ship()
		faults["read errors"](w)
		w.write(bad, 1)
		w.write(w.log("healthy", 0), 1)
		require.ErrorIs(t, w.Close(), seglog.ErrNotShipped)
		require.NotEmpty(t, restored(t, w.store.Client(), time.Time{})["healthy-0"].Records)
	})
}

func TestTransactionStaysAtomicInTheStoreIfAPartitionIsUnreadable(t *testing.T) {
	effort.Slow(t)
	open := func(w *world, policy seglog.SyncPolicy) *txn.Coordinator {
		groups, err := offsetslog.Open(w.Dir, offsetslog.Options{Partitions: 1})
		require.NoError(w, err)
		c, err := txn.Open(w.Dir, groups, txn.Options{Partitions: 1, Sync: policy})
		require.NoError(w, err)
		w.Cleanup(func() { _, _ = c.Close(), groups.Close() }) // they may be unable to write
		return c
	}
	for name, fault := range faults {
		for mode := range 4 {
			for _, step := range []string{"before the appends", "before the records are shipped", "before the commit", "after the commit"} {
				sync, policy := mode&1 != 0, []seglog.SyncPolicy{seglog.SyncAlways, seglog.SyncNever}[mode/2]
				t.Run(fmt.Sprint(name, "/sync=", sync, "/", policy, "/", step), func(t *testing.T) {
					synctest.Test(t, func(t *testing.T) {
						w := started(t, func(o *seglog.DirOptions) { o.Remote.Sync = sync })
						at := func(now string) {
							if now == step {
								fault(w)
							}
						}
						for _, topic := range []string{"bad", "good", "plain"} {
							w.write(w.log(topic, 0), 1)
						}
						ctx := t.Context()
						p, err := open(w, policy).Init(ctx, "teller", time.Minute)
						require.NoError(t, err)
						tx, err := p.Begin(ctx)
						require.NoError(t, err)
						require.NoError(t, tx.Include(ctx, []txn.TopicPartition{{Topic: "bad"}, {Topic: "good"}}))
						w.ship()
						at("before the appends")
						for _, topic := range []string{"bad", "good"} {
							_, err := tx.Append(ctx, topic, 0, seglog.Record{Value: []byte("transfer")})
							require.NoError(t, err)
						}
						if at("before the records are shipped"); step != "before the records are shipped" {
							w.ship()
						}
						at("before the commit")
						committed := tx.Commit(ctx) == nil
						at("after the commit")
						w.write(w.log("plain", 0), 1)
						require.NoError(t, w.log("plain", 0).Sync())
						w.ship()

						o := w.other()
						o.store = w.store.Clone()
						o.client = o.store.Client()
						require.NoError(t, o.takeOver())
						require.NoError(t, open(o, policy).Maintain(ctx))
						got := viewOf(t, o.Dir)
						require.Equal(t, w.log("plain", 0).Offsets().End, got["plain-0"].End)
						has := func(p partitionView) bool {
							return slices.ContainsFunc(p.Records, func(r seglog.Record) bool {
								return string(r.Value) == "transfer" && slices.Contains(p.Committed, r.Offset)
							})
						}
						require.Equal(t, has(got["good-0"]), has(got["bad-0"]))
						if sync && committed && policy == seglog.SyncAlways {
							require.True(t, has(got["good-0"]), "the commit was acknowledged")
						}
					})
				})
			}
		}
	}
}
