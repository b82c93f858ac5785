package rewind_test

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/embedded"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/testkit/simstore"
	"github.com/seglog/seglog/internal/vfs/crashfs"
)

// addWholeBatch gives debit the offsets 0 to 12, which the group has read. A truncation to 11 removes the batch from 9 on
// whole, and then rolls at 11.
func (w *world) addWholeBatch() {
	w.add("old", 9)
	_, err := w.log(debit).Append(testkit.Many(4, 1), &seglog.AppendOptions{Producer: &seglog.Producer{ID: 77}})
	w.must(err)
	w.commit("billing", 13)
}

// truncatedAt has the arguments for killsDuringTruncation.
var truncatedAt = map[string]string{"in a Dir": "", "opened alone": debitPath, "moved away": "moved"}

func TestKillsDuringAndAfterATruncationIntoAGap(t *testing.T) {
	for name, path := range truncatedAt {
		t.Run(name, func(t *testing.T) {
			onKinds(t, []string{plain}, func(w *world) {
				w.addWholeBatch()
				w.stop()
				ends := map[int64]bool{}
				for i, disk := range w.killsDuringTruncation(path) {
					w.disk = disk
					for range 2 {
						w.start()
						end := w.log(debit).Offsets().End
						ends[end] = true
						require.Equal(w, end, w.offset("billing"), "kill %d", i)
						synctest.Wait()
						require.Empty(w, w.problems(), "kill %d", i)
						w.kill()
					}
				}
				require.Equal(w, map[int64]bool{11: true, 13: true}, ends)
			})
		})
	}
}

// The log has passed the group's offset again when the groups are opened, so that offset shows nothing.
func TestAGroupReadsWhatIsAppendedAfterAKillInATruncationIntoAGap(t *testing.T) {
	for name, path := range truncatedAt {
		for _, start := range []int64{0, 10} {
			t.Run(fmt.Sprint(name, ", start ", start), func(t *testing.T) {
				onKinds(t, []string{plain}, func(w *world) {
					w.addWholeBatch()
					w.must(w.log(debit).DeleteBefore(start))
					w.stop()
					ends := map[int64]bool{}
					for i, disk := range w.killsDuringTruncation(path) {
						w.disk = disk
						end := w.appendAlone(cmp.Or(path, debitPath))
						w.start()
						w.log(debit)
						require.Equal(w, end, w.offset("billing"), "kill %d", i)
						w.kill()
						ends[end] = true
					}
					require.Equal(w, map[int64]bool{11: true, 13: true}, ends)
				})
			})
		}
	}
}

// The backup is made before the log is opened again.
func TestAGroupReadsWhatIsAppendedToABackupOfAKilledTruncationIntoAGap(t *testing.T) {
	for name, bringBack := range map[string]func(*world){"restored": (*world).restoreBackup, "promoted": (*world).promoteBackup} {
		t.Run(name, func(t *testing.T) {
			onKinds(t, []string{plain, ownEpochs}, func(w *world) {
				w.addWholeBatch()
				w.stop()
				ends := map[int64]bool{}
				for i, disk := range every(w.killsDuringTruncation(""), 5, 1, 1) {
					w.disk, w.store = crashfs.New(crashfs.Options{}), simstore.New()
					_, err := seglog.BackupTo(w.Context(), "data", w.store.Client(), seglog.BackupOptions{FS: disk})
					require.NoError(w, err, "kill %d", i)
					bringBack(w)
					end := w.appendAlone(debitPath)
					ends[end] = true
					w.start()
					w.log(debit)
					require.Equal(w, end, w.offset("billing"), "kill %d", i)
					w.kill()
				}
				require.Equal(w, map[int64]bool{11: true, 13: true}, ends)
			})
		})
	}
}

func (w *world) restoreBackup() {
	_, err := seglog.RestoreFrom(w.Context(), w.store.Client(), "data", seglog.RestoreFromOptions{FS: w.disk})
	w.must(err)
}

