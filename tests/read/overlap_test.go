package read_test

import (
	"cmp"
	"fmt"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
)

func TestEveryReadAcrossOverlappingSegmentsReportsThem(t *testing.T) {
	for _, batch := range []int{1, 2, 4} {
		for _, second := range [][2]int64{{1, 4}, {1, 2}, {2, 3}, {3, 9}} {
			t.Run(fmt.Sprint(batch, second), func(t *testing.T) {
				dir := t.TempDir()
				var batches [][]byte
				for offsets := range slices.Chunk(testkit.Span(0, 3), batch) {
					batches = append(batches, testkit.PlainBatch(t, offsets[0], offsets[batch-1]))
				}
				testkit.WriteLog(t, dir, 0, batches...)
				testkit.WriteLog(t, dir, second[0], testkit.PlainBatch(t, second[0], second[1]))
				l := testkit.OpenLog(t, dir, seglog.Options{ReadOnly: true, CleanupPolicy: seglog.CleanupCompact})

				var failed error
				for _, err := range l.Records(t.Context(), 0, nil) {
					failed = cmp.Or(failed, err)
				}
				require.ErrorIs(t, failed, seglog.ErrOverlap)
				_, damage := testkit.OffsetsFrom(t, l, 0)
				require.NotEmpty(t, damage)

				for _, maxBytes := range []int{1, 1 << 20} {
					var res seglog.ReadResult
					var err error
					for i := 0; i < 10 && err == nil; i++ {
						res, err = l.Read(res.NextOffset, maxBytes, nil)
					}
					require.ErrorIs(t, err, seglog.ErrOverlap)
				}
				_, err := l.Compact(t.Context(), &seglog.CompactOptions{DryRun: true, Active: true})
				require.ErrorIs(t, err, seglog.ErrOverlap)
			})
		}
	}
}
