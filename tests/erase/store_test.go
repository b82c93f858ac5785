package erase_test

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/testkit/simstore"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/internal/vfs/faultfs"
	"github.com/seglog/seglog/logtest"
	"github.com/seglog/seglog/record"
)

// appendNoise appends one record that does not compress.
func appendNoise(t *testing.T, l *seglog.Log, key string, size int) {
	value := make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{byte(l.Offsets().End)}).Read(value)
	testkit.AppendEach(t, l, seglog.Record{Key: []byte(key), Value: value})
}

func firstSegment(t *testing.T, fsys vfs.FS, log string) []byte {
	data, err := vfs.ReadFile(fsys, testkit.SegmentFile(log, 0, ".log"), 1<<30)
	require.NoError(t, err)
	return data
}

// requireSameFirstSegment compares data/t-0 with the store's latest point.
func requireSameFirstSegment(t *testing.T, fsys vfs.FS, store *simstore.Store) {
	t.Helper()
	restored := logtest.NewDisk(logtest.DiskOptions{}).FS()
	_, err := seglog.RestoreFrom(t.Context(), store.Clone().Client(), "data", seglog.RestoreFromOptions{FS: restored})
	require.NoError(t, err)
	require.True(t, string(firstSegment(t, fsys, "data/t-0")) == string(firstSegment(t, restored, "data/t-0")), "the store has another version")
}

func laterTombstone() seglog.Record {
	return seglog.Record{Key: []byte("deleted"), Timestamp: time.Now().Add(time.Minute).UnixMilli()}
}

// setDeleteHorizon compacts a log whose offset 1 is a laterTombstone. It waits for that record's time, because the batch
// keeps its size only if the horizon is near.
func setDeleteHorizon(t *testing.T, l *seglog.Log) {
	tombstone, err := l.Get(1)
	require.NoError(t, err)
	testkit.Pass(time.Until(time.UnixMilli(tombstone.Timestamp)))
	_, err = l.Compact(t.Context(), nil)
	require.NoError(t, err)
}

// The rewrites change only the middle of a segment, and keep its size and its modification time.
func TestTheStoreGetsARewriteThatKeepsTheSize(t *testing.T) {
	t.Parallel()
	opts := seglog.Options{Sync: seglog.SyncNever, RetentionTime: -1, CleanupPolicy: seglog.CleanupCompact, DeleteRetention: 20 * time.Millisecond}
	compressed := opts
	compressed.Compression = record.Gzip
	rewrites := map[string]struct {
		opts    seglog.Options
		records func() []seglog.Record
		rewrite func(t *testing.T, l *seglog.Log, round int64)
	}{
		"erasure": {compressed, func() (all []seglog.Record) {
			for i := range 200 {
				all = append(all, seglog.Record{Key: fmt.Append(nil, "key-", i), Value: []byte(strings.Repeat("v", i%3))})
			}
			return all
		}, func(t *testing.T, l *seglog.Log, round int64) { erase(t, l, byOffset(1+round*7%200)) }},
		"compaction": {opts, func() []seglog.Record { return []seglog.Record{laterTombstone()} },
			func(t *testing.T, l *seglog.Log, _ int64) { setDeleteHorizon(t, l) }},
	}
	for name, c := range rewrites {
		for _, way := range []string{"shipping", "one-time backups", "one-time backups, and a lost manifest"} {
			if name == "erasure" && strings.HasSuffix(way, "lost manifest") {
				continue // the backup refuses any change that nothing records
			}
			t.Run(name+" with "+way, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					fsys, store := logtest.NewDisk(logtest.DiskOptions{}).FS(), simstore.New()
					o := seglog.DirOptions{FS: fsys, Log: c.opts, ManualMaintenance: true}
					if !strings.HasPrefix(way, "one-time") {
						o.Remote.Store = store.Client()
					}
					d := testkit.OpenDir(t, "data", o)
					l := testkit.Create(t, d, "t", 0)
					appendNoise(t, l, "head", 5000)
					_, err := l.Append(c.records(), nil)
					require.NoError(t, err)
					appendNoise(t, l, "large", 600<<10) // a segment of 1 MiB is uploaded before its swap
					appendNoise(t, l, "tail", 600<<10)
					testkit.Roll(t, l)
					require.NoError(t, l.Sync())
					synctest.Wait() // the roll removes the preallocated space in the background
					ship := func() {
						if o.Remote.Store != nil {
							require.NoError(t, d.Ship(t.Context()))
							return
						}
						if strings.HasSuffix(way, "lost manifest") {
							require.NoError(t, d.Close())
							require.NoError(t, fsys.Remove("data/t-0/"+layout.ManifestName))
							d = testkit.OpenDir(t, "data", o)
							l = testkit.Partition(t, d, "t", 0)
						}
						_, err := d.BackupTo(t.Context(), store.Client(), seglog.BackupOptions{})
						require.NoError(t, err)
					}
					ship()
					for round := int64(0); ; round++ {
						require.Less(t, round, int64(200), "no rewrite has kept the size")
						before := firstSegment(t, fsys, "data/t-0")
						c.rewrite(t, l, round)
						ship()
						requireSameFirstSegment(t, fsys, store)
						if after := firstSegment(t, fsys, "data/t-0"); len(after) == len(before) && string(after) != string(before) {
							break
						}
					}
				})
			})
		}
	}
}

