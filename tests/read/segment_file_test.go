package read_test

import (
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/base/fault"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/logtest"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/segment"
)

// These tests of segment.File are not in its package, because they import the root. See "Where a test goes" in ../README.md.

func contents(t *testing.T, dir string) map[string]string {
	entries, err := os.ReadDir(dir)
	require.NoError(t, err)
	files := map[string]string{}
	for _, e := range entries {
		data, err := os.ReadFile(filepath.Join(dir, e.Name()))
		require.NoError(t, err)
		files[e.Name()] = string(data)
	}
	return files
}

func recordsOf(f *segment.File, from int64) (all []record.Record, _ error) {
	for r, err := range f.Records(from) {
		if err != nil {
			return all, err
		}
		all = append(all, r.Clone())
	}
	return all, nil
}

// randomFile writes batches of one to three records from offset 32 on, with timestamps out of order.
func randomFile(t *testing.T, batches int, opts *segment.FileOptions) (f *segment.File, want []record.Record) {
	f, err := segment.CreateFile(t.TempDir(), 32, opts)
	require.NoError(t, err)
	t.Cleanup(func() { f.Close() })
	random := rand.New(rand.NewPCG(1, 2))
	for range batches {
		first := len(want)
		for range 1 + random.IntN(3) {
			offset := int64(32 + len(want))
			want = append(want, record.Record{Offset: offset, Timestamp: offset + random.Int64N(20), Value: fmt.Append(nil, offset)})
		}
		offset, err := f.Append(want[first:]...)
		require.NoError(t, err)
		require.Equal(t, want[first].Offset, offset)
	}
	return f, want
}

func openFile(t *testing.T, path string) *segment.File {
	f, err := segment.OpenFile(path)
	require.NoError(t, err)
	t.Cleanup(func() { f.Close() })
	return f
}

func requireRecords(t *testing.T, f *segment.File, want []record.Record) {
	t.Helper()
	got, err := recordsOf(f, 0)
	require.NoError(t, err)
	require.Equal(t, want, got)
	require.Equal(t, want[len(want)-1].Offset+1, f.NextOffset())
	for _, w := range want {
		r, err := f.Get(w.Offset)
		require.NoError(t, err)
		require.Equal(t, w, r)
		r, err = f.GetByTime(w.Timestamp)
		require.NoError(t, err)
		require.Equal(t, want[slices.IndexFunc(want, func(r record.Record) bool { return r.Timestamp >= w.Timestamp })], r)
	}
	for _, offset := range []int64{-1, 31, f.NextOffset()} {
		_, err = f.Get(offset)
		require.ErrorIs(t, err, segment.ErrNotFound)
		_, err = f.Locate(offset)
		require.ErrorIs(t, err, segment.ErrNotFound)
	}
	_, err = f.GetByTime(1 << 60)
	require.ErrorIs(t, err, segment.ErrNotFound)
}

func TestAFileReturnsWhatWasAppended(t *testing.T) {
	for _, opts := range []*segment.FileOptions{nil, {IndexIntervalBytes: 1}, {Compression: record.Snappy}} {
		f, want := randomFile(t, 200, opts)
		requireRecords(t, f, want)
		require.NoError(t, f.Close())
		requireRecords(t, openFile(t, f.Path()), want)

		lone := filepath.Join(t.TempDir(), filepath.Base(f.Path()))
		require.NoError(t, os.WriteFile(lone, []byte(contents(t, filepath.Dir(f.Path()))[filepath.Base(lone)]), 0o644))
		requireRecords(t, openFile(t, lone), want)
		require.Len(t, contents(t, filepath.Dir(lone)), 1)
	}
}

func TestAFileReportsDamageAndResumesOnlyAfterATornTail(t *testing.T) {
	f, want := randomFile(t, 200, nil)
	at, err := f.Locate(want[50].Offset)
	require.NoError(t, err)
	require.NoError(t, f.Close())
	whole, err := os.ReadFile(f.Path())
	require.NoError(t, err)
	requireDamage := func(data []byte) []record.Record {
		require.NoError(t, os.WriteFile(f.Path(), data, 0o644))
		damaged := openFile(t, f.Path())
		defer damaged.Close()
		got, err := recordsOf(damaged, 0)
		require.ErrorIs(t, err, segment.ErrCorrupt)
		require.Equal(t, want[:len(got)], got)
		_, err = damaged.Get(want[len(got)].Offset)
		require.ErrorIs(t, err, segment.ErrCorrupt)
		return got
	}
	flipped := func(position int64) []byte {
		data := slices.Clone(whole)
		data[position] ^= 1
		return data
	}
	for _, data := range [][]byte{flipped(at.Position + 65), flipped(at.Position + 9), flipped(int64(len(whole) - 1))} {
		requireDamage(data)
		before := contents(t, filepath.Dir(f.Path()))
		_, err := segment.ResumeFile(f.Path(), nil)
		require.ErrorIs(t, err, segment.ErrCorrupt)
		require.Equal(t, before, contents(t, filepath.Dir(f.Path())))
	}
	requireDamage(whole[:at.Position])
	requireDamage(whole[:len(whole)-3])
}

