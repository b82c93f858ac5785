package seglog

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/seglog/seglog/internal/layout"
	"github.com/seglog/seglog/internal/scrub"
	"github.com/seglog/seglog/internal/waiting"
	"github.com/seglog/seglog/segment"
	"github.com/seglog/seglog/verify"
)

// SegmentDamage describes a local segment in whose records or indexes a Dir has found damage.
type SegmentDamage struct {
	Topic      string
	Partition  int32
	BaseOffset int64
	// Problem names the file and says what is wrong. The segment may have more damage.
	Problem string
	Found   time.Time
	// Command is the command line that repairs the partition. In a program, call [Repair].
	Command string
}

// ScrubStats describe the progress of a Dir's scrub.
type ScrubStats struct {
	// Began is when the latest round began, and Finished is when the latest complete round ended. Both
	// survive a restart, and each is zero until the first such event.
	Began, Finished time.Time
	// Running is true if a round has begun and not ended.
	Running bool
	// Bytes counts the bytes read since OpenDir. Failures counts the segments that could not be checked
	// in that time.
	Bytes, Failures int64
}

// Scrub reads every local segment and its indexes with the checks of [Verify], at no more than
// DirOptions.ScrubBytesPerSecond. A Dir does this automatically once in DirOptions.ScrubInterval,
// unless ManualMaintenance is set. If an earlier round was interrupted, even by a restart, Scrub only
// completes that round.
//
// Damage is no error of Scrub: call [Dir.Damage]. An error means that ctx has ended, or that
// something could not be checked. Scrub opens every log, and skips those that do not open or have failed.
func (d *Dir) Scrub(ctx context.Context) error {
	if d.opts.ReadOnly {
		return fmt.Errorf("scrub: %w", ErrReadOnly)
	}
	if err := d.begin(); err != nil {
		return fmt.Errorf("scrub: %w", err)
	}
	defer d.working.Done()
	ctx, cancel := waiting.WithStop(ctx)
	defer cancel(nil)
	defer context.AfterFunc(d.running, func() { cancel(ErrClosed) })()
	d.scrubber.Recheck(ctx)
	if err := d.scrubber.Round(ctx); err != nil {
		return fmt.Errorf("scrub: %w", err)
	}
	return nil
}

// Damage lists the local segments in which the scrub, a read or a compaction has found damage, sorted
// by partition and offset. The list survives a restart. A segment leaves it when the segment is gone,
// or is found intact after its log was opened again. With ManualMaintenance only Scrub notices that.
// A read-only Dir keeps no list.
func (d *Dir) Damage() []SegmentDamage {
	var all []SegmentDamage
	for _, found := range d.scrubber.Damage() {
		all = append(all, d.describeDamage(found))
	}
	return all
}

// ScrubStats returns the progress of the scrub.
func (d *Dir) ScrubStats() ScrubStats { return ScrubStats(d.scrubber.Stats()) }

func (d *Dir) describeDamage(found scrub.Damage) SegmentDamage {
	return SegmentDamage{
		Topic: found.Topic, Partition: found.N, BaseOffset: found.Offset, Problem: found.Problem, Found: found.Found,
		Command: scrub.RepairCommand(d.file(found.Partition.String())),
	}
}

func (d *Dir) newScrubber() *scrub.Scrubber {
	return scrub.New(scrub.Options{
		FS: d.opts.FS, Dir: d.path, Logs: scrubbedLogs{d}, Interval: d.opts.ScrubInterval, BytesPerSecond: d.opts.ScrubBytesPerSecond,
		Found: func(found scrub.Damage) {
			d.logDamage(found)
			if f := d.opts.Events.Damaged; f != nil {
				f(d.describeDamage(found))
			}
		},
		Cleared: func(was scrub.Damage) {
			// This has the level Warn so that a log that shows the damage also shows its end.
			d.logger().Warn("a damaged segment was repaired or removed", "topic", was.Topic, "partition", was.N, "segment", was.Offset)
		},
		Finished: func(s scrub.Stats) {
			d.logger().Info("finished a scrub", "began", s.Began, "damaged_segments", len(d.scrubber.Damage()))
		},
		Failed: func(err error) { _ = d.report("scrub", err) },
	})
}

