package read_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
)

// requireRangesRightOrCorrupt is requireRightOrCorrupt for IterOptions.Since.
func requireRangesRightOrCorrupt(t *testing.T, l *seglog.Log, times []int64, what string) {
	t.Helper()
	for _, since := range []int64{905, 930, 999} {
		var want, got []int64
		for offset, timestamp := range times {
			if timestamp >= since {
				want = append(want, int64(offset))
			}
		}
		for r, err := range l.Records(t.Context(), 0, &seglog.IterOptions{Since: time.UnixMilli(since)}) {
			if err != nil {
				require.ErrorIs(t, err, seglog.ErrCorrupt)
				got = want
				break
			}
			got = append(got, r.Offset)
		}
		require.Equal(t, want, got, "%s, since %d", what, since)
	}
}

func TestNothingLeadsALookupPastALoweredTimestampInTheActiveSegment(t *testing.T) {
	for _, interval := range []int{100, 400, 4096} {
		for _, between := range []string{"nothing", "a reopen", "a truncation"} {
			for _, later := range []int64{900, 910} {
				t.Run(fmt.Sprint(interval, ", ", between, ", ", later), func(t *testing.T) {
					opts := seglog.Options{IndexIntervalBytes: interval, LookupBytes: -1}
					times := []int64{901, 902}
					l := logOfTimes(t, opts, times)
					reader := testkit.OpenLog(t, l.Dir(), seglog.Options{ReadOnly: true})
					appendTimes := func(more ...int64) {
						for _, timestamp := range more {
							testkit.AppendEach(t, l, testkit.One(timestamp, "value"))
						}
						times = append(times, more...)
					}
					check := func(what string) {
						t.Helper()
						require.NoError(t, reader.Refresh())
						fresh := testkit.OpenLog(t, l.Dir(), seglog.Options{ReadOnly: true})
						for who, l := range map[string]*seglog.Log{"writer": l, "refreshed reader": reader, "new reader": fresh} {
							requireRightOrCorrupt(t, l, times, who+" "+what)
							requireRangesRightOrCorrupt(t, l, times, who+" "+what)
						}
					}
					check("before the damage")
					position := testkit.Segments(t, l)[0].Size
					appendTimes(999, 903, 904, 1000)
					writeAt(t, testkit.SegmentFile(l.Dir(), 0, ".log"), position+41, []byte{2}) // 999 becomes 743
					switch between {
					case "a reopen":
						l = testkit.Reopen(t, l, opts)
					case "a truncation":
						require.NoError(t, l.TruncateTo(5))
						times = times[:5]
					}
					check("after the damage")
					appendTimes(slices.Repeat([]int64{later}, 4)...)
					check("after appends")
					l = testkit.Reopen(t, l, opts)
					check("after an open")
					appendTimes(testkit.Span(920, 925)...)
					testkit.Roll(t, l)
					check("after a roll")
				})
			}
		}
	}
}
