package segment

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/seglog/seglog/internal/base/fault"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/files/plaindir"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/record"
)

// File is an open segment: a .log file and its indexes. It is safe for concurrent use. A writable File
// locks its .log file, so another writer of the segment, seglog.Open and seglog.Compact get seglog.ErrLocked.
// After Close, its methods return fs.ErrClosed.
//
// Like a Log, a File appends and looks up through mmap, and all Files share a position cache of up to 48 MiB. Until Close,
// the .log file may end with up to 4 MiB of preallocated zeros, and a small file beside it notes how far it is synced.
//
// The zero File is not usable: get one from CreateFile, ResumeFile or OpenFile.
type File struct {
	seg   *Segment
	bound Bound
	next  atomic.Int64

	writing sync.Mutex // guards the fields below, and makes its holder the segment's writer
	codec   record.Codec
	builder record.Builder
	failed  error                // the error that ended all writing
	lock    io.Closer            // nil if the File is read-only or closed
	note    *plaindir.NoteWriter // nil unless the File has begun as the last segment of its directory
}

// fileAheadBytes is the most that a File preallocates, as for a Log by default.
const fileAheadBytes = 4 << 20

// filePlaces is the position cache of all Files.
var filePlaces = NewPlaces(defaultCacheBytes)

// FileOptions are choices for writing a File. nil means none.
type FileOptions struct {
	// IndexIntervalBytes is the amount of log between two index entries, which a look-up may have to
	// scan. Default: 4096. 1 gives an entry to every batch but the first.
	IndexIntervalBytes int64
	// Compression is the codec of the batches. Default: record.None.
	Compression record.Codec
	// FS is the file system, a seglog.FS. Default: the operating system's.
	FS vfs.FS
}

// CreateFile creates an empty segment whose first record gets the offset base. The directory must exist.
// If the segment exists too, the error matches fs.ErrExist. After seglog.Compact or seglog.Repair, base must be the
// offset at which the log ends.
//
// The previous segment must end at or below base, or the error matches ErrOverlap. If its File has ended without Close,
// CreateFile recovers it as ResumeFile does, and it must then end at base.
func CreateFile(dir string, base int64, opts *FileOptions) (*File, error) {
	opts = cmp.Or(opts, &FileOptions{})
	o, err := opts.forWriting()
	if dir == "" {
		err = vfs.ErrEmptyPath
	}
	if err == nil {
		err = claimDirectory(o.FS, dir, -1, func() (int64, error) { return base, nil })
	}
	var last bool
	if err == nil {
		last, err = finishPrevious(dir, base, o)
	}
	if err != nil {
		return nil, fmt.Errorf("create segment %d: %w", base, withRepair(err, dir))
	}
	s, err := Create(dir, base, o)
	if err != nil {
		return nil, err
	}
	if err := o.FS.SyncDir(dir); err != nil {
		return nil, errors.Join(err, s.Discard())
	}
	f := newFile(s, base, opts.Compression)
	f.lock, err = s.lockForFile()
	if err != nil {
		return nil, errors.Join(err, s.Retire())
	}
	if last {
		f.note, err = plaindir.BeginNote(o.FS, dir, base, base, base)
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("create segment %d: %w", base, err), f.lock.Close(), s.Discard())
	}
	return f, nil
}

// finishPrevious prepares the segment before a new one. It reports whether the new one will be the last.
func finishPrevious(dir string, base int64, o Options) (last bool, err error) {
	bases, err := plaindir.Bases(o.FS, dir)
	i, exists := slices.BinarySearch(bases, base)
	if err == nil && i > 0 && !exists {
		err = Open(dir, bases[i-1], o).finishBefore(base)
	}
	return i == len(bases), err
}

