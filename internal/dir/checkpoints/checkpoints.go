// Package checkpoints keeps Kafka's four offset checkpoint files of a log directory consistent with its logs.
// Package checkpoint reads and writes a single file.
//
// seglog also stores each log's recovery point and log start in the log's seglog.state file. A broker uses only the
// checkpoints, so a log that a broker wrote has no other record of these offsets. These rules relate the two sources:
//
//   - If no broker has loaded a log since its state file was written, the log uses the state file. That file is
//     written on every change, whereas the checkpoints may be a minute old.
//   - Otherwise the log uses the more conservative value: the lower recovery point and the higher log start (see
//     logfiles.Dir.ReadState). The exception is a log that a broker wrote last, if the broker recorded where it ends.
//   - If a broker has loaded the log, the first dirty offset comes from the checkpoint after a clean shutdown. After
//     a crash it is the lower of the two values.
//   - A truncation lowers the checkpoints before it truncates any file, except for the log start checkpoint, which it
//     lowers afterwards. A standalone log does the same (see logfiles.Dir.LowerCheckpoints).
//   - The lines of a deleted partition are dropped before a new partition of that name is created.
//
// When a checkpoint is written, the lines of partitions that are not in the directory are dropped, as in Kafka. The
// lines of partitions that have not been opened, or cannot be opened, are unchanged. So are those of lost partitions,
// except in a broker's directory.
package checkpoints

import (
	"errors"
	"io/fs"
	"iter"
	"path/filepath"
	"slices"
	"sync"

	"github.com/seglog/seglog/internal/engine/logfiles"
	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/vfs"
)

// Kind is one of the four files.
type Kind int

// The kinds, in the order in which they are read and written.
const (
	RecoveryPoint Kind = iota
	LogStart
	HighWatermark
	Cleaned
	kinds
)

var fileNames = [kinds]string{layout.RecoveryPointName, layout.LogStartName, layout.HighWatermarkName, layout.CleanerOffsetName}

// Log is a log that has been opened. It may be closed by now.
type Log interface {
	// StoredState returns the content of the log's state file.
	StoredState() checkpoint.State
	// FirstBase returns the base offset of the first local segment.
	FirstBase() int64
	HighWatermark() int64
}

// Partition has the checkpointed offsets of a partition, which count until its log has been opened.
type Partition struct {
	topic string
	n     int32
	log   func() Log // nil if the partition is lost

	recoveryPoint, logStart int64 // guarded by Files.mu
	highWatermark           int64 // -1 if there is none
}

// NewPartition returns a partition without checkpointed offsets. The function `log` returns the partition's latest
// log, or nil before the first open.
func NewPartition(topic string, n int32, log func() Log) *Partition {
	return &Partition{topic: topic, n: n, log: log, recoveryPoint: logfiles.UnknownOffset, highWatermark: -1}
}

// Lost returns a partition whose directory is lost. The files keep its lines, because nothing else records where it has
// ended. It is valid only among the partitions that New is given.
func Lost(topic string, n int32) *Partition { return &Partition{topic: topic, n: n} }

// CheckpointedHighWatermark returns the high watermark that Files.Fill has found, or -1.
func (p *Partition) CheckpointedHighWatermark() int64 { return p.highWatermark }

// HighWatermark returns the high watermark of the latest log, or else the checkpointed one.
func (p *Partition) HighWatermark() (offset int64, known bool) {
	if l := p.log(); l != nil {
		return l.HighWatermark(), true
	}
	return p.highWatermark, p.highWatermark >= 0
}

// Files are the checkpoints of one log directory. They are safe for concurrent use.
type Files struct {
	fsys       vfs.FS
	dir        string
	readOnly   bool
	partitions iter.Seq[*Partition]

	mu    sync.Mutex // held during I/O, and while `partitions` and the methods of a Log run
	files [kinds]checkpoint.OffsetsFile
}

// New does no I/O. Each write of a file lists the partitions that `partitions` yields at that time.
func New(fsys vfs.FS, dir string, readOnly bool, partitions iter.Seq[*Partition]) *Files {
	c := &Files{fsys: fsys, dir: dir, readOnly: readOnly, partitions: partitions}
	for kind, name := range fileNames {
		c.files[kind] = checkpoint.OffsetsFile{FS: fsys, Path: filepath.Join(dir, name)}
	}
	return c
}

// Read reads the files. It keeps the valid lines of a damaged file, and returns the damage as findings. Like Kafka,
// it creates missing files, unless the directory is read-only. A standalone log recognizes a log directory by them.
func (c *Files) Read() (findings []error, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	created := false
	for kind := range kinds {
		f := &c.files[kind]
		problems, err := f.Read()
		missing := errors.Is(err, fs.ErrNotExist)
		switch {
		case missing && c.readOnly:
		case missing && kind == Cleaned && len(c.files[RecoveryPoint].AtZero()) > 0:
			// An empty file would say that no log was ever compacted, so that each gap is a loss.
			if err := f.Write(c.files[RecoveryPoint].AtZero()); err != nil && !vfs.IsNoSpace(err) {
				return nil, err
			}
		case missing:
			if err := vfs.MakeEmpty(c.fsys, f.Path); err != nil {
				return nil, err
			}
			created = true
		case errors.Is(err, checkpoint.ErrCorrupt):
			findings = append(findings, err)
		case err != nil:
			return nil, err
		}
		findings = append(findings, problems...)
	}
	if created {
		return findings, c.fsys.SyncDir(c.dir)
	}
	return findings, nil
}

