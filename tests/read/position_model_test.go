package read_test

import (
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/testkit/effort"
	"github.com/seglog/seglog/internal/testkit/level"
)

// This file has the model of CheckPosition. A reader that follows the advice must end with the log's values. And it
// must get GoOn unless the history shows a reason for other advice.

// history is what the model knows of a log. A copy of the log has a copy of it.
type history struct {
	log       int     // differs for a log that was created again
	entries   []entry // by offset
	compacted int64   // the end at the last compaction
	// lost is the offset of the highest tombstone that has expired, or of a truncation in the compacted part.
	// lostAt identifies the step that has last set it, and cutAt the last such truncation.
	lost          int64
	lostAt, cutAt int
}

type entry struct {
	id                       int
	tombstone, transactional bool
}

func (h history) clone() history {
	h.entries = slices.Clone(h.entries)
	return h
}

// shared returns the number of offsets that two histories have in common.
func (h history) shared(other history) (n int64) {
	for int(n) < min(len(h.entries), len(other.entries)) && h.entries[n] == other.entries[n] {
		n++
	}
	return n
}

type modelReader struct {
	position int64
	revision string
	records  []seglog.Record
	knows    history // at its last check
	excused  bool    // an earlier state of the log since that check may have concerned it
}

type positionModel struct {
	*testing.T
	rand    *rand.Rand
	opts    seglog.Options
	dir     string
	log     *seglog.Log
	now     history
	copies  []func()
	readers []*modelReader
	serial  int
	steps   []string
	advice  *[3]int
}

func TestReadersFollowMixedHistories(t *testing.T) {
	var advice [3]int
	for seed := range level.Seeds(effort.Size(40, 500)) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			m := &positionModel{T: t, rand: rand.New(rand.NewPCG(seed, 1)), dir: filepath.Join(t.TempDir(), "log"), advice: &advice}
			m.opts = seglog.Options{
				CleanupPolicy: seglog.CleanupCompact, Sync: seglog.SyncNever, SegmentIndexBytes: 4096, AheadBytes: -1,
				ManualEpochs: m.rand.IntN(4) == 0, Logger: slog.New(slog.DiscardHandler),
			}
			m.open()
			defer func() {
				require.NoError(t, m.log.Close())
				if t.Failed() {
					t.Logf("manual epochs: %v\n%s", m.opts.ManualEpochs, strings.Join(m.steps, "\n"))
				}
			}()
			for range 3 {
				m.readers = append(m.readers, &modelReader{position: seglog.FromStart})
			}
			for range 60 {
				m.step()
			}
			for i := range m.readers {
				m.read(i, 1000)
			}
		})
	}
	if !t.Failed() && advice[seglog.GoOn] > 1000 { // unless a flag has selected a few seeds
		require.NotContains(t, advice, 0, "each advice occurs")
	}
}

func (m *positionModel) note(format string, args ...any) {
	m.steps = append(m.steps, fmt.Sprintf("end %d: ", len(m.now.entries))+fmt.Sprintf(format, args...))
}

func (m *positionModel) open() {
	var err error
	m.log, err = seglog.Open(m.dir, m.opts)
	require.NoError(m, err)
	require.EqualValues(m, len(m.now.entries), m.log.Offsets().End)
	for _, open := range m.transactions() {
		m.end(open.ProducerID, seglog.Abort)
	}
}

func (m *positionModel) transactions() []seglog.Transaction {
	open, err := m.log.Transactions()
	require.NoError(m, err)
	return open
}

// replace closes the log, and opens what `fill` leaves in its place.
func (m *positionModel) replace(with history, fill func()) {
	require.NoError(m, m.log.Close())
	require.NoError(m, os.RemoveAll(m.dir))
	fill()
	m.now = with.clone()
	m.open()
}

func (m *positionModel) step() {
	switch n := m.rand.IntN(100); {
	case n < 30:
		m.write()
	case n < 58:
		m.read(m.rand.IntN(len(m.readers)), []int{0, 1, 3, 1000}[m.rand.IntN(4)])
	case n < 68:
		m.compact(n < 62)
	case n < 73:
		m.truncate()
	case n < 78:
		m.note("reopen")
		require.NoError(m, m.log.Close())
		m.open()
	case n < 80:
		m.note("kill")
		killed := testkit.Crash(m, m.log)
		m.replace(m.now, func() { testkit.CopyDir(m, killed, m.dir) })
	case n < 82:
		m.note("begin a reader again")
		m.readers[0] = &modelReader{position: seglog.FromStart}
	case n < 90:
		m.takeCopy(n < 88)
	case n < 98 && len(m.copies) > 0:
		m.copies[m.rand.IntN(len(m.copies))]()
	case n >= 98:
		m.note("create again")
		m.serial++
		m.replace(history{log: m.serial}, func() {})
	}
	for _, r := range m.readers {
		r.excused = r.excused || r.position != seglog.FromStart && m.concerns(r)
	}
}