// ResumeFile opens the .log file at path for appending. It checks every batch and rebuilds the indexes. After a crash or
// a power loss it recovers as a Log does: the segment ends before the first incomplete batch that was not synced, and
// intact batches after that one are saved in a .cut file. If records that were synced or closed are damaged or missing,
// it changes nothing, and returns a *CorruptionError. seglog.Repair gives those up, and a File can then continue.
func ResumeFile(path string, opts *FileOptions) (*File, error) {
	opts = cmp.Or(opts, &FileOptions{})
	o, err := opts.forWriting()
	if err != nil {
		return nil, fmt.Errorf("resume %s: %w", path, err)
	}
	s, err := openPath(path, o)
	if err != nil {
		return nil, err
	}
	err = claimDirectory(o.FS, s.dir, s.base, func() (int64, error) {
		plan, err := s.Hooks().Plan(RecoverOptions{Durable: math.MaxInt64, Visit: refuseTransactions})
		return plan.NextOffset, err
	})
	var f *File
	if err == nil {
		f, err = s.resumeFile(opts.Compression, func(int64) error { return nil })
	}
	if err != nil {
		return nil, fmt.Errorf("resume %s: %w", path, withRepair(err, s.dir))
	}
	return f, nil
}

// resumeFile locks and recovers the segment. For the function `accept`, see File.recover.
func (s *Segment) resumeFile(codec record.Codec, accept func(next int64) error) (_ *File, err error) {
	f := newFile(s, s.base, codec)
	f.lock, err = s.lockForFile()
	if err != nil {
		return nil, err
	}
	if err := f.recover(accept); err != nil {
		return nil, errors.Join(err, s.Retire(), f.note.Close(false), f.lock.Close())
	}
	return f, nil
}

// withRepair adds the remedy to an error that a repair ends.
func withRepair(err error, dir string) error {
	switch {
	case errors.Is(err, plaindir.ErrInterrupted):
		return fmt.Errorf("%w; complete it with %s", err, fault.RepairCommand(dir))
	case errors.Is(err, ErrCorrupt):
		return fmt.Errorf("%w; put the file back, or accept the loss with %s", err, fault.RepairCommand(dir))
	}
	return err
}

func newFile(s *Segment, next int64, codec record.Codec) *File {
	f := &File{seg: s, bound: Unbounded, codec: codec}
	f.next.Store(next)
	return f
}

// openPath is Open for the path of a .log file.
func openPath(path string, o Options) (*Segment, error) {
	name, _ := layout.ParseFile(filepath.Base(path))
	if name.Kind != layout.Log || name.State != layout.Live {
		return nil, fmt.Errorf("open %s: want a file that is named after its base offset, such as %s", path, layout.LogName(0))
	}
	return Open(filepath.Dir(path), name.Base, o), nil
}

func (o *FileOptions) forWriting() (Options, error) {
	opts := Options{FS: o.FS, IndexIntervalBytes: o.IndexIntervalBytes, AheadBytes: fileAheadBytes, Places: filePlaces}.withDefaults()
	if !o.Compression.Valid() {
		return opts, &fault.OptionError{Field: "Compression", Value: o.Compression.String(), Want: "none to zstd"}
	}
	return opts, nil
}

// claimDirectory refuses the directory of a seglog.Log or of a broker's partition, whose other files would no
// longer match the segments. For its arguments, see plaindir.Reclaim.
func claimDirectory(fsys vfs.FS, dir string, resumed int64, next func() (int64, error)) error {
	if err := plaindir.Reclaim(fsys, dir, resumed, next); err != nil {
		return err
	}
	return plaindir.Check(fsys, dir)
}

// lockForFile locks the .log file, and checks that no Log has taken the directory meanwhile.
func (s *Segment) lockForFile() (io.Closer, error) {
	lock, err := s.opts.FS.LockData(s.LogPath())
	if err != nil {
		return nil, err
	}
	if err := plaindir.Check(s.opts.FS, s.dir); err != nil {
		return nil, errors.Join(err, lock.Close())
	}
	return lock, nil
}

// Path returns the path of the .log file.
func (f *File) Path() string { return f.seg.LogPath() }

// Base returns the base offset.
func (f *File) Base() int64 { return f.seg.Base() }

