package recovery_test

import (
	"fmt"
	"io/fs"
	"os"
	"path"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/testkit/effort"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/logtest"
)

// lastSegment returns the path of the last segment in dir that has batches.
func lastSegment(t *testing.T, disk *logtest.Disk, dir string) string {
	names, err := disk.ReadDir(dir)
	require.NoError(t, err)
	for _, name := range slices.Backward(names) {
		if data, _ := disk.ReadFile(dir + "/" + name); path.Ext(name) == ".log" && len(data) > 0 {
			return dir + "/" + name
		}
	}
	require.FailNow(t, "no batch in "+dir)
	return ""
}

// served returns the records of a log by offset, and whether the log has shown a problem.
func served(t *testing.T, l *seglog.Log) (records map[int64]string, complains bool) {
	records = map[int64]string{}
	for r, err := range l.Records(t.Context(), l.Offsets().Start, &seglog.IterOptions{SkipDamaged: true}) {
		if err != nil {
			require.ErrorIs(t, err, seglog.ErrCorrupt)
			complains = true
			continue
		}
		records[r.Offset] = fmt.Sprintf("%d %x %x", r.Timestamp, r.Key, r.Value)
	}
	found := testkit.Stats(t, l).Recovery
	return records, complains || found.Rewound || len(found.Damaged)+len(found.Missing) > 0 ||
		slices.ContainsFunc(found.Cut, func(c seglog.Cut) bool { return !c.Zeros })
}

// requireEachFlipIsNoticed flips each bit of the base offset of the last batch. If the batch is known to be `synced`,
// no writer may get its offsets again.
func requireEachFlipIsNoticed(t *testing.T, disk *logtest.Disk, dir string, synced bool) {
	healthy := testkit.OpenLog(t, dir, seglog.Options{FS: disk.Kill().FS()})
	want, complains := served(t, healthy)
	require.False(t, complains)
	end := healthy.Offsets().End
	check := func(l *seglog.Log, what string) (complains bool) {
		got, complains := served(t, l)
		for offset, r := range got {
			require.Equal(t, want[offset], r, "%s: offset %d", what, offset)
		}
		require.LessOrEqual(t, l.Offsets().End, end, what)
		return complains
	}
	for bit := range 64 {
		if bit > 4 && bit != 31 && bit != 63 && !effort.Tries(bit) {
			continue
		}
		damaged := disk.Kill()
		editBatches(t, damaged.FS(), lastSegment(t, disk, dir), func(data []byte, batches []testkit.Stored) []byte {
			data[batches[len(batches)-1].Position+int64(7-bit/8)] ^= 1 << (bit % 8)
			return data
		})
		what := fmt.Sprint("bit ", bit)
		report, err := seglog.Verify(t.Context(), dir, seglog.VerifyOptions{FS: damaged.FS()})
		require.NoError(t, err, what)
		require.Positive(t, report.Damage, what)

		opens := map[string]func(vfs.FS) (*seglog.Log, error){
			"reader": func(fsys vfs.FS) (*seglog.Log, error) {
				return seglog.Open(dir, seglog.Options{FS: fsys, ReadOnly: true})
			},
			"writer": func(fsys vfs.FS) (*seglog.Log, error) { return seglog.Open(dir, seglog.Options{FS: fsys}) },
			"Dir": func(fsys vfs.FS) (*seglog.Log, error) {
				name, _ := layout.ParseDir(path.Base(dir))
				return testkit.OpenDir(t, path.Dir(dir), seglog.DirOptions{FS: fsys}).Partition(name.Topic, name.Partition)
			},
		}
		for name, open := range opens {
			l, err := open(damaged.Kill().FS())
			if err != nil {
				require.ErrorIs(t, err, seglog.ErrCorrupt, "%s, %s", what, name)
				continue
			}
			require.True(t, check(l, what+", "+name), "%s, %s", what, name)
			if synced && name != "reader" {
				require.Equal(t, end, l.Offsets().End, "%s, %s", what, name)
			}
			testkit.CloseLog(t, l)
		}

		_, err = seglog.Repair(t.Context(), dir, seglog.RepairOptions{FS: damaged.FS(), Apply: true})
		require.NoError(t, err, what)
		l := testkit.OpenLog(t, dir, seglog.Options{FS: damaged.FS()})
		check(l, what+", repaired")
		if synced {
			require.Equal(t, end, l.Offsets().End, what)
		}
		testkit.CloseLog(t, l)
	}
}

