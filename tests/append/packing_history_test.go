package append_test

import (
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/logtest"
	"github.com/seglog/seglog/record"
)

var ctx = context.Background()

// A history writes random batches of every kind to a log, mostly in runs that packing can merge.
type history struct {
	*seglog.Log
	t      testing.TB
	random *rand.Rand
	disk   *logtest.Disk
	opts   seglog.Options
	now    int64
	open   [5]bool     // transactions, by producer
	sent   [5][]resend // since the open, by producer
}

type resend struct {
	batch []byte
	at    int64
}

func options(disk *logtest.Disk) seglog.Options {
	return seglog.Options{
		FS: disk.FS(), Sync: seglog.SyncNever, SegmentBytes: 2500, SegmentIndexBytes: 480, IndexIntervalBytes: 100, SegmentAge: math.MaxInt64,
		TimestampAfterMax: -1, ProducerIDExpiration: math.MaxInt64, TransactionMaxTimeout: math.MaxInt64,
	}
}

func newHistory(t testing.TB, seed uint64, change func(*seglog.Options)) *history {
	h := &history{t: t, random: rand.New(rand.NewPCG(seed, 1)), disk: logtest.NewDisk(logtest.DiskOptions{}), now: 1000}
	if h.opts = options(h.disk); change != nil {
		change(&h.opts)
	}
	h.reopen()
	t.Cleanup(func() { h.Close() })
	return h
}

func (h *history) reopen() {
	if h.Log != nil {
		require.NoError(h.t, h.Close())
	}
	h.Log, h.sent = must(seglog.Open("log", h.opts)), [5][]resend{}
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func (h *history) oneIn(n int) bool { return h.random.IntN(n) == 0 }

func (h *history) batch(o record.BuilderOptions) []byte {
	if h.oneIn(12) {
		o.Codec = record.Snappy
	}
	b := record.NewBuilder(o)
	for more := true; more; more = h.oneIn(4) {
		h.now += 3
		r := seglog.Record{Timestamp: h.now - h.random.Int64N(20), Key: fmt.Append(nil, h.random.IntN(60)), Value: []byte(strings.Repeat("value", h.random.IntN(6)))}
		switch h.random.IntN(12) {
		case 0, 1, 2:
			r.Value = nil
		case 3:
			r.Headers = []seglog.Header{{Key: "a", Value: r.Key}, {Key: ""}, {Key: "a", Value: []byte{}}}
		case 4:
			r.Timestamp = record.NoTimestamp
		}
		require.NoError(h.t, b.Append(r))
	}
	return must(b.Build())
}

// send writes for a producer: 1 and 2 are idempotent, 3 and 4 transactional.
func (h *history) send(id int64) {
	h.open[id] = id > 2
	b := h.batch(record.BuilderOptions{Transactional: id > 2, Producer: &record.Producer{ID: id, BaseSequence: testkit.SequenceOf(h.t, h.Log, id)}})
	h.sent[id] = append(h.sent[id], resend{b, must(h.AppendBatch(b, nil)).BaseOffset})
}

func (h *history) end(id int64) {
	if h.open[id] {
		must(h.EndTransaction(seglog.Producer{ID: id}, seglog.TransactionResult(h.random.IntN(2)), nil))
	}
	h.open[id] = false
}

func (h *history) write(runs int) {
	for range runs {
		kind := h.random.Int64N(9)
		for range 1 + h.random.IntN(6) {
			switch kind {
			case 1, 2, 3, 4:
				h.send(kind)
			case 5:
				h.send(1 + h.random.Int64N(4))
			case 6:
				must(h.AppendReplicated(h.batch(record.BuilderOptions{BaseOffset: h.Offsets().End, LeaderEpoch: h.LeaderEpoch(),
					TimestampType: record.LogAppendTime, LogAppendTime: h.now / 10 * 10}), nil))
			case 7:
				must(h.AppendReplicated(h.batch(record.BuilderOptions{BaseOffset: h.Offsets().End, LeaderEpoch: h.LeaderEpoch(),
					HasDeleteHorizon: true, DeleteHorizon: 1e6 + h.now/10}), nil))
			default:
				must(h.AppendBatch(h.batch(record.BuilderOptions{}), nil))
			}
		}
		if h.oneIn(2) {
			h.end(3 + h.random.Int64N(2))
		}
		if h.oneIn(6) {
			require.NoError(h.t, h.SetLeaderEpoch(h.LeaderEpoch()+1))
		}
	}
}

func (h *history) compact() {
	must(h.Compact(ctx, &seglog.CompactOptions{Now: time.UnixMilli(h.now)}))
}

func line(r seglog.Record) string {
	return fmt.Sprintf("%d %d %q %q %t %#v", r.Offset, r.Timestamp, r.Key, r.Value, r.Value == nil, append([]seglog.Header{}, r.Headers...))
}

// stored lists every record below an offset, with the metadata of its batch.
func stored(l *seglog.Log, below int64) (all []string) {
	var it record.Iterator
	defer it.Close()
	start := l.Offsets().Start
	for b, err := range l.Batches(ctx, start, &seglog.IterOptions{Isolation: seglog.ReadLogEnd}) {
		must(0, err)
		horizon, has := b.DeleteHorizon()
		if !has {
			horizon = -1
		}
		for must(0, it.Reset(b)); it.Next(); {
			r := it.Record()
			text := fmt.Sprintln(line(*r), b.LeaderEpoch(), b.TimestampType(), horizon, b.IsControl())
			if b.IsTransactional() {
				text += fmt.Sprint(b.ProducerID(), b.ProducerEpoch(), int64(b.BaseSequence())+r.Offset-b.BaseOffset())
			}
			if r.Offset >= start && r.Offset < below {
				all = append(all, text)
			}
		}
		must(0, it.Err())
	}
	return all
}

func committed(l *seglog.Log) (all []string) {
	for r, err := range l.Records(ctx, seglog.FromStart, &seglog.IterOptions{To: seglog.Before(must(l.LastStableOffset()))}) {
		all = append(all, line(must(r, err)))
	}
	return all
}

// answers holds the query results that packing must not change.
type answers struct {
	Stored, Committed, Found []string
	Producers                []seglog.ProducerInfo
}

func answersOf(l *seglog.Log) answers {
	a := answers{Stored: stored(l, math.MaxInt64), Committed: committed(l), Producers: must(l.Producers())}
	note := func(what ...any) { a.Found = append(a.Found, fmt.Sprintln(what...)) }
	at := l.Offsets()
	note(at.Start, at.End, must(l.LastStableOffset()))
	for offset := at.Start; offset < at.End; offset++ {
		r, err := l.GetUncommitted(offset)
		note(line(r), err, l.LeaderEpochAt(offset))
		note(l.OffsetForTime(1000 + 3*offset))
	}
	note(l.OffsetForTime(seglog.MaxTimestamp))
	for key := range 5 {
		for r, err := range l.RecordsByKey(ctx, fmt.Append(nil, key), nil) {
			if !errors.Is(err, seglog.ErrTransactionOpen) { // only a reopened log says so
				note(line(must(r, err)))
			}
		}
	}
	return a
}

func requireVerified(t testing.TB, disk *logtest.Disk, what string) {
	t.Helper()
	report := must(seglog.Verify(ctx, "log", seglog.VerifyOptions{FS: disk.FS(), Jobs: 1}))
	require.Zero(t, report.Damage, "%s: %v", what, report.Problems)
	for _, p := range report.Problems {
		require.NotEqual(t, "leftover", p.Kind, "%s: %s", what, p)
	}
	require.Zero(t, disk.Open()+disk.Mapped()+disk.Locked(), what)
}