// promoteBackup lets a standby copy the store. It does not take over, because the store has no writer.
func (w *world) promoteBackup() {
	o := seglog.AppDirOptions()
	o.FS, o.Log.SegmentIndexBytes = w.disk, 1024
	o.Remote = seglog.RemoteOptions{Store: w.store.Client(), Sync: true}
	ctx, cancel := context.WithTimeout(w.Context(), 5*time.Second)
	defer cancel()
	_, err := seglog.OpenStandby(ctx, "data", o, seglog.StandbyOptions{})
	require.ErrorIs(w, err, context.DeadlineExceeded)
	_, err = seglog.Promote(w.Context(), "data", seglog.PromoteOptions{FS: w.disk})
	w.must(err)
}

// appendAlone opens debit at path, and appends six records. It returns the offset of the first.
func (w *world) appendAlone(path string) int64 {
	w.moveUnlessSame(w.disk, debitPath, path)
	l, err := seglog.Open(path, w.logOptions())
	w.must(err)
	end := l.Offsets().End
	testkit.AppendEach(w.T, l, testkit.Many(6, 1)...)
	w.must(l.Close())
	w.moveUnlessSame(w.disk, path, debitPath)
	return end
}

func (w *world) moveUnlessSame(disk *crashfs.FS, from, to string) {
	if from != to {
		w.must(disk.Rename(from, to))
	}
}

// The log ends at the truncation's offset again, but that truncation had finished, and explains nothing.
func TestALossBackToAFinishedTruncationIsReported(t *testing.T) {
	for _, offset := range []int64{5, 11} {
		onKinds(t, []string{plain}, func(w *world) {
			w.addWholeBatch()
			w.must(w.log(debit).ForceTruncateTo(offset))
			never := seglog.SyncNever
			_, err := w.log(debit).Append(testkit.Many(4, 1), &seglog.AppendOptions{Sync: &never})
			w.must(err)
			w.commit("billing", offset+4)
			states := w.disk.States(8, 1)
			w.kill()
			losses := 0
			for state := range states {
				w.disk = state.FS()
				w.start()
				end := w.log(debit).Offsets().End
				require.Equal(w, end, w.offset("billing"))
				synctest.Wait()
				if end == offset {
					losses++
					require.Contains(w, w.problems(), "may have lost acknowledged records")
				}
				w.kill()
			}
			require.Positive(w, losses)
		})
	}
}

// killsDuringTruncation opens debit at path, or in its Dir if that is empty. In each disk it is back in its place.
func (w *world) killsDuringTruncation(path string) []*crashfs.FS {
	if path == "" {
		w.start()
		defer w.kill()
		return killsDuring(w.disk, func(*crashfs.FS) {}, func() { w.must(w.log(debit).ForceTruncateTo(11)) })
	}
	w.moveUnlessSame(w.disk, debitPath, path)
	l, err := seglog.Open(path, w.logOptions())
	w.must(err)
	disks := killsDuring(w.disk, func(*crashfs.FS) {}, func() { w.must(l.ForceTruncateTo(11)) })
	w.must(l.Close())
	for _, disk := range disks {
		w.moveUnlessSame(disk, path, debitPath)
	}
	return disks
}

// The simulated disk has no links, so this test reads the checkpoint that a kill would leave.
func TestATruncationThroughALinkLowersTheRecoveryPointBelowAGap(t *testing.T) {
	w := &world{T: t}
	home, other := t.TempDir(), t.TempDir()
	for _, root := range []string{home, other} {
		var err error
		w.node, err = embedded.Open(root)
		w.must(err)
		if root == home {
			w.addWholeBatch()
		}
		w.must(w.node.Close())
	}
	link := filepath.Join(other, "debit-0")
	symlink(t, filepath.Join(home, "debit-0"), link)
	w.must(testkit.OpenLog(t, link, seglog.AppOptions()).ForceTruncateTo(11))

	lines, err := os.ReadFile(filepath.Join(home, layout.RecoveryPointName))
	w.must(err)
	require.Contains(t, string(lines), "debit 0 9\n")
}