func (m *positionModel) write() {
	var records []seglog.Record
	transactional := m.rand.IntN(5) == 0
	for len(records) == 0 || !transactional && m.rand.IntN(2) == 0 { // a truncation cannot split a producer's batch
		m.serial++
		r := seglog.Record{Key: fmt.Append(nil, "k", m.rand.IntN(6)), Value: fmt.Append(nil, m.serial), Timestamp: time.Now().UnixMilli() + int64(m.serial)}
		if m.rand.IntN(5) == 0 {
			r.Value = nil
		}
		m.note("put %s=%s, in a transaction: %v", r.Key, r.Value, transactional)
		records, m.now.entries = append(records, r), append(m.now.entries, entry{m.serial, r.Value == nil, transactional})
	}
	var opts *seglog.AppendOptions
	if transactional {
		opts = &seglog.AppendOptions{Producer: &seglog.Producer{ID: int64(m.serial), Transactional: true}}
	}
	_, err := m.log.Append(records, opts)
	require.NoError(m, err)
	if id := int64(m.serial); transactional {
		if m.rand.IntN(4) == 0 {
			m.takeCopy(true)
		}
		m.end(id, seglog.Commit)
	}
}

func (m *positionModel) end(producer int64, outcome seglog.TransactionResult) {
	m.note("marker %v", outcome)
	(&testkit.Producer{T: m, Log: m.log, ID: producer, Txn: true}).End(outcome)
	m.serial++
	m.now.entries = append(m.now.entries, entry{id: m.serial, transactional: true})
}

func (m *positionModel) compact(expire bool) {
	m.note("compact, and expire: %v", expire)
	opts := &seglog.CompactOptions{Active: true}
	m.now.compacted = int64(len(m.now.entries))
	if expire {
		opts.DeleteRetention = -1
		for offset, e := range m.now.entries {
			if e.tombstone {
				m.now.lost, m.now.lostAt = max(m.now.lost, int64(offset)), len(m.steps)
			}
		}
	}
	testkit.Compact(m, m.log, opts)
}

func (m *positionModel) truncate() {
	end := int64(len(m.now.entries))
	offset := max(0, end-1-m.rand.Int64N(6))
	m.note("truncate to %d", offset)
	require.NoError(m, m.log.TruncateTo(offset))
	m.now.entries = m.now.entries[:m.log.Offsets().End]
	if offset < m.now.compacted {
		m.now.compacted, m.now.lost, m.now.cutAt = offset, offset, len(m.steps)
	}
	for _, open := range m.transactions() {
		m.end(open.ProducerID, seglog.Abort)
	}
}

func (m *positionModel) takeCopy(backup bool) {
	path, was, n := filepath.Join(m.TempDir(), "copy"), m.now.clone(), len(m.copies)
	m.note("copy %d, as a backup: %v", n, backup)
	fill := func() { testkit.CopyDir(m, path, m.dir) }
	if backup {
		_, err := m.log.Backup(m.Context(), path)
		require.NoError(m, err)
		fill = func() {
			_, err := seglog.Restore(m.Context(), path, m.dir, nil)
			require.NoError(m, err)
		}
	} else {
		require.NoError(m, m.log.Close())
		testkit.CopyDir(m, m.dir, path)
		m.open()
	}
	m.copies = append(m.copies, func() {
		m.note("put back copy %d", n)
		m.replace(was, fill)
		if !backup { // no epoch separates what follows from the later copies, so GoBack could not be exact for those
			m.copies = m.copies[:n+1]
		}
	})
}

// concerns reports whether the log is such that a reader may get other advice than GoOn.
func (m *positionModel) concerns(r *modelReader) bool {
	shared := m.now.shared(r.knows)
	if m.now.log != r.knows.log || r.knows.cutAt != m.now.cutAt || shared < r.position || m.now.lost >= r.position && m.now.lostAt != r.knows.lostAt {
		return true
	}
	lacksEnd := shared < int64(len(r.knows.entries))
	return lacksEnd && r.position > 0 && (r.position < r.knows.compacted || r.knows.entries[r.position-1].transactional)
}

// check follows the advice, and reports whether that was GoOn.
func (m *positionModel) check(r *modelReader) bool {
	c := checkPosition(m.T, m.log, r.position, r.revision)
	m.advice[c.Advice]++
	if c.Advice != seglog.GoOn {
		m.note("at %d: %v to %d: %v", r.position, c.Advice, c.Offset, c.Cause)
		require.True(m, r.excused, "the reader has missed nothing")
	}
	r.records = slices.DeleteFunc(r.records, func(old seglog.Record) bool { return old.Offset >= c.Offset })
	r.position, r.revision, r.knows, r.excused = c.Offset, c.Revision, m.now.clone(), false
	return c.Advice == seglog.GoOn
}

func (m *positionModel) read(reader, most int) {
	r := m.readers[reader]
	m.note("reader %d reads up to %d records from %d", reader, most, r.position)
	m.check(r)
	var all []seglog.Record
	for found, err := range m.log.Records(m.Context(), 0, nil) {
		require.NoError(m, err)
		all = append(all, found.Clone())
	}
	unread := slices.DeleteFunc(slices.Clone(all), func(old seglog.Record) bool { return old.Offset < r.position })
	require.Equal(m, valuesOf(all), valuesOf(slices.Concat(r.records, unread)), "the reader would end with other values than the log")
	for _, next := range unread[:min(most, len(unread))] {
		r.records, r.position = append(r.records, next), next.Offset+1
	}
	m.check(r)
}

func valuesOf(records []seglog.Record) map[string]string {
	values := map[string]string{}
	for _, r := range records {
		values[string(r.Key)] = string(r.Value)
		if r.Value == nil {
			delete(values, string(r.Key))
		}
	}
	return values
}
