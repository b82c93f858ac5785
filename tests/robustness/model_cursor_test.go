package robustness_test

import (
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/record"
)

// cursorModel holds a cursor and its expected position.
type cursorModel struct {
	*seglog.Cursor
	log  *seglog.Log
	opts seglog.IterOptions

	placed    bool
	low, high int64 // Prev returns the last record below low, and Next the first at or above high
	// At the end, a cursor may pass offsets that have no record for it. So its position is only known to be at most
	// `reach`, and to have been at most `farthest` since the seek.
	reach, farthest int64
	newest          int64 // the highest offset that it has returned since the seek, or -1

	mayFail, mustFail bool // with ErrTruncated
	// A truncation into compacted records can remove the last value of a key, as an expired tombstone does.
	expired int64 // the offset of such a truncation since the seek, or 0
}

func drawIterOptions(t *rapid.T, start, end int64, isolations ...seglog.Isolation) seglog.IterOptions {
	opts := seglog.IterOptions{
		Isolation: rapid.SampledFrom(isolations).Draw(t, "isolation"),
		Control:   rapid.Bool().Draw(t, "control"), SkipDamaged: rapid.Bool().Draw(t, "skip damaged"),
	}
	if rapid.IntRange(0, 3).Draw(t, "has to") == 0 {
		opts.To = seglog.Before(rapid.Int64Range(start-1, end+10).Draw(t, "to"))
	}
	return opts
}

// below returns the records that the option To allows.
func below(list []seglog.Record, to int64) []seglog.Record {
	if to == 0 {
		return list
	}
	return list[:indexOf(list, to)]
}

// indexOf returns the index of the first record at or above offset.
func indexOf(list []seglog.Record, offset int64) int {
	if i := slices.IndexFunc(list, func(r seglog.Record) bool { return r.Offset >= offset }); i >= 0 {
		return i
	}
	return len(list)
}

func requireCount(t *rapid.T, l *seglog.Log, opts seglog.IterOptions, readable []seglog.Record, start, end int64) {
	from := rapid.OneOf(rapid.Just(seglog.FromStart), rapid.Int64Range(start, end)).Draw(t, "from")
	n, err := l.Count(t.Context(), from, &opts)
	require.NoError(t, err)
	require.EqualValues(t, len(readable)-indexOf(readable, from), n, "%+v", opts)
}

// open replaces the cursor. One that belongs to an earlier log must report that it is closed.
func (c *cursorModel) open(t *rapid.T, l *seglog.Log, opts seglog.IterOptions) {
	if c.Cursor != nil {
		if c.log != l {
			require.False(t, c.Next(t.Context()))
			require.ErrorIs(t, c.Err(), seglog.ErrClosed)
		}
		require.NoError(t, c.Close())
	}
	*c = cursorModel{Cursor: l.Cursor(&opts), log: l, opts: opts}
}

// truncated notes a truncation to the offset `to`, which has removed nothing below `lowest`.
func (c *cursorModel) truncated(lowest, to int64) {
	c.mayFail = c.mayFail || lowest < c.farthest
	c.mustFail = c.mustFail || (c.placed && to <= c.newest)
}

func (c *cursorModel) place(offset int64) {
	c.placed, c.low, c.high, c.reach, c.farthest = true, offset, offset, offset, offset
	c.newest, c.mayFail, c.mustFail, c.expired = -1, false, false, 0
}

// move makes some seeks and steps. `limit` is the offset at which the isolation ends.
func (c *cursorModel) move(t *rapid.T, readable []seglog.Record, start, limit, end int64) {
	if c.opts.To != 0 {
		limit = min(limit, c.opts.To)
	}
	limit = max(limit, start)
	ctx := t.Context()
	for range rapid.IntRange(1, 3).Draw(t, "moves") {
		kind := rapid.SampledFrom([]string{"next", "next", "next", "prev", "prev", "prev", "seek", "seek before", "first", "last"}).Draw(t, "move")
		forward := kind == "next" || kind == "seek" || kind == "first"
		step := c.Prev
		if forward {
			step = c.Next
		}
		first := step
		switch {
		case kind == "seek":
			offset := rapid.Int64Range(start-1, end).Draw(t, "offset")
			c.place(offset)
			first = func(ctx context.Context) bool { return c.Seek(ctx, offset) }
		case kind == "seek before":
			offset := rapid.Int64Range(start-1, end+2).Draw(t, "offset")
			c.place(min(offset, limit))
			first = func(ctx context.Context) bool { return c.SeekBefore(ctx, offset) }
		case kind == "first":
			c.place(start)
			first = c.First
		case kind == "last":
			c.place(limit)
			first = c.Last
		case !c.placed && forward:
			c.place(start)
		case !c.placed:
			c.place(limit)
		}
		c.check(t, first(ctx), forward, readable, start, end)
		for range rapid.SampledFrom([]int{0, 0, 1, 3, 40}).Draw(t, "steps") {
			c.check(t, step(ctx), forward, readable, start, end)
		}
	}
}