func TestAWrongBaseOffsetInTheLastBatchIsNoticed(t *testing.T) {
	var disk *logtest.Disk
	next := int64(0)
	batch := func(t *testing.T, l *seglog.Log, records int) {
		_, err := l.Append(testkit.Many(records, next), nil)
		require.NoError(t, err)
		next += int64(records)
	}
	shapes := map[string]func(*testing.T, *seglog.Log){
		"the only batch": func(t *testing.T, l *seglog.Log) { batch(t, l, 3) },
		"one record": func(t *testing.T, l *seglog.Log) {
			for range 22 {
				batch(t, l, 1)
			}
		},
		"a batch with an index entry": func(t *testing.T, l *seglog.Log) {
			for range 3 {
				batch(t, l, 301)
			}
		},
		"the first of a segment": func(t *testing.T, l *seglog.Log) {
			batch(t, l, 21)
			testkit.Roll(t, l)
			testkit.Eventually(t, func() bool {
				state, _ := (&checkpoint.StateFiles{FS: disk.FS(), Dir: l.Dir()}).Read()
				return state.RecoveryPoint == 21
			})
			batch(t, l, 3)
		},
	}
	for shape, write := range shapes {
		for _, stop := range []string{"killed", "killed before a sync", "closed"} {
			t.Run(shape+"/"+stop, func(t *testing.T) {
				disk = logtest.NewDisk(logtest.DiskOptions{})
				opts := seglog.Options{FS: disk.FS(), TimestampAfterMax: -1}
				if stop == "killed before a sync" {
					opts.Sync = seglog.SyncNever
				}
				l := testkit.OpenLog(t, notedLog, opts)
				write(t, l)
				if stop == "closed" {
					testkit.CloseLog(t, l)
				}
				requireEachFlipIsNoticed(t, disk.Kill(), notedLog, opts.Sync != seglog.SyncNever)
			})
		}
	}
}

func TestAWrongBaseOffsetInAStoppedBrokersLastBatchIsNoticed(t *testing.T) {
	broker := os.DirFS(testkit.Kafka("4.3.1"))
	for _, partition := range []string{"none-0", "segments-0", "idempotent-0", "compacted-0", "blocks-lz4-0"} {
		for _, alone := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s/alone=%v", partition, alone), func(t *testing.T) {
				disk := logtest.NewDisk(logtest.DiskOptions{})
				require.NoError(t, fs.WalkDir(broker, ".", func(name string, e fs.DirEntry, err error) error {
					if dir := path.Dir(name); err != nil || e.IsDir() || dir != partition && (alone || dir != ".") {
						return err
					}
					return disk.WriteFile("data/"+name, testkit.ReadFile(t, testkit.Kafka("4.3.1", name)))
				}))
				requireEachFlipIsNoticed(t, disk, "data/"+partition, true)
			})
		}
	}
}

func TestReplicatedGapsSurviveAKill(t *testing.T) {
	for _, policy := range []seglog.SyncPolicy{seglog.SyncAlways, seglog.SyncNever} {
		for name, set := range map[string][]byte{
			"before a set": testkit.PlainBatch(t, 8, 9),
			"within a set": slices.Concat(testkit.PlainBatch(t, 4, 5), testkit.PlainBatch(t, 8, 9)),
		} {
			t.Run(fmt.Sprint(policy, "/", name), func(t *testing.T) {
				disk := logtest.NewDisk(logtest.DiskOptions{})
				l := testkit.OpenLog(t, notedLog, seglog.Options{FS: disk.FS(), Sync: policy})
				for _, batches := range [][]byte{testkit.PlainBatch(t, 0, 3), set} {
					_, err := l.AppendReplicated(batches, nil)
					require.NoError(t, err)
				}
				report, err := seglog.Verify(t.Context(), notedLog, seglog.VerifyOptions{FS: disk.Kill().FS()})
				require.NoError(t, err)
				require.Zero(t, report.Damage, "%v", report.Problems)
				for _, readOnly := range []bool{false, true} {
					again := testkit.OpenLog(t, notedLog, seglog.Options{FS: disk.Kill().FS(), ReadOnly: readOnly})
					_, complains := served(t, again)
					require.False(t, complains)
					require.EqualValues(t, 10, again.Offsets().End)
				}
			})
		}
	}
}
