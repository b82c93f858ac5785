package kafka_test

import (
	"bufio"
	"bytes"
	"compress/gzip"
	"encoding/json"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/record"
)

// golden is a partition directory that Kafka wrote, with the results that Kafka returned for it. See
// testdata/kafka/README.md.
type golden struct {
	set, name string
}

func (g golden) dir() string    { return testkit.Kafka(g.set, g.name) }
func (g golden) expect() string { return testkit.Kafka(g.set+".expect", g.name) }

// goldens are the partitions of a set for which records are expected.
func goldens(t testing.TB, set string) []golden {
	t.Helper()
	entries, err := os.ReadDir(testkit.Kafka(set))
	require.NoError(t, err)
	var all []golden
	for _, e := range entries {
		g := golden{set, e.Name()}
		if e.IsDir() && g.name != wrapperZero && (g.has("expect.jsonl") || g.has("expect.jsonl.gz")) {
			all = append(all, g)
		}
	}
	require.NotEmpty(t, all)
	return all
}

func (g golden) has(name string) bool {
	_, err := os.Stat(filepath.Join(g.expect(), name))
	return err == nil
}

// copy copies the partition and the broker's own files into a new log directory, and returns the partition's
// path.
func (g golden) copy(t testing.TB) string {
	t.Helper()
	broker := testkit.CopyDir(t, filepath.Dir(g.dir()), t.TempDir())
	return testkit.CopyDir(t, g.dir(), filepath.Join(broker, g.name))
}

type expectedRecord struct {
	Offset    int64
	Timestamp int64
	Key       []byte
	Value     []byte
	Headers   []struct {
		Key   string
		Value []byte
	}
}

func (e expectedRecord) record() seglog.Record {
	r := seglog.Record{Offset: e.Offset, Timestamp: e.Timestamp, Key: e.Key, Value: e.Value}
	for _, h := range e.Headers {
		r.Headers = append(r.Headers, seglog.Header{Key: h.Key, Value: h.Value})
	}
	return r
}

// records returns the records that a Kafka client consumed.
func (g golden) records(t testing.TB) []seglog.Record {
	t.Helper()
	var in io.Reader
	if g.has("expect.jsonl.gz") {
		zipped, err := gzip.NewReader(bytes.NewReader(testkit.ReadFile(t, filepath.Join(g.expect(), "expect.jsonl.gz"))))
		require.NoError(t, err)
		in = zipped
	} else {
		in = bytes.NewReader(testkit.ReadFile(t, filepath.Join(g.expect(), "expect.jsonl")))
	}
	records := []seglog.Record{}
	eachLine(t, in, func(e expectedRecord) { records = append(records, e.record()) })
	return records
}

func eachLine[T any](t testing.TB, in io.Reader, f func(T)) {
	t.Helper()
	lines := bufio.NewScanner(in)
	lines.Buffer(nil, 16<<20)
	for lines.Scan() {
		var v T
		require.NoError(t, json.Unmarshal(lines.Bytes(), &v), lines.Text())
		f(v)
	}
	require.NoError(t, lines.Err())
}

type expectedOffsets struct {
	Start     int64 `json:"start"`
	End       int64 `json:"end"`
	MaxOffset int64 `json:"max_time_offset"`
	MaxTime   int64 `json:"max_time"`
}

// requireGolden compares a log with all results recorded from Kafka.
func requireGolden(t *testing.T, g golden, l *seglog.Log) {
	t.Helper()
	want := g.records(t)
	got := testkit.ReadAll(t, l, l.Offsets().Start)
	require.Len(t, got, len(want))
	for i := range want {
		testkit.RequireSame(t, want[i], got[i])
		one, err := l.GetUncommitted(want[i].Offset)
		require.NoError(t, err)
		testkit.RequireSame(t, want[i], one)
	}
	requireGaps(t, l, want)
	if g.has("offsets.json") {
		requireGoldenOffsets(t, g, l)
	}
	if !g.has("lookups.jsonl") {
		return
	}
	eachLine(t, bytes.NewReader(testkit.ReadFile(t, filepath.Join(g.expect(), "lookups.jsonl"))), func(e testkit.ExpectedLookup) {
		at, found, err := l.OffsetForTime(e.Timestamp)
		require.NoError(t, err)
		if !found {
			at = seglog.TimestampOffset{Timestamp: -1, Offset: -1}
		}
		if e.Offset < 0 {
			// Kafka searches only the first segment whose largest timestamp reaches the target. That may be an empty
			// segment, which uses its mtime, and then Kafka finds nothing. We continue with the next segment.
			e = testkit.FirstSince(want, e.Timestamp)
		}
		require.Equal(t, seglog.TimestampOffset{Timestamp: e.Found, Offset: e.Offset}, at, "timestamp %d", e.Timestamp)
	})
}

