// Package shipment decides what a shipment takes: it describes the logs of a directory as they are at one moment.
// [DirSource] and [LogSource] implement backup.Live, and package backup uploads what they describe.
//
// A shipment takes no append lock. Each log keeps a copy of its [State] as of the end of its last change, and
// a capture reads these copies while it holds all their locks. The files are read later without a lock, so each read
// checks that its file has not been replaced since.
//
// Background shipping leaves out a partition that cannot be opened or read, so that the others go on. That partition
// keeps its last state in the store, and every shipment tries it again. If writes to other logs depend on its
// unshipped records, those logs are held back too. A one-time backup fails instead.
//
//   - capture.go captures logs, and files.go lists the files of one capture.
//   - dir.go and log.go have the two sources.
//   - open.go opens the logs that a shipment needs.
//   - selection.go decides which partitions are left out.
package shipment

import (
	"github.com/seglog/seglog/internal/engine/epochs"
	"github.com/seglog/seglog/internal/engine/logfiles"
	"github.com/seglog/seglog/internal/engine/reading"
	"github.com/seglog/seglog/internal/files/producerstate"
	"github.com/seglog/seglog/internal/store/backup"
	"github.com/seglog/seglog/internal/store/tier"
	"github.com/seglog/seglog/internal/vfs"
)

// Log is a log that has been opened. It may be closed by now. Two values are equal if they stand for the same open.
type Log interface {
	// Files returns the log's directory, and View its current segments.
	Files() *logfiles.Dir
	View() *reading.View
	Traits() Traits
	IsClosed() bool
	// IsSuperseded reports whether the partition has been reopened or deleted since.
	IsSuperseded() bool
	// HasFailed reports whether the log had failed at the end of its last change.
	HasFailed() bool
	// KnownGaps returns the offset below which every gap is explained, if the log ends at `end`.
	KnownGaps(end int64) int64
	OpenRemote(list *tier.List, s *tier.Segment) vfs.File

	// Observe makes the log keep its State from now on. Between Freeze and Thaw no change of the log can finish, and
	// only then may State be called.
	Observe()
	Freeze()
	State() (State, error)
	Thaw()

	// Synced returns the offset below which all records are on the local disk. SyncTo waits until that is so for an
	// offset. SyncAll fsyncs the log's own files, even if it has a journal.
	Synced() int64
	SyncTo(offset int64) error
	SyncAll() error

	// Shipped tells the log that the store has a capture with this state and view. `overtaken` is from the State.
	Shipped(state backup.Log, v *reading.View, overtaken bool)
	// LeaveOut tells the log that no write may wait for its shipment, until the next call of Shipped.
	LeaveOut(cause error)
	// Lacking tells the log that the store has a shipment which lacks some or all of its changes.
	Lacking(cause error)
	// IsAwaited reports whether writes to other logs may depend on unshipped records below an offset.
	IsAwaited(offset int64) bool
	// Refusal returns the reason why the log must not be shipped until it is opened again, or nil.
	Refusal() error
}

// Traits are the properties of a log that do not change while it is open.
type Traits struct {
	ReadOnly bool
	// WaitsForStore says that an append is acknowledged only after its shipment.
	WaitsForStore bool
	// Replaces says that the store may still have a deleted partition of this name.
	Replaces bool
	// Compared says that the open has compared the log with its copy in the store.
	Compared bool
}

// State is the state of a log at the end of its last change.
type State struct {
	View                           *reading.View
	End, HighWatermark, ActiveSize int64
	Epochs                         epochs.Status
	// Queued are the producer snapshots that are not yet on disk.
	Queued []*producerstate.Snapshot
	// Recent is the content for the file producerstate.RecentName, or nil if the log has not read it.
	Recent []byte
	// SyncFirst is the offset below which the records must be on the local disk before they are uploaded.
	SyncFirst int64
	// Producers and Transactional say that the log may have records of producers, and of transactions.
	Producers, Transactional bool
	// Overtaken says that retention has removed unshipped records since the last shipment.
	Overtaken      bool
	Closed, Failed bool
}

// Phase is the stage of a partition's life.
type Phase = int32

// The phases.
const (
	Live     Phase = iota
	Deleting       // the log is closed or closing, and its directory is still in place
	Absent         // the directory is not created yet, or has been renamed for removal
)

// Partition is a partition of a log directory, opened or not. Two values are equal if they stand for the same
// partition. One that is deleted and created again is another partition. Only the two opens may block.
type Partition interface {
	Name() (topic string, n int32)
	// Folder returns the name of the partition's directory.
	Folder() string
	TopicID() [16]byte
	Phase() Phase
	// Log returns the latest log, or nil before the first open.
	Log() Log
	// SetAside returns the reason why the log cannot be opened, or nil.
	SetAside() error
	// Open opens the log. It returns nil if the partition has been deleted. TryOpen leaves the report of a failure
	// to the partition, and does not repeat an open that has just failed.
	Open() error
	TryOpen()
	// Refuse takes the log offline, because the store has refused it.
	Refuse(l Log, r *backup.RefusedError)
}

// Dir is a log directory.
type Dir interface {
	// Partitions returns a new slice with all partitions, sorted by topic and number.
	Partitions() []Partition
	// Changes increases whenever a partition is added or removed, or enters another phase.
	Changes() int64
	// OpenEach calls `open` for the partitions concurrently, and joins the errors.
	OpenEach(parts []Partition, open func(Partition) error) error
	// DescribeAbsent adds the deleted and lost partitions to a capture that has AllFolders.
	DescribeAbsent(m *backup.Capture, continuous bool)
	// RecordShipped follows a background shipment. `removed` is its Capture.Deleted, and `shipped` says whether the
	// store has a partition's log.
	RecordShipped(removed map[string]bool, shipped func(Partition) bool)
}
