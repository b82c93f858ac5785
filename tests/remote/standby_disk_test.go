package remote_test

import (
	"context"
	"fmt"
	"io"
	"io/fs"
	"os"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/testkit/simstore"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/logtest"
	"github.com/seglog/seglog/remote"
)

// tryAppend appends a record, and waits until it is acknowledged.
func (m *member) tryAppend(l *seglog.Log) error {
	if _, err := l.Append(m.records(1), nil); err != nil {
		return err
	}
	return l.Sync()
}

func (m *member) losePartition() {
	l := m.log("plain", 0)
	require.NoError(m, vfs.RemoveTree(m.disk.FS(), "data/plain-0"))
	require.Error(m, m.tryAppend(l))
}

// failRoll requires that an append which needs a new segment fails. It leaves nothing to ship.
func (m *member) failRoll(want error) {
	_, err := m.log("plain", 0).Append([]seglog.Record{{Value: make([]byte, 2900)}}, nil)
	require.ErrorIs(m, err, want)
}

var diskFailures = map[string]func(*member){
	"a partition is removed": (*member).losePartition,
	"a partition is moved before a roll": func(m *member) {
		require.NoError(m, m.disk.FS().Rename("data/plain-0", "moved"))
		m.failRoll(seglog.ErrMoved)
	},
	"segments cannot be created": func(m *member) {
		m.disk.Fail(logtest.Calls{Kind: logtest.Create, Name: "*.log"}, syscall.EACCES)
		m.failRoll(syscall.EACCES)
	},
	"reads fail": func(m *member) {
		m.disk.Fail(logtest.Calls{Kind: logtest.Read, Name: "*.log"}, syscall.EIO)
		require.Error(m, m.tryAppend(m.log("plain", 0)))
	},
	"fsyncs fail":    func(m *member) { m.disk.Fail(logtest.Calls{Kind: logtest.Sync}, syscall.EIO) },
	"read-only":      func(m *member) { m.disk.Fail(logtest.Calls{Kind: logtest.Write}, syscall.EROFS) },
	"all calls fail": func(m *member) { m.disk.Fail(logtest.Calls{}, syscall.EIO) },
	"the settings are zeroed": func(m *member) {
		require.NoError(m, m.disk.WriteFile("data/seglog.topics", make([]byte, 100)))
	},
	"the settings are removed": func(m *member) { require.NoError(m, m.disk.FS().Remove("data/seglog.topics")) },
	"the directory is moved":   func(m *member) { require.NoError(m, m.disk.FS().Rename("data", "moved")) },
}

func TestAStandbyReplacesAWriterWhoseDiskHasFailed(t *testing.T) {
	for name, fail := range diskFailures {
		for _, then := range []string{"runs", "stops", "is killed"} {
			t.Run(name+", and it "+then, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					w := firstWriter(t, 1)
					require.NoError(t, w.StoreTopicSettings("plain", map[string]string{"retention.ms": "-1"}))
					w.ship()
					s, want := w.standby(), w.view()
					fail(w)
					advanceClock(time.Second)
					switch then {
					case "stops":
						_ = w.Close() // it reports the failure
					case "is killed":
						w.kill()
					}
					advanceClock(timeout + heartbeat)
					require.True(t, s.isWriter(), "%v, %v", s.err, s.statusErr())
					require.Equal(t, want, s.view())
					if then == "runs" {
						require.ErrorIs(t, w.Heartbeat().Err, seglog.ErrTakenOver)
					}
					w.kill()
					w.start()
					advanceClock(timeout)
					require.False(t, w.isWriter())
					require.NoError(t, w.err)
					s.stop()
					advanceClock(poll)
					require.True(t, w.isWriter(), "%v, %v", w.err, w.statusErr())
					require.Equal(t, want, w.view())
				})
			})
		}
	}
}

