package recovery_test

import (
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
)

// twoWorkingDirs creates two directories, each with a closed log at the same relative path, and makes the first
// the working directory.
func twoWorkingDirs(t *testing.T, name string, opts seglog.Options) (here, there string) {
	t.Helper()
	here, there = t.TempDir(), t.TempDir()
	for _, place := range []string{here, there} {
		l := testkit.OpenLog(t, filepath.Join(place, name), opts)
		testkit.AppendEach(t, l, testkit.Many(12, 1)...)
		testkit.CloseLog(t, l)
	}
	t.Chdir(here)
	return here, there
}

// valuesOf opens the log in dir read-only and returns its values.
func valuesOf(t *testing.T, dir string) (values []string) {
	t.Helper()
	l := testkit.OpenLog(t, dir, seglog.Options{ReadOnly: true})
	defer l.Close()
	for _, r := range testkit.ReadAll(t, l, l.Offsets().Start) {
		values = append(values, string(r.Value))
	}
	return values
}

func TestALogKeepsItsPathWhenTheWorkingDirectoryChanges(t *testing.T) {
	opts := seglog.Options{Sync: seglog.SyncNever, TimestampAfterMax: -1, SegmentBytes: 200, MaxOpenSegments: 1}
	here, there := twoWorkingDirs(t, "log", opts)
	before, other := valuesOf(t, filepath.Join(here, "log")), testkit.Traces(t, filepath.Join(there, "log"))

	l := testkit.OpenLog(t, "log", opts)
	require.Equal(t, filepath.Join(here, "log"), l.Dir())
	require.NoError(t, os.Chdir(there))
	testkit.AppendEach(t, l, testkit.Many(20, 100)...)
	require.Len(t, testkit.ReadAll(t, l, 0), len(before)+20)
	require.NoError(t, l.DeleteBefore(5))
	require.NoError(t, l.TruncateTo(30))
	testkit.CloseLog(t, l)

	testkit.RequireUntouched(t, filepath.Join(there, "log"), other)
	require.Len(t, valuesOf(t, filepath.Join(here, "log")), 25)
}

func TestADirKeepsItsPathWhenTheWorkingDirectoryChanges(t *testing.T) {
	here, there := twoWorkingDirs(t, filepath.Join("logs", "orders-0"), testkit.Quick)
	other := testkit.Traces(t, filepath.Join(there, "logs", "orders-0"))

	d, err := seglog.OpenDir("logs", seglog.DirOptions{Log: testkit.Quick})
	require.NoError(t, err)
	require.Equal(t, filepath.Join(here, "logs"), d.Path())
	require.NoError(t, os.Chdir(there))
	l, err := d.Partition("orders", 0)
	require.NoError(t, err)
	testkit.AppendEach(t, l, testkit.Many(3, 100)...)
	require.NoError(t, d.Close())

	testkit.RequireUntouched(t, filepath.Join(there, "logs", "orders-0"), other)
	require.Len(t, valuesOf(t, filepath.Join(here, "logs", "orders-0")), 15)
}

// The progress callback changes the working directory while each operation is running.
func TestOfflineOperationsKeepTheirPathWhenTheWorkingDirectoryChanges(t *testing.T) {
	opts := testkit.Quick
	opts.SegmentBytes = 200
	for _, tt := range []struct {
		name string
		run  func(t *testing.T, leave func(done, total int64))
	}{
		{"verify", func(t *testing.T, leave func(done, total int64)) {
			report, err := seglog.Verify(t.Context(), "log", seglog.VerifyOptions{Progress: leave, Jobs: 1})
			require.NoError(t, err)
			require.EqualValues(t, 12, report.Records)
		}},
		{"repair", func(t *testing.T, leave func(done, total int64)) {
			report, err := seglog.Repair(t.Context(), "log", seglog.RepairOptions{Progress: leave, Jobs: 1, Apply: true})
			require.NoError(t, err)
			require.EqualValues(t, 12, report.Records)
		}},
		{"reindex", func(t *testing.T, leave func(done, total int64)) {
			_, err := seglog.Reindex(t.Context(), "log", seglog.ReindexOptions{Progress: leave})
			require.NoError(t, err)
		}},
		{"recover", func(t *testing.T, leave func(done, total int64)) {
			report, err := seglog.Recover(t.Context(), "log", "copy", seglog.RecoverOptions{Progress: leave, Jobs: 1})
			require.NoError(t, err)
			require.EqualValues(t, 12, report.Records)
		}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			_, there := twoWorkingDirs(t, "log", opts)
			require.NoError(t, os.RemoveAll(filepath.Join(there, "log")))
			left := false
			tt.run(t, func(int64, int64) {
				require.NoError(t, os.Chdir(there))
				left = true
			})
			require.True(t, left)
			entries, err := os.ReadDir(there)
			require.NoError(t, err)
			require.Empty(t, entries)
		})
	}
}

// The file has the name of the next segment, but the log did not create it.
func TestARollDoesNotOverwriteAnUnknownLogFile(t *testing.T) {
	l := testkit.OpenLog(t, t.TempDir(), testkit.Quick)
	testkit.AppendEach(t, l, testkit.Many(3, 1)...)
	testkit.WriteLog(t, l.Dir(), 3, testkit.PlainBatch(t, 3, 9))
	foreignData := testkit.ReadFile(t, testkit.SegmentFile(l.Dir(), 3, ".log"))

	_, err := l.Roll()
	require.ErrorIs(t, err, fs.ErrExist)
	var exists *seglog.SegmentExistsError
	require.ErrorAs(t, err, &exists)
	require.Equal(t, testkit.SegmentFile(l.Dir(), 3, ".log"), exists.Path)
	require.Equal(t, foreignData, testkit.ReadFile(t, testkit.SegmentFile(l.Dir(), 3, ".log")))

	testkit.AppendEach(t, l, testkit.Many(2, 4)...)
	_, err = l.Roll()
	require.NoError(t, err, "a roll at another offset must succeed")
	require.Len(t, testkit.ReadAll(t, l, 0), 5)
}
