package read_test

import (
	"errors"
	"fmt"
	"iter"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/record"
)

// outcomes writes a log with transactions, and knows what Get must return for each offset.
type outcomes struct {
	t       *testing.T
	log     *seglog.Log
	records []seglog.Record // by offset
	errs    []error         // by offset
	open    map[int64][]int64
	seq     map[int64]int32
	began   int64
}

func newOutcomes(t *testing.T, log *seglog.Log) *outcomes {
	return &outcomes{t: t, log: log, open: map[int64][]int64{}, seq: map[int64]int32{}, began: time.Now().UnixMilli() - 60_000}
}

// send appends a batch with a record for each key. Producer 0 has no transactions.
func (m *outcomes) send(producer int64, padding int, keys ...string) {
	opts, outcome := new(seglog.AppendOptions), error(nil)
	if producer > 0 {
		opts.Producer, outcome = &seglog.Producer{ID: producer, Sequence: m.seq[producer], Transactional: true}, seglog.ErrTransactionOpen
		m.seq[producer] += int32(len(keys))
	}
	first := len(m.records)
	for _, key := range keys {
		offset := int64(len(m.records))
		value := fmt.Append(nil, "value ", offset, strings.Repeat(".", padding))
		m.records = append(m.records, seglog.Record{Offset: offset, Timestamp: m.began + 10*offset, Key: []byte(key), Value: value})
		m.errs = append(m.errs, outcome)
		if producer > 0 {
			m.open[producer] = append(m.open[producer], offset)
		}
	}
	_, err := m.log.Append(slices.Clone(m.records[first:]), opts)
	require.NoError(m.t, err)
}

func (m *outcomes) end(producer int64, result seglog.TransactionResult) {
	_, err := m.log.EndTransaction(seglog.Producer{ID: producer}, result, nil)
	require.NoError(m.t, err)
	for _, offset := range m.open[producer] {
		if m.errs[offset] = nil; result == seglog.Abort {
			m.errs[offset] = seglog.ErrAborted
		}
	}
	delete(m.open, producer)
	m.records, m.errs = append(m.records, seglog.Record{}), append(m.errs, seglog.ErrNoRecord)
}

func lineOf(r seglog.Record) string {
	return fmt.Sprintf("%d %d %s %s", r.Offset, r.Timestamp, r.Key, r.Value)
}

// committed returns the committed records of a key, or of all keys for "". With stopAtOpen it ends before the first
// such record of an open transaction.
func (m *outcomes) committed(key string, stopAtOpen bool) (lines []string) {
	for offset, r := range m.records {
		switch {
		case key != "" && string(r.Key) != key:
		case m.errs[offset] == seglog.ErrTransactionOpen && stopAtOpen:
			return lines
		case m.errs[offset] == nil:
			lines = append(lines, lineOf(r))
		}
	}
	return lines
}

func linesOf(records iter.Seq2[seglog.Record, error]) (lines []string, _ error) {
	for r, err := range records {
		if err != nil {
			return lines, err
		}
		lines = append(lines, lineOf(r))
	}
	return lines, nil
}

func oldestFirst(lines []string, err error) ([]string, error) {
	slices.Reverse(lines)
	return lines, err
}

func lastOf(lines []string) []string { return lines[max(0, len(lines)-1):] }

func lineIf(r seglog.Record, found bool, err error) ([]string, error) {
	if !found {
		return nil, err
	}
	return []string{lineOf(r)}, err
}

// readToEnd calls Read as a program would that takes a result without batches for the end.
func readToEnd(l *seglog.Log, maxBytes int, opts *seglog.ReadOptions) (lines []string, _ error) {
	for next := seglog.FromStart; ; {
		res, err := l.Read(next, maxBytes, opts)
		if err != nil || len(res.Batches) == 0 {
			return lines, err
		}
		for rest := res.Batches; len(rest) > 0; {
			b, err := record.Parse(rest)
			if err != nil {
				return lines, err
			}
			if rest = rest[b.Size():]; b.IsControl() {
				continue
			}
			for r, err := range b.Records(nil) {
				if err != nil {
					return lines, err
				}
				lines = append(lines, lineOf(*r))
			}
		}
		next = res.NextOffset
	}
}