func TestAFullDiskOrASingleFailedAppendCausesNoTakeover(t *testing.T) {
	for _, cause := range []syscall.Errno{syscall.ENOSPC, syscall.EIO} {
		synctest.Test(t, func(t *testing.T) {
			w := firstWriter(t, 1)
			s := w.standby()
			calls := logtest.Calls{Kind: logtest.Create, Name: "*.log"}
			if cause == syscall.EIO {
				calls.Nth = 1
			}
			w.disk.Fail(calls, cause)
			w.failRoll(cause)
			if cause == syscall.EIO {
				require.NoError(t, w.tryAppend(w.log("plain", 0)))
			}
			advanceClock(5 * timeout)
			require.False(t, s.isWriter(), cause)
		})
	}
}

func TestWriterWithAFailedDiskContinuesUntilAStandbyIsReady(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := firstWriter(t, 1)
		healthy := w.log("healthy", 0)
		w.losePartition()
		for range 20 {
			advanceClock(timeout)
			require.NoError(t, w.tryAppend(healthy))
			require.True(t, w.Heartbeat().Confirmed)
		}
		w.store.Latency = 20 * time.Millisecond
		s := newMember(w.other()).start()
		acknowledged := healthy.Offsets().End
		for began := time.Now(); w.tryAppend(healthy) == nil; acknowledged++ {
			require.Less(t, time.Since(began), 2*timeout)
		}
		advanceClock(timeout)
		require.True(t, s.isWriter())
		require.Equal(t, acknowledged, s.log("healthy", 0).Offsets().End)
	})
}

// slowReads delays each read by two heartbeats while `slow` is set.
type slowReads struct {
	remote.Store
	slow *atomic.Bool
}

func (s slowReads) Read(ctx context.Context, key string, offset, length int64) (io.ReadCloser, error) {
	if s.slow.Load() {
		time.Sleep(2 * heartbeat) // on the simulated clock
	}
	return s.Store.Read(ctx, key, offset, length)
}

func TestASlowStandbyReplacesAWriterWhoseDiskHasFailed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := firstWriter(t, 1)
		var slow atomic.Bool
		s := newMember(w.other())
		s.wrap = func(store remote.Store) remote.Store { return slowReads{store, &slow} }
		s.start()
		advanceClock(timeout)
		slow.Store(true)
		advanceClock(3 * timeout)
		w.losePartition()
		for began := time.Now(); w.Heartbeat().Err == nil; advanceClock(poll) {
			require.Less(t, time.Since(began), 20*timeout, "the writer has seen no offer")
		}
		slow.Store(false)
		advanceClock(2 * timeout)
		require.True(t, s.isWriter(), "%v, %v", s.err, s.statusErr())
	})
}

func TestAWriterResumesIfTheStandbyCannotClaim(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := firstWriter(t, 1)
		s, healthy := w.standby(), w.log("healthy", 0)
		s.injectFault(func(r simstore.Request) bool { return r.Verb == "create" && strings.HasPrefix(r.Key, "entries/") }, simstore.Kill)
		w.losePartition()
		advanceClock(timeout)
		require.ErrorContains(t, w.Heartbeat().Err, "a standby is taking over")
		advanceClock(3 * timeout)
		require.True(t, w.Heartbeat().Confirmed)
		require.NoError(t, w.tryAppend(healthy))
	})
}

func TestDeleteBeforeInAnUnreadablePartitionIsNotConfirmed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := firstWriter(t, 1)
		l := w.log("plain", 0)
		w.disk.Fail(logtest.Calls{Kind: logtest.Read, Name: "partition.metadata"}, syscall.EIO)
		require.NoError(t, l.DeleteBefore(1))
		require.ErrorIs(t, l.Ship(t.Context()), seglog.ErrNotShipped)
		w.disk.Heal()
		require.NoError(t, l.Ship(t.Context()))
	})
}