func TestMisuseOfAFileIsAnError(t *testing.T) {
	f, want := randomFile(t, 3, nil)
	dir := filepath.Dir(f.Path())
	_, err := f.Append()
	require.ErrorContains(t, err, "no records")
	_, err = openFile(t, f.Path()).Append(want...)
	require.ErrorIs(t, err, segment.ErrReadOnly)
	_, err = segment.CreateFile(dir, 32, nil)
	require.ErrorIs(t, err, fs.ErrExist)
	_, err = segment.CreateFile(dir, 0, &segment.FileOptions{Compression: 9})
	require.ErrorIs(t, err, fault.ErrOption)
	_, err = segment.OpenFile(dir)
	require.ErrorContains(t, err, "named after its base offset")

	require.NoError(t, os.Truncate(f.Path(), f.Size()+1))
	_, err = f.Append(want...)
	require.ErrorContains(t, err, "another process has written")

	for _, err = range f.Records(0) {
		require.NoError(t, f.Close())
	}
	require.ErrorIs(t, err, fs.ErrClosed)
	_, err = f.Append(want...)
	require.ErrorIs(t, err, fs.ErrClosed)
	require.ErrorIs(t, f.Sync(), fs.ErrClosed)
}

func TestAFileIsSafeForConcurrentUse(t *testing.T) {
	f, _ := randomFile(t, 0, nil)
	var writers sync.WaitGroup
	for writer := range 4 {
		writers.Go(func() {
			for i := range 200 {
				value := fmt.Append(nil, writer, i)
				offset, err := f.Append(record.Record{Value: value})
				assert.NoError(t, err)
				r, err := f.Get(offset)
				assert.NoError(t, err)
				assert.Equal(t, value, r.Value)
			}
		})
	}
	writers.Wait()
	require.EqualValues(t, 32+800, f.NextOffset())
}

func TestSyncedRecordsOfAFileSurviveAPowerLoss(t *testing.T) {
	for _, finish := range []func(*segment.File) error{(*segment.File).Sync, (*segment.File).Close} {
		disk := logtest.NewDisk(logtest.DiskOptions{})
		require.NoError(t, disk.FS().MkdirAll("log", 0o755))
		disk.SyncAll()
		f, err := segment.CreateFile("log", 32, &segment.FileOptions{FS: disk.FS()})
		require.NoError(t, err)
		want := record.Record{Offset: 32, Timestamp: 1, Value: []byte("value")}
		_, err = f.Append(want)
		require.NoError(t, err)
		require.NoError(t, finish(f))
		for after := range disk.States(20, 1) {
			resumed, err := segment.ResumeFile(f.Path(), &segment.FileOptions{FS: after.FS()})
			require.NoError(t, err)
			requireRecords(t, resumed, []record.Record{want})
			require.NoError(t, resumed.Close())
		}
	}
}

func TestAFileReadsKafkasSegmentsAsALogDoes(t *testing.T) {
	for _, name := range []string{"4.3.1/compacted-0", "4.3.1/compacted-zstd-0", "4.3.1/txn-0", "legacy/mixed-0"} {
		paths, err := filepath.Glob(testkit.Kafka(name, "*.log"))
		require.NoError(t, err)
		var got []record.Record
		for _, path := range paths {
			f := openFile(t, path)
			records, err := recordsOf(f, 0)
			require.NoError(t, err)
			for _, want := range records {
				r, err := f.Get(want.Offset)
				require.NoError(t, err)
				require.Equal(t, want, r)
			}
			got = append(got, records...)
		}
		require.NotEmpty(t, got)
		require.Equal(t, testkit.ReadAll(t, testkit.OpenLog(t, testkit.Kafka(name), seglog.Options{ReadOnly: true}), 0), got)
	}
}