// NextOffset returns the offset after the last record, or Base if the segment is empty.
func (f *File) NextOffset() int64 { return f.next.Load() }

// Size returns the size of the .log file in bytes, without preallocated space.
func (f *File) Size() int64 { return f.seg.End() }

// Append writes records as one batch, all of them or none, and returns the offset of the first. They get
// consecutive offsets, whatever their Offset is. A Timestamp of 0 becomes the current time. The records
// can be read at once, and are durable after Sync or Close.
//
// ErrFull means that the .log file (2 GiB) or an index (10 MiB) has reached its limit: create the next segment.
// If another program changes the size of the file, an Append fails, or else the next Sync or Close.
func (f *File) Append(records ...record.Record) (offset int64, err error) {
	f.writing.Lock()
	defer f.writing.Unlock()
	if err := f.checkAppend(len(records)); err != nil {
		return 0, fmt.Errorf("append to segment %d: %w", f.Base(), err)
	}
	offset = f.NextOffset()
	batch, err := f.encode(offset, records)
	if err != nil {
		return 0, fmt.Errorf("append to segment %d: %w", f.Base(), err)
	}
	if err := f.seg.Append(Set{Bytes: batch}); err != nil {
		if errors.Is(err, ErrAppendNotUndone) {
			f.failed = err
		}
		return 0, err
	}
	f.next.Store(f.seg.NextOffset())
	return offset, nil
}

func (f *File) checkWritable() error {
	if f.seg.is(retired) {
		return fs.ErrClosed
	}
	return cmp.Or(f.failed, f.seg.checkActive())
}

func (f *File) checkAppend(records int) error {
	switch err := f.checkWritable(); {
	case err != nil:
		return err
	case records == 0:
		return errors.New("no records")
	case f.seg.IndexesFull(), !f.seg.Fits(f.NextOffset() + int64(records) - 1):
		return ErrFull
	}
	return nil
}

func (f *File) encode(offset int64, records []record.Record) ([]byte, error) {
	f.builder.Reset(record.BuilderOptions{BaseOffset: offset, Codec: f.codec})
	var now int64
	for _, r := range records {
		if r.Timestamp == 0 {
			if now == 0 { // the clock is read only if a record needs it
				now = time.Now().UnixMilli()
			}
			r.Timestamp = now
		}
		if err := f.builder.Append(r); err != nil {
			return nil, err
		}
	}
	if size := f.builder.RecordsSize(); f.codec != record.None && size > record.DefaultMaxDecompressed {
		return nil, fmt.Errorf("readers would not decompress %d bytes: %w", size, record.ErrTooLarge)
	}
	return f.builder.Build()
}

// Sync makes the appended records durable. After it has failed, the File accepts no more appends.
func (f *File) Sync() error {
	f.writing.Lock()
	defer f.writing.Unlock()
	if err := f.checkWritable(); err != nil {
		return fmt.Errorf("sync segment %d: %w", f.Base(), err)
	}
	f.failed = f.sync()
	return f.failed
}

// sync also checks the size of the file, which appends through the mapping do not see.
func (f *File) sync() error {
	s := f.seg
	if err := s.Sync(); err != nil || f.failed != nil {
		return err
	}
	if err := s.open.writer.checkUnchanged(s.open.log, s.End()); err != nil {
		return fmt.Errorf("sync segment %d: %w", f.Base(), s.logFault(err))
	}
	f.note.Synced(f.NextOffset())
	return nil
}

// Close closes the files. If the File is writable, Close first makes its records and indexes durable.
// Closing it again does nothing.
func (f *File) Close() error {
	f.writing.Lock()
	defer f.writing.Unlock()
	var err error
	if f.seg.is(active) {
		err = errors.Join(f.sync(), f.seg.Seal(), f.seg.Trim())
	}
	err = errors.Join(err, f.seg.Retire())
	err = errors.Join(err, f.note.Close(err == nil && f.failed == nil))
	f.note = nil
	if f.lock != nil {
		err = errors.Join(err, f.lock.Close())
		f.lock = nil
	}
	return err
}
