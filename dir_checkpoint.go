package seglog

import (
	"errors"
	"io/fs"
	"math"
	"sync"

	"github.com/seglog/seglog/internal/checkpoint"
	"github.com/seglog/seglog/internal/layout"
	"github.com/seglog/seglog/internal/vfs"
)

// checkpoints are the four offset checkpoints of a log directory. A log stores its own recovery
// point and start in seglog.state. A broker uses the checkpoints, and they are the only such state
// for a log that a broker has written. These rules keep the two consistent:
//
//   - a log that no broker has loaded since (see internal/logfiles) uses its own state,
//     which is written when it changes, and not checkpoints that may be a minute old;
//   - otherwise it takes from a checkpoint only the more conservative values, the lower
//     recovery point and the higher start (see ReadState), unless a broker wrote last
//     and says where the log ends (see open.go);
//   - the first dirty offset of such a log comes from the checkpoint if the directory
//     was shut down properly, and else the lower of the two (see firstDirty);
//   - a truncation lowers the checkpoints before it cuts anything, except the start, which
//     it lowers after the cut; so does a log that was opened alone (see LowerLines);
//   - the lines of a deleted partition are dropped before one of the same name is created.
//
// Lines of partitions that are not here are dropped when a file is written, as Kafka
// does; those of partitions that were not opened, or cannot be, stay as they are.
type checkpoints struct {
	sync.Mutex
	recovery, start, high, cleaned checkpoint.OffsetsFile
}

// readCheckpoints reads all four, and keeps the good lines of a damaged one. Like Kafka it
// creates missing ones, by which a lone Log recognizes a log directory.
func (d *Dir) readCheckpoints() error {
	c := &d.checkpoints
	c.recovery.Path, c.start.Path = d.file(layout.RecoveryPointName), d.file(layout.LogStartName)
	c.high.Path, c.cleaned.Path = d.file(layout.HighWatermarkName), d.file(layout.CleanerOffsetName)
	made := false
	for _, f := range c.files() {
		f.FS = d.opts.FS
		problems, err := f.Read()
		switch {
		case errors.Is(err, fs.ErrNotExist) && d.opts.ReadOnly:
		case errors.Is(err, fs.ErrNotExist):
			if err := vfs.MakeEmpty(f.FS, f.Path); err != nil {
				return err
			}
			made = true
		case err != nil && !errors.Is(err, checkpoint.ErrCorrupt):
			return err
		case err != nil:
			d.findings = append(d.findings, err)
		}
		d.findings = append(d.findings, problems...)
	}
	for _, err := range d.findings {
		d.logger().Warn("damaged file in the log directory", "cause", err)
	}
	if made {
		return d.opts.FS.SyncDir(d.path)
	}
	return nil
}

func (c *checkpoints) files() []*checkpoint.OffsetsFile {
	return []*checkpoint.OffsetsFile{&c.recovery, &c.start, &c.high, &c.cleaned}
}

// applyTo copies a partition's checkpointed offsets into p. The caller holds the lock.
func (c *checkpoints) applyTo(p *partition) {
	if offset, ok := c.recovery.Find(p.topic, p.partition); ok {
		p.given.RecoveryPoint = offset
	}
	if offset, ok := c.high.Find(p.topic, p.partition); ok {
		p.highWatermark = offset
	}
	p.given.LogStartOffset, _ = c.start.Find(p.topic, p.partition)
}

// values returns the offset that a checkpoint should list for a partition.
type values func(p *partition) (offset int64, listed bool)

func recoveryPoint(p *partition) (int64, bool) {
	l := p.log.Load()
	if l == nil {
		return p.given.RecoveryPoint, p.given.RecoveryPoint < math.MaxInt64
	}
	state := l.files.StateNow()
	return state.RecoveryPoint, true
}

// logStart lists, as Kafka does, only logs that start above the base offset of their
// first segment. The state has the start that is on disk: see lowerStart.
func logStart(p *partition) (int64, bool) {
	l := p.log.Load()
	if l == nil {
		return p.given.LogStartOffset, p.given.LogStartOffset > 0
	}
	state := l.files.StateNow()
	return state.LogStartOffset, state.LogStartOffset > l.set().First().Base()
}

