package seglog

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/seglog/seglog/internal/engine/upkeep"
)

// This file applies retention to the logs of a Dir.

// PauseRetention postpones the background rounds of retention until resume is called. Holds are not
// stored, and recovery can take longer than InitialTaskDelay. So call it right after OpenDir, open the
// logs, create their holds, and resume. Maintain, Close and an append beyond RetentionBytes still apply
// retention. If tiers are off, the offloaded records stay during the pause. A second call of resume does nothing.
func (d *Dir) PauseRetention() (resume func()) {
	d.maintenance.pauses.Add(1)
	return sync.OnceFunc(func() { d.maintenance.pauses.Add(-1) })
}

func (p *partition) retentionPaused() bool { return p.dir.maintenance.pauses.Load() > 0 }

// retention is the task that applies retention to one log after the other.
func (d *Dir) retention(first time.Time) upkeep.Task {
	next := first
	var began time.Time
	var left []*partition
	return upkeep.Task{
		Name: "retention",
		At:   func() time.Time { return next },
		Step: func(ctx context.Context, now time.Time) error {
			if d.maintenance.pauses.Load() > 0 {
				next = now.Add(time.Second)
				return nil
			}
			if left == nil {
				began, left = now, slices.Clone(d.all())
			}
			var err error
			if len(left) > 0 {
				err = d.retain(ctx, left[0])
				left = left[1:]
			}
			next = now
			if len(left) == 0 {
				left, next = nil, began.Add(d.opts.RetentionCheckInterval)
			}
			return err
		},
	}
}

// retain applies retention to one log. It ignores ErrFailed, because a failed log has already
// reported its failure.
func (d *Dir) retain(ctx context.Context, p *partition) error {
	l := p.openForMaintenance()
	if l == nil {
		return nil
	}
	// Skip the default retention on Close, so that briefly opening old data does not delete it.
	closing := d.running.Err() != nil
	if !closing {
		d.warnOfDefaultRetention(p, l)
	}
	d.warnOfLargeSegments(p, l.settings())
	_, err := l.applyLimits(ctx, !closing)
	if err == nil && closing && d.remote.Shipper != nil && d.remote.CatchesUp() {
		err = l.rollForLocalRetention(ctx)
	}
	l.closeExcessFiles()
	if errors.Is(err, ErrFailed) || errors.Is(err, ErrClosed) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("partition %s: %w", p.topicPartition, err)
	}
	return nil
}

func (d *Dir) warnOfDefaultRetention(p *partition, l *Log) {
	o := l.settings()
	if p.warned || !o.retentionUnset || o.RetentionTime < 0 || !o.CleanupPolicy.Deletes() || l.wasOnlyCompacted() || !l.nearsRetentionTime() {
		return
	}
	p.warned = true
	d.logger().Warn("deleting records older than 7 days, which is the default; set retention.ms to change that", "topic", p.topic, "partition", p.partition)
	if f := d.opts.Events.DefaultRetention; f != nil {
		f(p.topic, p.partition)
	}
}

// warnOfLargeSegments warns, once for each topic and limit, if a size limit cannot hold because a segment is larger.
func (d *Dir) warnOfLargeSegments(p *partition, o *Options) {
	setting, limit := "retention.bytes", o.retentionPolicy().Bytes
	if local := o.localPolicy().Bytes; o.offloadsMore() && local >= 0 && local != limit {
		setting, limit = "local.retention.bytes", local
	}
	advised := max(limit/4, int64(o.MaxMessageBytes), defaultMaxMessageBytes) // a segment must hold the largest batch
	// The lowest limits ask to keep only the newest segment.
	if limit <= 1 || o.SegmentBytes <= max(limit, advised) || p.warnedLimit == limit {
		return
	}
	for _, other := range d.all() {
		if other.topic == p.topic {
			other.warnedLimit = limit
		}
	}
	d.logger().Warn("a topic can exceed its size limit by a whole segment, which is larger than the limit; lower segment.bytes",
		"topic", p.topic, "setting", setting, "limit", limit, "segment_bytes", o.SegmentBytes, "advice", fmt.Sprintf("segment.bytes=%d", advised))
}

// urgentRetention holds the topics whose settings were changed on a full disk.
type urgentRetention struct {
	upkeep.Alarm
	mu     sync.Mutex
	topics []string
}

// retainSoon has retention applied to a topic now, if the disk is full. Otherwise the next round applies it,
// as in Kafka, which leaves time to correct a wrong setting.
func (d *Dir) retainSoon(topics ...string) {
	if d.opts.ManualMaintenance || !errors.Is(d.CheckSpace(), ErrNoSpace) {
		return
	}
	u := &d.maintenance.urgent
	u.mu.Lock()
	defer u.mu.Unlock()
	u.topics = append(u.topics, topics...)
	u.Set(time.Now())
	d.maintenance.Wake()
}

// retainUrgently applies retention to the topics of retainSoon.
func (d *Dir) retainUrgently(ctx context.Context, _ time.Time) error {
	u := &d.maintenance.urgent
	u.mu.Lock()
	topics := u.topics
	u.topics = nil
	u.Clear()
	u.mu.Unlock()
	var errs []error
	for _, p := range d.all() {
		if slices.Contains(topics, p.topic) && ctx.Err() == nil {
			errs = append(errs, d.retain(ctx, p))
		}
	}
	d.maintenance.removals.RemoveAllNow()
	return errors.Join(errs...)
}
