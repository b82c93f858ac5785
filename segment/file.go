package segment

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"path/filepath"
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
// the .log file may end with up to 4 MiB of preallocated zeros.
//
// The zero File is not usable: get one from CreateFile, ResumeFile or OpenFile.
type File struct {
	seg   *Segment
	bound Bound
	next  atomic.Int64

	writing sync.Mutex // guards the fields below, and makes its holder the segment's writer
	codec   record.Codec
	builder record.Builder
	failed  error     // the error that ended all writing
	lock    io.Closer // nil if the File is read-only or closed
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
// If the segment exists too, the error matches fs.ErrExist. After seglog.Compact, base must be the offset
// after the last record that was appended.
func CreateFile(dir string, base int64, opts *FileOptions) (*File, error) {
	opts = cmp.Or(opts, &FileOptions{})
	o, err := opts.forWriting()
	if dir == "" {
		err = vfs.ErrEmptyPath
	}
	if err == nil {
		err = claimDirectory(o.FS, dir, -1, func() (int64, error) { return base, nil })
	}
	if err != nil {
		return nil, fmt.Errorf("create segment %d: %w", base, err)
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
	return f, nil
}

// ResumeFile opens the .log file at path for appending. It checks every batch and rebuilds the indexes. An
// incomplete last batch, as a crash leaves it, is removed. Other damage gives a *CorruptionError, and
// nothing is changed. After a crash, resume the last segment before you create the next.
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
	recovery := RecoverOptions{Durable: math.MaxInt64, Visit: refuseTransactions}
	err = claimDirectory(o.FS, s.dir, s.base, func() (int64, error) {
		plan, err := s.Hooks().Plan(recovery)
		return plan.NextOffset, err
	})
	if err != nil {
		return nil, fmt.Errorf("resume %s: %w", path, err)
	}
	lock, err := s.lockForFile()
	if err != nil {
		return nil, fmt.Errorf("resume %s: %w", path, err)
	}
	plan, err := s.planResume(recovery)
	if err == nil {
		_, err = s.Hooks().Apply(plan, recovery)
	}
	if err != nil {
		return nil, errors.Join(err, lock.Close())
	}
	f := newFile(s, plan.NextOffset, opts.Compression)
	f.lock = lock
	return f, nil
}

// refuseTransactions protects the transaction index, which cannot be rebuilt from one segment.
func refuseTransactions(h record.Summary, _ func() (record.Batch, error)) error {
	if h.Transactional {
		return errors.New("the segment has transactions: append to it with seglog.Open")
	}
	return nil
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
	if f.lock != nil {
		err = errors.Join(err, f.lock.Close())
		f.lock = nil
	}
	return err
}