// Fill gives a partition its checkpointed offsets. Call it before other goroutines can reach p.
func (c *Files) Fill(p *Partition) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if offset, listed := c.find(RecoveryPoint, p); listed {
		p.recoveryPoint = offset
	}
	if offset, listed := c.find(HighWatermark, p); listed {
		p.highWatermark = offset
	}
	p.logStart, _ = c.find(LogStart, p)
}

// FirstDirty returns the partition's offset in the cleaner checkpoint, or 0 if it is not listed.
func (c *Files) FirstDirty(p *Partition) int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	offset, _ := c.find(Cleaned, p)
	return offset
}

// State returns the checkpointed offsets with which a log opens. A writer owns the files, so it uses the values of
// Fill. In a read-only directory, State reads the files again.
func (c *Files) State(p *Partition) checkpoint.State {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.readOnly {
		return c.readState(p)
	}
	state := checkpoint.State{RecoveryPoint: p.recoveryPoint, LogStartOffset: p.logStart}
	state.FirstDirty, _ = c.find(Cleaned, p)                // a log that is reopened keeps the progress of its compactions
	if offset, listed := c.find(RecoveryPoint, p); listed { // a truncation may have lowered it
		state.RecoveryPoint = min(state.RecoveryPoint, offset)
	}
	return state
}

func (c *Files) readState(p *Partition) checkpoint.State {
	for _, kind := range []Kind{RecoveryPoint, LogStart, Cleaned} {
		c.files[kind].ReadAgain()
	}
	state := checkpoint.State{RecoveryPoint: logfiles.UnknownOffset}
	if offset, listed := c.find(RecoveryPoint, p); listed {
		state.RecoveryPoint = offset
	}
	state.LogStartOffset, _ = c.find(LogStart, p)
	if state.RecoveryPoint != logfiles.UnknownOffset || state.LogStartOffset != 0 {
		state.FirstDirty, _ = c.find(Cleaned, p)
	}
	return state
}

// Write durably writes a file, unless its content is unchanged.
func (c *Files) Write(kind Kind) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.write(kind, c.line)
}

// Forget durably removes the lines of partitions from all files. The partitions have been deleted, or are about to be
// created.
func (c *Files) Forget(parts []*Partition) error {
	type name struct {
		topic string
		n     int32
	}
	forgotten := make(map[name]bool, len(parts))
	for _, p := range parts {
		forgotten[name{p.topic, p.n}] = true
	}
	others := func(kind Kind, p *Partition) (int64, bool) {
		if forgotten[name{p.topic, p.n}] {
			return 0, false // the directory may have p already, because it is being created
		}
		return c.line(kind, p)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	var errs []error
	for kind := range kinds {
		isListed := func(p *Partition) bool {
			_, listed := c.find(kind, p)
			return listed
		}
		if slices.ContainsFunc(parts, isListed) || !c.files[kind].Known() {
			errs = append(errs, c.write(kind, others))
		}
	}
	return errors.Join(errs...)
}

// LowerEnd lowers the recovery point to filesEnd and the cleaner checkpoint to offset, before a truncation.
func (c *Files) LowerEnd(p *Partition, filesEnd, offset int64) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if p.log() == nil && p.recoveryPoint < logfiles.UnknownOffset { // its first open is running
		p.recoveryPoint = min(p.recoveryPoint, filesEnd)
	}
	return errors.Join(c.lower(RecoveryPoint, p, filesEnd), c.lower(Cleaned, p, offset))
}

// LowerStart lowers the log start checkpoint to offset, after a truncation.
func (c *Files) LowerStart(p *Partition, offset int64) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if p.log() == nil { // its first open is running
		p.logStart = min(p.logStart, offset)
	}
	return c.lower(LogStart, p, offset)
}

// The callers of the following methods hold c.mu.

func (c *Files) lower(kind Kind, p *Partition, offset int64) error {
	if at, listed := c.find(kind, p); c.files[kind].Known() && (!listed || at <= offset) {
		return nil
	}
	return c.write(kind, func(kind Kind, other *Partition) (int64, bool) {
		at, listed := c.line(kind, other)
		if other == p {
			at = min(at, offset)
		}
		return at, listed
	})
}

func (c *Files) find(kind Kind, p *Partition) (offset int64, listed bool) {
	return c.files[kind].Find(p.topic, p.n)
}

// line returns the offset that a file should list for a partition.
func (c *Files) line(kind Kind, p *Partition) (offset int64, listed bool) {
	if p.log == nil {
		return c.find(kind, p)
	}
	switch l := p.log(); {
	case kind == HighWatermark:
		return p.HighWatermark()
	case kind == RecoveryPoint && l == nil:
		return p.recoveryPoint, p.recoveryPoint < logfiles.UnknownOffset
	case kind == RecoveryPoint:
		return l.StoredState().RecoveryPoint, true
	case kind == LogStart && l == nil:
		return p.logStart, p.logStart > 0
	case kind == LogStart: // as in Kafka, only a start inside a segment is listed
		start := l.StoredState().LogStartOffset
		return start, start > l.FirstBase()
	default: // as in Kafka, a log gets a line in the cleaner checkpoint at its first compaction, and keeps it
		offset, listed = c.find(Cleaned, p)
		if l != nil {
			offset = l.StoredState().FirstDirty
		}
		return offset, listed || offset > 0
	}
}

func (c *Files) write(kind Kind, line func(Kind, *Partition) (offset int64, listed bool)) error {
	var entries []checkpoint.OffsetEntry
	for p := range c.partitions {
		if offset, listed := line(kind, p); listed {
			entries = append(entries, checkpoint.OffsetEntry{Topic: p.topic, Partition: p.n, Offset: offset})
		}
	}
	return c.files[kind].Write(entries)
}
