// Package health checks the files of a log directory other than its logs, and explains each finding to
// an operator: whether records are missing, whether the broker will start, and how to fix it.
// interop/operator compares these verdicts with a real broker.
package health

import (
	"fmt"
	"path/filepath"
	"strings"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/cmd/logtool/internal/typed"
	"github.com/seglog/seglog/internal/engine/logfiles"
	"github.com/seglog/seglog/internal/files/brokermeta"
	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/files/leaderepoch"
	"github.com/seglog/seglog/internal/vfs"
)

// Finding is a problem with its consequences.
type Finding struct {
	seglog.Problem
	Dir       string // the log directory
	Partition string // "" for a file of the log directory itself
	// Stops means that the broker will not start, or will take the whole directory offline.
	Stops bool
	// Lost means that records are missing or unreadable.
	Lost bool
	// Fix is a command, or advice where no command helps. It may be "".
	Fix string
	// Fetch is the command to prefer to Fix if there is a backup, because Fix gives up records. It may be "".
	Fetch string
}

// OfLog adds the consequences and the fix to a problem in the log at path.
func OfLog(p seglog.Problem, path string, cluster *brokermeta.Metadata) Finding {
	f := Finding{Problem: p, Dir: filepath.Dir(path), Partition: filepath.Base(path)}
	file, _ := layout.ParseFile(p.File)
	damage := p.Severity == seglog.Damage
	switch {
	case p.Kind == "journal_pending" && logfiles.LacksJournal(vfs.OS, path):
		f.Fix = PutJournalBack
	case p.Severity == seglog.Note, p.Kind == KindOffline, p.Kind == "orphan", p.Kind == "bad_codec", p.Kind == "too_large":
	case file.Kind == layout.OffsetIndex, file.Kind == layout.TimeIndex, file.Kind == layout.TxnIndex:
		f.Fix = "logtool reindex " + typed.ShellWord(path)
	case !damage:
	case p.Kind == "tiers_bad":
		f.Lost, f.Fix = true, FetchTiers(path)
	case p.File == layout.TiersName:
		f.Lost, f.Fix = true, RestoreTiered
	case file.Kind == layout.PartitionMetadata:
		f.Stops, f.Fix = true, writeTopicID(path, cluster)
	case file.Kind == layout.Log && f.Partition == brokermeta.DirName:
		f.Lost, f.Fix = true, restoreMetadata
	case file.Kind == layout.Log && layout.IsRaftLog(f.Partition):
		f.Lost, f.Fix = true, ReplaceRaftNode
	default:
		f.Lost = file.Kind == layout.Log && p.Kind != "segment_extra" || p.Kind == "missing_start" || p.Kind == "manifest_bad" || p.Kind == "store_conflict"
		f.Stops = file.Kind == layout.LeaderEpochCheckpoint && !parsesAsEpochs(filepath.Join(path, p.File))
		f.Fix = "logtool repair " + typed.ShellWord(path) + " --yes"
	}
	return f
}

// KindOffline is the kind of problem of a partition that a server keeps offline. Its detail has the advice.
const KindOffline = "partition_offline"

// PutJournalBack is the advice for a log that was separated from its journal. It precedes other advice.
const PutJournalBack = "first, if the journal (" + layout.JournalDirName + ") still exists, put it back next to the partitions and run " +
	"logtool replay there: a repair, a reindex or a write makes the loss final"

// FetchTiers returns the advice for a log whose seglog.tiers is lost or damaged. Only the store has a copy.
func FetchTiers(path string) string {
	return "logtool repair " + typed.ShellWord(path) + " --remote URL --yes"
}

// RestoreTiered is the advice for a tiered log that cannot be used where it is.
const RestoreTiered = "logtool restore URL NEW_DIR makes a complete directory from the store"

// ReplaceRaftNode is the advice for a raft store that has lost records.
const ReplaceRaftNode = "remove this node from its raft cluster, delete its directory, and add it again"

