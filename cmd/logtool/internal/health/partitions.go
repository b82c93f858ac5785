package health

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/engine/journal"
	"github.com/seglog/seglog/internal/engine/logfiles"
	"github.com/seglog/seglog/internal/files/brokermeta"
	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/files/partitionlist"
)

const journalPending = "a crash has left this journal, and it may have records that the partitions lack"

func (c *check) subdirectory(name string, parse func(folder string) (layout.Dir, error)) {
	p, err := parse(name)
	switch deleted, isDeleted := errors.AsType[*logfiles.DeletedError](err); {
	case isDeleted:
		c.add(seglog.Damage, "partition_deleted", name, deleted.MoveCommand()+"  # "+deleted.HowToKeep(), logfiles.DeletedProblem)
	case name == brokermeta.DirName:
		c.metadataLog()
		c.files(name)
	case name == layout.JournalDirName && !c.Running && c.Broker:
		c.stops("journal_pending", name, "logtool replay "+c.word("."), journalPending)
	case name == layout.JournalDirName && !c.Running:
		if lacking, err := journal.Lacking(c.fsys, c.Path); lacking > 0 || err != nil {
			fix := "logtool replay " + c.word(".")
			if len(c.Missing) > 0 {
				fix = "" // the missing partitions must be put back first
			}
			c.add(seglog.Warning, "journal_pending", name, fix, journalPending)
		}
	case layout.ReservedDir(name):
	case errors.Is(err, logfiles.ErrOtherFolder) && c.Broker:
		c.add(seglog.Warning, "foreign_directory", name, c.moveOut(name), err.Error()+": the broker will take it for one")
	case err != nil && c.Broker:
		c.stops("foreign_directory", name, c.moveOut(name), "this directory is not named TOPIC-NUMBER")
	case err != nil && c.holdsLog(name):
		c.add(seglog.Warning, "foreign_directory", name, "", "this log is not named TOPIC-NUMBER, so it is neither checked nor served")
	case err != nil:
	case p.State == layout.Stray:
		c.add(seglog.Warning, "stray_partition", name, "", "the broker has marked it as stray, and does not serve its records")
	case p.State == layout.Live:
		c.partition(p, name)
	}
}

func (c *check) holdsLog(name string) bool {
	entries, _ := c.fsys.ReadDir(c.path(name)) // an unrelated directory may be unreadable
	return slices.ContainsFunc(entries, func(e fs.DirEntry) bool {
		f, ours := layout.ParseFile(e.Name())
		return ours && f.Kind == layout.Log
	})
}

func (c *check) partition(p layout.Dir, name string) {
	if other, twice := c.partitions[p]; twice && c.Broker {
		c.stops("duplicate_partition", name, "compare both with logtool stat, and move the older one out", "the same partition is also at "+other)
	}
	c.partitions[p] = c.path(name)
	if c.Running {
		return
	}
	if !c.files(name) && c.flushed[p] > 0 {
		c.lost("segments_missing", name, restorePartition, fmt.Sprintf("it has no segment, and the checkpoint says that it reached offset %d", c.flushed[p]))
	}
	if c.Cluster == nil {
		return
	}
	const stray = ": the broker will rename it to -stray and not serve its records"
	own, err := checkpoint.ReadPartitionMetadata(c.fsys, filepath.Join(c.path(name), layout.PartitionMetadataName))
	switch topic := c.Cluster.Topic(p.Topic); {
	case topic == nil || topic.Partitions[p.Partition] == nil:
		c.add(seglog.Warning, "unknown_partition", name, "", "it is not in the cluster metadata"+stray)
	case errors.Is(err, fs.ErrNotExist):
		c.add(seglog.Damage, "topic_id_missing", name, writeTopicID(c.path(name), c.Cluster), "it has no "+layout.PartitionMetadataName+stray)
	case err == nil && own.TopicID != topic.ID:
		c.add(seglog.Warning, "topic_id_mismatch", name, writeTopicID(c.path(name), c.Cluster)+"  # only if its records belong to this topic",
			fmt.Sprintf("its topic id is %s, and the metadata says %s%s", own.TopicID, topic.ID, stray))
	}
}

