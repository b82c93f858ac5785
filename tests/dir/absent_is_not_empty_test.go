package dir_test

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
)

// fourSegments returns a closed log directory whose partition t-0 has the offsets 0 to 11, three in each segment.
func fourSegments(t *testing.T) string {
	root := t.TempDir()
	d := testkit.OpenDir(t, root, seglog.DirOptions{ManualMaintenance: true})
	l := testkit.Create(t, d, "t", 0)
	for i := range 12 {
		if i > 0 && i%3 == 0 {
			testkit.Roll(t, l)
		}
		testkit.AppendEach(t, l, testkit.One(1000, "v"))
	}
	require.NoError(t, d.Close())
	return root
}

func replayError(t *testing.T, l *seglog.Log) error {
	for _, err := range l.Records(t.Context(), seglog.FromStart, nil) {
		if err != nil {
			return err
		}
	}
	return nil
}

// requireLoss checks that each way to read t-0 reports the loss, and that the offsets `left` can still be read.
func requireLoss(t *testing.T, root string, left []int64, what string) {
	path := filepath.Join(root, "t-0")
	reader := testkit.OpenLog(t, path, seglog.Options{ReadOnly: true})
	require.ErrorIs(t, replayError(t, reader), seglog.ErrCorrupt, what)
	found, _ := testkit.OffsetsFrom(t, reader, seglog.FromStart)
	require.Equal(t, left, found, what)
	for offset := range int64(12) {
		if _, err := reader.Get(offset); slices.Contains(left, offset) {
			require.NoError(t, err, what)
		} else {
			require.ErrorIs(t, err, seglog.ErrCorrupt, "%s: offset %d", what, offset)
		}
	}
	require.NoError(t, reader.Close())

	report, err := seglog.Verify(t.Context(), path, seglog.VerifyOptions{})
	require.True(t, err != nil || report.Damage > 0, what)

	requireRefused := func(l *seglog.Log, err error) {
		if err == nil {
			err = replayError(t, l)
			require.NoError(t, l.Close())
		}
		require.ErrorIs(t, err, seglog.ErrCorrupt, what)
	}
	requireRefused(seglog.Open(path, seglog.Options{}))
	d := testkit.OpenDir(t, root, seglog.DirOptions{ManualMaintenance: true})
	requireRefused(d.EnsurePartition("t", 0))
	require.NoError(t, d.Close())
}

func TestEveryCutOfASealedSegmentIsAnError(t *testing.T) {
	root := fourSegments(t)
	for _, base := range []int64{0, 6} {
		name := testkit.SegmentFile(filepath.Join(root, "t-0"), base, ".log")
		whole := testkit.ReadFile(t, name)
		for size := range len(whole) {
			testkit.WriteFile(t, name, whole[:size])
			kept := base + int64(size/(len(whole)/3))
			left := slices.DeleteFunc(testkit.Span(0, 11), func(offset int64) bool { return offset >= kept && offset < base+3 })
			requireLoss(t, root, left, fmt.Sprintf("segment %d cut to %d bytes", base, size))
		}
		testkit.WriteFile(t, name, whole)
	}
}

func TestASealedSegmentThatIsCutAfterTheOpenIsAnError(t *testing.T) {
	for _, readOnly := range []bool{false, true} {
		path := filepath.Join(fourSegments(t), "t-0")
		l := testkit.OpenLog(t, path, seglog.Options{ReadOnly: readOnly})
		name := testkit.SegmentFile(path, 3, ".log")
		require.NoError(t, os.Truncate(name, testkit.FileSize(t, name)/3*2))
		require.ErrorIs(t, replayError(t, l), seglog.ErrCorrupt)
	}
}

func TestEveryLossOfSegmentsIsAnErrorUntilARepair(t *testing.T) {
	for lost := 1; lost < 1<<4; lost++ {
		for _, pattern := range []string{".log", ".*"} {
			root, what := fourSegments(t), fmt.Sprintf("segments %04b, files %s", lost, pattern)
			path := filepath.Join(root, "t-0")
			left := slices.DeleteFunc(testkit.Span(0, 11), func(offset int64) bool { return lost>>(offset/3)&1 == 1 })
			for i := range int64(4) {
				names, err := filepath.Glob(testkit.SegmentFile(path, 3*i, pattern))
				require.NoError(t, err)
				for _, name := range names[:len(names)*(lost>>i&1)] {
					require.NoError(t, os.Remove(name))
				}
			}
			requireLoss(t, root, left, what)

			_, err := seglog.Repair(t.Context(), path, seglog.RepairOptions{Apply: true})
			require.NoError(t, err, what)
			d := testkit.OpenDir(t, root, seglog.DirOptions{ManualMaintenance: true})
			l := testkit.Partition(t, d, "t", 0)
			found, damage := testkit.OffsetsFrom(t, l, seglog.FromStart)
			require.Equal(t, left, found, what)
			require.Empty(t, damage, what)
			require.EqualValues(t, 12, l.Offsets().End, what)
			require.NoError(t, d.Close())
		}
	}
}

func TestALostPartitionIsNotCreatedUntilItIsGivenUp(t *testing.T) {
	ways := map[string]func(t *testing.T, root string) error{
		"Repair": func(t *testing.T, root string) error {
			_, err := seglog.Repair(t.Context(), filepath.Join(root, "t-0"), seglog.RepairOptions{Apply: true})
			return err
		},
		"Dir.Repair": func(t *testing.T, root string) error {
			d := testkit.OpenDir(t, root, seglog.DirOptions{})
			defer d.Close()
			_, err := d.Repair(t.Context(), "t", 0, seglog.RepairOptions{Apply: true})
			if err == nil {
				_, err = d.Partition("t", 0)
			}
			return err
		},
		"DeletePartition": func(t *testing.T, root string) error {
			d := testkit.OpenDir(t, root, seglog.DirOptions{})
			defer d.Close()
			return d.DeletePartition("t", 0)
		},
	}
	for name, giveUp := range ways {
		for _, emptied := range []bool{false, true} {
			t.Run(fmt.Sprint(name, " emptied=", emptied), func(t *testing.T) {
				root := fourSegments(t)
				path := filepath.Join(root, "t-0")
				require.NoError(t, os.RemoveAll(path))
				if emptied {
					require.NoError(t, os.Mkdir(path, 0o755))
				}
				for range 2 { // the first close drops the partition from the checkpoints
					_, err := seglog.Open(path, seglog.Options{})
					require.ErrorContains(t, err, "logtool repair")
					d := testkit.OpenDir(t, root, seglog.DirOptions{})
					plan, err := d.Repair(t.Context(), "t", 0, seglog.RepairOptions{})
					require.NoError(t, err)
					require.True(t, plan.Needed())
					_, err = d.EnsurePartition("t", 0)
					require.ErrorContains(t, err, "logtool repair")
					require.Error(t, d.CreatePartitions("t", []int32{1, 0}, nil))
					require.NoError(t, d.Close())
					_, err = os.Stat(path)
					require.Equal(t, emptied, err == nil)
				}

				require.NoError(t, giveUp(t, root))
				d := testkit.OpenDir(t, root, seglog.DirOptions{})
				l, err := d.EnsurePartition("t", 0)
				require.NoError(t, err)
				require.Empty(t, d.LostPartitions("t"))
				testkit.AppendEach(t, l, testkit.One(1000, "new"))
				require.Len(t, testkit.ReadAll(t, l, seglog.FromStart), 1)
			})
		}
	}
}
