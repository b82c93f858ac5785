package seglog

import (
	"cmp"
	"errors"
	"fmt"
	"iter"
	"maps"
	"slices"

	"github.com/seglog/seglog/internal/dir/roster"
	"github.com/seglog/seglog/internal/engine/condition"
	"github.com/seglog/seglog/internal/engine/logfiles"
	"github.com/seglog/seglog/internal/files/brokermeta"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/store/backup"
)

// This file connects a Dir to its roster, which decides which partitions must exist.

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

// LostPartitions returns the sorted numbers of a topic's partitions that Partitions omits because their directories
// are absent, although nobody has deleted them. They cannot be created again until [Dir.Repair] or
// [Dir.DeletePartition] gives them up. A read-only Dir knows of none.
func (d *Dir) LostPartitions(topic string) (lost []int32) { return d.roster.Lost(topic) }

// PartitionCounts returns the number of partitions of each topic in [Dir.Topics]: its highest partition number plus one.
// That includes the topic's [Dir.LostPartitions], so that [PartitionFor] moves no key while a directory is absent. It
// leaves out one that follows a gap in the numbers, such as a copy named "orders-2024" that was moved away.
func (d *Dir) PartitionCounts() map[string]int32 {
	counts, ids := map[string]int32{}, map[string][16]byte{}
	for _, p := range d.all() {
		counts[p.topic] = p.partition + 1
		ids[p.topic] = cmp.Or(ids[p.topic], p.readTopicID())
	}
	for _, lost := range d.roster.AllLost() {
		id, present := ids[lost.Topic]
		if !present || id != d.roster.Get(lost).TopicID { // it belongs to an earlier topic of this name
			continue
		}
		// An internal topic gets its partitions when they are first used, so it has gaps.
		if count := counts[lost.Topic]; lost.N == count || (lost.N > count && brokermeta.IsInternal(lost.Topic)) {
			counts[lost.Topic] = lost.N + 1
		}
	}
	return counts
}

// loadRoster compares the listed directory with seglog.partitions and with the remote store.
func (d *Dir) loadRoster() error {
	found := roster.Found{Leftovers: map[roster.Name]string{}, Brokers: d.isBrokers(), Ships: d.remote.opts.ships(), Logger: d.logger()}
	if d.remote.Shipper != nil {
		found.Store = d.remote.Shipper
	}
	if o := d.opts.Remote; o.Store != nil {
		reader := backup.NewReader(o.Store, o.Timeout)
		found.Reader = &reader
	}
	for _, l := range d.Leftovers() {
		if l.State == PartitionDeleted {
			found.Leftovers[roster.Name{Topic: l.Topic, N: l.Partition}] = l.Name
		}
	}
	parts := d.all()
	for _, p := range parts {
		listed := p.forRoster()
		listed.TopicID = p.readTopicID()
		found.Partitions = append(found.Partitions, listed)
	}
	if err := d.roster.Load(found); err != nil {
		return err
	}
	for i, judged := range found.Partitions {
		parts[i].discarded = judged.Discarded
		if id := judged.TopicID; id != [16]byte{} {
			parts[i].topicID.Store(&id)
		}
	}
	return nil
}

// dropOffline takes the partitions that a writer would keep offline out of a read-only Dir, and returns the reasons.
func (d *Dir) dropOffline() (map[string]error, error) {
	if err := d.loadRoster(); err != nil {
		return nil, err
	}
	offline := map[string]error{}
	for _, p := range d.all() {
		if err := d.roster.Check(p.forRoster()); roster.IsRefusal(err) {
			offline[p.String()] = err
			d.drop(p)
		}
	}
	return offline, d.roster.RecordLost(slices.Collect(maps.Keys(offline)))
}

// dropEmptied takes the partitions of which nothing can be read out of a read-only Dir, and lists them as lost.
func (d *Dir) dropEmptied() error {
	var names []string
	for _, p := range d.all() {
		if !logfiles.IsEmptied(d.opts.FS, p.path) {
			continue
		}
		if _, err := p.open(); errors.Is(err, logfiles.ErrEmptied) {
			names = append(names, p.String())
			d.drop(p)
		}
	}
	return d.roster.RecordLost(names)
}

// noPartition returns the error for a partition that the Dir does not have.
func (d *Dir) noPartition(tp topicPartition) error {
	if !d.roster.IsLost(tp.name()) {
		return ErrNoPartition
	}
	return fmt.Errorf("%w: %w", ErrNoPartition, logfiles.AbsenceError(d.file(tp.String())))
}

// lostPartition returns one of LostPartitions for a repair. It does not open until relist has added it to the Dir.
func (d *Dir) lostPartition(tp topicPartition) *partition {
	p := d.foundPartition(tp)
	p.unlisted, p.gone = true, true
	return p
}

func (p *partition) relist() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	id := p.dir.roster.Get(p.name()).TopicID
	p.topicID.Store(&id)
	if err := p.dir.add(p, false); err != nil {
		return fmt.Errorf("partition %s: %w", p.topicPartition, ErrOffline) // another repair came first
	}
	p.gone = false
	return nil
}

