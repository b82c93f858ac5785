package seglog

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/seglog/seglog/compaction"
	"github.com/seglog/seglog/internal/engine/reading"
	"github.com/seglog/seglog/internal/engine/replay"
	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/files/manifest"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/segment"
)

// This file has the append of batches that already have their offsets, and the start of a leader's epoch.

// SetLeaderEpoch begins a leader epoch at the log end (KIP-101), and returns when the new epoch is on
// disk. An epoch below the current epoch gives an *EpochError that matches ErrFencedLeaderEpoch.
//
// A log begins an epoch by itself after a crash, a truncation or a loss, until its program names one, here or in
// AppendOptions.LeaderEpoch, or sets Options.ManualEpochs. The log remembers that. See also DirOptions.Served.
// Such automatic epochs never fence the program's first one. If records have a higher one, the call first
// rewrites their segments, so that they have the epoch that preceded the automatic ones.
func (l *Log) SetLeaderEpoch(epoch int32) error {
	err := l.retryWrite(context.Background(), false, func() (int, error) {
		l.append.Lock()
		defer l.append.Unlock()
		if err := l.writableLocked(); err != nil {
			return 0, err
		}
		return 0, l.epochs.Set(epoch)
	})
	if err != nil {
		return fmt.Errorf("leader epoch %d: %w", epoch, err)
	}
	return nil
}

// AppendReplicated writes batches and preserves their offsets and leader epochs. It is meant for
// followers and restores. The offsets must increase, and the first offset must be >= the log end. The first batch may
// begin below it and end above it only if the log is empty, because the leader's start may lie inside a batch, or if
// the batch is empty, because an erasure joins batches. The log then takes its remaining offsets.
// Either all batches are written or none is. If the first one skips offsets, an I/O error may leave the log end at it.
// Read them with ReadLogEnd, because a replica needs the batches of open and
// aborted transactions too.
//
// Unlike a Kafka follower, AppendReplicated refuses a partial batch at the end of b. It also refuses
// a batch that decompresses to more than MaxDecompressedBytes (record.ErrTooLarge). It checks nothing
// else about records, sequences or transactions.
//
// If the log has begun an epoch by itself (see SetLeaderEpoch), the other log may have used that number for other
// records. Where the two may therefore differ, the log gives up its automatic epochs, and the error matches
// ErrFencedLeaderEpoch. Compare the epochs again, truncate, and repeat the call. Options.ManualEpochs prevents this.
func (l *Log) AppendReplicated(b []byte, opts *AppendOptions) (AppendResult, error) {
	at, err := l.appendReplicated(b, opts)
	if err != nil {
		return at, fmt.Errorf("append replicated: %w", err)
	}
	return at, nil
}

func (l *Log) appendReplicated(b []byte, opts *AppendOptions) (AppendResult, error) {
	if err := errors.Join(opts.check(), opts.unconditional()); err != nil {
		return AppendResult{}, err
	}
	w, err := l.parseReplicated(withoutOverlap(b, l.Offsets()))
	if err != nil {
		return AppendResult{}, err
	}
	w.waits = l.waits(opts)
	l.append.later.Push()
	t := l.newTicket()
	err = l.retryWrite(context.Background(), false, func() (int, error) {
		l.append.Lock()
		defer l.append.Unlock()
		return len(b), l.writeReplicatedLocked(w, opts.leaderEpoch())
	})
	if err != nil {
		return AppendResult{}, err
	}
	t.AppendResult = w.result()
	return t.AppendResult, l.finishAppend(&t, opts)
}

// withoutOverlap makes the first of the batches begin at the log end, if it has offsets on both sides, and either it
// or the log is empty.
func withoutOverlap(batches []byte, at Offsets) []byte {
	end := at.End
	first, err := record.Parse(batches)
	if err != nil || first.BaseOffset() >= end || first.LastOffset() < end || first.Magic() != record.MagicV2 ||
		(first.Count() != 0 && at.Start < end) || first.Check() != nil {
		return batches
	}
	rest, err := compaction.Slice(first, end, first.NextOffset())
	if err != nil {
		return batches
	}
	return slices.Concat(rest.Bytes(), batches[first.Size():])
}

