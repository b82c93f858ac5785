package bench

import (
	"bytes"
	"encoding/xml"
	"io"
	"io/fs"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
)

func made(t *testing.T, records int64) *seglog.Log {
	return madeLike(t, Shape{Records: records, Batch: 7, KeyBytes: 16, ValueBytes: 100, SegmentBytes: 20000})
}

func madeLike(t *testing.T, s Shape) *seglog.Log {
	dir := t.TempDir()
	require.NoError(t, Make(t.Context(), dir, s, 1, func(int64, int64) {}))
	return opened(t, dir)
}

func opened(t *testing.T, dir string) *seglog.Log {
	l, err := seglog.Open(dir, seglog.Options{ReadOnly: true})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, l.Close()) })
	return l
}

// localNames omits the workloads that need a store or a disk, which have their own tests.
func localNames() []string {
	return slices.DeleteFunc(Names(), func(name string) bool { return IsRemote(name) || name == "get-disk" })
}

func quick(t *testing.T) Options {
	local := func(name string) bool { return slices.Contains(localNames(), name) }
	return Options{Time: 2 * time.Millisecond, Goroutines: 2, Sample: 50, Seed: 1, Scratch: t.TempDir(), Only: local}
}

func TestEachWorkloadIsMeasured(t *testing.T) {
	l, o := made(t, 1000), quick(t)
	var started []string
	o.Started = func(name string) { started = append(started, name) }
	results, err := Run(t.Context(), l, o)
	require.NoError(t, err)
	require.Equal(t, localNames(), started)
	require.Len(t, results, len(localNames()))
	for i, r := range results {
		require.Equal(t, localNames()[i], r.Name)
		require.NotEmpty(t, r.What)
		require.Positive(t, r.Ops, r.Name)
		require.Positive(t, r.Elapsed, r.Name)
		switch {
		case r.Name == "scan":
			require.Nil(t, r.Latency)
		case strings.HasPrefix(r.Name, "get-"):
			require.Equal(t, r.Ops*116, r.Bytes, r.Name)
		case strings.HasSuffix(r.Name, "-100"):
			require.Equal(t, r.Ops*100, r.Records, r.Name)
			require.Equal(t, r.Records*116, r.Bytes, r.Name)
		}
		if r.Latency != nil {
			require.Equal(t, r.Ops, r.Latency.TotalCount(), r.Name)
			require.LessOrEqual(t, r.Latency.ValueAtQuantile(50), r.Latency.Max(), r.Name)
		}
	}
}

func TestAWrongAnswerIsNotMeasured(t *testing.T) {
	l, o := made(t, 100), quick(t)
	for name, spoil := range map[string]func(*target){
		"another time":   func(r *target) { r.timestamp++ },
		"another size":   func(r *target) { r.size++ },
		"another offset": func(r *target) { r.offset = (r.offset + 50) % 100 },
	} {
		b := &bench{opts: o, log: l}
		require.NoError(t, b.draw(t.Context()))
		spoil(&b.targets[len(b.targets)-1])
		require.ErrorIs(t, get(random)(t.Context(), b, new(Result)), ErrWrong, name)
	}
	for name, spoil := range map[string]func(*target){
		"a time that no record has": func(r *target) { r.timestamp += 1e6 },
		"a time of a later record":  func(r *target) { r.timestamp += 5; r.offset = 0 },
	} {
		b := &bench{opts: o, log: l}
		require.NoError(t, b.draw(t.Context()))
		spoil(&b.targets[len(b.targets)-1])
		require.ErrorIs(t, byTime(random)(t.Context(), b, new(Result)), ErrWrong, name)
	}
}

// By default a log takes batches of up to a megabyte.
func TestBatchesOfLargeRecordsAreMeasured(t *testing.T) {
	o := quick(t)
	o.Only = Appends
	for name, batch := range map[string]int{"in a log of small batches": 7, "in one of large batches": 100} {
		l := madeLike(t, Shape{Records: 100, Batch: batch, KeyBytes: 16, ValueBytes: 16384, SegmentBytes: 1 << 30})
		results, err := Run(t.Context(), l, o)
		require.NoError(t, err, name)
		require.Len(t, results, 4, name)
		for _, r := range results {
			require.Equal(t, r.Records*16400, r.Bytes, r.Name)
			require.Positive(t, r.Bytes, r.Name)
		}
	}
}