func requireGoldenOffsets(t *testing.T, g golden, l *seglog.Log) {
	t.Helper()
	var want expectedOffsets
	require.NoError(t, json.Unmarshal(testkit.ReadFile(t, filepath.Join(g.expect(), "offsets.json")), &want))
	require.Equal(t, want.Start, l.Offsets().Start)
	require.Equal(t, want.End, l.Offsets().End)
	at, found, err := l.OffsetForTime(seglog.MaxTimestamp)
	require.NoError(t, err)
	if !found { // without a timestamp, Kafka's offset is meaningless
		at = seglog.TimestampOffset{Timestamp: -1, Offset: want.MaxOffset}
	}
	require.Equal(t, seglog.TimestampOffset{Timestamp: want.MaxTime, Offset: want.MaxOffset}, at)
}

// requireGaps requires a GapError for every offset that has no record.
func requireGaps(t *testing.T, l *seglog.Log, records []seglog.Record) {
	t.Helper()
	at := l.Offsets()
	if at.End-at.Start > 10_000 {
		return
	}
	for o := at.Start; o < at.End; o++ {
		if len(records) > 0 && records[0].Offset == o {
			records = records[1:]
			continue
		}
		next := at.End
		if len(records) > 0 {
			next = records[0].Offset
		}
		_, err := l.Get(o)
		var gap *seglog.GapError
		require.ErrorAs(t, err, &gap)
		require.Equal(t, seglog.GapError{Offset: o, Next: next}, *gap)
	}
}

// wrapperZero is a wrapper that holds three messages but has offset 0, as an old client wrote it. Going by its
// header, Kafka takes the next offset to be 1.
const wrapperZero = "v1-wrapper-zero-0"

func TestAWrapperWithOffsetZeroKeepsTheOffsetsInsideIt(t *testing.T) {
	g := golden{"legacy", wrapperZero}
	l := testkit.OpenLog(t, g.dir(), seglog.Options{ReadOnly: true})
	want := g.records(t)
	n := 0
	for b, err := range l.Batches(t.Context(), 0, &seglog.IterOptions{Isolation: seglog.ReadLogEnd}) {
		require.NoError(t, err)
		for r, err := range b.Records(nil) {
			require.NoError(t, err)
			testkit.RequireSame(t, want[n], *r)
			n++
		}
	}
	require.Len(t, want, n)
	require.Equal(t, int64(1), l.Offsets().End)
}

var goldenSets = []string{"4.3.1", "4.3.1-recovered", "legacy"}

func TestKafkasFilesReadAsKafkaReadsThem(t *testing.T) {
	for _, set := range goldenSets {
		for _, g := range goldens(t, set) {
			t.Run(set+"/"+g.name, func(t *testing.T) {
				before := testkit.Traces(t, g.dir())
				l := testkit.OpenLog(t, g.dir(), seglog.Options{ReadOnly: true})
				require.Empty(t, testkit.Stats(t, l).Recovery.Cut)
				requireGolden(t, g, l)
				testkit.CloseLog(t, l)
				testkit.RequireUntouched(t, g.dir(), before)
			})
		}
	}
}

// KRaft's metadata log holds its state in other files too; only its batches
// are looked at.
func TestKafkasMetadataLogReads(t *testing.T) {
	l := testkit.OpenLog(t, testkit.Kafka("4.3.1", "__cluster_metadata-0"), seglog.Options{ReadOnly: true})
	n := 0
	for b, err := range l.Batches(t.Context(), l.Offsets().Start, &seglog.IterOptions{Isolation: seglog.ReadLogEnd}) {
		require.NoError(t, err)
		require.NoError(t, b.Verify(nil))
		n++
	}
	require.Positive(t, n)
	require.Empty(t, testkit.Stats(t, l).Recovery.Cut)
}