func TestDirectoryWithACorruptFileDoesNotClaimTheStore(t *testing.T) {
	for _, name := range []string{"server", "topics", "settings", "epoch-floor", "producer-ids"} {
		synctest.Test(t, func(t *testing.T) {
			w := firstWriter(t, 1)
			want := w.view()
			w.stop()
			before := w.store.Objects()
			require.NoError(t, w.disk.WriteFile("data/seglog."+name, make([]byte, 100)))
			require.False(t, w.start().isWriter())
			require.ErrorIs(t, w.err, seglog.ErrCorrupt)
			require.ErrorContains(t, w.err, "seglog."+name)
			require.Equal(t, before, w.store.Objects())

			require.NoError(t, w.disk.FS().Remove("data/seglog."+name)) // as the error advises
			require.True(t, w.start().isWriter(), "%v", w.err)
			require.Equal(t, want, w.view())
		})
	}
}

// syncCounter counts the fsyncs of directories, which every replacement of a file needs.
type syncCounter struct {
	vfs.FS
	count *atomic.Int64
}

func (c syncCounter) SyncDir(name string) error {
	c.count.Add(1)
	return c.FS.SyncDir(name)
}

func TestATakeoverDoesNotRecoverIdlePartitions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const partitions = 40
		var syncs atomic.Int64
		w := newMember(newWorld(t, 1, func(o *seglog.DirOptions) {
			o.Remote.Sync = true
			o.FS = syncCounter{o.FS, &syncs}
		})).start()
		require.True(t, w.isWriter())
		s := w.standby()
		for range 2 {
			for n := range partitions {
				l := w.log(fmt.Sprint("idle", n), 0)
				if n%2 == 0 {
					(&testkit.Producer{T: t, Log: l, ID: time.Now().Unix()}).Send(1)
				}
			}
			advanceClock(2 * time.Second)
		}
		advanceClock(timeout)
		want := w.view()
		w.stop()
		syncs.Store(0)
		advanceClock(poll)
		require.True(t, s.isWriter())
		require.Less(t, syncs.Load(), int64(2*partitions+30))
		require.Equal(t, want, s.view())
	})
}

// hangingSyncs blocks the syncs of the files with a suffix while it has a channel.
type hangingSyncs struct {
	vfs.FS
	suffix string
	until  *atomic.Pointer[chan struct{}]
}

type hangingFile struct {
	vfs.File
	disk hangingSyncs
}

func (h hangingSyncs) OpenFile(name string, flag int, perm fs.FileMode) (vfs.File, error) {
	f, err := h.FS.OpenFile(name, flag, perm)
	if err != nil || !strings.HasSuffix(name, h.suffix) {
		return f, err
	}
	return hangingFile{f, h}, nil
}

func (f hangingFile) Sync() error {
	if until := f.disk.until.Load(); until != nil {
		<-*until
	}
	return f.File.Sync()
}

func TestAStandbyReplacesAWriterWhoseDiskHangs(t *testing.T) {
	for _, suffix := range []string{"", ".hangs"} {
		synctest.Test(t, func(t *testing.T) {
			var started atomic.Bool
			var until atomic.Pointer[chan struct{}]
			w := newMember(newWorld(t, 1, func(o *seglog.DirOptions) {
				if syncsRemotely(o); !started.Swap(true) {
					o.FS = vfs.Watched(hangingSyncs{o.FS, suffix, &until})
				}
			})).start()
			require.True(t, w.isWriter(), "%v", w.err)
			w.write(w.log("plain", 0), 40)
			w.ship()
			s, want := w.standby(), w.view()
			f, err := w.Options().FS.OpenFile("one.hangs", os.O_RDWR|os.O_CREATE, 0o600)
			require.NoError(t, err)
			healed := make(chan struct{})
			defer close(healed)
			until.Store(&healed)
			go f.Sync()

			advanceClock(25 * time.Second)
			require.False(t, s.isWriter())
			advanceClock(10*time.Second + 2*timeout)
			require.True(t, s.isWriter(), "%v, %v", s.err, s.statusErr())
			require.Equal(t, want, s.view())
			require.ErrorIs(t, w.Heartbeat().Err, seglog.ErrTakenOver)
		})
	}
}