// check compares the result of one step, and moves the expected position.
func (c *cursorModel) check(t *rapid.T, found, forward bool, readable []seglog.Record, start, end int64) {
	at, i := c.low, indexOf(readable, c.low)-1
	if forward {
		at, i = c.high, indexOf(readable, c.high)
	}
	switch err := c.Err(); {
	case errors.Is(err, seglog.ErrTruncated):
		require.True(t, c.mayFail || c.mustFail, "%v", err)
		require.False(t, found)
		c.mustFail = true // until the next seek
		return
	case c.mustFail:
		t.Fatalf("the truncation was not reported: %v, %v", found, err)
	case errors.Is(err, seglog.ErrTombstoneExpired):
		require.True(t, forward && !found && at < c.expired, "at %d, below %d", at, c.expired)
		return
	case err != nil:
		require.ErrorIs(t, err, seglog.ErrOffsetOutOfRange)
		require.Less(t, at, start)
		require.False(t, found)
		return
	}
	require.GreaterOrEqual(t, at+c.reach-c.high, start, "the loss of records was not reported")
	require.Equal(t, i >= 0 && i < len(readable), found, "at %d", at)
	c.mayFail = false
	switch {
	case found:
		want, got := readable[i], c.Record()
		require.Equal(t, want.Offset, got.Offset)
		if len(got.Key) != 4 || !c.opts.Control { // a marker's own bytes are not of interest
			testkit.RequireSame(t, want, got)
		}
		c.low, c.high, c.reach, c.newest = want.Offset, want.Offset+1, want.Offset+1, max(c.newest, want.Offset)
	case forward:
		c.low, c.reach = c.high, max(c.reach, end)
	default:
		c.high, c.reach = c.low, c.low+c.reach-c.high
	}
	c.farthest = max(c.farthest, c.reach)
}

// Cursors stay open during a random history of transactions, compactions, erasures, retention, truncations, offloading
// and moves of the high watermark. They, Count and both iterations must agree with a plain slice of records.
func TestAnyHistoryOfCursorsAndCountsMatchesTheModel(t *testing.T) {
	t.Parallel()
	root := t.TempDir()
	rapid.Check(t, func(t *rapid.T) {
		rapid.SyncTest(t, func(t *rapid.T) {
			m := newReaderModel(t, root)
			defer os.RemoveAll(m.log.Dir())
			defer m.log.Close()
			m.Append(t)
			t.Repeat(rapid.StateMachineActions(m))
		})
	})
}

// storedRecord is a record, and what decides who gets it.
type storedRecord struct {
	seglog.Record
	control bool
	txn     *transaction // nil outside transactions
}

type transaction struct {
	first, marker int64 // offsets; the marker is at math.MaxInt64 while the transaction is open
	aborted       bool
}

// readerModel holds a log, its expected records, and two cursors.
type readerModel struct {
	log    *seglog.Log
	opts   seglog.Options
	remote *testkit.Remote // nil without tiers

	records   []storedRecord
	end       int64
	compacted int64 // the log end at the last compaction, or that of a truncation below it
	producers int64
	open      map[int64]*transaction // by producer id
	cursors   [2]cursorModel
}

func newReaderModel(t *rapid.T, root string) *readerModel {
	m := &readerModel{open: map[int64]*transaction{}, opts: seglog.Options{
		Sync: seglog.SyncNever, SegmentIndexBytes: 4096, AheadBytes: -1,
		SegmentBytes:       rapid.SampledFrom([]int64{1200, 1 << 20}).Draw(t, "segment bytes"),
		IndexIntervalBytes: rapid.SampledFrom([]int{1, 4096}).Draw(t, "index interval"),
		Compression:        rapid.SampledFrom([]record.Codec{record.None, record.Snappy}).Draw(t, "codec"),
		RetentionBytes:     1500,
	}}
	switch rapid.SampledFrom([]string{"compacted", "tiered", "replicated"}).Draw(t, "kind") {
	case "compacted":
		m.opts.CleanupPolicy = seglog.CleanupCompact
	case "tiered":
		m.remote = testkit.NewRemote(rapid.Uint64().Draw(t, "faults"))
		m.opts.Tiered, m.opts.LocalRetentionBytes = true, 1
		m.remote.Connect(&m.opts)
	case "replicated":
		m.opts.Replicated = true
	}
	dir, err := os.MkdirTemp(root, "readers")
	require.NoError(t, err)
	m.log, err = seglog.Open(dir, m.opts)
	require.NoError(t, err)
	return m
}

