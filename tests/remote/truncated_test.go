package remote_test

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/testkit/effort"
	"github.com/seglog/seglog/internal/vfs"
)

// appendUpTo12 appends batches of one record and of equal size, three to a segment.
func (w *world) appendUpTo12(l *seglog.Log, version string) {
	for offset := l.Offsets().End; offset < 12; offset++ {
		if offset > 0 && offset%3 == 0 {
			testkit.Roll(w.T, l)
		}
		_, err := l.Append([]seglog.Record{{Value: fmt.Appendf(nil, "%s%02d", version, offset)}}, nil)
		require.NoError(w, err)
	}
}

// fully stands for TruncateFullyAndStartAt(0) in a list of truncations.
const fully = -1

// withReusedOffsets ships 12 records. Without the store, it then truncates at each offset and appends
// other records, so that the segments have the names and sizes of their copies.
func withReusedOffsets(t *testing.T, truncations []int64) *world {
	w := started(t, nil)
	w.appendUpTo12(w.log("plain", 0), "a")
	require.NoError(t, w.log("plain", 0).TruncateTo(11)) // this one is shipped, so its offset must not count
	w.appendUpTo12(w.log("plain", 0), "a")
	require.NoError(t, w.Close())
	time.Sleep(time.Second) // advances the clock of synctest, so that rewritten segments get a later modification time
	l := testkit.OpenLog(t, "data/plain-0", seglog.Options{FS: w.disk.FS()})
	for _, offset := range truncations {
		if offset == fully {
			require.NoError(t, l.TruncateFullyAndStartAt(0))
		} else {
			require.NoError(t, l.TruncateTo(offset))
		}
		w.appendUpTo12(l, "b")
	}
	require.NoError(t, l.Close())
	return w
}

// outcome returns the values in plain-0, and any sign of a loss, as one string.
func (w *world) outcome() string {
	l, err := w.Partition("plain", 0)
	if err != nil {
		return "offline"
	}
	var words []string
	if start := l.Offsets().Start; start > 0 {
		words = append(words, fmt.Sprint("start=", start))
	}
	for r, err := range l.Records(w.Context(), l.Offsets().Start, nil) {
		if err != nil {
			require.ErrorIs(w, err, seglog.ErrCorrupt)
			return strings.Join(append(words, "corrupt"), " ")
		}
		words = append(words, string(r.Value))
	}
	if strings.Contains(w.problems(), "missing_segment") {
		words = append(words, "missing_segment")
	}
	return strings.Join(words, " ")
}

func TestFetchDoesNotRestoreTruncatedAndReplacedRecords(t *testing.T) {
	for _, c := range []struct {
		truncations []int64
		lost        int  // the number of the segment
		cut         bool // the file is emptied, not removed
		want        string
	}{
		{[]int64{4}, 0, false, "a00 a01 a02 a03 b04 b05 b06 b07 b08 b09 b10 b11"},
		{[]int64{4}, 0, true, "a00 a01 a02 a03 b04 b05 b06 b07 b08 b09 b10 b11"},
		{[]int64{4}, 1, false, "repaired: a00 a01 a02 a03 b06 b07 b08 b09 b10 b11"},
		{[]int64{4}, 1, true, "repaired: a00 a01 a02 a03 b06 b07 b08 b09 b10 b11"},
		{[]int64{4}, 2, false, "repaired: a00 a01 a02 a03 b04 b05 b09 b10 b11"},
		{[]int64{4}, 2, true, "repaired: a00 a01 a02 a03 b04 b05 b09 b10 b11"},
		{[]int64{4}, 3, false, "offline"},
		{[]int64{10}, 3, false, "offline"},
		{[]int64{10}, 3, true, "offline"},
		{[]int64{0}, 0, false, "repaired: start=3 b03 b04 b05 b06 b07 b08 b09 b10 b11"},
		{[]int64{fully}, 1, false, "repaired: b00 b01 b02 b06 b07 b08 b09 b10 b11"},
		{[]int64{7, 10}, 0, false, "a00 a01 a02 a03 a04 a05 a06 b07 b08 b09 b10 b11"},
		{[]int64{3, 10}, 1, false, "repaired: a00 a01 a02 b06 b07 b08 b09 b10 b11"},
	} {
		t.Run(fmt.Sprint(c.truncations, c.lost, c.cut), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := withReusedOffsets(t, c.truncations)
				if path := w.filesOf("plain-0", ".log")[c.lost]; c.cut {
					w.edit(path, func(f vfs.File, _ int64) error { return f.Truncate(0) })
				} else {
					w.removeSegment("plain-0", path)
				}
				require.NoError(t, w.open())
				got := w.outcome()
				if got == "offline" && c.want != got {
					_, err := w.Repair(t.Context(), "plain", 0, seglog.RepairOptions{Apply: true})
					require.NoError(t, err)
					got = "repaired: " + w.outcome()
				}
				require.Equal(t, c.want, got)
			})
		})
	}
}

func TestRepairDoesNotRestoreTruncatedAndReplacedRecords(t *testing.T) {
	effort.Slow(t)
	for _, c := range []struct {
		truncations []int64
		damaged     int64 // the offset
		want        string
	}{
		{[]int64{11}, 11, "a00 a01 a02 a03 a04 a05 a06 a07 a08 a09 a10"},
		{[]int64{11}, 10, "a00 a01 a02 a03 a04 a05 a06 a07 a08 a09 a10 b11"},
		{[]int64{5}, 5, "a00 a01 a02 a03 a04 b06 b07 b08 b09 b10 b11"},
		{[]int64{5, 11}, 5, "a00 a01 a02 a03 a04 b06 b07 b08 b09 b10 b11"},
		{[]int64{5, 11}, 2, "a00 a01 a02 a03 a04 b05 b06 b07 b08 b09 b10 b11"},
	} {
		t.Run(fmt.Sprint(c.truncations, c.damaged), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := withReusedOffsets(t, c.truncations)
				w.edit(w.filesOf("plain-0", ".log")[c.damaged/3], func(f vfs.File, size int64) error {
					return damageEnd(f, size/3*(c.damaged%3+1))
				})
				_, err := seglog.Repair(t.Context(), "data/plain-0", seglog.RepairOptions{Apply: true, FS: w.disk.FS(), Remote: w.client})
				require.NoError(t, err)
				require.NoError(t, w.open())
				require.Equal(t, c.want, w.outcome())
			})
		})
	}
}

func TestFetchedTierListOmitsTruncatedSegments(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, _ := withOffloadedTopic(t)
		require.NoError(t, w.open())
		l := w.log("cold", 0)
		at := l.Tiers().LocalStart
		require.Greater(t, l.Tiers().RemoteEnd, at)
		w.ship()
		w.client.SetFaults(storeDown)
		require.NoError(t, l.TruncateTo(at))
		w.write(l, 100)
		testkit.Roll(t, l)
		require.NoError(t, l.Sync())
		end := l.Offsets().End
		w.killProcess()
		w.remove(w.filesOf("cold-0", "seglog.tiers")...)
		segments := w.filesOf("cold-0", ".log")
		for _, s := range segments[:len(segments)-1] {
			w.removeSegment("cold-0", s)
		}

		require.NoError(t, w.open())
		w.requireOffline("cold", seglog.OffsetRange{First: at, Next: end})
		_, err := w.Repair(t.Context(), "cold", 0, seglog.RepairOptions{Apply: true})
		require.NoError(t, err)
		l = w.log("cold", 0)
		require.Equal(t, end, l.Offsets().End)
		require.Empty(t, testkit.ReadAll(t, l, max(at, l.Offsets().Start)))
	})
}