// Opens each log for writing, rebuilds its indexes, and appends.
func TestKafkaLogsAcceptAppends(t *testing.T) {
	for _, set := range goldenSets {
		for _, g := range goldens(t, set) {
			t.Run(set+"/"+g.name, func(t *testing.T) {
				dir := g.copy(t)
				l := testkit.OpenLog(t, dir, testkit.Quick)
				require.Empty(t, testkit.Stats(t, l).Recovery.Cut)
				require.Empty(t, testkit.Stats(t, l).Recovery.Removed)
				requireGolden(t, g, l)

				// The files of sealed segments are unchanged.
				for _, s := range testkit.Segments(t, l) {
					if s.Active {
						continue
					}
					for _, suffix := range []string{".log", ".index", ".timeindex"} {
						was, err := os.ReadFile(testkit.SegmentFile(g.dir(), s.BaseOffset, suffix))
						if !errors.Is(err, fs.ErrNotExist) {
							require.NoError(t, err)
							require.Equal(t, was, testkit.ReadFile(t, testkit.SegmentFile(dir, s.BaseOffset, suffix)))
						}
					}
				}
				l = withoutIndexes(t, l)
				requireGolden(t, g, l)
				requireAppendable(t, l)
				l = testkit.Reopen(t, l, testkit.Quick)
				requireAppendable(t, l)
				testkit.CloseLog(t, l)
				testkit.RequireSound(t, dir)
			})
		}
	}
}

// withoutIndexes closes a log, deletes every index and opens it again.
func withoutIndexes(t *testing.T, l *seglog.Log) *seglog.Log {
	t.Helper()
	testkit.CloseLog(t, l)
	for _, pattern := range []string{"*.index", "*.timeindex"} {
		paths, err := filepath.Glob(filepath.Join(l.Dir(), pattern))
		require.NoError(t, err)
		for _, p := range paths {
			require.NoError(t, os.Remove(p))
		}
	}
	return testkit.OpenLog(t, l.Dir(), testkit.Dense)
}

func requireAppendable(t *testing.T, l *seglog.Log) {
	t.Helper()
	end := l.Offsets().End
	res, err := l.Append([]seglog.Record{
		{Timestamp: 4_000_000_000_000 + end, Key: []byte("new"), Value: []byte("a")},
		{Timestamp: 4_000_000_000_001 + end, Key: []byte("new"), Value: []byte("b")}}, nil)
	require.NoError(t, err)
	require.Equal(t, seglog.AppendResult{BaseOffset: end, LastOffset: end + 1, Timestamp: 4_000_000_000_001 + end}, res)
	require.Equal(t, []int64{end, end + 1}, testkit.OffsetsOf(testkit.ReadAll(t, l, end)))
	require.Equal(t, end+1, testkit.OffsetForTime(t, l, 4_000_000_000_001+end))
}

// After a kill, recovery ends where Kafka's own ended.
func TestRecoveryOfKilledBrokersEndsWhereKafkasDoes(t *testing.T) {
	for _, g := range goldens(t, "4.3.1-killed") {
		if g.name == "flipped-0" {
			continue // see below
		}
		recovered := golden{"4.3.1-recovered", g.name}
		t.Run(g.name, func(t *testing.T) {
			t.Run("read-only", func(t *testing.T) {
				before := testkit.Traces(t, g.dir())
				l := testkit.OpenLog(t, g.dir(), seglog.Options{ReadOnly: true})
				requireGolden(t, g, l)
				testkit.CloseLog(t, l)
				testkit.RequireUntouched(t, g.dir(), before)
			})
			dir := g.copy(t)
			l := testkit.OpenLog(t, dir, goldenInterval)
			requireGolden(t, g, l)
			requireGolden(t, recovered, l)
			require.False(t, testkit.Stats(t, l).Recovery.Clean)
			testkit.CloseLog(t, l)
			for _, base := range logBases(t, dir) {
				for _, suffix := range []string{".log", ".index", ".timeindex"} {
					require.Equal(t, testkit.ReadFile(t, testkit.SegmentFile(recovered.dir(), base, suffix)),
						testkit.ReadFile(t, testkit.SegmentFile(dir, base, suffix)), "%020d%s", base, suffix)
				}
			}
			require.Equal(t, logBases(t, recovered.dir()), logBases(t, dir))
			testkit.RequireSound(t, dir)

			l = testkit.OpenLog(t, dir, goldenInterval)
			require.True(t, testkit.Stats(t, l).Recovery.Clean)
			requireAppendable(t, l)
		})
	}
}

