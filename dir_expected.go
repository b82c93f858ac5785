package seglog

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"
	"sync/atomic"

	"github.com/seglog/seglog/internal/engine/scrub"
	"github.com/seglog/seglog/internal/files/brokermeta"
	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/files/partitionlist"
	"github.com/seglog/seglog/internal/store/backup"
	"github.com/seglog/seglog/internal/store/refetch"
	"github.com/seglog/seglog/internal/vfs"
)

// This file compares the directory with what it should contain, according to seglog.partitions and to the
// remote store. A partition that is absent, or is that of another topic, stays in the Dir and does not open.
// So nobody creates an empty one in its place, and shipments leave its copy as it is.

// expectations is a Dir's record of what it should contain.
type expectations struct {
	*partitionlist.List
	// copied says that the directory ships, has shipped or was restored. An absent partition then stays in the
	// Dir, so that its copy can be fetched. Otherwise it is listed as lost, and its name may be used again.
	copied bool
	// brokers says that the directory is a Kafka broker's. A broker creates and deletes partitions without
	// updating the list, and its metadata has the ids.
	brokers bool
	// found says that the list had entries when the directory was opened.
	found bool
	// needed is how many deleted partitions pruneList has had to keep.
	needed atomic.Int64
}

// OfflinePartitions returns the partitions that OpenDir would keep offline because their directories are absent,
// empty, of another topic, or back after a deletion. The keys are names such as "orders-0", and the values say
// what to do. It changes no file and asks no store. A nil fsys is the operating system's.
func OfflinePartitions(dir string, fsys FS) (map[string]error, error) {
	d, err := OpenDir(dir, DirOptions{ReadOnly: true, FS: fsys, LookupBytes: -1, opensNoLog: true})
	if err != nil {
		return nil, err
	}
	offline, err := d.dropOffline()
	return offline, errors.Join(err, d.Close())
}

// dropOffline takes the partitions that a writer would keep offline out of a read-only Dir, and returns the reasons.
func (d *Dir) dropOffline() (map[string]error, error) {
	if err := d.loadExpected(); err != nil {
		return nil, err
	}
	offline := map[string]error{}
	for _, p := range d.all() {
		if err := p.checkExpected(); errors.Is(err, errAbsent) || errors.Is(err, errOtherTopic) || errors.Is(err, errDiscarded) {
			offline[p.String()] = err
			d.drop(p)
		}
	}
	return offline, d.recordAs(partitionlist.Lost, slices.Collect(maps.Keys(offline)))
}

// loadExpected compares the listed directory with seglog.partitions, and brings that file up to date.
func (d *Dir) loadExpected() (err error) {
	x := &d.remote.expected
	x.copied = d.remote.opts.ships() || d.exists(d.file(layout.RemoteStateName))
	x.List, err = partitionlist.Read(d.opts.FS, d.path)
	if err != nil {
		return err
	}
	x.found = len(x.Names()) > 0
	// A reader is not given the writer's Identity, so meta.properties does not tell it whose directory this is.
	// The list of a broker's directory has no ids.
	hasID := func(name string) bool { return x.Get(name).TopicID != [16]byte{} }
	ours := d.opts.ReadOnly && (x.copied && x.found || slices.ContainsFunc(x.Names(), hasID))
	x.brokers = d.isBrokers() && (!ours || brokermeta.HadBroker(d.opts.FS, d.path))
	x.ReadOnly = d.opts.ReadOnly
	if err := d.requireSettings(); err != nil {
		return err
	}
	var candidates []string
	if !x.copied || !x.found && backup.HasShipped(d.opts.FS, d.path) && d.remote.Shipper != nil && d.remote.Origin().History == "" {
		// The list lacks partitions if a broker or an earlier version wrote the directory.
		missing, _ := checkpoint.MissingPartitions(d.opts.FS, d.path) // warnOfMissingPartitions returns the error
		for _, p := range missing {
			candidates = append(candidates, topicPartition{p.Topic, p.Partition}.String())
		}
	}
	next := d.judgePresent()
	if x.brokers && !x.copied { // a broker records a deletion only by dropping the lines of its checkpoints
		for _, name := range x.Names(partitionlist.Present, partitionlist.Recreated) {
			_, err := layout.ParseDir(name)
			if _, found := next[name]; err == nil && !found && !slices.Contains(candidates, name) {
				next[name] = partitionlist.Entry{}
			}
		}
	}
	if err := d.expectAbsent(next, append(candidates, x.Names()...)); err != nil {
		return err
	}
	return d.noteSettings()
}

