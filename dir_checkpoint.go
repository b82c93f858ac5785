package seglog

import (
	"errors"
	"io/fs"
	"math"
	"slices"
	"sync"

	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/vfs"
)

// checkpoints are the four offset checkpoint files of a log directory. seglog also stores each log's
// recovery point and log start in the log's seglog.state file. A broker uses only the checkpoints, so
// a log that a broker wrote has no other record of these offsets. The following rules keep the
// checkpoints and the state files consistent:
//
//   - If no broker has loaded a log since its state file was written (see internal/engine/logfiles), the log
//     uses the state file. That file is written on every change, whereas the checkpoints may be a
//     minute old.
//   - Otherwise the log uses the more conservative value of the two sources: the lower recovery point
//     and the higher log start (see ReadState). The exception is a log that a broker wrote last, if
//     the broker recorded where the log ends (see open.go).
//   - If a broker has loaded the log, the first dirty offset comes from the checkpoint after a clean
//     shutdown. After a crash it is the lower of the two values (see firstDirty).
//   - A truncation lowers the checkpoints before it cuts any file, except for the log start
//     checkpoint, which it lowers afterwards. A standalone log does the same (see LowerLines).
//   - The lines of a deleted partition are dropped before a new partition of that name is created.
//
// When a checkpoint is written, the lines of partitions that are not in this directory are dropped,
// as in Kafka. The lines of partitions that have not been opened, or cannot be opened, are unchanged.
type checkpoints struct {
	sync.Mutex
	recovery, start, high, cleaned checkpoint.OffsetsFile
}

// readCheckpoints reads the four checkpoint files, and keeps the valid lines of a damaged file. Like
// Kafka, it creates missing files. A standalone Log uses these files to recognize a log directory.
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
		case errors.Is(err, fs.ErrNotExist) && f == &c.cleaned && len(c.recovery.AtZero()) > 0:
			// An empty file would say that no log was ever compacted, so that each gap is a loss.
			if err := f.Write(c.recovery.AtZero()); err != nil && !vfs.IsNoSpace(err) {
				return err
			}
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

// logStart returns a partition's entry for the log start checkpoint. As in Kafka, a log is listed
// only if its start is above the base offset of its first segment. The value comes from the state
// file, which has the durable log start; see lowerStart.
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
	d.reserve.Release()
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

// cleanedTo returns the offset up to which a log is compacted. As in Kafka, a log gets a line in the
// cleaner checkpoint at its first compaction, and keeps the line. The caller holds c's lock.
func (c *checkpoints) cleanedTo(p *partition) (int64, bool) {
	offset, listed := c.cleaned.Find(p.topic, p.partition)
	if l := p.log.Load(); l != nil {
		offset = l.files.StateNow().FirstDirty
	}
	return offset, listed || offset > 0
}

// firstDirty returns the partition's offset in the cleaner checkpoint, or 0 if it is not listed.
func (c *checkpoints) firstDirty(p *partition) int64 {
	c.Lock()
	defer c.Unlock()
	offset, _ := c.cleaned.Find(p.topic, p.partition)
	return offset
}

// writeCheckpoints writes each checkpoint file whose content has changed.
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

// forget durably removes the lines of partitions, which were deleted or are about to be created, from all
// checkpoints.
func (d *Dir) forget(parts []*partition) error {
	forgotten := make(map[topicPartition]bool, len(parts))
	for _, p := range parts {
		forgotten[p.topicPartition] = true
	}
	c := &d.checkpoints
	c.Lock()
	defer c.Unlock()
	absent := func(of values) values {
		return func(p *partition) (int64, bool) {
			if forgotten[p.topicPartition] {
				return 0, false // p may be registered already, because it is being created
			}
			return of(p)
		}
	}
	var errs []error
	for _, w := range []struct {
		file *checkpoint.OffsetsFile
		of   values
	}{{&c.recovery, recoveryPoint}, {&c.start, logStart}, {&c.high, highWatermark}, {&c.cleaned, c.cleanedTo}} {
		listed := func(p *partition) bool {
			_, found := w.file.Find(p.topic, p.partition)
			return found
		}
		if slices.ContainsFunc(parts, listed) || !w.file.Known() {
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
	if p.log.Load() == nil && p.given.RecoveryPoint < math.MaxInt64 { // its first open is running
		p.given.RecoveryPoint = min(p.given.RecoveryPoint, offset)
	}
	return errors.Join(p.lowerLocked(&c.recovery, recoveryPoint, offset), p.lowerLocked(&c.cleaned, c.cleanedTo, offset))
}

// lowerStart lowers the log start checkpoint, after a truncation.
func (p *partition) lowerStart(offset int64) error {
	c := &p.dir.checkpoints
	c.Lock()
	defer c.Unlock()
	if p.log.Load() == nil { // its first open is running
		p.given.LogStartOffset = min(p.given.LogStartOffset, offset)
	}
	return p.lowerLocked(&c.start, logStart, offset)
}

func (p *partition) lowerLocked(f *checkpoint.OffsetsFile, of values, offset int64) error {
	if at, listed := f.Find(p.topic, p.partition); f.Known() && (!listed || at <= offset) {
		return nil
	}
	return p.dir.writeLocked(f, func(other *partition) (int64, bool) {
		at, listed := of(other)
		if other == p {
			at = min(at, offset)
		}
		return at, listed
	})
}
