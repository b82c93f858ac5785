package roster

import (
	"maps"
	"slices"
	"strings"

	"github.com/seglog/seglog/internal/engine/logfiles"
	"github.com/seglog/seglog/internal/files/partitionlist"
	"github.com/seglog/seglog/internal/store/backup"
	"github.com/seglog/seglog/internal/store/refetch"
	"github.com/seglog/seglog/internal/vfs"
)

// record changes the entries of names. Without a store, no deletion waits for a shipment. A full
// disk is no error, because deleting must work then. The next change or Close writes the entries.
func (r *Roster) record(names []string, to func(name string, e partitionlist.Entry) partitionlist.Entry) error {
	err := r.list.Change(names, func(name string, e partitionlist.Entry) partitionlist.Entry {
		e = to(name, e)
		switch {
		case r.copied, e.State == partitionlist.Lost, e.State == partitionlist.Gone:
		case e.WasDeleted():
			e.State = partitionlist.Gone
		case !e.Exists():
			e.State = partitionlist.Unlisted
		case e.State == partitionlist.Replaced:
			e.State = partitionlist.Present
		}
		if r.brokers && !r.copied {
			e.TopicID = noID
		}
		return e
	})
	if vfs.IsNoSpace(err) {
		return nil
	}
	return err
}

func (r *Roster) recordAs(state partitionlist.State, names []string) error {
	return r.record(names, func(string, partitionlist.Entry) partitionlist.Entry { return partitionlist.Entry{State: state} })
}

// created returns the entry of a new partition, whose name had the entry e.
func created(e partitionlist.Entry, id [16]byte, replaces bool) partitionlist.Entry {
	if replaces || e.Unshipped() {
		return partitionlist.Entry{State: partitionlist.Replaced, TopicID: id}
	}
	return partitionlist.Entry{State: partitionlist.Present, TopicID: id}
}

func directories(parts []Name) []string {
	names := make([]string, len(parts))
	for i, p := range parts {
		names[i] = p.String()
	}
	return names
}

// RecordCreated lists new partitions. After a crash before it, the next Load lists them.
func (r *Roster) RecordCreated(parts []Name, topicID [16]byte) error {
	return r.record(directories(parts), func(name string, e partitionlist.Entry) partitionlist.Entry {
		switch p, _ := parse(name); {
		case !r.dir.IsLive(p): // deleted meanwhile
			return e
		case !r.copied && r.isRecreated(p):
			return partitionlist.Entry{State: partitionlist.Recreated, TopicID: topicID}
		}
		return created(e, topicID, false)
	})
}

// IsOutdated reports whether an opened partition needs RecordCreated. A crash may have interrupted its creation, or
// its directory may have been replaced.
func (r *Roster) IsOutdated(name Name) bool {
	e := r.Get(name)
	return !r.readOnly && (!e.Exists() || r.isRecreated(name) != (e.State == partitionlist.Recreated))
}

// RecordDeleted records a deletion before its first rename. Call undo for the partitions that are not renamed, also
// after an error.
func (r *Roster) RecordDeleted(parts []Name) (undo func(kept []Name), err error) {
	before := map[string]partitionlist.Entry{}
	undo = func(kept []Name) {
		// After an error, the next Load lists them.
		_ = r.record(directories(kept), func(name string, _ partitionlist.Entry) partitionlist.Entry { return before[name] })
	}
	return undo, r.record(directories(parts), func(name string, e partitionlist.Entry) partitionlist.Entry {
		before[name] = e
		e.State = partitionlist.Deleted
		if vacant, _ := refetch.IsVacant(r.fsys, r.file(name)); vacant && e.TopicID != noID { // an unreadable directory is not absent
			e.State = partitionlist.Discarded
		}
		return e
	})
}

// RecordRemoved completes RecordDeleted, once the partitions' directories are durably gone. `renamed` has their new
// names, or "" for one that was lost. From now on, such a directory is refused if it comes back.
func (r *Roster) RecordRemoved(renamed map[Name]string) error {
	var logs []partitionlist.Log
	for p, folder := range renamed {
		id, ofTopic := r.Get(p).TopicID, true
		if folder != "" {
			if own, isTopics := logfiles.Identify(r.fsys, r.file(folder)); own != noID {
				id, ofTopic = own, isTopics
			}
		}
		if id != noID && !(ofTopic && r.brokers) {
			logs = append(logs, partitionlist.Log{Name: p.String(), ID: id})
		}
	}
	slices.SortFunc(logs, func(a, b partitionlist.Log) int { return strings.Compare(a.Name, b.Name) })
	r.deleting.Lock()
	defer r.deleting.Unlock()
	if err := partitionlist.AddDeletedLogs(r.fsys, r.path, logs); !vfs.IsNoSpace(err) {
		return err
	}
	return nil
}

// BeforeCreation must precede the creation of partitions, so that a crash does not leave directories which look like
// those of deleted ones.
func (r *Roster) BeforeCreation(parts []Name, topicID [16]byte) error {
	if err := r.list.Flush(); err != nil || topicID == noID { // a full disk may have delayed some entries
		return err
	}
	logs := make([]partitionlist.Log, len(parts))
	for i, p := range parts {
		logs[i] = partitionlist.Log{Name: p.String(), ID: topicID}
	}
	r.deleting.Lock()
	defer r.deleting.Unlock()
	return partitionlist.DropDeletedLogs(r.fsys, r.path, logs)
}

// Deleted returns the deleted partitions whose names are not in use again.
func (r *Roster) Deleted() (parts []Name) {
	for _, name := range r.list.Names(partitionlist.Deleted, partitionlist.Discarded, partitionlist.Gone) {
		if p, isPartition := parse(name); isPartition && !r.dir.Has(p) {
			parts = append(parts, p)
		}
	}
	return parts
}

// DescribeAbsent tells a capture which partitions are deleted, except those in m.AllFolders. A one-time backup also
// gets the deletions that were shipped long ago, and the lost partitions.
func (r *Roster) DescribeAbsent(m *backup.Capture, continuous bool) {
	deleted := slices.Collect(maps.Keys(r.list.Unshipped()))
	if !continuous {
		deleted = append(deleted, r.list.Names(partitionlist.Gone)...)
		m.LeftOut = r.list.Names(partitionlist.Lost)
		m.Unrecorded = r.brokers
		m.Pruned = r.list.Pruned()
	}
	m.Deleted = map[string]bool{}
	for _, name := range deleted {
		m.Deleted[name] = true
	}
	for _, name := range m.AllFolders {
		delete(m.Deleted, name)
	}
}

// RecordShipped marks the deletions that the store now has. `removed` has the names that the shipment has removed,
// and `shipped` says whether the store has a partition's current log.
func (r *Roster) RecordShipped(removed map[string]bool, shipped func(Name) bool) {
	names := slices.Collect(maps.Keys(r.list.Unshipped()))
	if len(names) == 0 {
		return
	}
	// After an error, a later shipment repeats this.
	_ = r.record(names, func(name string, e partitionlist.Entry) partitionlist.Entry {
		switch p, _ := parse(name); {
		case e.State == partitionlist.Deleted && removed[name]:
			e.State = partitionlist.Gone
		case e.State == partitionlist.Replaced && (removed[name] || shipped(p)):
			e.State = partitionlist.Present
		}
		return e
	})
}