// compare makes each reading call without options, and passes the expected and the actual result to check.
func (m *outcomes) compare(l *seglog.Log, check func(call string, want, got []string, err error)) {
	ctx, stable := m.t.Context(), m.committed("", true)
	expect := func(call string, want []string) func([]string, error) {
		return func(got []string, err error) { check(call, want, got, err) }
	}
	expect("Records", stable)(linesOf(l.Records(ctx, seglog.FromStart, nil)))
	expect("RecordsBackward", stable)(oldestFirst(linesOf(l.RecordsBackward(ctx, seglog.FromStart, nil))))
	expect("Read of one batch", stable)(readToEnd(l, 1, nil))
	expect("Read", stable)(readToEnd(l, 1<<20, nil))
	expect("Read with sections", stable)(readToEnd(l, 1<<20, &seglog.ReadOptions{SectionBytes: 1 << 30}))

	var lines []string
	c := l.Cursor(nil)
	for c.Next(ctx) {
		lines = append(lines, lineOf(c.Record()))
	}
	check("Cursor", stable, lines, c.Err())
	require.NoError(m.t, c.Close())

	n, err := l.Count(ctx, seglog.FromStart, nil)
	check("Count", []string{fmt.Sprint(len(stable))}, []string{fmt.Sprint(n)}, err)

	for _, key := range []string{"a", "b", "c"} {
		expect("LatestByKey "+key, lastOf(m.committed(key, false)))(lineIf(l.LatestByKey(ctx, []byte(key))))
		expect("RecordsByKey "+key, m.committed(key, true))(linesOf(l.RecordsByKey(ctx, []byte(key), nil)))
		newestFirst := l.RecordsByKey(ctx, []byte(key), &seglog.KeyOptions{NewestFirst: true})
		expect("RecordsByKey, newest first, "+key, m.committed(key, true))(oldestFirst(linesOf(newestFirst)))
	}

	all := m.committed("", false)
	expect("RecordForTime of MaxTimestamp", lastOf(all))(lineIf(l.RecordForTime(seglog.MaxTimestamp)))
	for i, want := range m.records {
		offset := int64(i)
		expect(fmt.Sprint("RecordForTime ", offset), all[:min(1, len(all))])(lineIf(l.RecordForTime(m.began + 10*offset - 5)))
		r, err := l.Get(offset)
		if m.errs[i] == nil {
			all = all[1:]
			check(fmt.Sprint("Get ", offset), []string{lineOf(want)}, []string{lineOf(r)}, err)
		} else if !errors.Is(err, m.errs[i]) {
			check(fmt.Sprint("Get ", offset), []string{m.errs[i].Error()}, []string{lineOf(r)}, err)
		}
		if m.errs[i] != seglog.ErrNoRecord {
			r, err = l.GetUncommitted(offset)
			check(fmt.Sprint("GetUncommitted ", offset), []string{lineOf(want)}, []string{lineOf(r)}, err)
		}
	}
}

func (m *outcomes) require(l *seglog.Log) {
	m.compare(l, func(call string, want, got []string, err error) {
		require.NoError(m.t, err, call)
		require.True(m.t, slices.Equal(want, got), "%s: got %.40q, want %.40q", call, got, want)
	})
}

func TestReadsWithoutOptionsReturnOnlyCommittedRecords(t *testing.T) {
	for seed := range uint64(4) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			random, dir := rand.New(rand.NewPCG(seed, 0)), t.TempDir()
			opts := seglog.Options{Sync: seglog.SyncNever, KeyIndex: seed%2 == 0}
			m := newOutcomes(t, testkit.OpenLog(t, dir, opts))
			beside := testkit.OpenLog(t, dir, seglog.Options{ReadOnly: true})
			padding := int(seed/2) * 1200 // four such records enter the position cache
			for step := range 60 {
				producer := random.Int64N(4)
				switch choice := random.IntN(10); {
				case choice == 0:
					testkit.Roll(t, m.log)
				case choice < 5 && len(m.open[producer]) > 0:
					m.end(producer, []seglog.TransactionResult{seglog.Commit, seglog.Abort}[choice%2])
				default:
					m.send(producer, padding, [][]string{{"a"}, {"b"}, {"c"}, {"a", "b", "a", "b"}}[random.IntN(4)]...)
				}
				if step%4 == 0 {
					m.require(m.log)
					require.NoError(t, beside.Refresh())
					m.require(beside)
				}
			}
			m.log = testkit.Reopen(t, m.log, opts)
			m.require(testkit.OpenLog(t, dir, seglog.Options{ReadOnly: true}))
			for producer := range int64(4) { // the writer's reads would fail at these transactions
				if len(m.open[producer]) > 0 {
					m.end(producer, seglog.Abort)
				}
			}
			m.require(m.log)
		})
	}
}

func TestGetSeesTheNewOutcomeAfterATruncation(t *testing.T) {
	dir := t.TempDir()
	m := newOutcomes(t, testkit.OpenLog(t, dir, seglog.Options{}))
	beside := testkit.OpenLog(t, dir, seglog.Options{ReadOnly: true})
	both := func() {
		m.require(m.log)
		require.NoError(t, beside.Refresh())
		m.require(beside)
	}
	m.send(1, 0, "a")
	m.end(1, seglog.Commit)
	both()
	err := m.log.TruncateTo(1)
	require.NoError(t, err)
	m.records, m.errs, m.open[1] = m.records[:1], m.errs[:1], []int64{0}
	m.end(1, seglog.Abort)
	both()
}

func TestLatestByKeyWaitsForTheHighWatermarkToPassAMarker(t *testing.T) {
	m := newOutcomes(t, testkit.OpenLog(t, t.TempDir(), seglog.Options{Replicated: true}))
	m.send(1, 0, "b")
	m.send(0, 0, "a")
	m.send(2, 0, "a")
	m.end(2, seglog.Commit)
	for watermark, want := range []int64{-1, -1, 1, 1, 2} {
		_, err := m.log.SetHighWatermark(int64(watermark))
		require.NoError(t, err)
		r, found, err := m.log.LatestByKey(t.Context(), []byte("a"))
		require.NoError(t, err)
		require.Equal(t, want >= 0, found, watermark)
		require.Equal(t, max(want, 0), r.Offset, watermark)
	}
}

func TestReadReturnsAbortedBatchesOnRequest(t *testing.T) {
	m := newOutcomes(t, testkit.OpenLog(t, t.TempDir(), seglog.Options{}))
	m.send(1, 0, "a")
	m.end(1, seglog.Abort)
	for _, opts := range []*seglog.ReadOptions{{KeepAborted: true}, {Isolation: seglog.ReadUncommitted}} {
		lines, err := readToEnd(m.log, 1<<20, opts)
		require.NoError(t, err)
		require.Equal(t, []string{lineOf(m.records[0])}, lines)
	}
	res, err := m.log.Read(0, 1<<20, &seglog.ReadOptions{SectionBytes: 1})
	require.NoError(t, err)
	require.Zero(t, res.Section.Len(), "a section would have the aborted batch")
}
