package testkit

import (
	"fmt"
	"math"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/record"
	"github.com/stretchr/testify/require"
)

// TxnHistory writes a log from a script of space-separated words. N is a producer ID, and a,b is a
// list of record keys. A key with a trailing dash, such as "a-", is a tombstone.
//
//   - "pN:a,b" appends a non-transactional batch from producer N.
//   - "tN:a,b" appends a transactional batch from producer N.
//   - "rN:a,b" is like tN, but every batch starts at sequence 0, as when a coordinator writes it.
//   - "d:a,b" appends a batch without a producer.
//   - "commit:N" and "abort:N" append a transaction marker.
//   - "|" rolls the log.
//   - "clean" rolls the log and compacts all of it.
//   - "sealed" compacts the sealed segments without rolling.
//   - "twice" cleans once to set the delete horizons, and again when they have passed.
type TxnHistory struct {
	t    *testing.T
	Log  *seglog.Log
	Dir  string
	Now  int64
	Opts seglog.Options
}

func NewTxnHistory(t *testing.T) *TxnHistory {
	h := &TxnHistory{t: t, Dir: t.TempDir(), Now: 1_000_000, Opts: Compacted}
	h.Opts.DeleteRetention, h.Opts.ProducerIDExpiration, h.Opts.SegmentAge = 10*time.Second, math.MaxInt64, math.MaxInt64
	h.Log = OpenLog(t, h.Dir, h.Opts)
	return h
}

func (h *TxnHistory) Run(text string) *TxnHistory {
	h.t.Helper()
	for _, word := range strings.Fields(text) {
		switch kind, rest, _ := strings.Cut(word, ":"); {
		case word == "|":
			Roll(h.t, h.Log)
		case word == "clean":
			h.clean(0)
		case word == "sealed":
			h.sealed()
		case word == "twice":
			h.clean(0)
			h.clean(10_000)
		case kind == "commit", kind == "abort":
			h.end(rest, map[string]seglog.TransactionResult{"commit": seglog.Commit, "abort": seglog.Abort}[kind])
		default:
			h.data(kind, rest)
		}
	}
	return h
}

func (h *TxnHistory) clean(later int64) {
	h.t.Helper()
	Roll(h.t, h.Log)
	h.Now += later
	h.sealed()
}

func (h *TxnHistory) sealed() {
	h.t.Helper()
	Compact(h.t, h.Log, &seglog.CompactOptions{Full: true, Now: time.UnixMilli(h.Now)})
}

func (h *TxnHistory) end(id string, result seglog.TransactionResult) {
	h.t.Helper()
	_, err := h.Log.EndTransaction(seglog.Producer{ID: producerOf(id)}, result, nil)
	require.NoError(h.t, err)
}

func producerOf(id string) (n int64) {
	_, _ = fmt.Sscan(id, &n)
	return n
}

// data appends a batch with the given keys. The argument `who` is the part of a script word before the
// colon, such as "t3", "p3" or "d"; see TxnHistory.
func (h *TxnHistory) data(who, keys string) {
	h.t.Helper()
	var records []seglog.Record
	for _, k := range strings.Split(keys, ",") {
		records = append(records, KV(strings.TrimSuffix(k, "-"), map[bool]string{true: "", false: "v"}[strings.HasSuffix(k, "-")]))
	}
	var opts seglog.AppendOptions
	if who[0] == 'r' {
		base := h.Log.Offsets().End
		for i := range records {
			records[i].Offset = base + int64(i)
		}
		_, err := h.Log.AppendReplicated(BatchAt(h.t, record.BuilderOptions{
			BaseOffset: base, Producer: &record.Producer{ID: producerOf(who[1:])}, Transactional: true}, records...), nil)
		require.NoError(h.t, err)
		return
	}
	if who != "d" {
		id := producerOf(who[1:])
		opts.Producer = &seglog.Producer{ID: id, Sequence: SequenceOf(h.t, h.Log, id), Transactional: who[0] == 't'}
	}
	_, err := h.Log.Append(records, &opts)
	require.NoError(h.t, err)
}

// Offsets returns the offsets of the data records that remain in the log, and the last offset of every
// batch.
func (h *TxnHistory) Offsets() (records, ends []int64) {
	h.t.Helper()
	records, ends = []int64{}, []int64{}
	for b, err := range h.Log.Batches(h.t.Context(), h.Log.Offsets().Start, &seglog.IterOptions{Isolation: seglog.ReadLogEnd}) {
		require.NoError(h.t, err)
		ends = append(ends, b.LastOffset())
		for r, err := range b.Records(nil) {
			require.NoError(h.t, err)
			records = append(records, r.Offset)
		}
	}
	return records, ends
}

func (h *TxnHistory) Aborted() (n int) {
	paths, err := filepath.Glob(filepath.Join(h.Dir, "*.txnindex"))
	require.NoError(h.t, err)
	for _, p := range paths {
		n += int(FileSize(h.t, p) / 34)
	}
	return n
}

func SequenceOf(t testing.TB, l *seglog.Log, id int64) int32 {
	t.Helper()
	known, err := l.Producers()
	require.NoError(t, err)
	for _, p := range known {
		if p.ID == id {
			return record.IncrementSequence(p.LastSequence, 1)
		}
	}
	return 0
}