// HasAllOf reports whether no other log directory or broker can have a partition of the topic.
func (d dirHooks) HasAllOf(topic string) bool {
	if !d.roster.IsBrokers() && !(d.opts.ReadOnly && d.isBrokers()) { // a read-only Dir loads no roster
		return true
	}
	d.mu.RLock()
	defer d.mu.RUnlock()
	t := d.metadata.Topic(topic)
	return t != nil && len(d.metadata.Nodes) <= 1 && len(t.Partitions) == d.mu.perTopic[topic]
}

// Lost returns the lost partitions that a reader of whole topics must not skip: those that PartitionCounts includes, and
// those of topics that have no other partition.
func (d dirHooks) Lost() (lost []layout.Dir) {
	all := slices.DeleteFunc(d.roster.AllLost(), rosterDir(d).Has)
	if len(all) == 0 {
		return nil
	}
	counts := d.PartitionCounts()
	for _, p := range all {
		if count, present := counts[p.Topic]; !present || p.N < count {
			lost = append(lost, layout.Dir{Topic: p.Topic, Partition: p.N})
		}
	}
	return lost
}

// RecordLost lists partitions as lost, with their topic ids, unless the Dir has them. A copy does so for those that its
// source has lost.
func (d dirHooks) RecordLost(partitions map[layout.Dir][16]byte) error {
	for p, id := range partitions {
		if err := d.roster.RecordLostElsewhere(roster.Name{Topic: p.Topic, N: p.Partition}, id); err != nil {
			return err
		}
	}
	return nil
}

// recordCreated lists those of the new partitions that have been opened.
func (d *Dir) recordCreated(parts []*partition, id [16]byte) error {
	opened := slices.DeleteFunc(slices.Clone(parts), func(p *partition) bool { return p.phase.Load() != phaseLive || p.log.Load() == nil })
	return d.roster.RecordCreated(namesOf(opened), id)
}

// recordRemoved records which logs were deleted. A lost partition has no leftover.
func (d *Dir) recordRemoved(parts []*partition, leftovers []PartitionInfo) error {
	renamed := map[roster.Name]string{}
	for _, p := range parts {
		renamed[p.name()] = ""
	}
	for _, l := range leftovers {
		renamed[roster.Name{Topic: l.Topic, N: l.Partition}] = l.Name
	}
	return d.roster.RecordRemoved(renamed)
}

// warnOfDeletedFolders reports the folders of deleted partitions that have come back, until they are moved away.
func (d *Dir) warnOfDeletedFolders() {
	for _, l := range d.Leftovers() {
		if deleted, ok := errors.AsType[*logfiles.DeletedError](l.Err); ok {
			c := condition.Condition{Cause: condition.Logged, Subject: l.Name, Lasts: func() bool { return d.exists(deleted.Path) }}
			c.Raise(d.logger(), "the folder of a deleted partition is back, and is not used", "folder", l.Name, "advice", deleted.Advice())
		}
	}
}

func (tp topicPartition) name() roster.Name { return roster.Name{Topic: tp.topic, N: tp.partition} }

func namesOf(parts []*partition) []roster.Name {
	names := make([]roster.Name, len(parts))
	for i, p := range parts {
		names[i] = p.name()
	}
	return names
}

func (p *partition) forRoster() roster.Partition {
	return roster.Partition{Name: p.name(), HighWatermark: p.checkpointed.CheckpointedHighWatermark(), Discarded: p.discarded}
}

func (p *partition) wasLost() bool { return p.dir.roster.IsLost(p.name()) }

// rosterDir implements roster.Dir.
type rosterDir struct{ *Dir }

func (d rosterDir) Has(name roster.Name) bool {
	_, err := d.partition(topicPartition{name.Topic, name.N})
	return err == nil
}

func (d rosterDir) IsLive(name roster.Name) bool {
	p, err := d.partition(topicPartition{name.Topic, name.N})
	return err == nil && p.phase.Load() == phaseLive
}

func (d rosterDir) Count() (partitions int, doubtful bool) {
	d.mu.RLock()
	defer d.mu.RUnlock()
	return len(d.mu.partitions), d.mu.doubtful
}

func (d rosterDir) AddAbsent(name roster.Name, topicID [16]byte, cause error) bool {
	p := d.foundPartition(topicPartition{name.Topic, name.N})
	if topicID != [16]byte{} {
		p.topicID.Store(&topicID)
	}
	if d.add(p, false) != nil {
		return false
	}
	p.put(cause)
	return true
}

func (d rosterDir) ShareKeys() iter.Seq2[[]byte, error] {
	return func(yield func([]byte, error) bool) {
		for _, p := range d.all() {
			if p.topic != brokermeta.ShareTopic {
				continue
			}
			l, err := p.open()
			if err != nil {
				yield(nil, err)
				return
			}
			for r, err := range l.Records(d.running, FromStart, &IterOptions{Isolation: ReadLogEnd}) {
				if err != nil {
					yield(nil, err)
					return
				}
				if !yield(r.Key, nil) {
					return
				}
			}
		}
	}
}
