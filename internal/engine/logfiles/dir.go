// Package logfiles manages the directory of one log: its locks, its state files, and the files that
// a crash leaves. Opening, verify and repair share it.
//
// A writer opens a log with [Dir.Claim], [Dir.Survey] and [Dir.Prepare]. A reader needs only Survey.
// In the comments of this package, "a Dir" that owns or locks a log means seglog.Dir, the open log
// directory (see [Host]).
package logfiles

import (
	"errors"
	"io"
	"io/fs"
	"math"
	"math/rand/v2"
	"path/filepath"
	"sync"
	"sync/atomic"

	"github.com/seglog/seglog/internal/files/brokermeta"
	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/files/manifest"
	"github.com/seglog/seglog/internal/files/resume"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/segment"
)

// Dir is the directory of one log. Once the log is open, only its State, Points and End may change.
type Dir struct {
	FS       vfs.FS
	Path     string
	readOnly bool
	Host     Host // nil for a standalone log
	// SegmentOptions returns the options for opening the log's segments.
	SegmentOptions func() segment.Options
	Findings       Findings
	Points         resume.Files // guarded by the log's append lock
	End            EndWriter
	// CopyOf, if not nil, is the manifest of the log from which this new directory gets its records.
	CopyOf *manifest.Manifest
	// OpenID is random, and above 0.
	OpenID int64
	// Ships says that a remote store may have a copy of the log. Thorough makes Check find every hole,
	// also in a log that is only read and has no manifest, or that needs recovery. Set both before Survey.
	Ships, Thorough bool
	// Existed says that a log of this name existed and was not deleted, so an empty directory is no new log.
	Existed bool
	// Still says that no writer is running, even if the log is locked.
	Still bool
	// Compacted says that the log is opened with a cleanup policy that compacts.
	Compacted bool
	// HasCopy, if not nil, reports whether the remote store has records of the log, and whether that is known.
	HasCopy func() (has, known bool)
	// TimesOf, if not nil, returns the times of a sealed segment's offsets for ListSealed, if they are known.
	TimesOf func(first, next int64) (manifest.Times, bool)

	// State is what the state files hold. Once the log is open, use StateNow and ChangeState.
	State      checkpoint.State
	mu         sync.Mutex // guards State, stateFiles, manifest and unlocked
	reading    sync.Mutex // is also held for a change of State, but never during I/O; the last in lock order
	stateFiles checkpoint.StateFiles
	mode       writeMode
	pending    atomic.Bool // the state files are stale, and must be written before the next write to the log

	manifest    manifest.File
	recorded    bool // the manifest describes the log, because it was valid or has been rebuilt
	wasClosed   bool // the state recorded a clean close when it was read
	brokerHadIt bool // a broker may have changed the log since the manifest was written
	checked     bool // Findings has the results of Check
	// incomplete says that the files may lack the manifest's new end. If `completes` is set, ReadState completes it.
	incomplete, completes bool
	locked, unlocked      bool
	asRead                [5]int64           // see Changed
	sealed                []manifest.Segment // as Check has found them
	// manifestChanged caches manifestTime.
	manifestChanged int64
	// brokerCleaned says that a broker has compacted the log since seglog last wrote it.
	brokerCleaned bool

	topicID atomic.Pointer[checkpoint.UUID] // nil until it is read
	lineage atomic.Pointer[cachedLineage]

	found  foundEnd
	broker *brokerEnd // caches brokersEnd

	hadLockFile   bool // seglog has opened the directory for writing before
	plainSegments int  // see WasPlain
	lastWriter    writer
	noBrokerSince bool // the marker file of markNoBrokerSince exists
	// GapsBelow is the offset up to which seglog or a broker has synced the log. Gaps between
	// segments below it come from compaction, not from a crash.
	GapsBelow int64

	locks []io.Closer
	// own is this directory's own lock. It is nil for a log of a Dir, unless the path is a symlink.
	own     *vfs.HeldLock
	dirInfo fs.FileInfo // identifies the directory; set only for a log of a Dir
	// logDirectories lists the enclosing log directories that this log locked, except Host's
	// directory.
	logDirectories []string
	markerRemoved  bool        // the parent directory had a clean shutdown marker
	listed         *dirEntries // the cached listing during open; nil once the directory changes
}

