package cat

import (
	"context"
	"errors"
	"fmt"
	"maps"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/logdir"
	"github.com/seglog/seglog/record"
)

// This file has --latest. One pass finds the offset of each key's last record, and another prints those records.

// latest is the state of --latest in one log.
type latest struct {
	*source
	offsets map[string]*int64 // of the keys that are still to be printed; pointers, so that an update copies no key
	// closed is set once printing has begun. From then on no key is added, so none is printed twice.
	closed  bool
	keyless int64
	counted int64 // keyless covers the offsets below this one
}

// noValue is the offset of a key that has no record to print.
const noValue = -1

// maxRounds is how often --latest reads on in a log that compaction changes under it.
const maxRounds = 20

var errRestless = errors.New("compaction keeps removing records while they are read; try again")

// printLatest prints the last committed record of each key that is not deleted.
func (s *source) printLatest(ctx context.Context) error {
	l := &latest{source: s, offsets: map[string]*int64{}}
	s.reported = map[string]bool{}
	err := l.printAll(ctx)
	if err == nil || errors.Is(err, errEnough) {
		l.warn()
	}
	return err
}

func (l *latest) printAll(ctx context.Context) error {
	first := l.next
	for range maxRounds {
		if err := l.collect(ctx, first); err != nil {
			return err
		}
		if err := l.printCollected(ctx); err != nil || len(l.offsets) == 0 {
			return err
		}
		// These records have gone since the first pass. If compaction took them, newer ones follow.
		l.closed = true
		l.forget()
	}
	return errRestless
}

func (l *latest) forget() {
	for _, offset := range l.offsets {
		*offset = noValue
	}
}

// collect reads to the end of the log. Meanwhile compaction may remove a record in favor of one beyond that end. So it
// reads on, until the log has not grown or the new part had no gap.
func (l *latest) collect(ctx context.Context, first int64) error {
	for round := range maxRounds {
		stable, err := l.log.LastStableOffset()
		if err != nil {
			return err
		}
		from, end := l.next, l.log.Offsets().End
		var records int64
		err = l.batches(ctx, from, end, app.Times{}, func(b record.Batch) error {
			records += int64(b.Count())
			return l.note(ctx, b, from)
		})
		if err != nil {
			return err
		}
		l.next, l.counted = max(from, min(stable, end)), end // an open transaction may yet commit
		if err := logdir.RefreshBrokers(l.app, []logdir.Target{l.Target}); err != nil {
			return err
		}
		check, err := l.refresh()
		if err != nil {
			return err
		}
		at := l.log.Offsets()
		switch nowStable, err := l.log.LastStableOffset(); {
		case err != nil:
			return err
		case errors.Is(check.Cause, seglog.ErrTombstoneExpired):
			l.forget()
			l.next = max(first, at.Start)
			l.beginChecks()
		case at.End == end && nowStable == stable, round > 0 && records >= end-from:
			return nil
		}
	}
	return errRestless
}

// note takes the keys of a batch, if it is committed.
func (l *latest) note(ctx context.Context, b record.Batch, from int64) error {
	if b.IsControl() {
		return nil
	}
	if wanted, err := l.outcome(ctx, b, &l.present); !wanted {
		return err
	}
	for r, err := range b.Records(&l.it) {
		if err != nil {
			l.undecodable(b, err)
			break
		}
		switch offset := l.offsets[string(r.Key)]; {
		case r.Offset < from:
		case r.Key == nil:
			if r.Offset >= l.counted {
				l.keyless++
			}
		case r.Value == nil && !l.closed:
			delete(l.offsets, string(r.Key))
		case r.Value == nil && offset != nil:
			*offset = noValue
		case offset != nil:
			*offset = r.Offset
		case !l.closed:
			at := r.Offset
			l.offsets[string(r.Key)] = &at
		}
	}
	return nil
}

// printCollected applies the filters to the collected records. It leaves the keys whose record it has not found.
func (l *latest) printCollected(ctx context.Context) error {
	maps.DeleteFunc(l.offsets, func(_ string, offset *int64) bool { return *offset == noValue })
	at := l.log.Offsets()
	from, to := at.End, at.Start
	for _, offset := range l.offsets {
		from, to = min(from, *offset), max(to, *offset+1)
	}
	from = max(from, at.Start)
	l.only = func(r *record.Record) bool {
		if offset := l.offsets[string(r.Key)]; offset == nil || *offset != r.Offset {
			return false
		}
		delete(l.offsets, string(r.Key))
		return true
	}
	return l.batches(ctx, from, to, app.Times{}, func(b record.Batch) error { return l.batch(ctx, b, from, to, l.print) })
}

// warn says what the output does not cover.
func (l *latest) warn() {
	if l.keyless > 0 {
		l.app.Warnf("%s: %s no key, and --latest leaves such records out", l.Name(), app.Plural(l.keyless, "record has", "records have"))
	}
	if l.next < l.counted {
		l.app.Warnf("%s: a transaction is open from offset %d on, and may replace or delete values", l.Name(), l.next)
	}
	if log, ok := l.log.(*seglog.Log); len(l.reported) > 0 || ok && len(log.Hooks().Losses(false)) > 0 {
		l.damage = fmt.Errorf("%s has damaged or lost records, so keys may be missing, and printed values may be outdated or deleted", l.Name())
		l.app.Notef("%v", l.damage)
	}
}