// goldenInterval is the index.interval.bytes of the killed topics.
var goldenInterval = seglog.Options{IndexIntervalBytes: 200, Sync: seglog.SyncNever, TimestampAfterMax: -1}

func logBases(t testing.TB, dir string) []int64 {
	t.Helper()
	l, err := seglog.Open(dir, seglog.Options{ReadOnly: true})
	require.NoError(t, err)
	defer l.Close()
	return testkit.Bases(t, l)
}

// The flipped bit is in a base offset, which no checksum covers. Kafka accepts the offset, which is too large by
// 2^60, and splits the segment there. We only require that the log opens, keeps all earlier records, and reports
// the corruption.
func TestCorruptBaseOffsetIsReportedAndEarlierRecordsSurvive(t *testing.T) {
	g := golden{"4.3.1-killed", "flipped-0"}
	want := g.records(t)
	for len(want) > 0 && want[len(want)-1].Offset > 1<<40 {
		want = want[:len(want)-1]
	}
	dir := g.copy(t)
	for _, readOnly := range []bool{true, false} {
		opts := goldenInterval
		opts.ReadOnly = readOnly
		l := testkit.OpenLog(t, dir, opts)
		found, damage := testkit.OffsetsFrom(t, l, 0)
		require.Subset(t, found, testkit.OffsetsOf(want))
		require.NotEmpty(t, append(cutsOf(t, l), damagesOf(damage)...), "the corruption must be reported")
		for _, r := range want {
			got, err := l.Get(r.Offset)
			require.NoError(t, err)
			testkit.RequireSame(t, r, got)
		}
		testkit.CloseLog(t, l)
	}
}

func cutsOf(t testing.TB, l *seglog.Log) []error {
	var all []error
	for _, c := range testkit.Stats(t, l).Recovery.Cut {
		all = append(all, c.Reason)
	}
	return all
}

func damagesOf(damage []*seglog.CorruptionError) []error {
	var all []error
	for _, d := range damage {
		all = append(all, d)
	}
	return all
}

func TestReplicatingKafkasLogGivesTheSameBytes(t *testing.T) {
	for _, g := range goldens(t, "4.3.1") {
		t.Run(g.name, func(t *testing.T) {
			from := testkit.OpenLog(t, g.dir(), seglog.Options{ReadOnly: true})
			to := testkit.OpenSized(t, filepath.Join(t.TempDir(), g.name), testkit.Quick)
			require.NoError(t, to.TruncateFullyAndStartAt(testkit.Bases(t, from)[0]))
			var want []byte
			for _, base := range testkit.Bases(t, from) {
				want = append(want, testkit.ReadFile(t, testkit.SegmentFile(g.dir(), base, ".log"))...)
			}
			for b, err := range from.Batches(t.Context(), from.Offsets().Start, &seglog.IterOptions{Isolation: seglog.ReadLogEnd}) {
				require.NoError(t, err)
				require.Equal(t, record.MagicV2, b.Magic())
				_, err := to.AppendReplicated(bytes.Clone(b.Bytes()), nil)
				require.NoError(t, err)
			}
			require.Equal(t, from.Offsets().End, to.Offsets().End)
			got := []byte{}
			for _, base := range testkit.Bases(t, to) {
				got = append(got, testkit.ReadFile(t, testkit.SegmentFile(to.Dir(), base, ".log"))...)
			}
			start := from.Offsets().Start // the files may have deleted records before it
			require.Equal(t, testkit.OffsetsOf(testkit.ReadAll(t, from, start)), testkit.OffsetsOf(testkit.ReadAll(t, to, start)))
			require.True(t, bytes.HasSuffix(want, got), "%d bytes are not the last of %d", len(got), len(want))
		})
	}
}
