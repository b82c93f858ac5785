package remote_test

import (
	"encoding/binary"
	"fmt"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/testkit/specimen"
	"github.com/seglog/seglog/remote"
)

// A restore fails at damage in a last segment, and would then give none of the partitions.
func TestASingleBackupReportsDamageInALastSegment(t *testing.T) {
	for what, damage := range map[string]func(last int64) func([]byte) []byte{
		"a record": func(last int64) func([]byte) []byte { return specimen.Flip(last-1, 0) },
		"the last base offset": func(last int64) func([]byte) []byte {
			return specimen.Put(last, binary.BigEndian.AppendUint64(nil, 64)...)
		},
	} {
		for _, earlier := range []int64{0, 3} {
			t.Run(fmt.Sprintf("%s, %d records backed up before", what, earlier), func(t *testing.T) {
				data := t.TempDir()
				store, err := remote.NewDirectory(t.TempDir(), nil)
				require.NoError(t, err)
				write := func() {
					d := testkit.OpenDir(t, data, seglog.AppDirOptions())
					for _, topic := range []string{"sick", "sound"} {
						l, err := d.EnsurePartition(topic, 0)
						require.NoError(t, err)
						for range 3 {
							_, err := l.Append([]seglog.Record{{Value: []byte("value")}}, nil)
							require.NoError(t, err)
						}
					}
					require.NoError(t, d.Close())
				}
				var result seglog.BackupResult
				backUp := func() (err error) {
					result, err = seglog.BackupTo(t.Context(), data, store, seglog.BackupOptions{})
					return err
				}
				write()
				if earlier > 0 {
					require.NoError(t, backUp())
				}
				write()
				sick := specimen.Log{T: t, Dir: filepath.Join(data, "sick-0")}
				sick.Edit(specimen.FirstLog, damage(specimen.Positions(t, sick.Read(specimen.FirstLog))[5]))

				restore := func() (seglog.RestorePoint, error) {
					return seglog.RestoreFrom(t.Context(), store, filepath.Join(t.TempDir(), "restored"), seglog.RestoreFromOptions{})
				}
				if err := backUp(); earlier == 0 {
					require.NoError(t, err)
					require.Equal(t, []string{"sick-0"}, result.Damaged)
					_, err = restore()
					require.ErrorIs(t, err, seglog.ErrInvalidBackup)
				} else {
					require.ErrorContains(t, err, "sick-0 is not backed up")
					point, err := restore()
					require.NoError(t, err)
					require.Equal(t, []int64{earlier, 6}, []int64{point.Logs["sick-0"].End, point.Logs["sound-0"].End})
				}

				sick.Repaired()
				require.NoError(t, backUp())
				require.Empty(t, result.Damaged)
				point, err := restore()
				require.NoError(t, err)
				require.EqualValues(t, 6, point.Logs["sick-0"].End)
			})
		}
	}
}

func TestEachBackupAndRestoreReportsADamagedSealedSegment(t *testing.T) {
	for _, earlier := range []bool{false, true} {
		data := t.TempDir()
		store, err := remote.NewDirectory(t.TempDir(), nil)
		require.NoError(t, err)
		d := testkit.OpenDir(t, data, seglog.AppDirOptions())
		l := testkit.Create(t, d, "sick", 0)
		testkit.Put(t, testkit.Create(t, d, "sound", 0), "key", "value")
		testkit.Put(t, l, "key", "value")
		testkit.Roll(t, l)
		if earlier {
			_, err := d.BackupTo(t.Context(), store, seglog.BackupOptions{})
			require.NoError(t, err)
		}
		for range 2 {
			testkit.Put(t, l, "key", "value")
			testkit.Roll(t, l)
		}
		require.NoError(t, d.Close())
		sick := specimen.Log{T: t, Dir: filepath.Join(data, "sick-0")}
		testkit.Edit(t, testkit.SegmentFile(sick.Dir, 1, ".log"), func(b []byte) []byte { b[len(b)-2]++; return b })

		requireDamaged := func(want ...string) {
			for range 2 { // the second backup uploads nothing
				result, err := seglog.BackupTo(t.Context(), data, store, seglog.BackupOptions{})
				require.NoError(t, err)
				require.Equal(t, want, result.Damaged)
			}
			point, err := seglog.RestoreFrom(t.Context(), store, t.TempDir(), seglog.RestoreFromOptions{})
			require.NoError(t, err)
			require.Equal(t, want, point.Damaged)
		}
		requireDamaged("sick-0")

		d = testkit.OpenDir(t, data, seglog.AppDirOptions())
		_, err = d.Backup(t.Context(), t.TempDir())
		require.ErrorIs(t, err, seglog.ErrCorrupt)
		_, err = testkit.Partition(t, d, "sick", 0).Backup(t.Context(), t.TempDir())
		require.ErrorIs(t, err, seglog.ErrCorrupt)
		require.NoError(t, d.Close())

		sick.Repaired()
		requireDamaged()
	}
}