func TestRecordsToAppendTakeNoMoreMemoryThanTheyMay(t *testing.T) {
	b := &bench{opts: quick(t), log: made(t, 100)}
	require.NoError(t, b.draw(t.Context()))
	require.NoError(t, b.take(10*116))
	require.Len(t, b.records, 10)
	require.NoError(t, appendTo(seglog.SyncNever, 10)(t.Context(), b, new(Result)))
	var reason notPossible
	require.ErrorAs(t, appendTo(seglog.SyncNever, 11)(t.Context(), b, new(Result)), &reason)

	b.records = nil
	require.NoError(t, b.take(1))
	require.Len(t, b.records, 1, "one in any case")
}

// Kafka's oldest format has no timestamps, and a producer may leave them out.
func TestRecordsWithoutATimeAreNotLookedUpByTime(t *testing.T) {
	for name, times := range map[string][]int64{"some": {-1, 1000, -1, 2000, -1}, "none": {-1, -1}} {
		dir := t.TempDir()
		l, err := seglog.Open(dir, seglog.Options{})
		require.NoError(t, err)
		for _, at := range times {
			_, err := l.Append([]seglog.Record{{Timestamp: at, Key: []byte("k"), Value: []byte("v")}}, nil)
			require.NoError(t, err)
		}
		require.NoError(t, l.Close())
		results, err := Run(t.Context(), opened(t, dir), quick(t))
		require.NoError(t, err, name)
		require.Len(t, results, len(localNames()), name)
		for _, r := range results {
			if name == "none" && strings.HasPrefix(r.Name, "time-") {
				require.Contains(t, r.NotPossible, "timestamp", r.Name)
				require.Zero(t, r.Ops, r.Name)
			} else {
				require.Empty(t, r.NotPossible, r.Name)
				require.Positive(t, r.Ops, r.Name)
			}
		}
	}
}

func TestWhatWasMeasuredBeforeAFailureIsReturned(t *testing.T) {
	l, o := made(t, 100), quick(t)
	o.Scratch = filepath.Join(o.Scratch, "missing")
	results, err := Run(t.Context(), l, o)
	require.ErrorIs(t, err, fs.ErrNotExist)
	require.Len(t, results, len(localNames())-5, "all that need no scratch directory")
}

func TestTheScratchDirectoryIsDescribed(t *testing.T) {
	dir := t.TempDir()
	s := ScratchIn(dir)
	require.Equal(t, dir, s.Dir)
	require.Equal(t, runtime.GOOS == "linux", s.FileSystem != "", "%q", s.FileSystem)
	require.Equal(t, "scratch directory: d", Scratch{Dir: "d"}.String())
	require.Equal(t, "scratch directory: d (ext4)", Scratch{Dir: "d", FileSystem: "ext4"}.String())
	require.Contains(t, Scratch{Dir: "d", FileSystem: "tmpfs", InMemory: true}.String(), "in memory")
}

// zipf favors a few targets, hot uses only a few, and random uses all.
func TestChoicesAreWhatTheyAreCalled(t *testing.T) {
	const n = 5000
	share := func(c choice) (few float64, different int) {
		seen := map[int]int{}
		b := &bench{opts: Options{Seed: 1}, targets: make([]target, n)}
		for i := range b.targets {
			b.targets[i].offset = int64(i)
		}
		next := b.chosen(0, c)
		first := 0
		for range 1 << 16 {
			at := int(next().offset)
			seen[at]++
			if at < 10 {
				first++
			}
		}
		return float64(first) / (1 << 16), len(seen)
	}
	few, different := share(hot)
	require.InDelta(t, 0.01, few, 0.005)
	require.Equal(t, hotRecords, different)
	few, different = share(random)
	require.InDelta(t, 0.002, few, 0.002)
	require.Equal(t, n, different)
	few, different = share(zipf)
	require.Greater(t, few, 0.3)
	require.Greater(t, different, hotRecords)
}

func TestTheSameSeedDrawsTheSame(t *testing.T) {
	l := made(t, 500)
	draw := func(seed uint64) []target {
		b := &bench{opts: Options{Sample: 20, Seed: seed}, log: l}
		require.NoError(t, b.draw(t.Context()))
		return b.targets
	}
	require.Equal(t, draw(1), draw(1))
	require.NotEqual(t, draw(1), draw(2))
}

func TestAnEmptyLogHasNothingToMeasure(t *testing.T) {
	dir := t.TempDir()
	l, err := seglog.Open(dir, seglog.Options{})
	require.NoError(t, err)
	defer l.Close()
	_, err = Run(t.Context(), l, quick(t))
	require.ErrorIs(t, err, ErrEmpty)
}