const restoreMetadata = "restore " + brokermeta.DirName + " from a backup or from another controller"

// parsesAsEpochs reports whether a leader epoch checkpoint parses. A broker corrects wrong entries, but
// fails on a file that it cannot parse.
func parsesAsEpochs(path string) bool {
	_, err := leaderepoch.ReadFile(vfs.OS, path)
	return err == nil
}

func writeTopicID(path string, cluster *brokermeta.Metadata) string {
	id := "ID_FROM_KAFKA_TOPICS_DESCRIBE"
	if name, _ := layout.ParseDir(filepath.Base(path)); cluster.Topic(name.Topic) != nil {
		id = cluster.Topic(name.Topic).ID.String()
	}
	return fmt.Sprintf(`printf 'version: 0\ntopic_id: %s' > %s`, id, typed.ShellWord(filepath.Join(path, layout.PartitionMetadataName)))
}

// Directory is a log directory to check.
type Directory struct {
	Path    string
	Broker  bool // it belongs to a Kafka broker
	Running bool // partitions may be created or deleted during the check
	// Cluster is the broker's metadata, from any of its directories. If it is nil, ClusterErr says why.
	Cluster    *brokermeta.Metadata
	ClusterErr error
	Missing    []layout.Dir     // the partitions that should have a directory here, but have none
	Offline    map[string]error // the partitions that a server keeps offline
	Overflows  []IndexOverflow
}

// IndexOverflow is a partition that its Kafka broker could not recover. Without the clean shutdown marker,
// the broker rebuilds the indexes of every last segment with the topic's settings. It does not start if
// the entries do not fit (LogSegment.recover).
type IndexOverflow struct {
	Partition, Segment string
	Cause, Fix         string
}

// Check checks the log directories of one broker. properties is its server.properties, or nil.
func Check(fsys vfs.FS, dirs []Directory, properties map[string]string) ([]Finding, error) {
	b := &broker{fsys: fsys, properties: properties, partitions: map[layout.Dir]string{}}
	checks := make([]check, len(dirs))
	for i, d := range dirs {
		checks[i] = check{broker: b, Directory: d}
		if err := checks[i].contents(); err != nil {
			return b.found, err
		}
	}
	for _, c := range checks { // a partition may have moved to another of the directories
		c.absentPartitions()
		c.overflows()
	}
	return b.found, nil
}

// broker is the state that the checks of all directories share.
type broker struct {
	fsys       vfs.FS
	properties map[string]string
	partitions map[layout.Dir]string // their paths
	identities []checkpoint.MetaProperties
	found      []Finding
}

// check is the check of one directory.
type check struct {
	*broker
	Directory
	id      checkpoint.MetaProperties
	flushed map[layout.Dir]int64 // offsets from the recovery point checkpoint
}

func (c *check) path(name string) string { return filepath.Join(c.Path, name) }
func (c *check) word(name string) string { return typed.ShellWord(c.path(name)) }

// add records a finding about a file or directory. The pointer is valid until the next call.
func (c *check) add(severity seglog.Severity, kind, name, fix, detail string) *Finding {
	partition, file := filepath.Split(name)
	c.found = append(c.found, Finding{Dir: c.Path, Partition: strings.TrimRight(partition, `/\`), Fix: fix, Problem: seglog.Problem{
		Severity: severity, Kind: kind, File: file, Position: -1, Offset: -1, Entry: -1, Detail: detail,
	}})
	return &c.found[len(c.found)-1]
}

func (c *check) stops(kind, name, fix, detail string) {
	c.add(seglog.Damage, kind, name, fix, detail).Stops = true
}
func (c *check) lost(kind, name, fix, detail string) {
	c.add(seglog.Damage, kind, name, fix, detail).Lost = true
}

// moveOut returns the command that moves name out of the log directory.
func (c *check) moveOut(name string) string { return "mv " + c.word(name) + " " + c.word("..") + "/" }