func highWatermark(p *partition) (int64, bool) {
	l := p.log.Load()
	if l == nil {
		return p.highWatermark, p.highWatermark >= 0
	}
	return l.HighWatermark(), true
}

// write durably writes the checkpoint, unless its content is unchanged.
func (d *Dir) write(f *checkpoint.OffsetsFile, of values) error {
	d.checkpoints.Lock()
	defer d.checkpoints.Unlock()
	return d.writeLocked(f, of)
}

func (d *Dir) writeLocked(f *checkpoint.OffsetsFile, of values) error {
	var entries []checkpoint.OffsetEntry
	for _, p := range d.all() {
		if offset, listed := of(p); listed {
			entries = append(entries, checkpoint.OffsetEntry{Topic: p.topic, Partition: p.partition, Offset: offset})
		}
	}
	return f.Write(entries)
}

// cleanedTo returns how far a log is compacted. As in Kafka, a log gets a line at its first
// compaction, and keeps it. The lock is held.
func (c *checkpoints) cleanedTo(p *partition) (int64, bool) {
	offset, listed := c.cleaned.Find(p.topic, p.partition)
	if l := p.log.Load(); l != nil {
		offset = l.files.StateNow().FirstDirty
	}
	return offset, listed || offset > 0
}

// firstDirty is what the cleaner checkpoint says of a log; 0 if it says nothing.
func (c *checkpoints) firstDirty(p *partition) int64 {
	c.Lock()
	defer c.Unlock()
	offset, _ := c.cleaned.Find(p.topic, p.partition)
	return offset
}

// writeCheckpoints writes all that have changed.
func (d *Dir) writeCheckpoints() error {
	c := &d.checkpoints
	return errors.Join(
		d.write(&c.recovery, recoveryPoint),
		d.write(&c.start, logStart),
		d.write(&c.high, highWatermark),
		d.writeCleaned(),
	)
}

func (d *Dir) writeCleaned() error { return d.write(&d.checkpoints.cleaned, d.checkpoints.cleanedTo) }

// forget drops every line of a partition that is not here, durably.
func (d *Dir) forget(tp topicPartition) error {
	c := &d.checkpoints
	c.Lock()
	defer c.Unlock()
	absent := func(of values) values {
		return func(p *partition) (int64, bool) {
			if p.topicPartition == tp {
				return 0, false // it is being created
			}
			return of(p)
		}
	}
	var errs []error
	for _, w := range []struct {
		file *checkpoint.OffsetsFile
		of   values
	}{{&c.recovery, recoveryPoint}, {&c.start, logStart}, {&c.high, highWatermark}, {&c.cleaned, c.cleanedTo}} {
		if _, listed := w.file.Find(tp.topic, tp.partition); listed || !w.file.Known() {
			errs = append(errs, d.writeLocked(w.file, absent(w.of)))
		}
	}
	return errors.Join(errs...)
}

// lowerCheckpoints lowers the recovery point and cleaner checkpoints to offset, before a
// truncation. The log has already lowered its own state.
func (p *partition) lowerCheckpoints(offset int64) error {
	c := &p.dir.checkpoints
	c.Lock()
	defer c.Unlock()
	return errors.Join(p.lowerLocked(&c.recovery, recoveryPoint, offset), p.lowerLocked(&c.cleaned, c.cleanedTo, offset))
}

// lowerStart lowers the log start checkpoint, after a truncation.
func (p *partition) lowerStart(offset int64) error {
	c := &p.dir.checkpoints
	c.Lock()
	defer c.Unlock()
	return p.lowerLocked(&c.start, logStart, offset)
}

func (p *partition) lowerLocked(f *checkpoint.OffsetsFile, of values, offset int64) error {
	if at, listed := f.Find(p.topic, p.partition); f.Known() && (!listed || at <= offset) {
		return nil
	}
	return p.dir.writeLocked(f, of)
}
