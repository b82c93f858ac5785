package read_test

import (
	"encoding/binary"
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
)

func TestRebuiltIndexesCoverTheWholeSegment(t *testing.T) {
	const records, indexBytes = 1000, 240
	wide := seglog.Options{Sync: seglog.SyncNever, SegmentIndexBytes: indexBytes, IndexIntervalBytes: 1 << 20, AheadBytes: -1}
	narrow := wide
	narrow.IndexIntervalBytes = 100
	open := func(t *testing.T, dir string) {
		l := testkit.OpenLog(t, dir, narrow)
		_, err := l.Get(records / 2)
		require.NoError(t, err)
		testkit.CloseLog(t, l)
	}
	for name, rebuild := range map[string]func(t *testing.T, dir string){
		"Reindex": func(t *testing.T, dir string) {
			opts := seglog.ReindexOptions{IndexIntervalBytes: 100, SegmentIndexBytes: indexBytes, DryRun: true}
			planned, err := seglog.Reindex(t.Context(), dir, opts)
			require.NoError(t, err)
			opts.DryRun = false
			report, err := seglog.Reindex(t.Context(), dir, opts)
			require.NoError(t, err)
			require.Equal(t, planned, report)
			require.Greater(t, report.Segments[0].WidenedInterval, int64(100))
		},
		"a lost index": func(t *testing.T, dir string) {
			require.NoError(t, os.Remove(testkit.SegmentFile(dir, 0, ".timeindex")))
			open(t, dir)
		},
		"recovery": func(t *testing.T, dir string) {
			testkit.RemoveState(t, dir)
			open(t, dir)
		},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			l := testkit.OpenLog(t, dir, wide)
			for i := range records {
				testkit.AppendEach(t, l, testkit.One(int64(1+i), "value"))
			}
			testkit.CloseLog(t, l)
			rebuild(t, dir)

			for suffix, entry := range map[string]struct{ size, offsetAt int }{".index": {8, 0}, ".timeindex": {12, 8}} {
				data := testkit.ReadFile(t, testkit.SegmentFile(dir, 0, suffix))
				require.LessOrEqual(t, len(data), indexBytes)
				last := 0
				for ; len(data) > 0; data = data[entry.size:] {
					offset := int(binary.BigEndian.Uint32(data[entry.offsetAt:]))
					require.Less(t, offset-last, records/5, suffix)
					last = offset
				}
				require.Less(t, records-last, records/5, suffix)
			}
			before, err := os.Stat(testkit.SegmentFile(dir, 0, ".index"))
			require.NoError(t, err)
			open(t, dir)
			after, err := os.Stat(testkit.SegmentFile(dir, 0, ".index"))
			require.NoError(t, err)
			require.True(t, os.SameFile(before, after), "the next open has rebuilt the index again")
		})
	}
}