func (m *readerModel) append(t *rapid.T, opts *seglog.AppendOptions, txn *transaction) {
	list := make([]seglog.Record, rapid.SampledFrom([]int{1, 1, 1, 2, 7, 25}).Draw(t, "records"))
	for i := range list {
		offset := m.end + int64(i)
		key := rapid.IntRange(0, 9).Draw(t, "key")
		list[i] = seglog.Record{Offset: offset, Key: fmt.Append(nil, key), Value: fmt.Append(nil, offset, m.producers)}
	}
	res, err := m.log.Append(list, opts)
	require.NoError(t, err)
	require.Equal(t, m.end, res.BaseOffset)
	for _, r := range list {
		r.Timestamp = res.Timestamp
		m.records = append(m.records, storedRecord{Record: r, txn: txn})
	}
	m.end = res.LastOffset + 1
}

func (m *readerModel) Append(t *rapid.T) {
	for range rapid.IntRange(1, 6).Draw(t, "batches") {
		m.append(t, nil, nil)
	}
}

// Begin begins a transaction. Each has a producer of its own, so a truncation cannot upset a sequence.
func (m *readerModel) Begin(t *rapid.T) {
	m.producers++
	txn := &transaction{first: m.end, marker: math.MaxInt64}
	m.open[m.producers] = txn
	m.append(t, &seglog.AppendOptions{Producer: &seglog.Producer{ID: m.producers, Transactional: true}}, txn)
}

// End ends some of the transactions that are open.
func (m *readerModel) End(t *rapid.T) {
	for id := range m.producers + 1 {
		txn := m.open[id]
		if txn == nil || txn.marker != math.MaxInt64 || rapid.IntRange(0, 3).Draw(t, "stays open") == 0 {
			continue
		}
		result := rapid.SampledFrom([]seglog.TransactionResult{seglog.Commit, seglog.Abort}).Draw(t, "result")
		res, err := m.log.EndTransaction(seglog.Producer{ID: id}, result, nil)
		require.NoError(t, err)
		txn.marker, txn.aborted, m.end = res.BaseOffset, result == seglog.Abort, res.BaseOffset+1
		m.records = append(m.records, storedRecord{Record: seglog.Record{Offset: res.BaseOffset}, control: true})
	}
}

func (m *readerModel) Roll(t *rapid.T) { testkit.Roll(t, m.log) }

// Maintain does what the kind of the log allows.
func (m *readerModel) Maintain(t *rapid.T) {
	switch {
	case m.opts.Tiered:
		m.Roll(t)
		require.NoError(t, m.log.Offload(t.Context()))
	case m.opts.Replicated:
		_, err := m.log.SetHighWatermark(rapid.Int64Range(m.log.HighWatermark(), m.end).Draw(t, "watermark"))
		require.NoError(t, err)
	default:
		require.NoError(t, m.log.Sync())
		_, err := m.log.Compact(t.Context(), &seglog.CompactOptions{Active: true})
		require.NoError(t, err)
		m.dropCompacted(t)
		m.compacted = m.end
	}
}

// dropCompacted takes the result of a compaction from the batches. Other tests check which records it keeps.
func (m *readerModel) dropCompacted(t *rapid.T) {
	kept := map[int64]bool{}
	for b, err := range m.log.Batches(t.Context(), seglog.FromStart, &seglog.IterOptions{Isolation: seglog.ReadLogEnd}) {
		require.NoError(t, err)
		for r, err := range b.Records(nil) {
			require.NoError(t, err)
			kept[r.Offset] = true
		}
	}
	m.records = slices.DeleteFunc(m.records, func(r storedRecord) bool { return !kept[r.Offset] })
}

// Erase erases all records of a key.
func (m *readerModel) Erase(t *rapid.T) {
	key := fmt.Append(nil, rapid.IntRange(0, 9).Draw(t, "key"))
	res, err := m.log.Erase(t.Context(), &seglog.EraseOptions{Keys: [][]byte{key}})
	if errors.Is(err, seglog.ErrEraseRefused) {
		return
	}
	require.NoError(t, err)
	uncovered, err := testkit.Uncovered(t.Context(), m.log, res.Offsets)
	require.NoError(t, err)
	require.Empty(t, uncovered)
	m.records = slices.DeleteFunc(m.records, func(r storedRecord) bool { return slices.Equal(r.Key, key) })
}