type writer uint8

const (
	byUnknown writer = iota // there is no intact seglog state file
	byBroker                // there is a state file, but a broker may have written to the log since
	bySeglog
)

// HasOwnState reports whether the log has an intact seglog state file.
func (d *Dir) HasOwnState() bool { return d.lastWriter != byUnknown }

// Foreign reports whether the last writer of the log may have been a program other than seglog.
func (d *Dir) Foreign() bool { return d.lastWriter != bySeglog }

// OfBroker reports whether a Kafka broker was the last writer of a log that is open read-only.
func (d *Dir) OfBroker() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.brokerHadIt && d.lastWriter != bySeglog
}

// writeMode says when ChangeState may skip writing the state files. It may only do so during open.
type writeMode uint8

// The write modes. Each mode also allows everything that the previous mode allows.
const (
	writeNow      writeMode = iota
	allowFullDisk           // a log must open on a full disk
	deferWrite              // a log that is only read stays marked as cleanly closed
)

// Host is the open log directory that owns a log.
type Host interface {
	// LogDirectory returns the path of the log directory. DirectoryLock returns the single lock that
	// covers all logs in the directory.
	LogDirectory() string
	DirectoryLock() *vfs.HeldLock
	// CheckpointState returns the log's entries in the log directory's checkpoint files.
	CheckpointState() checkpoint.State
	// BrokerClosed reports whether the last writer shut the log directory down cleanly.
	BrokerClosed() bool
	// IsBrokers reports whether the log directory is a Kafka broker's.
	IsBrokers() bool
	// BrokerMetadata returns that broker's metadata, or nil.
	BrokerMetadata() *brokermeta.Metadata
	// HasCoordinators reports whether a coordinator may have stored anything in the log directory.
	HasCoordinators() bool
	// DrawOnReserve frees the reserved disk space, and reports whether to repeat the write that has failed.
	DrawOnReserve(cause error) (retry bool)
	// LowerEnd and LowerStart lower the log's entries in the checkpoint files.
	LowerEnd(filesEnd, offset int64) error
	LowerStart(offset int64) error
}

// Findings records the problems that opening the log found in its files, and the repairs that it
// made. The fields have the same meaning as in seglog.Recovery.
type Findings struct {
	StateLost, JournalMissing  bool
	Missing                    []segment.OffsetRange
	Split                      []int64
	Removed, Swapped, SetAside []string

	// LostSegment is 0, or the base offset of a segment that must exist after the last one that does.
	LostSegment int64
	// Replaced has the base offsets of the segments whose file is another version than the recorded one.
	Replaced []int64
	// Extra is Segments.Extra of the last survey.
	Extra        []int64
	ManifestLost bool
}

// Kafka's defaults for the indexes of a segment.
const (
	DefaultIndexBytes         = 10 << 20
	DefaultIndexIntervalBytes = 4096
)

// New returns the directory at path. It reads and changes nothing.
func New(fsys vfs.FS, path string, readOnly bool) *Dir {
	d := &Dir{FS: fsys, Path: path, readOnly: readOnly, OpenID: 1 + rand.Int64N(math.MaxInt32)}
	d.Points = resume.Files{FS: fsys, Dir: path, CheckPath: d.CheckPath}
	d.stateFiles = checkpoint.StateFiles{FS: fsys, Dir: path}
	d.manifest.FS, d.manifest.Path = fsys, filepath.Join(path, layout.ManifestName)
	d.SegmentOptions = func() segment.Options { return segment.Options{FS: d.FS, ReadOnly: readOnly} }
	return d
}

// has reports whether the directory contains the named file.
func (d *Dir) has(name string) (bool, error) {
	_, err := d.FS.Stat(filepath.Join(d.Path, name))
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	return err == nil, err
}
