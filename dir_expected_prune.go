package seglog

import (
	"slices"

	"github.com/seglog/seglog/internal/engine/journal"
	"github.com/seglog/seglog/internal/files/brokermeta"
	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/files/deletions"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/files/partitionlist"
)

// This file drops the lines of deleted partitions from seglog.partitions.

// minPruned is the number of deleted partitions from which it pays to rewrite a short list.
const minPruned = 64

// pruneList drops the deleted partitions to which nothing refers any more, if there are many. After an error they
// stay until the next call.
func (d *Dir) pruneList() {
	x := &d.remote.expected
	gone := x.Names(partitionlist.Gone)
	d.mu.RLock()
	live, doubtful := len(d.mu.partitions), d.mu.doubtful
	d.mu.RUnlock()
	if doubtful || len(gone) < int(x.needed.Load())+minPruned+live/4 {
		return
	}
	// Without its line, a partition that the checkpoints or the journal still have would look lost.
	checkpointed, err := checkpoint.MissingPartitions(d.opts.FS, d.path)
	if err != nil {
		return
	}
	journaled, err := journal.KeptFor(d.opts.FS, d.path)
	if err != nil {
		return
	}
	named := map[string]bool{}
	for _, p := range append(checkpointed, journaled...) {
		named[topicPartition{p.Topic, p.Partition}.String()] = true
	}
	shared, err := d.sharedIDs(gone)
	if err != nil {
		return
	}
	unneeded := slices.DeleteFunc(slices.Clone(gone), func(name string) bool {
		dir, err := layout.ParseDir(name)
		return err != nil || named[name] || shared[x.Get(name).TopicID] || d.has(deletions.Partition{Topic: dir.Topic, N: dir.Partition})
	})
	x.needed.Store(int64(len(gone) - len(unneeded)))
	_ = x.Prune(unneeded) // the next change writes the list
}

// sharedIDs reports for the topic ids of the listed names whether a share group may have a state for them.
// rewindShareGroups needs their lines.
func (d *Dir) sharedIDs(names []string) (map[[16]byte]bool, error) {
	if len(d.LostPartitions(brokermeta.ShareTopic)) > 0 {
		return nil, partitionlist.ErrLost
	}
	shared := map[[16]byte]bool{}
	for _, name := range names {
		shared[d.remote.expected.Get(name).TopicID] = false
	}
	for _, p := range d.all() {
		if p.topic != brokermeta.ShareTopic {
			continue
		}
		l, err := p.open()
		if err != nil {
			return nil, err
		}
		for r, err := range l.Records(d.running, FromStart, &IterOptions{Isolation: ReadLogEnd}) {
			if err != nil {
				return nil, err
			}
			shared[[16]byte{}] = true // share groups know a topic without an id under one that the list lacks
			// Every version of the key contains the id.
			for key := r.Key; len(key) >= 16; key = key[1:] {
				if _, listed := shared[[16]byte(key)]; listed {
					shared[[16]byte(key)] = true
				}
			}
		}
	}
	return shared, nil
}
