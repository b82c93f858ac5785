package bench

import (
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// singles has batches of 200 bytes, 1,000 in each segment.
var singles = Shape{Records: 3000, Batch: 1, KeyBytes: 16, ValueBytes: 114, SegmentBytes: 200_000}

func TestALargerIntervalHasSmallerIndexesAndLongerScans(t *testing.T) {
	o := quick(t)
	o.Only = nil
	o.Sample = tracedTargets
	c, results, err := CompareIntervals(t.Context(), madeLike(t, singles), []int64{4096, 32768}, 1<<30, o)
	require.NoError(t, err)
	require.EqualValues(t, 600_000, c.Bytes)
	p := Page{Copy: &c, Results: results}

	gets := p.measured("get-sparse")
	require.Len(t, gets, 2)
	for i, entries := range []int64{999 / 21, 999 / 164} {
		require.Equal(t, 3*(entries*(8+12)+12), gets[i].IndexBytes)
		require.InEpsilon(t, gets[i].Interval/2, gets[i].Search.Scanned, 0.25)
		require.Greater(t, gets[i].Search.Probes, 1.0)
		require.Greater(t, p.measured("time-sparse")[i].Search.Probes, gets[i].Search.Probes)
	}
	for _, name := range []string{"get-no-index", "time-no-index"} {
		baseline := p.measured(name)
		require.Len(t, baseline, 1)
		require.Zero(t, baseline[0].Search.Probes)
		require.Greater(t, baseline[0].Search.Scanned, gets[1].Search.Scanned)
	}
	left, err := os.ReadDir(o.Scratch)
	require.NoError(t, err)
	require.Empty(t, left)

	var html strings.Builder
	require.NoError(t, p.WriteHTML(&html))
	require.Equal(t, 2, strings.Count(html.String(), "<svg "))
	require.Equal(t, 8+len(p.measured("get-disk")), strings.Count(html.String(), "<circle "))
}

func TestTheCopyHasTheNewestSegments(t *testing.T) {
	c, err := copyLog(t.Context(), madeLike(t, singles), t.TempDir(), 300_000)
	require.NoError(t, err)
	require.Equal(t, []int64{1000, 2000}, c.bases)
	require.EqualValues(t, 2500, c.To)
}

func TestTheLargestFastIntervalIsSuggested(t *testing.T) {
	var p Page
	add := func(name string, interval, ns int64) {
		r := Result{Workload: Workload{Name: name}, Interval: interval, Latency: newHistogram()}
		require.NoError(t, r.Latency.RecordValue(ns))
		p.Results = append(p.Results, r)
	}
	add("get-sparse", 256, 100)
	require.Zero(t, p.Suggested())
	add("get-sparse", 4096, 190)
	add("get-sparse", 65536, 210)
	require.EqualValues(t, 4096, p.Suggested())
	add("time-sparse", 256, 100)
	add("time-sparse", 4096, 300)
	require.EqualValues(t, 256, p.Suggested())
}

func TestOnlyAMeasuredIntervalIsSuggested(t *testing.T) {
	for _, row := range []struct {
		records, segmentBytes int64
		batch, sample         int
		intervals             []int64
		want                  int64
		why, plotted          string
	}{
		{5, 200_000, 1, 50, []int64{256, 4096, 1 << 20}, 0, "256 B is left out", ""},
		{3000, 200_000, 1, 50, []int64{256, 4096, 1 << 20}, 4096, "1 MiB is left out", "256 B, 4 KiB"},
		{300, 3000, 1, 50, []int64{256, 1024, 4096}, 1024, "4 KiB is left out", "256 B, 1 KiB"},
		{3000, 200_000, 100, 50, []int64{256, 4096}, 0, "whose indexes differ", "256 B, 4 KiB"},
		{3000, 200_000, 1, 1, []int64{256, 4096}, 0, "different lookups", ""},
	} {
		o := quick(t)
		o.Sample = row.sample
		o.Only = func(name string) bool { return name == "get-sparse" }
		l := madeLike(t, Shape{Records: row.records, Batch: row.batch, KeyBytes: 16, ValueBytes: 114, SegmentBytes: row.segmentBytes})
		c, results, err := CompareIntervals(t.Context(), l, row.intervals, 1<<30, o)
		require.NoError(t, err)
		for _, r := range results {
			r.Latency.Reset() // all are equally fast
		}
		p := Page{Copy: &c, Results: results}
		require.Equal(t, row.want, p.Suggested(), row.why)
		require.Contains(t, strings.Join(p.Advice(), "\n"), row.why)

		var plotted []string
		for _, plot := range spacePlots(&p) {
			require.Less(t, plot.Across[0].At, plot.Across[1].At)
			require.Len(t, plot.Lines[0].Marks, len(plot.Across))
			for _, tick := range plot.Across {
				plotted = append(plotted, tick.Text)
			}
		}
		require.Equal(t, row.plotted, strings.Join(plotted, ", "), row.why)
	}
}

func TestOnlyAnIntervalThatFitsTheRealLogIsSuggested(t *testing.T) {
	p := Page{Copy: &Copy{Batches: 1, Bytes: 100}, LargestSegment: 600 << 20, SegmentIndexBytes: 10 << 20}
	for interval, ns := range map[int64]int64{256: 100, 512: 150, 4096: 900, 65536: 9000} {
		r := Result{Workload: Workload{Name: "get-sparse"}, Interval: interval, Latency: newHistogram()}
		require.NoError(t, r.Latency.RecordValue(ns))
		p.Results = append(p.Results, r)
	}
	require.EqualValues(t, 4096, p.Suggested())
	require.Contains(t, p.Advice()[0], "Intervals below 721 B do not count")
	require.Contains(t, p.Advice()[2], "To use it")
	p.Interval = 4096
	require.Equal(t, "The log's settings have that interval already.", p.Advice()[2])
	p.SegmentIndexBytes = 1 << 10
	require.Zero(t, p.Suggested())
	require.Contains(t, p.Advice(), "No advice: compare larger intervals.")
}
