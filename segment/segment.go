package segment

import (
	"errors"
	"fmt"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/seglog/seglog/index"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/files/txnindex"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/timeindex"
)

// MaxBytes is the largest size of a .log file: positions are 32-bit on disk
// (Kafka: FileRecords.java).
const MaxBytes = math.MaxInt32

// Options are the settings a segment shares with its log. The zero value is valid.
type Options struct {
	// FS is where the files live, a seglog.FS. nil means the operating system's.
	FS vfs.FS
	// IndexIntervalBytes is index.interval.bytes: the minimum number of log bytes between two index
	// entries. 0 means 4096. 1 gives an entry to every set but the first.
	IndexIntervalBytes int64
	// IndexMaxBytes is segment.index.bytes, the size at which an index is
	// full. 0 means 10485760.
	IndexMaxBytes int
	// ReadOnly opens everything for reading: no file is created, grown,
	// rebuilt or touched. The methods that would do so return ErrReadOnly.
	ReadOnly bool
	// AheadBytes is the maximum space to preallocate and mmap after the end of the active segment;
	// see logWriter. 0 disables preallocation: each record set is written with pwrite.
	AheadBytes int64
	// Places, if not nil, is the position cache, which maps offsets to record positions. It also lets look-ups
	// mmap the log file.
	Places *Places
	// Open, if not nil, is told when the segment opens and closes its files.
	Open Tracker
	// AbortedSum, if not nil, returns the checksum that was recorded for the first entries of a transaction index.
	AbortedSum func(base int64) (entries int64, crc uint32)
	// Suffix is appended to every file name: ".swap" or ".cleaned" for a segment that will replace
	// others. It is empty for a live segment.
	Suffix string
}

// Tracker follows which segments have open files, so that the idle ones can be closed. It must be safe for
// concurrent use.
type Tracker interface {
	// Add is called with 1 when a segment opens its files, and with -1 when it has released them.
	Add(delta int64) int64
	// Track is called when the state of s changes. The argument `open` is true if the files of s are
	// open. The argument `resting` is true if s is idle, with its files closed and its mappings kept.
	// The lock of s is held during the call, so Track must not call methods of s.
	Track(s *Segment, open, resting bool)
}

// TimestampOffset is a timestamp (milliseconds since the epoch, -1 for none)
// and the offset it belongs to.
type TimestampOffset struct {
	Timestamp int64
	Offset    int64
}

// Segment is one segment of a log, as the engine uses it. Most programs want the simpler [File].
//
// A segment has one writer and any number of readers. The writer is the goroutine that holds the
// append lock of the log that owns the segment; only it may call Append, Seal, TruncateTo, Recover
// and Sync. A reader calls Acquire before and Release after each use. Acquire opens the files on
// first use. It fails with ErrRetired once the segment is closed or removed; the reader then looks
// the segment up again in the log's current segment list.
//
// The methods that manage a segment as part of a log are behind [Segment.Hooks]: the phases of recovery, idle files, the
// position cache, the transaction index and renaming. For those tasks, a program uses seglog.Log.
type Segment struct {
	base int64
	dir  string
	opts Options

	// File name suffixes. They change only when the segment replaces others; see RenameLog.
	logSuffix, indexSuffix atomic.Pointer[string]

	// size is the total length of the complete batches in the log file. The writer updates size only
	// after it has written the bytes, so a reader never sees a partial batch below this position. For a
	// lazily opened segment, size is -1 until the files are opened.
	size atomic.Int64
	// synced is the size at the last Sync. It only affects the choice of write strategy.
	synced atomic.Int64

	// open holds the open files and the lock that guards them. A reader holds the lock in shared mode
	// for the duration of one read. Opening, truncating and closing hold it exclusively, so no read is
	// in progress during those operations.
	open struct {
		sync.RWMutex
		readers atomic.Int32 // calls of Acquire without a Release yet
		files
		isOpen    bool
		resting   bool       // idle, with its files closed and its mappings kept; see idle_mappings.go
		restLease *vfs.Lease // for the mappings of the indexes, while the segment is resting
		seen      fileState  // state of the log file when its end was last determined
		parked    bool       // closed by Park and not reopened for writing; only the writer changes it
		id        identity

		aborted listPlace
		list    []AbortedTxn // the aborted transactions, if aborted == listInMemory
	}

	// newest is the largest timestamp in the segment and the last offset of
	// the earliest batch that carries it.
	newest struct {
		sync.Mutex
		TimestampOffset
		known   bool
		checked bool // see CheckNewest
		watched bool // see WatchNewest
	}

	listed      fs.FileInfo // the log file's state in a directory listing, or nil; see Listed
	outdated    atomic.Bool // the segment's path was found to refer to a different file
	unconfirmed atomic.Bool // see ConfirmRewrite

	source      Source                  // see OpenSource
	absent      bool                    // see OpenAbsent
	distrusted  bool                    // see DistrustAborted
	keepAborted atomic.Bool             // see KeepAborted
	listTrust   atomic.Uint32           // listTrusted, listUnchecked or listUncheckable
	listSum     atomic.Pointer[listSum] // nil until the list is read or written
	earlierSum  *listSum                // see Follows

	misplaced func(want, first, next int64) bool // see CheckGapsWith

	// syncing is held during an fsync of the log file; see syncLog.
	syncing struct {
		sync.Mutex
		failed error // the first fsync error
	}

	memory logMemory // changed by readers; released with s.open held exclusively

	runs sync.Map // timestamp -> checkedRun; see find_run.go

	noGuess   atomic.Int32 // see jumpToIndexedBatch
	readSlack atomic.Int32 // see readToBatch

	mode     atomic.Int32 // a mode; see is and become
	trimming sync.Mutex   // held while files are trimmed
	// cutUnsynced means that the log was trimmed but not fsynced. To access it, hold s.open
	// exclusively, or hold s.open shared together with s.trimming, or be the writer of an active segment.
	cutUnsynced bool
	used        atomic.Bool // acquired or appended to since the last CloseIdle or Park

	listDoubted     bool  // see syncAborted; guarded by trimming
	indexesUnsynced error // see syncIndexes; guarded by trimming

	// Only the writer uses the remaining fields.
	checkpoint  *Mark     // the latest one, reused for its checksums; nil after a truncation or rebuild
	indexesOwed bool      // recovery left index entries unwritten; see completeIndexes
	inherited   bool      // the batches after the last time index entry are unchecked; see HidesDamage
	lastIndexed int64     // position in the last index entry, or 0 until needsEntry has read it
	nextOffset  int64     // last offset + 1, when writable
	anchor      int64     // see RollAnchor
	created     time.Time // when this process created or opened the segment
}

