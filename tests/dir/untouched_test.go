package dir_test

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
)

const untouched = "seglog.untouched.deleted"

// killedWithStaleCheckpoints returns the directory of a killed Dir. Offsets 0 to 99 of orders-0 are
// durable, but the directory's checkpoints do not cover most of them.
func killedWithStaleCheckpoints(t *testing.T) string {
	t.Helper()
	opts := testkit.Manual
	opts.Log = seglog.Options{SegmentBytes: 1000, RetentionTime: -1}
	d := testkit.OpenDir(t, t.TempDir(), opts)
	l := testkit.Create(t, d, "orders", 0)
	testkit.AppendEach(t, l, testkit.Many(5, 1)...)
	require.NoError(t, d.Maintain(t.Context()))
	testkit.AppendEach(t, l, testkit.Many(95, 6)...)
	_, err := l.Roll()
	require.NoError(t, err)
	testkit.WaitForRecoveryPoint(t, l, 100)
	require.NotContains(t, rootFiles(t, d.Path())["recovery-point-offset-checkpoint"], " 100\n")
	return killDir(t, d)
}

// A log in a Dir records its own durable offset, because the checkpoints can be a minute old. Like a
// standalone log, it fails to open if durable records at its end are missing or corrupt.
func TestLogInADirTracksItsOwnDurableOffset(t *testing.T) {
	dir := killedWithStaleCheckpoints(t)
	logDir := filepath.Join(dir, "orders-0")
	require.FileExists(t, filepath.Join(logDir, untouched))
	logs, err := filepath.Glob(filepath.Join(logDir, "*.log"))
	require.NoError(t, err)
	last := logs[len(logs)-2] // the segment after it is empty

	t.Run("missing last segments are an error", func(t *testing.T) {
		dir := killedWithStaleCheckpoints(t)
		for _, path := range logs[len(logs)-2:] {
			require.NoError(t, os.Remove(filepath.Join(dir, "orders-0", filepath.Base(path))))
		}
		d := testkit.OpenDir(t, dir, testkit.Manual)
		_, err := d.Partition("orders", 0)
		var missing *seglog.MissingEndError
		require.ErrorAs(t, err, &missing)
		require.NoError(t, d.Close())
		report, err := seglog.Verify(t.Context(), filepath.Join(dir, "orders-0"), seglog.VerifyOptions{})
		require.NoError(t, err)
		require.True(t, slices.ContainsFunc(report.Problems, func(p seglog.Problem) bool { return p.Kind == "missing_end" }), "%v", report.Problems)
	})
	t.Run("durable segments are not scanned again", func(t *testing.T) {
		l := testkit.Partition(t, testkit.OpenDir(t, copyDirTree(t, dir), testkit.Manual), "orders", 0)
		require.LessOrEqual(t, testkit.Stats(t, l).Recovery.Scanned, 2)
		require.Equal(t, int64(100), l.Offsets().End)
	})
	t.Run("a later truncation by a broker is accepted", func(t *testing.T) {
		dir := copyDirTree(t, dir)
		simulateBrokerLoad(t, filepath.Join(dir, "orders-0"))
		for _, path := range []string{last, logs[len(logs)-1]} { // the broker truncates the log
			require.NoError(t, os.Remove(filepath.Join(dir, "orders-0", filepath.Base(path))))
		}
		l := testkit.Partition(t, testkit.OpenDir(t, dir, testkit.Manual), "orders", 0)
		require.Less(t, l.Offsets().End, int64(100))
		require.FileExists(t, filepath.Join(dir, "orders-0", untouched), "seglog owns the log again")
	})
	t.Run("a higher log start checkpoint is ignored", func(t *testing.T) {
		dir := copyDirTree(t, dir)
		testkit.WriteFile(t, filepath.Join(dir, "log-start-offset-checkpoint"), []byte("0\n1\norders 0 50\n"))
		l := testkit.Partition(t, testkit.OpenDir(t, dir, testkit.Manual), "orders", 0)
		require.Zero(t, l.Offsets().Start)
	})
}

func copyDirTree(t *testing.T, from string) string {
	t.Helper()
	to := t.TempDir()
	copyTree(t, from, to)
	return to
}

// A log in a Dir has no lock file of its own, so the "untouched" file shows that seglog wrote it. A
// broker's log has neither that file nor a state file, which is not reported as a loss.
func TestLostStateFileInADirIsReported(t *testing.T) {
	d := testkit.OpenDir(t, t.TempDir(), testkit.Manual)
	l := testkit.Create(t, d, "orders", 0)
	testkit.AppendEach(t, l, testkit.Many(20, 1)...)
	require.NoError(t, l.DeleteBefore(7))
	for name, tt := range map[string]struct {
		change func(t *testing.T, dir string)
		lost   bool
		start  int64
	}{
		"both copies are there":          {func(*testing.T, string) {}, false, 7},
		"the manifest remains":           {func(t *testing.T, dir string) { testkit.RemoveState(t, dir) }, true, 7},
		"both copies are gone":           {removeStateOf, true, 0},
		"only a checkpoint remains":      {func(t *testing.T, dir string) { removeStateOf(t, dir); writeStartCheckpoint(t, dir) }, true, 5},
		"loaded by a broker, with state": {func(t *testing.T, dir string) { removeUntouchedFile(t, dir) }, false, 7},
		"loaded by a broker, no state":   {func(t *testing.T, dir string) { removeUntouchedFile(t, dir); removeStateOf(t, dir) }, false, 0},
	} {
		t.Run(name, func(t *testing.T) {
			dir := killDir(t, d)
			tt.change(t, filepath.Join(dir, "orders-0"))
			l := testkit.Partition(t, testkit.OpenDir(t, dir, testkit.Manual), "orders", 0)
			require.Equal(t, tt.lost, testkit.Stats(t, l).Recovery.StateLost)
			require.Equal(t, tt.start, l.Offsets().Start)
			require.Equal(t, int64(20), l.Offsets().End)
		})
	}
}

