package share

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/offsetslog"
)

// The types of acknowledgements, with the values of Kafka's protocol.
const (
	// Gap says that the offset has no record.
	Gap int8 = iota
	// Accept says that the record was processed.
	Accept
	// Release makes the record available for another delivery.
	Release
	// Reject says that the record cannot be processed.
	Reject
	// Renew makes the lock expire Settings.LockDuration from now.
	Renew
)

// Ack acknowledges the offsets from Ack.First to Ack.Last, inclusive. The field Types holds either a single
// type for all of these offsets, or one type for each offset.
type Ack struct {
	First, Last int64
	Types       []int8
}

// Acks are the acknowledgements for one partition, in ascending order.
type Acks struct {
	Partition
	Ranges []Ack
}

// Acknowledge applies a member's acknowledgements, and returns the result for each partition once the changes
// are on disk. One fsync can serve several concurrent calls.
//
// offsetslog.ErrInvalidRecordState means that the member does not hold one of the records. If a partition's
// result is that error or offsetslog.ErrInvalidRequest, none of its acknowledgements were applied. If it
// matches seglog.ErrUnconfirmed, they were applied, but a crash may undo them. As in Kafka, offsets below the
// start offset are ignored.
func (c *Coordinator) Acknowledge(ctx context.Context, group, member string, all []Acks) []error {
	set, errs, points := c.Settings(group), make([]error, len(all)), make([]syncPoint, len(all))
	for i, acks := range all {
		p, err := c.find(group, acks.Partition)
		if errs[i] = cmp.Or(checkAcks(acks.Ranges), err); errs[i] == nil {
			points[i], errs[i] = p.acknowledge(member, acks.Ranges, &set)
		}
	}
	for i, err := range c.await(ctx, points...) {
		errs[i] = cmp.Or(errs[i], unconfirmed(err, points[i]))
	}
	return errs
}

func checkAcks(acks []Ack) error {
	next := int64(0)
	for _, a := range acks {
		invalid := func(why string) error {
			return fmt.Errorf("%w: the acknowledgement of offsets %d to %d %s", offsetslog.ErrInvalidRequest, a.First, a.Last, why)
		}
		switch {
		case a.First < next || a.Last < a.First || a.Last >= endless:
			return invalid("is not in ascending order")
		case len(a.Types) != 1 && int64(len(a.Types)) != a.Last-a.First+1:
			return invalid(fmt.Sprintf("has %d types", len(a.Types)))
		}
		for _, kind := range a.Types {
			if kind < Gap || kind > Renew {
				return invalid(fmt.Sprintf("has the unknown type %d", kind))
			}
		}
		next = a.Last + 1
	}
	return nil
}

// runs splits the Ack into ranges of consecutive offsets with the same type, and yields each range.
func (a Ack) runs(yield func(Ack) bool) {
	if len(a.Types) == 1 {
		yield(a)
		return
	}
	for i, j := 0, 0; i < len(a.Types); i = j {
		for j < len(a.Types) && a.Types[j] == a.Types[i] {
			j++
		}
		if !yield(Ack{a.First + int64(i), a.First + int64(j) - 1, a.Types[i : i+1]}) {
			return
		}
	}
}

func (p *partition) acknowledge(member string, acks []Ack, set *Settings) (syncPoint, error) {
	if err := p.lock(); err != nil {
		return syncPoint{}, err
	}
	defer p.mu.Unlock()
	now := time.Now()
	p.expire(now, set)
	if err := p.checkHeld(member, acks, set); err != nil {
		p.saveOrLog()
		return syncPoint{}, err
	}
	for _, a := range acks {
		for run := range a.runs {
			spans := p.between(run.First, run.Last)
			for i := range spans {
				p.applyAck(&spans[i], run.Types[0], now, set)
			}
		}
	}
	// Return a sync point even if nothing has changed, so that the caller waits for the disk. An
	// acknowledgement below the start offset succeeds without a change, but the start offset itself may not
	// be on disk yet.
	if err := p.save(); err != nil {
		return syncPoint{}, p.unsaved(err)
	}
	return p.syncPoint(), nil
}

// unsaved wraps the error of a save. The change stays in memory, and the next save stores it.
func (p *partition) unsaved(err error) error {
	return &seglog.UnconfirmedError{BaseOffset: seglog.NoOffset, LastOffset: seglog.NoOffset, Err: err, Wait: p.confirm}
}

// confirm saves the state, and waits until it is durable.
func (p *partition) confirm(ctx context.Context) error {
	if err := p.lock(); err != nil {
		return p.unsaved(err)
	}
	err := p.save()
	at := p.syncPoint()
	p.mu.Unlock()
	if err != nil {
		return p.unsaved(err)
	}
	return unconfirmed(at.log.WaitDurable(ctx, at.end), at)
}

// unconfirmed wraps the error of a wait for the points. It returns nil for nil.
func unconfirmed(err error, points ...syncPoint) error {
	if err == nil {
		return nil
	}
	wait := func(ctx context.Context) error {
		for _, at := range points {
			if at.log == nil {
				continue
			}
			if err := at.log.WaitDurable(ctx, at.end); err != nil {
				return unconfirmed(err, points...)
			}
		}
		return nil
	}
	last := points[len(points)-1].end - 1
	return &seglog.UnconfirmedError{BaseOffset: last, LastOffset: last, Err: err, Wait: wait}
}

// checkHeld checks that the member holds all the records.
func (p *partition) checkHeld(member string, acks []Ack, set *Settings) error {
	for _, a := range acks {
		for run := range a.runs {
			switch {
			case run.Types[0] == Renew && set.NoRenew:
				return fmt.Errorf("%w: share.renew.acknowledge.enable is false", offsetslog.ErrInvalidRecordState)
			case run.Last < p.start:
				continue
			case len(p.spans) == 0:
				return fmt.Errorf("%w: offset %d was not delivered", offsetslog.ErrInvalidRecordState, run.Last)
			case run.Last >= p.end():
				return fmt.Errorf("%w: offset %d was not delivered", offsetslog.ErrInvalidRequest, run.Last)
			}
			for _, s := range p.spans[p.index(run.First) : p.index(run.Last)+1] {
				if !s.absent() && (s.state != acquired || s.member != member) {
					return fmt.Errorf("%w: the member does not hold offset %d; its lock may have expired (share.record.lock.duration.ms)",
						offsetslog.ErrInvalidRecordState, max(s.first, run.First))
				}
			}
		}
	}
	return nil
}

// applyAck applies an acknowledgement of the given type to a span.
func (p *partition) applyAck(s *span, kind int8, now time.Time, set *Settings) {
	switch {
	case s.absent():
	case kind == Accept:
		s.become(acknowledged)
	case kind == Gap:
		s.become(archived)
	case kind == Renew:
		s.deadline = now.Add(set.LockDuration)
		p.armTimer(s.deadline)
	default:
		p.fail(s, set, kind == Reject)
	}
}

// ReleaseAll releases all records that a member holds. It does not wait for the disk. Call it when the member
// stops fetching. Before you call it, cancel the member's last call of Fetch.
func (c *Coordinator) ReleaseAll(group, member string) {
	set := c.Settings(group)
	for _, p := range c.partitionsOf(group) {
		if p.lock() != nil {
			continue
		}
		for i := range p.spans {
			if s := &p.spans[i]; s.state == acquired && s.member == member {
				p.fail(s, &set, false)
			}
		}
		p.saveOrLog()
		p.mu.Unlock()
	}
}
