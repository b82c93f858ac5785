package roster

import (
	"cmp"
	"log/slog"
	"maps"
	"slices"
	"strings"

	"github.com/seglog/seglog/internal/files/brokermeta"
	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/files/partitionlist"
	"github.com/seglog/seglog/internal/store/backup"
	"github.com/seglog/seglog/internal/store/refetch"
)

// Found is what the open of a log directory has found.
type Found struct {
	// Partitions are those that have a directory, sorted by topic and number. Load updates the elements.
	Partitions []Partition
	// Leftovers has the names of the directories of deleted partitions.
	Leftovers map[Name]string
	// Brokers says that the directory looks like a Kafka broker's.
	Brokers bool
	// Ships says that the directory's options name a store to ship to.
	Ships bool
	// Store is nil unless this process ships the directory.
	Store Store
	// Reader is nil without a remote store.
	Reader *backup.Reader
	Logger *slog.Logger
}

// Load compares the directory with seglog.partitions, and brings that file up to date. It adds the absent partitions
// to the Dir.
func (r *Roster) Load(found Found) (err error) {
	r.store = found.Store
	r.copied = found.Ships || r.exists(layout.RemoteStateName)
	r.list, err = partitionlist.Read(r.fsys, r.path)
	if err != nil {
		return err
	}
	if _, err := partitionlist.ReadDeletedLogs(r.fsys, r.path); err != nil { // the listing may have deleted partitions
		return err
	}
	r.list.ReadOnly = r.readOnly
	r.found = len(r.list.Names()) > 0
	r.brokers = found.Brokers && (!r.readsOwnDirectory() || brokermeta.HadBroker(r.fsys, r.path))
	if err := r.requireSettings(found.Reader, found.Logger); err != nil {
		return err
	}
	checkpointed := r.checkpointedWithoutDirectory()
	next := r.judgePresent(found.Partitions)
	if r.brokers && !r.copied { // a broker records a deletion only by dropping the lines of its checkpoints
		for _, name := range r.list.Names(partitionlist.Present, partitionlist.Recreated) {
			_, err := layout.ParseDir(name)
			if _, present := next[name]; err == nil && !present && !slices.Contains(checkpointed, name) {
				next[name] = partitionlist.Entry{}
			}
		}
	}
	r.judgeAbsent(next, append(checkpointed, r.list.Names()...), found.Leftovers)
	err = r.record(slices.Sorted(maps.Keys(next)), func(name string, _ partitionlist.Entry) partitionlist.Entry { return next[name] })
	if err != nil {
		return err
	}
	return r.RecordSettingsFiles()
}

// readsOwnDirectory reports whether a reader can tell from the list that the directory is seglog's. A reader is not
// given the writer's Identity, so meta.properties does not tell it. The list of a broker's directory has no ids.
func (r *Roster) readsOwnDirectory() bool {
	hasID := func(name string) bool { return r.list.Get(name).TopicID != noID }
	return r.readOnly && ((r.copied && r.found) || slices.ContainsFunc(r.list.Names(), hasID))
}

// checkpointedWithoutDirectory returns the partitions that the checkpoints add to the list. The list lacks partitions
// if a broker or an earlier version wrote the directory. If the store can be asked, it has them instead.
func (r *Roster) checkpointedWithoutDirectory() (names []string) {
	unclaimed := func() bool {
		return backup.HasShipped(r.fsys, r.path) && r.store != nil && r.store.Origin().History == ""
	}
	if r.copied && (r.found || !unclaimed()) {
		return nil
	}
	missing, _ := checkpoint.MissingPartitions(r.fsys, r.path) // Missing returns the error
	for _, p := range missing {
		names = append(names, Name{p.Topic, p.Partition}.String())
	}
	return names
}