// Hooks returns the methods that only seglog's own packages call. A program does not need them, and they may change in
// any release.
func (s *Segment) Hooks() segmentHooks { return segmentHooks{s} }

type segmentHooks struct{ *Segment }

// mode is the lifecycle state of a segment.
type mode int32

const (
	trimmed mode = iota // sealed, and its files are final and durable
	active              // accepts appends
	sealed              // rejects appends and awaits Trim
	retired             // permanently closed
)

func (s *Segment) is(m mode) bool { return mode(s.mode.Load()) == m }

// become changes the mode, unless the segment is retired.
func (s *Segment) become(m mode) {
	if old := s.mode.Load(); mode(old) != retired {
		s.mode.CompareAndSwap(old, int32(m))
	}
}

// fileState is a snapshot of a file's size and modification time.
type fileState struct {
	size int64
	mod  time.Time
}

type files struct {
	log    vfs.File
	writer logWriter        // appends to the log file
	index  *index.Index     // nil if the index is missing or unusable and was not rebuilt
	time   *timeindex.Index // nil in the same cases as index
	txn    *txnindex.Index

	onlyRead   bool  // no file is open for writing
	lostOffset int64 // see indexedPastEnd
}

// Open returns the segment of the given base offset in dir. No file is touched before the first
// Acquire, so the cost of opening a log does not grow with the number of its segments. A relative
// dir is resolved again on each access.
func Open(dir string, base int64, opts Options) *Segment {
	if opts.Suffix != "" { // such a segment is written once, in large pieces
		opts.AheadBytes = 0
	}
	s := &Segment{base: base, dir: dir, opts: opts.withDefaults(), anchor: -1, created: time.Now()}
	s.logSuffix.Store(&s.opts.Suffix)
	s.indexSuffix.Store(&s.opts.Suffix)
	s.size.Store(-1)
	s.newest.TimestampOffset = TimestampOffset{-1, base}
	return s
}

// OpenAbsent is like Open, but for a read-only segment whose files do not exist. The segment is empty,
// and stays empty even if the files are created later.
func OpenAbsent(dir string, base int64, opts Options) *Segment {
	s := Open(dir, base, opts)
	s.absent = true
	s.size.Store(0)
	s.nextOffset = base
	s.newest.known = true
	s.open.aborted = listInMemory // an empty list: no aborted transactions
	return s
}

