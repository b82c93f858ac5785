package dir_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/testkit/effort"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/logtest"
)

// openMappings counts this process's mmaps of files in dir. It returns 0 on systems without /proc.
func openMappings(t testing.TB, dir string) int {
	t.Helper()
	maps, err := os.ReadFile("/proc/self/maps")
	if err != nil {
		return 0
	}
	return strings.Count(string(maps), dir)
}

// descriptorsIn counts this process's descriptors of files in dir.
func descriptorsIn(t testing.TB, dir string) int {
	t.Helper()
	if runtime.GOOS != "linux" { // Wine shows /proc too, very slowly
		return 0
	}
	entries, err := os.ReadDir("/proc/self/fd")
	if err != nil {
		return 0
	}
	n := 0
	for _, e := range entries {
		if path, err := os.Readlink("/proc/self/fd/" + e.Name()); err == nil && strings.HasPrefix(path, dir) {
			n++
		}
	}
	return n
}

// All logs share one limit, which includes active segments.
func TestOpenFilesAreBoundedAcrossAllLogs(t *testing.T) {
	const logs, limit = 60, 16
	for _, policy := range []seglog.SyncPolicy{seglog.SyncAlways, seglog.SyncNever} {
		t.Run(policy.String(), func(t *testing.T) {
			dir := t.TempDir()
			opts := seglog.DirOptions{ManualMaintenance: true, MaxOpenSegments: limit,
				Log: seglog.Options{SegmentBytes: 400, Sync: policy, RetentionTime: -1, IndexIntervalBytes: 1}}
			d := testkit.OpenDir(t, dir, opts)
			requireBounded := func() {
				t.Helper()
				require.LessOrEqual(t, d.Stats().OpenSegments, limit+limit/8+1)
				require.LessOrEqual(t, descriptorsIn(t, dir), 3*(limit+limit/8+1)+32)  // plus background tasks' files
				require.LessOrEqual(t, openMappings(t, dir), 3*(limit+limit/8+1)+logs) // plus each log's durable end
			}
			want := make([]int, logs)
			for i := range logs {
				testkit.Create(t, d, "topic", int32(i))
				requireBounded()
			}
			random := rand.New(rand.NewPCG(1, 2))
			for range effort.Size(150, 600) {
				i := random.IntN(logs)
				l := testkit.Partition(t, d, "topic", int32(i))
				testkit.AppendEach(t, l, testkit.One(int64(want[i]+1), fmt.Sprint("value ", want[i])))
				want[i]++
				if at := random.IntN(want[i]); random.IntN(2) == 0 {
					r, err := l.Get(int64(at))
					require.NoError(t, err)
					require.Equal(t, fmt.Sprint("value ", at), string(r.Value))
				}
				requireBounded()
			}
			for i := range logs {
				l := testkit.Partition(t, d, "topic", int32(i))
				require.Len(t, testkit.ReadAll(t, l, 0), want[i])
				require.Equal(t, int64(want[i]), l.Offsets().End)
				if want[i] > 0 {
					require.Equal(t, int64(want[i]-1), testkit.OffsetForTime(t, l, int64(want[i])))
				}
				requireBounded()
			}
			for i := range logs / 2 { // Roll and TruncateTo open segments too
				l := testkit.Partition(t, d, "topic", int32(i))
				_, err := l.Roll()
				require.NoError(t, err)
				require.NoError(t, l.TruncateTo(int64(want[i]/2)))
				want[i] /= 2
			}
			require.NoError(t, d.Close())
			require.Zero(t, d.Stats().OpenSegments)
			require.Zero(t, descriptorsIn(t, dir))
			require.Zero(t, openMappings(t, dir))
			for i := range logs {
				testkit.RequireSound(t, fmt.Sprintf("%s/topic-%d", dir, i))
			}
			d = testkit.OpenDir(t, dir, opts)
			for i := range logs {
				l := testkit.Partition(t, d, "topic", int32(i))
				require.True(t, testkit.Stats(t, l).Recovery.Clean)
				require.Equal(t, int64(want[i]), l.Offsets().End)
			}
		})
	}
}

