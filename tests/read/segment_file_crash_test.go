package read_test

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/logtest"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/segment"
)

// busyFile returns an open File that has written enough to preallocate, where the system can.
func busyFile(t *testing.T, dir string, opts *segment.FileOptions) (f *segment.File, want []record.Record) {
	f, err := segment.CreateFile(dir, 32, opts)
	require.NoError(t, err)
	t.Cleanup(func() { f.Close() })
	for offset := range int64(60) {
		want = append(want, record.Record{Offset: 32 + offset, Timestamp: 1 + offset, Value: []byte(strings.Repeat("v", 1500))})
		_, err := f.Append(want[offset])
		require.NoError(t, err)
	}
	return f, want
}

// withLog returns a directory with the given files, in which the segment has other bytes.
func withLog(t *testing.T, dir string, files map[string]string, log []byte) (path string) {
	for name, data := range files {
		if filepath.Ext(name) == ".log" {
			path, data = filepath.Join(dir, name), string(log)
		}
		require.NoError(t, os.WriteFile(filepath.Join(dir, name), []byte(data), 0o644))
	}
	return path
}

func TestAFileSurvivesAKillInPreallocatedSpace(t *testing.T) {
	for _, opts := range []*segment.FileOptions{nil, {IndexIntervalBytes: 1 << 30}} {
		f, want := busyFile(t, t.TempDir(), opts)
		end, files, dir := int(f.Size()), contents(t, filepath.Dir(f.Path())), t.TempDir()
		next := record.Record{Offset: f.NextOffset(), Timestamp: 100, Value: []byte(strings.Repeat("n", 3000))}
		_, err := f.Append(next)
		require.NoError(t, err)
		require.NoError(t, f.Close())
		whole, err := os.ReadFile(f.Path())
		require.NoError(t, err)

		withoutLength := slices.Clone(whole)
		clear(withoutLength[end+8 : end+12])
		sector := end + 1024 - end%512
		for _, left := range [][]byte{
			whole[:end], whole[:sector], whole[:sector+1024], // pwrite
			withoutLength[:end+8], withoutLength[:end+30], withoutLength[:end+record.HeaderSize], withoutLength[:end+999], withoutLength,
		} {
			path := withLog(t, dir, files, slices.Concat(left, make([]byte, 10_000)))
			killed := openFile(t, path)
			requireRecords(t, killed, want)
			require.NoError(t, killed.Close())
			resumed, err := segment.ResumeFile(path, opts)
			require.NoError(t, err, "%d bytes of the batch", len(left)-end)
			_, err = resumed.Append(next)
			require.NoError(t, err)
			require.NoError(t, resumed.Close())
			require.Equal(t, string(whole), contents(t, dir)[filepath.Base(path)])
		}
	}
}

func TestDamageIsNotTakenForAnInterruptedWrite(t *testing.T) {
	f, want := busyFile(t, t.TempDir(), nil)
	require.NoError(t, f.Sync())
	last, err := f.Locate(f.NextOffset() - 1)
	require.NoError(t, err)
	before, err := f.Locate(f.NextOffset() - 2)
	require.NoError(t, err)
	killed := contents(t, filepath.Dir(f.Path()))
	require.NoError(t, f.Close())
	closed := contents(t, filepath.Dir(f.Path()))
	for name, tt := range map[string]struct {
		files    map[string]string
		from, to int64 // these bytes become zeros
	}{
		"a byte of the last batch":       {killed, last.Position + 100, last.Position + 101},
		"the length of an earlier batch": {killed, before.Position + 8, before.Position + 12},
		"closed: the last length":        {closed, last.Position + 8, last.Position + 12},
		"closed: the last sectors":       {closed, last.Position + 100, f.Size()},
	} {
		t.Run(name, func(t *testing.T) {
			log := []byte(tt.files[filepath.Base(f.Path())])
			clear(log[tt.from:tt.to])
			path := withLog(t, t.TempDir(), tt.files, log)
			got, err := recordsOf(openFile(t, path), 0)
			require.ErrorIs(t, err, segment.ErrCorrupt)
			require.Equal(t, want[:len(got)], got)
			_, err = segment.ResumeFile(path, nil)
			require.ErrorIs(t, err, segment.ErrCorrupt)
			require.Equal(t, string(log), contents(t, filepath.Dir(path))[filepath.Base(path)])
		})
	}
}

func TestOpenFileReportsADamagedBatchBeforePreallocatedSpace(t *testing.T) {
	f, _ := busyFile(t, t.TempDir(), nil)
	writeAt(t, f.Path(), f.Size()-100, []byte("x"))
	_, err := recordsOf(openFile(t, f.Path()), 0)
	require.ErrorIs(t, err, segment.ErrCorrupt)
}

func TestSyncedRecordsOfABusyFileSurviveAPowerLoss(t *testing.T) {
	disk := logtest.NewDisk(logtest.DiskOptions{})
	require.NoError(t, disk.FS().MkdirAll("log", 0o755))
	disk.SyncAll()
	f, want := busyFile(t, "log", &segment.FileOptions{FS: disk.FS()})
	require.NoError(t, f.Sync())
	for after := range disk.States(30, 1) {
		resumed, err := segment.ResumeFile(f.Path(), &segment.FileOptions{FS: after.FS()})
		require.NoError(t, err)
		requireRecords(t, resumed, want)
		require.NoError(t, resumed.Close())
	}
}

func TestABusyFileNoticesAnotherWriter(t *testing.T) {
	foreign := testkit.PlainBatch(t, 1000, 1000)
	finishes := map[string]func(*segment.File) error{
		"Sync":  (*segment.File).Sync,
		"Close": (*segment.File).Close,
		"Append": func(f *segment.File) (err error) {
			for i := 0; i < 1000 && err == nil; i++ {
				_, err = f.Append(record.Record{Value: make([]byte, 1000)})
			}
			return err
		},
	}
	for name, finish := range finishes {
		t.Run("appended/"+name, func(t *testing.T) {
			f, _ := busyFile(t, t.TempDir(), nil)
			size := testkit.FileSize(t, f.Path())
			writeAt(t, f.Path(), size, foreign)
			require.Error(t, finish(f))
			f.Close()
			require.Equal(t, string(foreign), contents(t, filepath.Dir(f.Path()))[filepath.Base(f.Path())][size:])
		})
		t.Run("truncated/"+name, func(t *testing.T) {
			f, _ := busyFile(t, t.TempDir(), nil)
			require.NoError(t, os.Truncate(f.Path(), f.Size()-3))
			require.Error(t, finish(f))
		})
	}
}