// sharing is a directory in which the victim's record was shipped together with 10 KiB of a quiet topic.
type sharing struct {
	*testing.T
	disk  *faultfs.FS
	store *simstore.Store
	opts  seglog.DirOptions
	dir   *seglog.Dir
}

const window = 24 * time.Hour

func newSharing(t *testing.T, ships bool) *sharing {
	s := &sharing{T: t, disk: faultfs.New(logtest.NewDisk(logtest.DiskOptions{}).FS()), store: simstore.New()}
	s.opts = seglog.DirOptions{Log: seglog.Options{Sync: seglog.SyncNever, RetentionTime: -1}, ManualMaintenance: true}
	if ships {
		s.opts.Remote = seglog.RemoteOptions{Store: s.store.Client(), Window: window, Interval: 10 * time.Minute}
	}
	s.open()
	testkit.Create(t, s.dir, "quiet", 0)
	testkit.Create(t, s.dir, "t", 0)
	s.ship()
	appendNoise(t, s.log("quiet"), "k", 10<<10)
	fill(t, s.log("t"), 3, 1, 1)
	s.ship()
	if ships {
		testkit.Pass(3 * time.Hour) // the bytes move from the entry to a pack
	}
	return s
}

func (s *sharing) open() {
	s.opts.FS = s.disk
	s.dir = testkit.OpenDir(s, "data", s.opts)
}

func (s *sharing) log(topic string) *seglog.Log { return testkit.Partition(s, s.dir, topic, 0) }

func (s *sharing) ship() {
	if s.opts.Remote.Store != nil {
		require.NoError(s, s.dir.Ship(s.Context()))
		return
	}
	_, err := s.dir.BackupTo(s.Context(), s.store.Client(), seglog.BackupOptions{Window: window})
	require.NoError(s, err)
}

// requireErased also checks that the quiet topic can still be restored.
func (s *sharing) requireErased(quiet []string) {
	s.Helper()
	require.Empty(s, objectsWith(s.store, secret))
	fsys := logtest.NewDisk(logtest.DiskOptions{}).FS()
	_, err := seglog.RestoreFrom(s.Context(), s.store.Clone().Client(), "copy", seglog.RestoreFromOptions{FS: fsys})
	require.NoError(s, err)
	require.Equal(s, quiet, stored(s, testkit.OpenLog(s, "copy/quiet-0", seglog.Options{FS: fsys, ReadOnly: true})))
}

func TestNoObjectHasTheBytesAtTheDateOfTheResult(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ before, after func(*sharing) }{
		"the writer runs on": {},
		"appends go on": {after: func(s *sharing) {
			for range 20 {
				fill(s, s.log("t"), 1, 1)
				testkit.Pass(window / 19)
			}
		}},
		"the writer stops at once, and starts just before the date": {after: func(s *sharing) {
			require.NoError(s, s.dir.Close())
			testkit.Pass(window + time.Hour)
			s.open()
		}},
		"another directory takes over": {after: func(s *sharing) {
			require.NoError(s, s.dir.Close())
			testkit.Pass(window / 2)
			s.disk = faultfs.New(logtest.NewDisk(logtest.DiskOptions{}).FS())
			_, err := seglog.TakeOver(s.Context(), s.store.Client(), "data", seglog.RestoreFromOptions{FS: s.disk})
			require.NoError(s, err)
			s.open()
		}},
		"retention has removed the record before": {before: func(s *sharing) {
			erase(s, s.log("t"), byKey("nobody"))
			testkit.Roll(s, s.log("t"))
			require.NoError(s, s.log("t").DeleteBefore(3))
			s.ship()
		}},
		"the other topic cannot be read": {before: func(s *sharing) {
			s.disk.Fail(faultfs.Op(faultfs.Open).Name("data/quiet-0/*.log"), syscall.EIO)
		}},
		"the other topic is absent": {before: func(s *sharing) {
			require.NoError(s, s.dir.Close())
			require.NoError(s, s.disk.Rename("data/quiet-0", "elsewhere"))
			s.open()
		}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newSharing(t, true)
				quiet := stored(t, s.log("quiet"))
				if c.before != nil {
					c.before(s)
				}
				until := erase(t, s.log("t"), byKey(victim)).Remains.Until
				require.Less(t, time.Until(until), window+window/8)
				require.NotEmpty(t, objectsWith(s.store, secret), "earlier points have the record")
				if c.after != nil {
					c.after(s)
				}
				require.Positive(t, time.Until(until))
				testkit.Pass(time.Until(until))
				s.requireErased(quiet)
				s.disk.Clear()
			})
		})
	}
}