func TestThePageIsWellFormedAndHasAllThereIs(t *testing.T) {
	l, o := made(t, 300), quick(t)
	results, err := Run(t.Context(), l, o)
	require.NoError(t, err)
	var page bytes.Buffer
	p := Page{Log: "a <log>", Machine: "here", Date: time.Unix(0, 0).UTC(), Command: "logtool bench", Clock: 40, Results: results}
	require.NoError(t, p.WriteHTML(&page))
	text := page.String()
	require.Contains(t, text, "a &lt;log&gt;")
	require.NotContains(t, text, "http", "it needs nothing else")
	for _, name := range localNames() {
		require.Contains(t, text, "<td>"+name+"<td>")
	}
	require.NotContains(t, text, "scratch")
	require.NotContains(t, text, "ended early")
	require.Equal(t, 6, strings.Count(text, "<svg "), "a picture of each kind")
	require.Equal(t, len(localNames())-1, strings.Count(text, "<polyline "), "a line of each with single operations")
	for _, picture := range strings.SplitAfter(text, "</svg>")[:6] {
		_, picture, _ = strings.Cut(picture, "<svg ")
		d := xml.NewDecoder(strings.NewReader("<svg " + picture))
		for {
			_, err := d.Token()
			if err == io.EOF {
				break
			}
			require.NoError(t, err)
		}
	}
}

func TestThePageSaysWhatIsMissing(t *testing.T) {
	var page bytes.Buffer
	p := Page{Scratch: Scratch{Dir: "/<dir>", FileSystem: "tmpfs", InMemory: true}, Failed: "a <fault>",
		Results: []Result{{Workload: Workload{"time-hot", "by time"}, NotPossible: "no <time>"}}}
	require.NoError(t, p.WriteHTML(&page))
	for _, want := range []string{"/&lt;dir&gt; (tmpfs), which is in memory", "ended early:</b> a &lt;fault&gt;", "not possible: no &lt;time&gt;"} {
		require.Contains(t, page.String(), want)
	}
	require.NotContains(t, page.String(), "<svg ")
}

func TestFiguresAreFormatted(t *testing.T) {
	for ns, want := range map[float64]string{0: "0.00 ns", 41: "41.0 ns", 999.4: "999 ns", 999.6: "1.00 us", 12345: "12.3 us", 99.96e6: "100 ms", 2.5e9: "2.50 s"} {
		require.Equal(t, want, Duration(ns))
	}
	for n, want := range map[float64]string{1: "1.00", 999: "999", 1000: "1.00 k", 1234567: "1.23 M", 25e6: "25.0 M"} {
		require.Equal(t, want, Short(n))
	}
	for n, want := range map[float64]string{1: "1", 10: "10", 100: "100", 1e4: "10 k", 1e6: "1 M"} {
		require.Equal(t, want, whole(Short(n)))
	}
}

func TestLookupsInTheWholeLogPassGaps(t *testing.T) {
	dir := t.TempDir()
	w, err := seglog.Open(dir, seglog.Options{CleanupPolicy: seglog.CleanupCompact, Sync: seglog.SyncNever})
	require.NoError(t, err)
	for _, key := range "abxxxxxxxcd" {
		_, err := w.Append([]seglog.Record{{Key: []byte{byte(key)}, Value: []byte("v")}}, nil)
		require.NoError(t, err)
	}
	_, err = w.Roll()
	require.NoError(t, err)
	_, err = w.Compact(t.Context(), nil)
	require.NoError(t, err)
	require.NoError(t, w.Close())

	b := &bench{opts: quick(t), log: opened(t, dir)}
	b.opts.Goroutines = 1
	require.NoError(t, b.draw(t.Context()))
	for inOrder, share := range map[bool]float64{true: 5. / 6, false: 5. / 11} { // of lookups that find a record
		var r Result
		for ; r.Ops < 2000; b.opts.Time *= 2 {
			r = Result{}
			require.NoError(t, getAll(inOrder)(t.Context(), b, &r))
		}
		require.InDelta(t, share, float64(r.Records)/float64(r.Ops), 0.05)
		require.Equal(t, 2*r.Records, r.Bytes)
	}
}

func TestGetsOverTheWholeLogDoNotUseTheCacheOfOtherWorkloads(t *testing.T) {
	for _, inOrder := range []bool{false, true} {
		b := &bench{opts: quick(t), log: made(t, 100)}
		require.NoError(t, b.draw(t.Context()))
		require.NoError(t, b.log.Close()) // any lookup in it fails
		var r Result
		require.NoError(t, getAll(inOrder)(t.Context(), b, &r))
		require.Positive(t, r.Records)
	}
}
