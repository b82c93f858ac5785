// Package roster decides which partitions a log directory must have. It compares the directory with
// seglog.partitions (package partitionlist) and with the remote store, so that a partition whose directory is absent is
// never taken for a deleted one.
//
// What happens to such a partition depends on whether a store may have a copy of it:
//
//   - If so, the partition is *absent*. It stays in the directory's list of partitions and does not open. So nobody
//     creates an empty one in its place, and shipments leave its copy as it is.
//   - If not, it is *lost*. The directory no longer has it, and refuses to create it until a repair or a deletion
//     gives it up.
//
// The same holds for a directory that is there, but has no segment. In the target of "logtool copy", a partition is lost
// if it is lost in the source. If the source gets it back, it must be given up in the target before the next copy.
//
// A partition also stays offline if its directory is that of another topic, or was deleted while it was absent from a
// directory that ships. The directory of any other deleted partition is no partition; see logfiles.FolderParser.
//
//   - load.go compares the directory with the list when the directory is opened.
//   - check.go decides whether one partition may open.
//   - record.go records creations, deletions and shipments.
//   - lost.go has the lost partitions.
//   - prune.go drops the lines of deleted partitions.
//   - settings.go keeps a directory from opening without a settings file that it had.
package roster

import (
	"fmt"
	"iter"
	"path/filepath"
	"sync"
	"sync/atomic"

	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/files/partitionlist"
	"github.com/seglog/seglog/internal/store/backup"
	"github.com/seglog/seglog/internal/store/tier"
	"github.com/seglog/seglog/internal/vfs"
)

// Name names a partition.
type Name struct {
	Topic string
	N     int32
}

// String returns the name of the partition's directory.
func (n Name) String() string { return fmt.Sprintf("%s-%d", n.Topic, n.N) }

// parse returns the partition that a name in the list stands for. The list also has the names of settings files.
func parse(name string) (_ Name, isPartition bool) {
	dir, err := layout.ParseDir(name)
	return Name{dir.Topic, dir.Partition}, err == nil && dir.State == layout.Live
}

// Partition is a partition of the log directory.
type Partition struct {
	Name
	// TopicID is the id in partition.metadata, or zero. Load replaces it with the id that the partition must have.
	TopicID [16]byte
	// HighWatermark is the checkpointed high watermark, or -1.
	HighWatermark int64
	// Discarded is set by Load if the partition was deleted while its directory was absent.
	Discarded bool
}

// Dir is the open log directory.
type Dir interface {
	// Has reports whether the directory has a partition, which may be offline.
	Has(Name) bool
	// IsLive is like Has, but false while the partition is being deleted, or has yet to be created.
	IsLive(Name) bool
	// Count returns the number of partitions, and whether a deletion is not known to be durable.
	Count() (partitions int, doubtful bool)
	// AddAbsent adds an offline partition that has no directory. It returns false if the name cannot be added.
	AddAbsent(name Name, topicID [16]byte, cause error) bool
	// ShareKeys yields the key of each record in the topic of the share groups' state.
	ShareKeys() iter.Seq2[[]byte, error]
}

// Store is what the writer of a remote store knows of its content; see backup.Writer. It makes no request.
type Store interface {
	Logs() []string
	Copy(dir string) (_ *backup.Copy, known bool)
	Origin() tier.Origin
}

// Roster is a log directory's record of what it should contain. Before Load, it expects nothing. After Load, it is
// safe for concurrent use.
type Roster struct {
	fsys     vfs.FS
	path     string
	readOnly bool
	dir      Dir

	// Load sets the next five fields.
	list    *partitionlist.List
	store   Store // nil unless the directory ships
	copied  bool
	brokers bool
	found   bool // the list had entries when the directory was opened

	deleting sync.Mutex   // held while seglog.deleted-logs is changed
	needed   atomic.Int64 // how many deleted partitions Prune has had to keep
}

// New does no I/O. If readOnly is true, changes stay in memory.
func New(fsys vfs.FS, path string, readOnly bool, dir Dir) *Roster {
	return &Roster{fsys: fsys, path: path, readOnly: readOnly, dir: dir}
}

// Get returns the entry of a partition.
func (r *Roster) Get(name Name) partitionlist.Entry { return r.list.Get(name.String()) }

// IsCopied reports whether the directory ships, has shipped or was restored, so that a store may have copies.
func (r *Roster) IsCopied() bool { return r.copied }

// IsBrokers reports whether the directory is a Kafka broker's. A broker creates and deletes partitions without
// updating the list, and its metadata has the ids.
func (r *Roster) IsBrokers() bool { return r.brokers }

func (r *Roster) file(names ...string) string {
	return filepath.Join(append([]string{r.path}, names...)...)
}

func (r *Roster) exists(names ...string) bool {
	_, err := r.fsys.Stat(r.file(names...))
	return err == nil
}

// noID is the topic id of a partition that has none.
var noID [16]byte