// files checks the names and owners in a partition, and reports whether it may have segments.
func (c *check) files(partition string) (segments bool) {
	entries, err := c.fsys.ReadDir(c.path(partition))
	usable := c.access(partition, true)
	for _, e := range entries {
		name := filepath.Join(partition, e.Name())
		f, ours := layout.ParseFile(e.Name())
		segments = segments || f.Kind == layout.Log
		switch {
		case ours && f.State == layout.Live && f.Kind.Segment():
			usable = usable && c.access(name, f.Kind != layout.Snapshot) // one finding is enough
		case e.Name() == layout.OffloadedName && c.Broker:
			// For seglog the log is sound, so this is not damage.
			c.add(seglog.Warning, "needs_store", name, RestoreTiered, "the oldest records are only in the remote store, which Kafka cannot read").Stops = true
		case !ours && c.Broker && !e.IsDir() && lacksOffset(e.Name()):
			c.stops("foreign_segment", name, c.moveOut(name), "it has the extension of a segment file, but its name is not an offset")
		}
	}
	return segments || err != nil
}

// overflows reports the segments that the broker could not recover. After a clean shutdown it does not try.
func (c *check) overflows() {
	_, err := c.fsys.Stat(c.path(layout.CleanShutdownName))
	for _, o := range c.Overflows {
		name := filepath.Join(o.Partition, o.Segment)
		if err == nil {
			c.add(seglog.Warning, "index_overflow", name, o.Fix, "the broker could not recover it after a crash: "+o.Cause)
		} else {
			c.stops("index_overflow", name, o.Fix, "the broker cannot recover it: "+o.Cause)
		}
	}
}

// lacksOffset reports whether a broker would treat a file as part of a segment and then fail to parse
// an offset from its name.
func lacksOffset(name string) bool {
	number, _, _ := strings.Cut(name, ".")
	_, err := strconv.ParseInt(number, 10, 64)
	return err != nil && slices.Contains([]string{".log", ".index", ".timeindex", ".txnindex", ".snapshot"}, filepath.Ext(name))
}

const restorePartition = "restore the partition from a backup, or let the broker fetch it from another replica"

// assigned returns the directory ID that the metadata assigns to a node's replica, or zero.
func (c *check) assigned(p layout.Dir, node int32) checkpoint.UUID {
	if topic := c.Cluster.Topic(p.Topic); topic != nil && topic.Partitions[p.Partition] != nil {
		state := topic.Partitions[p.Partition]
		if i := slices.Index(state.Replicas, node); i >= 0 && i < len(state.Directories) {
			return state.Directories[i]
		}
	}
	return checkpoint.UUID{}
}

// absentPartitions reports partitions that do not exist, although the checkpoint, the metadata or the
// numbers of the other partitions say that this directory has them.
func (c *check) absentPartitions() {
	_, err := c.fsys.Stat(c.path(layout.CleanShutdownName))
	stopped := err == nil
	reasons := map[layout.Dir]string{}
	if c.Cluster != nil && stopped && !c.id.DirectoryID.IsZero() {
		for name, topic := range c.Cluster.Topics {
			for n := range topic.Partitions {
				if p := (layout.Dir{Topic: name, Partition: n}); c.assigned(p, c.id.NodeID) == c.id.DirectoryID {
					reasons[p] = "the metadata assigns it to this directory"
				}
			}
		}
	}
	for p, end := range c.flushed {
		// After a crash the checkpoint may still have a partition that was deleted.
		if end > 0 && (stopped || c.assigned(p, c.id.NodeID) == c.id.DirectoryID && !c.id.DirectoryID.IsZero()) {
			reasons[p] = fmt.Sprintf("the checkpoint says that it reached offset %d", end)
		}
	}
	if c.Running {
		clear(reasons) // only c.Missing is valid beside a writer
	}
	first, fix := len(c.found), restorePartition
	if !c.Broker {
		fix = "put the partition back if it was moved, or restore it from a backup"
	}
	for name := range c.Offline {
		if p, _ := layout.ParseDir(name); reasons[p] == "" {
			reasons[p] = "it was not deleted, so a server keeps it offline"
		}
	}
	list, _ := partitionlist.Read(c.fsys, c.Path) // contents has returned the error
	for _, p := range c.Missing {
		e := list.Get(fmt.Sprintf("%s-%d", p.Topic, p.Partition))
		if reasons[p] == "" && !c.Broker && (e.Exists() || e.State == partitionlist.Lost) {
			reasons[p] = "it was here before, and was not deleted"
		}
	}
	for p, reason := range reasons {
		if _, present := c.partitions[p]; !present {
			c.lost("partition_missing", fmt.Sprintf("%s-%d", p.Topic, p.Partition), fix, "the partition is missing: "+reason)
		}
	}
	for _, p := range c.Missing {
		if reasons[p] == "" {
			c.add(seglog.Warning, "partition_missing", fmt.Sprintf("%s-%d", p.Topic, p.Partition), fix, "the partition is missing: it was here before, or its topic has a later one")
		}
	}
	slices.SortFunc(c.found[first:], func(a, b Finding) int { return strings.Compare(a.File, b.File) })
}