// judgePresent returns the entries for the partitions that have a directory.
func (d *Dir) judgePresent() map[string]partitionlist.Entry {
	x, next := &d.remote.expected, map[string]partitionlist.Entry{}
	listedIDs := map[string][][16]byte{} // by topic
	for _, name := range x.Names() {
		if dir, err := layout.ParseDir(name); err == nil && x.Get(name).Exists() && x.Get(name).TopicID != [16]byte{} {
			listedIDs[dir.Topic] = append(listedIDs[dir.Topic], x.Get(name).TopicID)
		}
	}
	served := d.exists(d.file(layout.ServerStateName))
	for _, p := range d.all() {
		e, id := x.Get(p.String()), p.readTopicID()
		if e.State == partitionlist.Lost && !x.copied { // a directory that was made by hand has no id
			id = cmp.Or(id, e.TopicID)
		}
		switch ids := listedIDs[p.topic]; {
		case id == [16]byte{} && e.Exists(), id == e.TopicID && e.Exists(): // as listed
		case !e.Exists() && !e.Unshipped() && (!x.copied || x.found && id == [16]byte{}) && p.isUnfinished():
			e.TopicID = cmp.Or(id, e.TopicID) // it is listed when its log opens
		case e.State == partitionlist.Discarded && id == e.TopicID:
			p.discarded = true
		case x.brokers && !p.isUntouched(): // a broker has loaded the partition, and has checked its id
			e = created(e, id, e.Exists())
		case e.Exists() && e.TopicID != [16]byte{}: // another id, which checkExpected refuses
		case e.Exists():
			e.TopicID = id
		case id == [16]byte{} || !served || slices.Contains(ids, id): // a program may give any ids
			e = created(e, id, false)
		case len(ids) > 0:
			e = created(e, ids[0], false)
		default:
			listedIDs[p.topic] = d.acceptedIDs(p.topic)
			if ids = listedIDs[p.topic]; len(ids) > 0 && !slices.Contains(ids, id) {
				id = ids[0]
			}
			e = created(e, id, false)
		}
		if e.TopicID != [16]byte{} {
			p.topicID.Store(&e.TopicID)
		}
		next[p.String()] = e
	}
	return next
}

// created returns the entry of a new partition, whose name had the entry e.
func created(e partitionlist.Entry, id [16]byte, replaces bool) partitionlist.Entry {
	if replaces || e.Unshipped() {
		return partitionlist.Entry{State: partitionlist.Replaced, TopicID: id}
	}
	return partitionlist.Entry{State: partitionlist.Present, TopicID: id}
}

func (d *Dir) exists(path string) bool {
	_, err := d.opts.FS.Stat(path)
	return err == nil
}