func (l *Log) writeReplicatedLocked(w write, epoch *int32) error {
	if err := l.epochs.CheckLeader(epoch); err != nil {
		return err
	}
	if end := l.writes.End(); w.first < end {
		return &AppendOffsetError{FirstOffset: w.first, LastOffset: w.LastOffset, Want: end}
	}
	if err := l.writableLocked(); err != nil {
		return err
	}
	if l.owner != nil && w.hasData { // markers may use the reserve
		if err := l.owner.admitBytes(len(w.Bytes)); err != nil {
			return err
		}
	}
	if w.mistimed && l.files.LastState().TimedAbove != 0 {
		if err := l.files.ChangeState(func(st *checkpoint.State) { st.TimedAbove = 0 }); err != nil {
			return err
		}
	}
	err := l.epochs.Replicate(w.epochs, epoch, func() error { return l.noteFull(l.writeLocked(&w)) })
	if r := &l.append.replicated; err == nil {
		if r.Next <= r.First {
			r.First = w.first
		}
		r.Next = w.LastOffset + 1
	}
	return err
}

// parseReplicated checks a set of batches as Kafka does for a follower
// (UnifiedLog.analyzeAndValidateRecords): checksums hold and offsets increase.
func (l *Log) parseReplicated(b []byte) (write, error) {
	w := write{Set: segment.Set{Bytes: b, MaxTimestamp: record.NoTimestamp, LastOffset: -1}, times: manifest.NoTimes(0, 0)}
	if len(b) == 0 {
		return w, invalid(record.ErrEmpty)
	}
	it := l.reader.Iterator(true)
	defer reading.PutIterator(it)
	for pos := 0; pos < len(b); {
		batch, err := record.Parse(b[pos:])
		if err == nil {
			err = batch.Check()
		}
		if err == nil && batch.Magic() != record.MagicV2 {
			err = fmt.Errorf("magic %d, want %d: %w", batch.Magic(), record.MagicV2, record.ErrUnsupported)
		}
		if err == nil {
			err = w.readable(batch, it)
		}
		if err != nil {
			return w, fmt.Errorf("batch at byte %d: %w", pos, invalid(err))
		}
		if batch.BaseOffset() <= w.LastOffset || batch.LastOffset() < batch.BaseOffset() || batch.BaseOffset() < 0 {
			return w, fmt.Errorf("batch at byte %d: %w", pos,
				&AppendOffsetError{batch.BaseOffset(), batch.LastOffset(), w.LastOffset + 1})
		}
		if pos == 0 {
			w.first = batch.BaseOffset()
		} else if batch.BaseOffset() > w.LastOffset+1 {
			w.hasGaps = true
		}
		w.addBatch(batch, it)
		pos += batch.Size()
	}
	return w, nil
}

func (w *write) addBatch(b record.Batch, it *record.Iterator) {
	w.LastOffset = b.LastOffset()
	w.plain += plainRecords(b)
	w.hasData = w.hasData || !b.IsControl()
	if ts := b.MaxTimestamp(); ts > w.MaxTimestamp {
		w.MaxTimestamp, w.OffsetOfMaxTimestamp = ts, b.LastOffset()
	}
	if b.HasProducerID() {
		w.producers = append(w.producers, replay.Describe(b, it))
	}
	w.epochs = w.epochs.With(b.LeaderEpoch(), b.BaseOffset())
}

// readable returns an error if readers could not read the records of b. It checks only what it can
// without decompressing. In an uncompressed batch, the record offsets must increase. It adds the
// timestamps to w.
func (w *write) readable(b record.Batch, it *record.Iterator) error {
	if b.Codec() != record.None {
		w.untimed, w.mistimed = true, w.mistimed || b.Count() > 0 && b.MaxTimestamp() < 0
		return it.CheckSize(b)
	}
	if err := it.Reset(b); err != nil {
		return err
	}
	for last := b.BaseOffset() - 1; it.Next(); last = it.Record().Offset {
		if offset := it.Record().Offset; offset <= last || offset > b.LastOffset() {
			return fmt.Errorf("%w: record of offset %d, want %d to %d", ErrUnexpectedOffset, offset, last+1, b.LastOffset())
		}
		w.times.Include(it.Record().Timestamp, it.Record().Timestamp)
		w.mistimed = w.mistimed || it.Record().Timestamp > b.MaxTimestamp()
	}
	return it.Err()
}