func (d *Dir) logDamage(found scrub.Damage) {
	d.logger().Error("a segment is damaged", "topic", found.Topic, "partition", found.N, "segment", found.Offset,
		"cause", found.Problem, "repair", d.describeDamage(found).Command)
}

func (d *Dir) startScrubber() {
	if err := d.scrubber.Load(); err != nil {
		d.logger().Warn("cannot read the state of the scrub, so the scrub starts again", "cause", err)
	}
	if d.opts.ManualMaintenance {
		return
	}
	opened := time.Now()
	d.background.Go(func() {
		d.scrubber.Recheck(d.running)
		for _, found := range d.scrubber.Damage() {
			if found.Found.Before(opened) && d.running.Err() == nil { // newer damage was logged when it was found
				d.logDamage(found)
			}
		}
		d.scrubber.Watch(d.running)
	})
	if d.opts.ScrubInterval > 0 {
		d.background.Go(func() { d.scrubber.Run(d.running) })
	}
}

// reportDamage lists damage that a read or a compaction has met. It ignores offloaded segments, which
// no repair of the directory changes.
func (p *partition) reportDamage(l *Log, damage *CorruptionError) {
	v := l.view.Load()
	file, ours := layout.ParseFile(damage.File)
	if l.opts.ReadOnly || v.set == nil || !ours || !file.Kind.Segment() || file.Kind == layout.Snapshot {
		return
	}
	if s := v.set.Floor(file.Base); s != nil && s.Base() == file.Base {
		found := scrub.Damage{Partition: scrub.Partition{Topic: p.topic, N: p.partition}, Offset: s.Base(), Problem: damage.Error()}
		p.dir.scrubber.Report(found, stillHas(l, s, v.generation))
	}
}

// stillHas returns a function that reports whether l is open and has s, unchanged except for appends.
func stillHas(l *Log, s *segment.Segment, generation int64) func() bool {
	return func() bool {
		v := l.view.Load()
		return !l.closed() && v.generation == generation && v.set.Has(s)
	}
}

// scrubbedLogs implements scrub.Logs.
type scrubbedLogs struct{ *Dir }

func (d scrubbedLogs) Partitions() (all []scrub.Partition) {
	for _, p := range d.all() {
		all = append(all, scrub.Partition{Topic: p.topic, N: p.partition})
	}
	return all
}

func (d scrubbedLogs) Segment(name scrub.Partition, offset int64) (scrub.Segment, error) {
	p, err := d.partition(topicPartition{name.Topic, name.N})
	if errors.Is(err, ErrNoPartition) {
		return scrub.Segment{}, scrub.ErrGone
	}
	var l *Log
	if err == nil {
		l = p.openForMaintenance()
	}
	if l == nil {
		return scrub.Segment{}, scrub.ErrUnavailable
	}
	// A replacement, truncation or removal holds this lock, so each file now has its usual name.
	l.maintain.Lock()
	v, flushed := l.view.Load(), l.files.StateNow().RecoveryPoint
	l.maintain.Unlock()
	if l.mayMaintain() != nil { // a failed log may have stopped in the middle of such a change
		return scrub.Segment{}, scrub.ErrUnavailable
	}
	s, next := v.set.Floor(offset), int64(-1)
	if s == nil {
		s = v.set.First()
	}
	if after := v.set.After(s.Base()); after != nil {
		next = after.Base()
	}
	// Opening a segment rebuilds its malformed indexes, so those need no operator. The check reports any error.
	if l.acquire(s) == nil {
		s.Release()
	}
	size := func() (int64, error) {
		l.append.Lock() // an append changes the size and the indexes in separate steps
		defer l.append.Unlock()
		return s.Size()
	}
	current, failed := stillHas(l, s, v.generation), false
	return scrub.Segment{
		Segment: verify.Segment{Dir: l.files.Path, Base: s.Base(), Next: next, Flushed: next >= 0 && next <= flushed, Size: size},
		Newest:  v.set.Active.Base(),
		Current: func() bool { return !failed && current() },
		Settle: func() {
			l.maintain.Lock()
			defer l.maintain.Unlock()
			failed = l.mayMaintain() != nil
		},
	}, nil
}