// acceptedIDs returns the ids for a topic that the list does not have: the id of more than half of its
// partitions, or else the ids of all.
func (d *Dir) acceptedIDs(topic string) [][16]byte {
	all := d.all()
	first, _ := slices.BinarySearchFunc(all, topicPartition{topic, 0}, func(p *partition, tp topicPartition) int { return p.compare(tp) })
	counts, total := map[[16]byte]int{}, 0
	for _, p := range all[first:] {
		if p.topic != topic {
			break
		}
		if id := p.readTopicID(); id != [16]byte{} {
			counts[id]++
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

// expectAbsent adds to the Dir the absent partitions among `names` and among the store's logs. It stores
// their entries together with those in `next`.
func (d *Dir) expectAbsent(next map[string]partitionlist.Entry, names []string) error {
	x := &d.remote.expected
	if d.remote.Shipper != nil {
		names = append(names, d.remote.Logs()...)
	}
	leftovers := map[topicPartition]string{}
	for _, l := range d.Leftovers() {
		if l.State == PartitionDeleted {
			leftovers[topicPartition{l.Topic, l.Partition}] = l.Name
		}
	}
	for _, name := range names {
		dir, err := layout.ParseDir(name)
		tp, e := topicPartition{dir.Topic, dir.Partition}, x.Get(name)
		if _, seen := next[name]; seen || err != nil || dir.State != layout.Live {
			continue
		}
		switch {
		case e.State == partitionlist.Deleted, e.State == partitionlist.Discarded, e.State == partitionlist.Gone && !x.copied:
		case leftovers[tp] != "" && d.isLeftoverOf(leftovers[tp], e): // another program has deleted it, or the disk was full
			e.State = partitionlist.Deleted
		case !x.copied:
			e.State = partitionlist.Lost
		case d.addAbsent(tp, e.TopicID):
			e = created(e, e.TopicID, false)
		}
		next[name] = e
	}
	return d.record(slices.Sorted(maps.Keys(next)), func(name string, _ partitionlist.Entry) partitionlist.Entry { return next[name] })
}

// isLeftoverOf reports whether the directory of a deleted partition is the one that the entry describes.
func (d *Dir) isLeftoverOf(name string, e partitionlist.Entry) bool {
	m, _ := checkpoint.ReadPartitionMetadata(d.opts.FS, filepath.Join(d.file(name), layout.PartitionMetadataName)) // no file means no id
	return !e.Exists() || m.TopicID == e.TopicID && (e.State != partitionlist.Replaced || e.TopicID != [16]byte{})
}

// addAbsent registers a partition that has no directory, unless the Dir has one of that name.
func (d *Dir) addAbsent(tp topicPartition, id [16]byte) bool {
	p := d.newPartition(tp)
	p.brokerClosed = d.wasClean
	if id != [16]byte{} {
		p.topicID.Store(&id)
	}
	d.checkpoints.Lock()
	d.checkpoints.applyTo(p)
	d.checkpoints.Unlock()
	if d.add(p, false) != nil {
		return false
	}
	p.put(p.absence())
	return true
}

// record changes the entries of names. Without a store, no deletion waits for a shipment. A full
// disk is no error, because deleting must work then. The next change or Close writes the entries.
func (d *Dir) record(names []string, to func(name string, e partitionlist.Entry) partitionlist.Entry) error {
	x := &d.remote.expected
	err := x.Change(names, func(name string, e partitionlist.Entry) partitionlist.Entry {
		switch e = to(name, e); {
		case x.copied, e.State == partitionlist.Lost, e.State == partitionlist.Gone:
		case e.WasDeleted():
			e.State = partitionlist.Gone
		case !e.Exists():
			e.State = partitionlist.Unlisted
		case e.State == partitionlist.Replaced:
			e.State = partitionlist.Present
		}
		if x.brokers && !x.copied {
			e.TopicID = [16]byte{}
		}
		return e
	})
	if vfs.IsNoSpace(err) {
		return nil
	}
	return err
}

func (d *Dir) recordAs(state partitionlist.State, names []string) error {
	return d.record(names, func(string, partitionlist.Entry) partitionlist.Entry { return partitionlist.Entry{State: state} })
}

// recordCreated lists new partitions. After a crash before it, the next open lists them.
func (d *Dir) recordCreated(parts []*partition, id [16]byte) error {
	opened := slices.DeleteFunc(slices.Clone(parts), func(p *partition) bool { return p.phase.Load() != phaseLive || p.log.Load() == nil })
	return d.record(namesOf(opened), func(name string, e partitionlist.Entry) partitionlist.Entry {
		dir, _ := layout.ParseDir(name)
		p, err := d.partition(topicPartition{dir.Topic, dir.Partition})
		switch {
		case err != nil || p.phase.Load() != phaseLive: // deleted meanwhile
			return e
		case !d.remote.expected.copied && p.isRecreated():
			return partitionlist.Entry{State: partitionlist.Recreated, TopicID: id}
		}
		return created(e, id, false)
	})
}

// recordDeleted records a deletion before its first rename. Call undo for the partitions that are not renamed.
func (d *Dir) recordDeleted(parts []*partition) (undo func(kept []*partition), err error) {
	before, names := map[string]partitionlist.Entry{}, namesOf(parts)
	undo = func(kept []*partition) {
		_ = d.record(namesOf(kept), func(name string, _ partitionlist.Entry) partitionlist.Entry { return before[name] }) // the next open lists them too
	}
	return undo, d.record(names, func(name string, e partitionlist.Entry) partitionlist.Entry {
		before[name], e.State = e, partitionlist.Deleted
		if vacant, _ := refetch.IsVacant(d.opts.FS, d.file(name)); vacant && e.TopicID != [16]byte{} { // an unreadable directory is not absent
			e.State = partitionlist.Discarded
		}
		return e
	})
}

func namesOf(parts []*partition) []string {
	names := make([]string, len(parts))
	for i, p := range parts {
		names[i] = p.String()
	}
	return names
}

// describeAbsent tells the capture which partitions are deleted, except those whose names are in use again.
// A one-time backup also gets the deletions that were shipped long ago, and the lost partitions.
func (s *dirSource) describeAbsent(m *backup.Capture) {
	x := &s.remote.expected
	deleted := slices.Collect(maps.Keys(x.Unshipped()))
	if !s.continuous {
		deleted, m.LeftOut, m.Unrecorded = append(deleted, x.Names(partitionlist.Gone)...), x.Names(partitionlist.Lost), x.brokers
		m.Pruned = x.Pruned()
	}
	m.Deleted = map[string]bool{}
	for _, name := range deleted {
		m.Deleted[name] = true
	}
	for _, name := range m.AllFolders {
		delete(m.Deleted, name)
	}
}

// recordShipped marks the deletions that the store now has. `gone` has the names that the
// shipment has removed, and `shipped` says whether it has a partition's current log.
func (d *Dir) recordShipped(gone map[string]bool, shipped func(*partition) bool) {
	names := slices.Collect(maps.Keys(d.remote.expected.Unshipped()))
	if len(names) == 0 {
		return
	}
	_ = d.record(names, func(name string, e partitionlist.Entry) partitionlist.Entry { // a later shipment repeats this
		dir, _ := layout.ParseDir(name)
		d.mu.RLock()
		p := d.mu.partitions[topicPartition{dir.Topic, dir.Partition}]
		d.mu.RUnlock()
		switch {
		case e.State == partitionlist.Deleted && gone[name]:
			e.State = partitionlist.Gone
		case e.State == partitionlist.Replaced && (gone[name] || p != nil && shipped(p)):
			e.State = partitionlist.Present
		}
		return e
	})
}

func (p *partition) absence() error {
	return fmt.Errorf("its directory %s is %w; put it back, or fetch its copy with %s (add --remote URL unless a server has the store), or delete the topic",
		p.path, errAbsent, scrub.RepairCommand(p.path))
}

// checkExpected returns an error if the partition's directory is not the one that the Dir has recorded.
func (p *partition) checkExpected() error {
	d := p.dir
	e := d.remote.expected.Get(p.String())
	if p.discarded {
		return fmt.Errorf("%w, and its settings are gone; move the directory away, or delete the topic again", errDiscarded)
	}
	if !e.Exists() {
		return nil
	}
	if d.remote.expected.copied {
		if vacant, err := refetch.IsVacant(d.opts.FS, p.path); err != nil {
			return err
		} else if vacant && p.mayHaveRecords(e) {
			return p.absence()
		}
	}
	if e.TopicID == [16]byte{} {
		return nil
	}
	path := filepath.Join(p.path, layout.PartitionMetadataName)
	m, err := checkpoint.ReadPartitionMetadata(d.opts.FS, path)
	if errors.Is(err, fs.ErrNotExist) && d.remote.expected.copied && !d.opts.ReadOnly { // or the next shipment would remove it from the store
		if err := checkpoint.WritePartitionMetadata(d.opts.FS, path, checkpoint.PartitionMetadata{TopicID: e.TopicID}); !vfs.IsNoSpace(err) {
			return err
		}
	}
	if err == nil && !m.TopicID.IsZero() && m.TopicID != e.TopicID {
		return fmt.Errorf("%w: it has the topic id %s, want %s; move it away first, because deleting the topic deletes it too; "+
			"then put back the directory with the wanted id, or delete the topic; "+
			"to keep this directory instead, follow docs/operate/absent-partition.md",
			errOtherTopic, m.TopicID, checkpoint.UUID(e.TopicID))
	}
	return nil
}

// isUnfinished reports whether the directory of an unlisted partition is the empty one that a crash during its
// creation leaves. If the store can be asked, mayHaveRecords decides instead.
func (p *partition) isUnfinished() bool {
	d := p.dir
	if d.remote.Shipper != nil {
		if _, known := d.remote.Copy(p.String()); known {
			return false
		}
	}
	vacant, _ := refetch.IsVacant(d.opts.FS, p.path) // an unreadable directory is not empty
	return vacant && p.highWatermark <= 0
}

// mayHaveRecords is false for a vacant directory that a crash during the partition's creation may have left.
func (p *partition) mayHaveRecords(e partitionlist.Entry) bool {
	d := p.dir
	if !d.exists(p.path) || p.highWatermark > 0 {
		return true
	}
	if d.exists(filepath.Join(p.path, layout.PartitionMetadataName)) || e.Unshipped() {
		return false // the open fetches the segments that the store has
	}
	if d.remote.Shipper == nil {
		return true
	}
	stored, known := d.remote.Copy(p.String())
	return !known || stored != nil && stored.Log != nil && stored.Log.End > 0
}
