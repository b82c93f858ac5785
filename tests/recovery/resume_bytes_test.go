package recovery_test

import (
	"fmt"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/files/resume"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/internal/vfs/faultfs"
	"github.com/seglog/seglog/logtest"
)

// The tests in resume_*_test.go prove that a recovery may start within a segment.

// These tests save a resume point every 8 KiB instead of every 8 MiB, and allow an open to read 64 KiB.
const (
	interval = 8 << 10
	mostRead = 64 << 10
	logBytes = 600 << 10
)

func setInterval(t *testing.T, bytes int64) {
	old := resume.Interval
	resume.Interval = bytes
	t.Cleanup(func() { resume.Interval = old })
}

// metered counts the bytes that are read from files whose names match.
func metered(fsys vfs.FS, pattern string) (vfs.FS, *atomic.Int64) {
	bytes := new(atomic.Int64)
	return faultfs.New(fsys).Do(faultfs.Op(faultfs.Read).Name(pattern), func(c faultfs.Call) error {
		bytes.Add(c.Size)
		return nil
	}), bytes
}

// openMode is how a log is opened.
type openMode string

var openModes = []openMode{"alone", "in a Dir", "with a journal"}

const logPath = "data/events-0"

func (h openMode) open(t testing.TB, fsys vfs.FS, root string, opts seglog.Options) (_ *seglog.Log, end func()) {
	if h == "alone" {
		opts.FS = fsys
		l, err := seglog.Open(filepath.Join(root, logPath), opts)
		require.NoError(t, err)
		return l, func() { require.NoError(t, l.Close()) }
	}
	d, err := seglog.OpenDir(filepath.Join(root, "data"), seglog.DirOptions{FS: fsys, Log: opts, Journal: h == "with a journal"})
	require.NoError(t, err)
	l, err := d.EnsurePartition("events", 0)
	require.NoError(t, err)
	return l, func() { require.NoError(t, d.Close()) }
}

// fill appends batches of one record and 2 KiB, as one producer.
func fill(t testing.TB, l *seglog.Log, bytes int) {
	for range bytes >> 11 {
		_, err := l.Append([]seglog.Record{{Value: make([]byte, 1978)}}, asProducer(l.Offsets().End))
		require.NoError(t, err)
	}
}

func asProducer(offset int64) *seglog.AppendOptions {
	return &seglog.AppendOptions{Producer: &seglog.Producer{ID: 7, Sequence: int32(offset)}}
}

var never = seglog.Options{Sync: seglog.SyncNever, SegmentIndexBytes: 4096, AheadBytes: 4096}

// readByOpen counts up to the end of Close, so work in the background counts too.
func (h openMode) readByOpen(t *testing.T, disk *logtest.Disk, end int64) int64 {
	fsys, bytes := metered(disk.FS(), "*.log")
	l, done := h.open(t, fsys, "", never)
	require.Equal(t, end, l.Offsets().End)
	require.Equal(t, int32(end), testkit.SequenceOf(t, l, 7))
	done()
	return bytes.Load()
}

func TestAnOpenAfterAKillReadsLittle(t *testing.T) {
	setInterval(t, interval)
	for name, then := range map[string]func(t *testing.T, h openMode, disk *logtest.Disk, l *seglog.Log) (*logtest.Disk, int64){
		"at once": func(_ *testing.T, _ openMode, disk *logtest.Disk, l *seglog.Log) (*logtest.Disk, int64) {
			return disk.Kill(), l.Offsets().End
		},
		"after a truncation": func(t *testing.T, _ openMode, disk *logtest.Disk, l *seglog.Log) (*logtest.Disk, int64) {
			require.NoError(t, l.TruncateTo(200))
			return disk.Kill(), 200
		},
		"twice": func(t *testing.T, h openMode, disk *logtest.Disk, _ *seglog.Log) (*logtest.Disk, int64) {
			disk = disk.Kill()
			l, done := h.open(t, disk.FS(), "", never)
			defer done()
			fill(t, l, 2048)
			return disk.Kill(), l.Offsets().End
		},
	} {
		for _, h := range openModes {
			t.Run(fmt.Sprint(name, ", ", h), func(t *testing.T) {
				disk := logtest.NewDisk(logtest.DiskOptions{})
				l, done := h.open(t, disk.FS(), "", never)
				defer done()
				fill(t, l, logBytes)
				killed, end := then(t, h, disk, l)
				require.Less(t, h.readByOpen(t, killed, end), int64(mostRead))
			})
		}
	}
}

