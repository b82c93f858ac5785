package cat

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/logdir"
	"github.com/seglog/seglog/cmd/logtool/internal/selection"
	"github.com/seglog/seglog/internal/base/fault"
	"github.com/seglog/seglog/internal/cluster/kafka"
	"github.com/seglog/seglog/record"
)

// This file has --latest. One pass finds the offset of each key's last record, and another prints those records.

// latest is the state of --latest in one log.
type latest struct {
	*source
	offsets map[string]*int64 // of the keys that are still to be printed; pointers, so that an update copies no key
	// The keys are collected from the offset `first` on, and printed from the offset `from` on.
	first, from int64
	// compared says that the topic has other partitions. `offsets` then keeps the deleted keys too.
	compared bool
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

// readLatest prints the last committed record of each key that is not deleted, topic by topic.
func (c *catter) readLatest(ctx context.Context) error {
	type topic struct {
		cluster *kafka.Client
		name    string
	}
	var order []topic
	partitions := map[topic][]logdir.Target{}
	for _, t := range c.selection.Logs {
		of := topic{name: cmp.Or(t.Topic, t.Path)}
		if t.Broker != nil {
			of.cluster = t.Broker.Client
		}
		if partitions[of] == nil {
			order = append(order, of)
		}
		partitions[of] = append(partitions[of], t)
	}
	for _, of := range order {
		if err := c.printTopic(ctx, partitions[of]); err != nil {
			return err
		}
	}
	return nil
}

// printTopic collects the keys of all partitions before it prints any, because offsets order the records of a key only
// within one partition.
func (c *catter) printTopic(ctx context.Context, partitions []logdir.Target) error {
	var logs []*latest
	for _, t := range partitions {
		s, err := c.openSource(t, false)
		if err == nil {
			defer s.close()
			l := newLatest(s, len(partitions) > 1)
			if err = l.collect(ctx); err == nil {
				logs = append(logs, l)
			}
		}
		if err := c.handle(ctx, t, err); err != nil {
			return err
		}
	}
	split := findSplitKeys(logs)
	defer split.explain(c)
	for _, l := range logs {
		err := l.printAll(ctx, split)
		if err == nil || errors.Is(err, errEnough) {
			l.warn()
		}
		if err := c.handle(ctx, l.Target, err); err != nil {
			return err
		}
	}
	return nil
}

func newLatest(s *source, compared bool) *latest {
	l := &latest{source: s, offsets: map[string]*int64{}, from: s.next, compared: compared}
	s.reported = map[string]bool{}
	if compared { // a record below --from may be newer than those in the other partitions
		s.next = s.log.Offsets().Start
		s.beginChecks()
	}
	l.first = s.next
	return l
}

// printAll follows collect.
func (l *latest) printAll(ctx context.Context, split *splitKeys) error {
	for range maxRounds {
		if err := l.printCollected(ctx, split); err != nil || len(l.offsets) == 0 {
			return err
		}
		// These records have gone since the first pass. If compaction took them, newer ones follow.
		l.closed = true
		l.forget()
		if err := l.collect(ctx); err != nil {
			return err
		}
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
func (l *latest) collect(ctx context.Context) error {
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
		if err := selection.RefreshBrokers(l.app, []logdir.Target{l.Target}); err != nil {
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
		case fault.IsMissed(check.Cause):
			l.forget()
			l.next = max(l.first, at.Start)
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
		at := r.Offset
		if r.Value == nil {
			at = noValue
		}
		switch offset := l.offsets[string(r.Key)]; {
		case r.Offset < from:
		case r.Key == nil:
			if r.Offset >= max(l.counted, l.from) {
				l.keyless++
			}
		case r.Value == nil && !l.closed && !l.compared:
			delete(l.offsets, string(r.Key))
		case offset != nil:
			*offset = at
		case !l.closed:
			first := at // so that only a new key allocates
			l.offsets[string(r.Key)] = &first
		}
	}
	return nil
}

// printCollected applies the filters to the collected records. It leaves the keys whose record it has not found.
func (l *latest) printCollected(ctx context.Context, split *splitKeys) error {
	maps.DeleteFunc(l.offsets, func(_ string, offset *int64) bool { return *offset == noValue || *offset < l.from })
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
	take := func(h *hit) error {
		if split.report(l.source, h.Key) {
			return nil
		}
		return l.print(h)
	}
	return l.batches(ctx, from, to, app.Times{}, func(b record.Batch) error { return l.batch(ctx, b, from, to, take) })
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