// Opening a log opens only its last segment, and reading all segments stays within the limit of open
// files.
func TestReadingManySegmentsOfManyLogsLeavesFewOpen(t *testing.T) {
	const limit = 8
	logs, segments := *testkit.HandleLogs, *testkit.HandleSegments
	dir := t.TempDir()
	opts := testkit.Manual
	opts.MaxOpenSegments, opts.Log.SegmentIndexBytes = limit, 256
	d := testkit.OpenDir(t, dir, opts)
	for i := range logs {
		l := testkit.Create(t, d, "topic", int32(i))
		for range segments {
			testkit.AppendEach(t, l, testkit.Many(2, 1)...)
			testkit.Roll(t, l)
		}
	}
	require.NoError(t, d.Close())
	before := openMappings(t, dir)
	require.Zero(t, before+descriptorsIn(t, dir))
	requireFew := func() {
		t.Helper()
		require.LessOrEqual(t, descriptorsIn(t, dir), 3*(limit+limit/8+1)+8)
		require.LessOrEqual(t, openMappings(t, dir), 2*(limit+limit/8+1))
	}
	d = testkit.OpenDir(t, dir, opts)
	for i := range logs {
		l := testkit.Partition(t, d, "topic", int32(i))
		require.Equal(t, int64(2*segments), l.Offsets().End)
	}
	requireFew()
	for i := range logs {
		require.Len(t, testkit.ReadAll(t, testkit.Partition(t, d, "topic", int32(i)), 0), 2*segments)
		requireFew()
	}
	for round := range segments {
		for i := range logs {
			r, err := testkit.Partition(t, d, "topic", int32(i)).Get(int64(2*round + 1))
			require.NoError(t, err)
			require.Equal(t, int64(2), r.Timestamp)
		}
	}
	requireFew()
	require.NoError(t, d.Close())
	require.Zero(t, openMappings(t, dir)+descriptorsIn(t, dir))
}

// Deleted segments are closed and unmapped immediately. The counts include descriptors and mmaps of
// unlinked files.
func TestDeletedSegmentsLeakNoDescriptorsOrMappings(t *testing.T) {
	dir := t.TempDir()
	opts := testkit.Quick
	opts.SegmentIndexBytes, opts.IndexIntervalBytes = 256, 1
	l := testkit.OpenLog(t, dir, opts)
	var files, mappings int
	for i := range 40 * *testkit.RaceRounds {
		testkit.AppendEach(t, l, testkit.Many(3, 1)...)
		_, err := l.Get(l.Offsets().Start)
		require.NoError(t, err)
		if i%3 == 2 {
			require.NoError(t, l.TruncateTo(l.Offsets().End-2))
		}
		testkit.Roll(t, l)
		testkit.WaitForRecoveryPoint(t, l, l.Offsets().End) // wait for the roll's background work
		testkit.DeleteBefore(t, l, l.Offsets().End)
		if i == 10 {
			files, mappings = descriptorsIn(t, dir), openMappings(t, dir)
		}
		if i > 10 {
			require.LessOrEqual(t, descriptorsIn(t, dir), files+6) // plus background tasks' files
			require.LessOrEqual(t, openMappings(t, dir), mappings+2)
		}
	}
	testkit.CloseLog(t, l)
	require.Zero(t, descriptorsIn(t, dir)+openMappings(t, dir))
}

// Evicting a segment at the MaxOpenSegments limit may need an fsync, and waits for readers and locks. A
// goroutine that waits for an eviction must therefore hold neither a segment nor a lock.
func TestWaitingForEvictionHoldsNoSegmentOrLock(t *testing.T) {
	const limit = 8
	for name, use := range map[string]func(read, other *seglog.Log) error{
		"a segment": func(read, _ *seglog.Log) error {
			return errors.Join(read.DeleteBefore(2), read.DeleteBefore(2)) // which waits for readers
		},
		"a lock": func(_, other *seglog.Log) error {
			_, err := other.ApplyRetention(context.Background()) // which opens each segment
			return err
		},
	} {
		t.Run(name, func(t *testing.T) {
			opts := testkit.Manual
			opts.MaxOpenSegments, opts.Log.AheadBytes, opts.Log.RetentionTime = limit, -1, time.Hour
			d := testkit.OpenDir(t, t.TempDir(), opts)
			for i := range int32(limit) {
				l := testkit.Create(t, d, "topic", i)
				for range 3 {
					testkit.AppendEach(t, l, aged(2, 2*time.Hour)...)
					testkit.Roll(t, l)
				}
			}
			require.NoError(t, d.Close())

			g := testkit.NewGate(vfs.OS, logtest.Sync, "*.log")
			defer g.Open()
			opts.FS = g
			d = testkit.OpenDir(t, d.Path(), opts)
			logs := make([]*seglog.Log, limit)
			for i := range logs {
				logs[i] = testkit.Partition(t, d, "topic", int32(i))
				testkit.AppendEach(t, logs[i], aged(1, 0)...)
			}
			require.Equal(t, limit, d.Stats().OpenSegments)
			read, used := make(chan error, 1), make(chan error, 1)
			go func() {
				_, err := logs[0].Get(0)
				read <- err
			}()
			<-g.Reached
			go func() { used <- use(logs[0], logs[1]) }()
			select {
			case err := <-used:
				require.NoError(t, err)
			case <-time.After(time.Minute):
				require.Fail(t, "the call is blocked by another goroutine's fsync")
			}
			g.Open()
			<-read
			require.NoError(t, d.Close())
		})
	}
}

