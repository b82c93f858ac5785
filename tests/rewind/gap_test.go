package rewind_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/vfs/crashfs"
)

// The truncation removes the batch 9 to 12 whole, and then rolls at 11. After a kill in between the log ends at 9.
func TestKillsDuringAndAfterATruncationIntoAGap(t *testing.T) {
	onKinds(t, []string{plain}, func(w *world) {
		w.add("old", 9)
		_, err := w.log(debit).Append(testkit.Many(4, 1), &seglog.AppendOptions{Producer: &seglog.Producer{ID: 77}})
		w.must(err)
		w.commit("billing", 13)
		w.stop()
		w.start()
		disks := killsDuring(w.disk, func(*crashfs.FS) {}, func() { w.must(w.log(debit).ForceTruncateTo(11)) })
		w.kill()
		ends := map[int64]bool{}
		for i, disk := range disks {
			w.disk = disk
			for range 2 {
				w.start()
				end := w.log(debit).Offsets().End
				ends[end] = true
				// The truncation is recorded first, so the group may be at 11 although all records are left.
				require.Contains(w, []int64{end, min(end, 11)}, w.offset("billing"), "kill %d", i)
				w.kill()
			}
		}
		require.Equal(w, map[int64]bool{9: true, 11: true, 13: true}, ends)
	})
}