// Create makes a new, empty, writable segment. If a live .log file with that base offset exists, Create
// does not overwrite it and returns an *ExistsError. Such a file is unexpected, because the caller
// knows its segments and has already handled the files left by a crash. Existing index files are
// leftovers and are replaced. If opts.Suffix is set, an existing log file is replaced too.
func Create(dir string, base int64, opts Options) (*Segment, error) {
	s := Open(dir, base, opts)
	if err := s.checkChangeable(); err != nil {
		return nil, fmt.Errorf("create segment %d: %w", base, err)
	}
	if dir == "" && !hasSegment(s.opts.FS, ".") { // a program that has its segments there keeps working
		return nil, fmt.Errorf("create segment %d: %w", base, vfs.ErrEmptyPath)
	}
	flag := os.O_EXCL
	if opts.Suffix != "" {
		flag = os.O_TRUNC
	}
	f, err := s.opts.FS.OpenFile(s.LogPath(), os.O_RDWR|os.O_CREATE|flag, 0o644)
	if errors.Is(err, fs.ErrExist) {
		err = &ExistsError{Path: s.LogPath()}
	}
	if err != nil {
		return nil, fmt.Errorf("create segment %d: %w", base, err)
	}
	s.open.log = f
	for _, path := range []string{s.indexPath(), s.timeIndexPath(), s.txnIndexPath()} {
		err = errors.Join(err, vfs.RemoveIfExists(s.opts.FS, path))
	}
	if err == nil {
		err = s.createIndexes(s.opts.FS)
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("create segment %d: %w", base, err), f.Close(), s.removeFiles())
	}
	s.startEmpty()
	return s, nil
}

// startEmpty makes the segment writable. Its files must be open and empty.
func (s *Segment) startEmpty() {
	s.setOpen(true)
	s.open.aborted = listOnDisk
	s.size.Store(0)
	s.newest.known = true
	s.newest.checked = true
	s.startWriting()
	s.nextOffset = s.base
}

func (s *Segment) createIndexes(fsys vfs.FS) error {
	offsets, times := s.indexOptions(), s.timeIndexOptions()
	offsets.FS, times.FS = fsys, fsys
	ix, err := index.Create(s.indexPath(), s.base, offsets)
	if err != nil {
		return err
	}
	tx, err := timeindex.Create(s.timeIndexPath(), s.base, times)
	if err != nil {
		ix.Close()
		return err
	}
	if err := s.openTxnIndex(true); err != nil {
		return errors.Join(err, ix.Close(), tx.Close())
	}
	s.open.index, s.open.time = ix, tx
	return nil
}

// smallIndex is the size below which an index is copied into memory instead of being mapped, because a
// small copy is quicker to open and to search.
const smallIndex = 1 << 10

func (s *Segment) indexOptions() index.Options {
	return index.Options{FS: s.opts.FS, MaxBytes: s.opts.IndexMaxBytes, CopyBelow: smallIndex}
}

func (s *Segment) timeIndexOptions() timeindex.Options {
	return timeindex.Options{FS: s.opts.FS, MaxBytes: s.opts.IndexMaxBytes, CopyBelow: smallIndex}
}

// Base is the segment's base offset.
func (s *Segment) Base() int64 { return s.base }

// Name is the file name of the log, for messages.
func (s *Segment) Name() string {
	if s.source != nil {
		return s.source.Name()
	}
	return layout.LogName(s.base) + *s.logSuffix.Load()
}

// LogPath is the path of the .log file.
func (s *Segment) LogPath() string { return filepath.Join(s.dir, s.Name()) }

func (s *Segment) indexPath() string {
	return filepath.Join(s.dir, layout.OffsetIndexName(s.base)+*s.indexSuffix.Load())
}

func (s *Segment) timeIndexPath() string {
	return filepath.Join(s.dir, layout.TimeIndexName(s.base)+*s.indexSuffix.Load())
}

func (s *Segment) txnIndexPath() string {
	return filepath.Join(s.dir, layout.TxnIndexName(s.base)+*s.indexSuffix.Load())
}

// Size is the length in bytes of the whole batches in the log file. For a
// segment that was not opened yet it is the size of the file.
func (s *Segment) Size() (int64, error) {
	if n := s.End(); n >= 0 {
		return n, nil
	}
	if listed := s.listed; listed != nil {
		return listed.Size(), nil
	}
	fi, err := s.opts.FS.Stat(s.LogPath())
	if err != nil {
		return 0, err
	}
	return fi.Size(), nil
}

// End is like Size, but returns -1 for a segment that was not opened yet.
func (s *Segment) End() int64 { return s.size.Load() }

// NextOffset returns the last offset of the segment + 1, or the base offset if the segment is empty.
// Only the writer may call it, and only while the segment is writable.
func (s *Segment) NextOffset() int64 { return s.nextOffset }

// Created returns the time at which this process created or opened the segment. As long as no batch has
// a timestamp, segment.ms is measured from this time.
func (s *Segment) Created() time.Time { return s.created }

// RollAnchor returns the timestamp from which segment.ms is measured: the largest timestamp of the
// segment's first batch. It returns -1 if there is no such timestamp.
func (s *Segment) RollAnchor() int64 { return s.anchor }

// IndexesFull reports whether one more index entry might not fit, which is a
// reason to roll (Kafka: LogSegment.shouldRoll). Closed indexes count as full, so call Wake first.
func (s *Segment) IndexesFull() bool {
	return s.open.index == nil || s.open.time == nil || s.open.index.Full() || s.open.time.Full()
}