func removeStateOf(t *testing.T, dir string) {
	testkit.RemoveState(t, dir)
	require.NoError(t, os.Remove(filepath.Join(dir, "seglog.manifest")))
}

func removeUntouchedFile(t *testing.T, dir string) {
	require.NoError(t, os.Remove(filepath.Join(dir, untouched)))
}

// simulateBrokerLoad changes the files as if a broker had loaded the log in dir.
func simulateBrokerLoad(t *testing.T, dir string) {
	removeUntouchedFile(t, dir)
	testkit.WriteFile(t, filepath.Join(filepath.Dir(dir), "bootstrap.checkpoint"), nil)
}

func writeStartCheckpoint(t *testing.T, dir string) {
	testkit.WriteFile(t, filepath.Join(filepath.Dir(dir), "log-start-offset-checkpoint"), []byte("0\n1\norders 0 5\n"))
}

// A standalone log outside a log directory has no checkpoints, so it needs no "untouched" file.
func TestOnlyLogsInALogDirectoryGetTheUntouchedFile(t *testing.T) {
	dir := t.TempDir()
	l := testkit.OpenLog(t, filepath.Join(dir, "orders-0"), testkit.Quick)
	require.NoFileExists(t, filepath.Join(l.Dir(), untouched))
	testkit.CloseLog(t, l)
	require.NoError(t, testkit.OpenDir(t, dir, testkit.Manual).Close())
	l = testkit.OpenLog(t, filepath.Join(dir, "orders-0"), testkit.Quick)
	require.FileExists(t, filepath.Join(l.Dir(), untouched))
}

func TestAKilledPartitionThatHasLostAllSegmentsIsRewound(t *testing.T) {
	d := testkit.OpenDir(t, t.TempDir(), testkit.Manual)
	l, err := d.CreatePartition("orders", 0, &seglog.CreateOptions{TopicID: [16]byte{1}})
	require.NoError(t, err)
	testkit.AppendEach(t, l, testkit.Many(20, 1)...)
	dir := killDir(t, d)
	require.NoError(t, os.Remove(testkit.SegmentFile(filepath.Join(dir, "orders-0"), 0, ".log")))

	d = testkit.OpenDir(t, dir, testkit.Manual)
	_, err = d.Partition("orders", 0)
	require.ErrorIs(t, err, seglog.ErrCorrupt)
	_, err = d.Repair(t.Context(), "orders", 0, seglog.RepairOptions{Apply: true})
	require.NoError(t, err)
	l = testkit.Partition(t, d, "orders", 0)
	testkit.AppendEach(t, l, testkit.Many(1, 1)...)
	require.Greater(t, l.LeaderEpoch(), int32(1000))
}

func TestACopyWithoutEmptyFilesKeepsAPartitionThatNeverHadARecord(t *testing.T) {
	for _, restarts := range []int{0, 1} {
		d := testkit.OpenDir(t, t.TempDir(), testkit.Manual)
		for n := range int32(2) {
			_, err := d.CreatePartition("orders", n, &seglog.CreateOptions{TopicID: [16]byte{1}})
			require.NoError(t, err)
		}
		testkit.Plain(t, testkit.Partition(t, d, "orders", 0), 3)
		for range restarts {
			d = testkit.OpenDir(t, killDir(t, d), testkit.Manual)
			testkit.Partition(t, d, "orders", 1)
		}
		dir := killDir(t, d)
		paths, err := filepath.Glob(filepath.Join(dir, "orders-*", "*"))
		require.NoError(t, err)
		for _, path := range paths {
			if testkit.FileSize(t, path) == 0 {
				require.NoError(t, os.Remove(path))
			}
		}
		report, err := seglog.Verify(t.Context(), filepath.Join(dir, "orders-1"), seglog.VerifyOptions{})
		require.NoError(t, err)
		require.Zero(t, report.Damage+report.Warnings)
		reader := testkit.OpenLog(t, filepath.Join(dir, "orders-1"), seglog.Options{ReadOnly: true})
		require.Empty(t, testkit.ReadAll(t, reader, 0))

		d = testkit.OpenDir(t, dir, testkit.Manual)
		require.EqualValues(t, 3, testkit.Partition(t, d, "orders", 0).Offsets().End)
		l := testkit.Partition(t, d, "orders", 1)
		testkit.Plain(t, l, 1)
		require.EqualValues(t, 1, l.Offsets().End)
		require.Empty(t, d.HealthProblems())
	}
}