func TestSegmentsThatWaitForTheirFlushAreNotRead(t *testing.T) {
	setInterval(t, interval)
	disk, stuck := logtest.NewDisk(logtest.DiskOptions{}), make(chan struct{})
	slow := faultfs.New(disk.FS())
	l, done := openModes[0].open(t, slow, "", never)
	defer done()
	defer close(stuck)
	slow.Do(faultfs.Op(faultfs.Sync).Name("*.log"), func(faultfs.Call) error {
		<-stuck
		return nil
	})
	for range 2 {
		fill(t, l, logBytes/2)
		testkit.Roll(t, l)
	}
	fill(t, l, 3*interval)
	killed := disk.Kill()
	require.Less(t, openModes[0].readByOpen(t, killed, l.Offsets().End), int64(mostRead))
	names, err := killed.ReadDir(logPath)
	require.NoError(t, err)
	require.Subset(t, names, []string{"00000000000000000150.snapshot", "00000000000000000300.snapshot"})
}

func TestSyncedResumePointSurvivesPowerCut(t *testing.T) {
	setInterval(t, interval)
	disk, opts := logtest.NewDisk(logtest.DiskOptions{}), never
	opts.SegmentBytes = 2 * logBytes
	l, done := openModes[0].open(t, disk.FS(), "", opts)
	defer done()
	fill(t, l, logBytes)
	require.NoError(t, l.Sync())
	testkit.Eventually(t, func() bool {
		state, _ := disk.ReadFile(logPath + "/seglog.state")
		return strings.Contains(string(state), "recovery-point 299\n")
	})
	for state := range disk.States(4, 1) {
		require.Less(t, openModes[0].readByOpen(t, state, 300), int64(mostRead))
	}
}

func TestAnOpenAfterAKillAcceptsASmallerIndex(t *testing.T) {
	setInterval(t, interval)
	disk, opts := logtest.NewDisk(logtest.DiskOptions{}), never
	opts.RetentionTime = -1
	l, done := openModes[0].open(t, disk.FS(), "", opts)
	defer done()
	for i := range int64(21) {
		_, err := l.Append([]seglog.Record{{Timestamp: 1000 + i, Value: make([]byte, 2048)}}, nil)
		require.NoError(t, err)
	}
	for opts.SegmentIndexBytes = 24; opts.SegmentIndexBytes < 200; opts.SegmentIndexBytes += 6 {
		l, done := openModes[0].open(t, disk.Kill().FS(), "", opts)
		for i := range int64(21) {
			require.Equal(t, i, testkit.OffsetForTime(t, l, 1000+i))
		}
		done()
	}
}

func TestUnreliableResumePointIsIgnored(t *testing.T) {
	setInterval(t, interval)
	disk := logtest.NewDisk(logtest.DiskOptions{})
	l, err := seglog.Open(logPath, seglog.Options{FS: disk.FS(), Sync: seglog.SyncNever, SegmentIndexBytes: 4096})
	require.NoError(t, err)
	fill(t, l, logBytes)
	readsAll := func(disk *logtest.Disk, why any) {
		require.Greater(t, openModes[0].readByOpen(t, disk, 300), int64(logBytes-interval), "%v", why)
	}
	for _, names := range [][]string{
		{"00000000000000000000.index"}, {"00000000000000000000.timeindex"}, {"seglog.resume.0.deleted", "seglog.resume.1.deleted"},
	} {
		killed := disk.Kill()
		for _, name := range names {
			data, err := killed.ReadFile(logPath + "/" + name)
			require.NoError(t, err)
			data[7] ^= 1
			require.NoError(t, killed.WriteFile(logPath+"/"+name, data))
		}
		readsAll(killed, names)
	}
	restarted := disk.Kill()
	restarted.SyncAll()
	for state := range restarted.States(1, 1) {
		readsAll(state, "a restart")
	}
	disk.FailAndForget(logtest.Calls{Kind: logtest.Sync, Name: "*.log"}, syscall.EIO)
	require.ErrorIs(t, l.Sync(), seglog.ErrFailed)
	readsAll(disk.Kill(), "a failed sync")
	require.ErrorIs(t, l.Close(), seglog.ErrFailed)
}