// A log whose files were closed while it was idle writes the same indexes as a log that stayed open.
func TestEvictedLogWritesTheSameFiles(t *testing.T) {
	write := func(dir string, limit int) {
		opts := testkit.Manual
		opts.MaxOpenSegments, opts.Log.IndexIntervalBytes, opts.Log.SegmentBytes = limit, 300, 4000
		d := testkit.OpenDir(t, dir, opts)
		testkit.Create(t, d, "a", 0)
		testkit.Create(t, d, "b", 0)
		for i := range 200 {
			for _, topic := range []string{"a", "b"} {
				testkit.AppendEach(t, testkit.Partition(t, d, topic, 0), testkit.One(int64(1000+i/3), fmt.Sprint("value ", i)))
			}
		}
		require.NoError(t, d.Close())
	}
	idle, busy := t.TempDir(), t.TempDir()
	write(idle, 1)
	write(busy, 100)
	for _, topic := range []string{"/a-0", "/b-0"} {
		testkit.RequireSound(t, idle+topic)
		require.Equal(t, testkit.Names(t, busy+topic), testkit.Names(t, idle+topic))
		for _, name := range testkit.Names(t, busy+topic) {
			if strings.HasSuffix(name, ".timeindex") || name == "seglog.manifest" {
				continue // each close adds a time index entry, and the manifest has a random ID
			}
			require.Equal(t, testkit.ReadFile(t, busy+topic+"/"+name), testkit.ReadFile(t, idle+topic+"/"+name), name)
		}
	}
}

func TestDirIsSafeForConcurrentUse(t *testing.T) {
	testkit.RequireNoLeak(t)
	dir := t.TempDir()
	opts := seglog.DirOptions{MaxOpenSegments: 8, InitialTaskDelay: 1, RetentionCheckInterval: 1e6,
		HighWatermarkCheckpointInterval: 1e6, RecoveryCheckpointInterval: 1e6, StartCheckpointInterval: 1e6,
		Log: seglog.Options{Sync: seglog.SyncNever, SegmentBytes: 500, RetentionBytes: 1000, FlushInterval: 1e6, FileDeleteDelay: -1}}
	d := testkit.OpenDir(t, dir, opts)
	var wg sync.WaitGroup
	for g := range 6 {
		wg.Go(func() {
			random := rand.New(rand.NewPCG(uint64(g), 1))
			for i := 0; ; i++ {
				n := int32(random.IntN(12))
				l, err := d.Partition("topic", n)
				if err == nil {
					_, err = l.Append(testkit.Many(2, int64(1000+i)), nil)
				}
				if err == nil {
					_, err = l.Get(l.Offsets().Start)
				}
				switch k := random.IntN(20); {
				case k == 0:
					d.DeletePartition("topic", n)
				case k == 1 && l != nil:
					l.Close()
				case k == 2 && l != nil:
					l.TruncateTo(max(0, l.Offsets().End-3))
				case k < 6:
					d.CreatePartition("topic", n, nil)
				case k == 6:
					d.Partitions()
					d.Stats()
				}
				for _, unexpected := range []error{seglog.ErrCorrupt, seglog.ErrFailed, seglog.ErrLocked} {
					require.NotErrorIs(t, err, unexpected)
				}
				if i > effort.Size(80, 300) {
					return
				}
			}
		})
	}
	wg.Wait()
	require.NoError(t, d.Close())
	_, err := d.Partition("topic", 0)
	require.ErrorIs(t, err, seglog.ErrClosed)
	_, err = d.CreatePartition("topic", 0, nil)
	require.ErrorIs(t, err, seglog.ErrClosed)
	require.ErrorIs(t, d.DeletePartition("topic", 0), seglog.ErrClosed)
	require.ErrorIs(t, d.Maintain(t.Context()), seglog.ErrClosed)
	require.ErrorIs(t, d.Load(t.Context(), nil), seglog.ErrClosed)
	require.NoError(t, d.Close())
	for _, p := range d.Partitions() {
		testkit.RequireSound(t, dir+"/"+p.Name)
	}
	require.FileExists(t, dir+"/.kafka_cleanshutdown")
}

// Close may be called at any time.
func TestDirClosesCleanlyDuringAppends(t *testing.T) {
	testkit.RequireNoLeak(t)
	dir := t.TempDir()
	d := testkit.OpenDir(t, dir, seglog.DirOptions{MaxOpenSegments: 4, Log: testkit.Quick})
	for i := range 8 {
		testkit.Create(t, d, "topic", int32(i))
	}
	var wg sync.WaitGroup
	for g := range 4 {
		wg.Go(func() {
			for i := 0; ; i++ {
				l, err := d.Partition("topic", int32((g+i)%8))
				if err == nil {
					_, err = l.Append(testkit.Many(1, 1000), nil)
				}
				if err != nil {
					require.ErrorIs(t, err, seglog.ErrClosed)
					return
				}
			}
		})
	}
	for range 200 {
		runtime.Gosched()
	}
	require.NoError(t, d.Close())
	wg.Wait()
	d = testkit.OpenDir(t, dir, testkit.Manual)
	require.True(t, d.Stats().Clean)
	for i := range 8 {
		require.True(t, testkit.Stats(t, testkit.Partition(t, d, "topic", int32(i))).Recovery.Clean)
	}
}