func TestTheErasedBytesLeaveOneTimeBackupsWithTheirWindow(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := newSharing(t, false)
		erase(t, s.log("t"), byKey(victim))
		s.ship()
		require.NotEmpty(t, objectsWith(s.store, secret), "earlier points have the record")
		testkit.Pass(window)
		s.ship()
		s.requireErased(stored(t, s.log("quiet")))
	})
}

func TestTheNextBackupToADirectoryHasNoErasedBytes(t *testing.T) {
	t.Parallel()
	d, target := testkit.OpenDir(t, t.TempDir(), seglog.DirOptions{Log: seglog.Options{Sync: seglog.SyncNever}}), t.TempDir()
	appendNoise(t, testkit.Create(t, d, "quiet", 0), "k", 10<<10)
	l := testkit.Create(t, d, "t", 0)
	fill(t, l, 3, 1, 1)
	_, err := d.Backup(t.Context(), target)
	require.NoError(t, err)
	require.NotEmpty(t, testkit.FilesWith(t, vfs.OS, target, secret))

	erase(t, l, byKey(victim))
	_, err = d.Backup(t.Context(), target)
	require.NoError(t, err)
	requireGone(t, vfs.OS, target)
}

func TestAStandbyGetsARewriteThatKeepsTheSizeAndKeepsTheDate(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const window = 4 * time.Minute
		store := simstore.New()
		require.NoError(t, seglog.InitStore(t.Context(), store.Client()))
		open := func(fsys vfs.FS) (*seglog.Dir, error) {
			return seglog.OpenStandby(t.Context(), "data", seglog.DirOptions{
				FS: fsys, ManualMaintenance: true,
				Log:    seglog.Options{RetentionTime: -1, CleanupPolicy: seglog.CleanupCompact, DeleteRetention: 20 * time.Millisecond},
				Remote: seglog.RemoteOptions{Store: store.Client(), Sync: true, Window: window},
			}, seglog.StandbyOptions{})
		}
		first, second := logtest.NewDisk(logtest.DiskOptions{}).FS(), logtest.NewDisk(logtest.DiskOptions{}).FS()
		writer, err := open(first)
		require.NoError(t, err)
		l, other := testkit.Create(t, writer, "t", 0), testkit.Create(t, writer, "other", 0)
		promoted := make(chan *seglog.Dir, 1)
		go func() {
			d, err := open(second)
			assert.NoError(t, err)
			promoted <- d
		}()

		fill(t, other, 3, 1, 1)
		appendNoise(t, l, "head", 5000)
		testkit.AppendEach(t, l, laterTombstone())
		appendNoise(t, l, "tail", 5000)
		testkit.Roll(t, l)
		appendNoise(t, l, "quiet", 10<<10)
		testkit.Pass(10 * time.Second)
		before := firstSegment(t, second, "data/t-0")
		setDeleteHorizon(t, l)
		after := firstSegment(t, first, "data/t-0")
		require.True(t, len(after) == len(before) && string(after) != string(before))
		until := erase(t, other, byKey(victim)).Remains.Until

		require.NoError(t, writer.Close())
		next := <-promoted
		require.NotNil(t, next)
		defer next.Close()
		require.True(t, string(firstSegment(t, second, "data/t-0")) == string(after), "the standby has another version")
		testkit.Pass(time.Until(until))
		require.Empty(t, objectsWith(store, secret))
		requireSameFirstSegment(t, second, store)
	})
}
