package seglog

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/seglog/seglog/internal/linger"
	"github.com/seglog/seglog/record"
)

// AppendLater validates records and copies them into a buffer. Within Options.Linger the log appends
// them in one batch together with the records of other AppendLater calls. This makes small appends
// nearly as cheap as large appends. Buffered records are invisible to readers, and a crash of the
// process loses them. The other append methods, Flush, Sync and Close write the buffered records
// first.
//
// If the batch cannot be written, Pending.Wait returns the error. AppendLater, Sync and Close return
// the error too, until a call of Flush has reported it.
func (l *Log) AppendLater(records []Record) (Pending, error) {
	o := l.settings()
	now, size := l.clock(o, records), linger.Size(records)
	p, err := Pending{log: l, count: len(records)}, error(nil)
	if !o.plainlyValid(records, size, now) {
		err = o.checkRecords(records, now)
	}
	if err == nil {
		p.batch, p.index, err = l.append.later.Add(records, size, now)
	}
	if err != nil {
		return Pending{}, fmt.Errorf("append later: %w", err)
	}
	return p, nil
}

// Flush immediately writes the records that AppendLater has buffered, and syncs them if Options.Sync
// requires it. It returns an error if any buffered records were lost since the last Flush.
//
// Flush is unrelated to flush.ms (Options.FlushInterval). To fsync the log, call Sync.
func (l *Log) Flush() error {
	if err := l.append.later.Flush(); err != nil {
		return fmt.Errorf("flush: %w", err)
	}
	return nil
}

// Pending represents the records of one AppendLater call. Calling Wait is optional.
type Pending struct {
	log          *Log
	batch        *linger.Batch
	index, count int
}

// Wait returns the offsets of the records once they are as durable as Options.Sync requires. If ctx
// ends first, the records are still appended.
func (p Pending) Wait(ctx context.Context) (at AppendResult, err error) {
	if p.batch == nil {
		return at, errors.New("append later: nothing is pending")
	}
	if err := p.batch.Wait(ctx); err != nil {
		return at, fmt.Errorf("append later: %w", err)
	}
	base := p.batch.BaseOffset + int64(p.index)
	at = AppendResult{BaseOffset: base, LastOffset: base + int64(p.count) - 1, Timestamp: p.batch.Timestamp}
	if p.log.settings().Sync == SyncAlways && p.log.durableOffset() <= at.LastOffset {
		err = p.log.WaitDurable(ctx, at.LastOffset+1)
	}
	return at, err
}

// lingering implements linger.Log.
type lingering struct{ *Log }

func (l lingering) Settings() (linger.Settings, error) {
	o := l.settings()
	// Use only half of the size limit, because compression can make records larger.
	most := min(int64(o.joinedBytes()/2), cmp.Or(o.MaxBytes, math.MaxInt64)/8)
	l.append.Lock()
	defer l.append.Unlock()
	return linger.Settings{
		Linger: cmp.Or(o.Linger, 5*time.Millisecond), Bytes: min(cmp.Or(o.LingerBytes, 16<<10), int(most)),
		Batch: record.BuilderOptions{Codec: o.Compression, Level: o.CompressionLevel, TimestampType: o.TimestampType},
	}, l.writableLocked()
}

func (l lingering) Write(b record.Batch) error {
	err := l.settings().batchFits(b)
	if err == nil && b.TimestampType() == record.LogAppendTime {
		err = b.SetMaxTimestamp(record.LogAppendTime, time.Now().UnixMilli())
	}
	if err != nil {
		return err
	}
	l.append.Lock()
	defer l.append.Unlock()
	_, err = l.admitAndWriteLocked(b, nil, nil)
	return err
}

func (l lingering) MakeRoom(cause error, bytes int) error {
	if errors.Is(cause, ErrFull) {
		return l.reclaimSpace(context.Background(), bytes)
	} else if l.freedSpaceFor(cause) {
		return nil
	}
	return cause
}

func (l lingering) Finish(lastOffset int64, sync bool) error {
	l.notifyReplicaChanged()
	policy := SyncNever
	if sync {
		policy = l.settings().Sync
	}
	return l.finishAppend(min(lastOffset, l.end.Load()-1), &AppendOptions{Sync: &policy})
}

// plainlyValid is a fast check that lets most records skip checkRecords, which costs as much as
// encoding them.
func (o *Options) plainlyValid(records []Record, size, now int64) bool {
	for i := range records {
		if r := &records[i]; r.Timestamp < 0 || r.Timestamp > now || r.Key == nil && o.CleanupPolicy.Compacts() {
			return false
		}
	}
	return len(records) > 0 && o.TimestampBeforeMax == noTimeLimit && size <= int64(o.joinedBytes())
}

// checkRecords rejects everything that encode would, so that one caller cannot fail a shared batch.
func (o *Options) checkRecords(records []Record, now int64) error {
	if len(records) == 0 {
		return invalid(record.ErrEmpty)
	}
	if err := o.recordsFit(records, now); err != nil {
		return err
	}
	var rules rules
	rules.set(o, now)
	for i := range records {
		r := &records[i]
		if err := o.recordFits(o.Compression, r); err != nil {
			return err
		}
		rules.check(i, &Record{Key: r.Key, Timestamp: cmp.Or(r.Timestamp, now)})
	}
	return rules.err()
}