func (m *readerModel) Delete(t *rapid.T) {
	if rapid.Bool().Draw(t, "by retention") {
		_, err := m.log.ApplyRetention(t.Context())
		require.NoError(t, err)
		return
	}
	start := m.log.Offsets().Start
	testkit.DeleteBefore(t, m.log, min(start+rapid.Int64Range(0, 20).Draw(t, "records"), m.limit(seglog.ReadCommitted)))
}

// Truncate removes only plain records that follow the last transaction. tests/rewind has what else a truncation does.
func (m *readerModel) Truncate(t *rapid.T) {
	least := max(m.log.Tiers().LocalStart, m.end-30)
	if m.opts.Replicated {
		least = max(least, m.log.HighWatermark())
	}
	for _, txn := range m.open {
		if txn.marker != math.MaxInt64 {
			least = max(least, txn.marker+1)
		}
	}
	for _, r := range m.records {
		if r.txn != nil {
			least = max(least, r.Offset+1)
		}
	}
	if least >= m.end {
		t.Skip("nothing to truncate")
	}
	m.end = rapid.Int64Range(least, m.end-1).Draw(t, "to")
	require.NoError(t, m.log.TruncateTo(m.end))
	m.records = slices.DeleteFunc(m.records, func(r storedRecord) bool { return r.Offset >= m.end })
	lowest := int64(0)
	if n := len(m.records); n > 0 {
		lowest = m.records[n-1].Offset + 1
	}
	for i := range m.cursors {
		c := &m.cursors[i]
		if c.truncated(lowest, m.end); m.end < m.compacted {
			c.expired = m.end
		}
	}
	m.compacted = min(m.compacted, m.end)
}

func (m *readerModel) limit(isolation seglog.Isolation) int64 {
	if isolation == seglog.ReadLogEnd {
		return m.end
	}
	watermark := m.log.HighWatermark()
	limit := watermark
	for _, txn := range m.open {
		if isolation == seglog.ReadCommitted && txn.marker >= watermark {
			limit = min(limit, max(txn.first, m.log.Offsets().Start))
		}
	}
	return limit
}

// readable returns what an iteration from the log start yields.
func (m *readerModel) readable(opts seglog.IterOptions) (list []seglog.Record) {
	start, limit := m.log.Offsets().Start, m.limit(opts.Isolation)
	for _, r := range m.records {
		aborted := opts.Isolation == seglog.ReadCommitted && r.txn != nil && r.txn.aborted
		if r.Offset >= start && r.Offset < limit && !aborted && (opts.Control || !r.control) {
			list = append(list, r.Record)
		}
	}
	return below(list, opts.To)
}

func (m *readerModel) drawOptions(t *rapid.T) seglog.IterOptions {
	return drawIterOptions(t, m.log.Offsets().Start, m.end, seglog.ReadCommitted, seglog.ReadUncommitted, seglog.ReadLogEnd)
}

// Check moves the cursors after every action, and compares a count and both iterations.
func (m *readerModel) Check(t *rapid.T) {
	m.remote.Settle()
	at := m.log.Offsets()
	require.Equal(t, m.end, at.End)
	for i := range m.cursors {
		c := &m.cursors[i]
		if c.Cursor == nil || rapid.IntRange(0, 19).Draw(t, "new cursor") == 19 {
			c.open(t, m.log, m.drawOptions(t))
		}
		if rapid.Bool().Draw(t, "moves") {
			c.move(t, m.readable(c.opts), at.Start, m.limit(c.opts.Isolation), m.end)
		}
	}
	opts := m.drawOptions(t)
	readable := m.readable(opts)
	requireCount(t, m.log, opts, readable, at.Start, m.end)
	var want, forwards, backwards []int64
	for _, r := range readable {
		want = append(want, r.Offset)
	}
	for r, err := range m.log.Records(t.Context(), seglog.FromStart, &opts) {
		require.NoError(t, err)
		forwards = append(forwards, r.Offset)
	}
	for r, err := range m.log.RecordsBackward(t.Context(), seglog.FromStart, &opts) {
		require.NoError(t, err)
		backwards = append(backwards, r.Offset)
	}
	slices.Reverse(backwards)
	require.Equal(t, want, forwards, "%+v", opts)
	require.Equal(t, want, backwards, "%+v", opts)
}