// judgePresent returns the entries for the partitions that have a directory.
func (r *Roster) judgePresent(parts []Partition) map[string]partitionlist.Entry {
	next := map[string]partitionlist.Entry{}
	listedIDs := map[string][][16]byte{} // by topic
	for _, name := range r.list.Names() {
		e := r.list.Get(name)
		if dir, err := layout.ParseDir(name); err == nil && e.Exists() && e.TopicID != noID {
			listedIDs[dir.Topic] = append(listedIDs[dir.Topic], e.TopicID)
		}
	}
	served := r.exists(layout.ServerStateName)
	for i := range parts {
		p := &parts[i]
		e, id := r.Get(p.Name), p.TopicID
		if e.State == partitionlist.Lost && !r.copied { // a directory that was made by hand has no id
			id = cmp.Or(id, e.TopicID)
		}
		switch ids := listedIDs[p.Topic]; {
		case e.Exists() && (id == noID || id == e.TopicID): // as listed
		case !e.Exists() && !e.Unshipped() && (!r.copied || (r.found && id == noID)) && r.isUnfinished(*p):
			e.TopicID = cmp.Or(id, e.TopicID) // it is listed when its log opens
		case e.State == partitionlist.Discarded && id == e.TopicID:
			p.Discarded = true
		case r.brokers && !r.isUntouched(p.Name): // a broker has loaded the partition, and has checked its id
			e = created(e, id, e.Exists())
		case e.Exists() && e.TopicID != noID: // another id, which Check refuses
		case e.Exists():
			e.TopicID = id
		case id == noID || !served || slices.Contains(ids, id): // a program may give any ids
			e = created(e, id, false)
		case len(ids) > 0:
			e = created(e, ids[0], false)
		default:
			ids = acceptedIDs(parts, p.Topic)
			listedIDs[p.Topic] = ids
			if len(ids) > 0 && !slices.Contains(ids, id) {
				id = ids[0]
			}
			e = created(e, id, false)
		}
		p.TopicID = cmp.Or(e.TopicID, p.TopicID)
		next[p.String()] = e
	}
	return next
}

// acceptedIDs returns the ids for a topic that the list does not have: the id of more than half of its
// partitions, or else the ids of all.
func acceptedIDs(parts []Partition, topic string) [][16]byte {
	first, _ := slices.BinarySearchFunc(parts, topic, func(p Partition, topic string) int { return strings.Compare(p.Topic, topic) })
	counts, total := map[[16]byte]int{}, 0
	for _, p := range parts[first:] {
		if p.Topic != topic {
			break
		}
		if p.TopicID != noID {
			counts[p.TopicID]++
			total++
		}
	}
	for id, n := range counts {
		if n > total/2 {
			return [][16]byte{id}
		}
	}
	return slices.Collect(maps.Keys(counts))
}

// isUnfinished reports whether the directory of an unlisted partition is the empty one that a crash during its
// creation leaves. If the store can be asked, mayHaveRecords decides instead.
func (r *Roster) isUnfinished(p Partition) bool {
	if r.store != nil {
		if _, known := r.store.Copy(p.String()); known {
			return false
		}
	}
	vacant, _ := refetch.IsVacant(r.fsys, r.file(p.String())) // an unreadable directory is not empty
	return vacant && p.HighWatermark <= 0
}

// isUntouched reports whether seglog has written the partition, and no broker has loaded it since.
func (r *Roster) isUntouched(name Name) bool { return r.exists(name.String(), layout.UntouchedName) }

// judgeAbsent adds to `next` the entries of the partitions without a directory, among `names` and the store's logs.
func (r *Roster) judgeAbsent(next map[string]partitionlist.Entry, names []string, leftovers map[Name]string) {
	if r.store != nil {
		names = append(names, r.store.Logs()...)
	}
	for _, name := range names {
		p, isPartition := parse(name)
		if _, seen := next[name]; seen || !isPartition {
			continue
		}
		e := r.list.Get(name)
		switch {
		case e.State == partitionlist.Deleted, e.State == partitionlist.Discarded, e.State == partitionlist.Gone && !r.copied:
		case leftovers[p] != "" && r.isLeftoverOf(leftovers[p], e): // another program has deleted it, or the disk was full
			e.State = partitionlist.Deleted
		case !r.copied:
			e.State = partitionlist.Lost
		case r.dir.AddAbsent(p, e.TopicID, r.absence(p)):
			e = created(e, e.TopicID, false)
		}
		next[name] = e
	}
}

// isLeftoverOf reports whether the directory of a deleted partition is the one that the entry describes.
func (r *Roster) isLeftoverOf(leftover string, e partitionlist.Entry) bool {
	m, _ := checkpoint.ReadPartitionMetadata(r.fsys, r.file(leftover, layout.PartitionMetadataName)) // no file means no id
	return !e.Exists() || (m.TopicID == e.TopicID && (e.State != partitionlist.Replaced || e.TopicID != noID))
}
