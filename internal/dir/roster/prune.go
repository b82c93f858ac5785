package roster

import (
	"slices"

	"github.com/seglog/seglog/internal/engine/journal"
	"github.com/seglog/seglog/internal/files/brokermeta"
	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/files/partitionlist"
)

// minPruned is the number of deleted partitions from which it pays to rewrite a short list.
const minPruned = 64

// Prune drops the deleted partitions to which nothing refers any more, if there are many. After an error they
// stay until the next call.
func (r *Roster) Prune() {
	gone := r.list.Names(partitionlist.Gone)
	live, doubtful := r.dir.Count()
	if doubtful || len(gone) < int(r.needed.Load())+minPruned+live/4 {
		return
	}
	// Without its line, a partition that the checkpoints or the journal still have would look lost.
	checkpointed, err := checkpoint.MissingPartitions(r.fsys, r.path)
	if err != nil {
		return
	}
	journaled, err := journal.KeptFor(r.fsys, r.path)
	if err != nil {
		return
	}
	named := map[Name]bool{}
	for _, p := range append(checkpointed, journaled...) {
		named[Name{p.Topic, p.Partition}] = true
	}
	shared, err := r.sharedIDs(gone)
	if err != nil {
		return
	}
	unneeded := slices.DeleteFunc(slices.Clone(gone), func(name string) bool {
		p, isPartition := parse(name)
		return !isPartition || named[p] || shared[r.list.Get(name).TopicID] || r.dir.Has(p)
	})
	r.needed.Store(int64(len(gone) - len(unneeded)))
	_ = r.list.Prune(unneeded) // the next change writes the list
}

// sharedIDs reports for the topic ids of the listed names whether a share group may have a state for them. Their
// lines are needed to rewind the share groups when a partition is created again with the same id.
func (r *Roster) sharedIDs(names []string) (map[[16]byte]bool, error) {
	if len(r.Lost(brokermeta.ShareTopic)) > 0 {
		return nil, partitionlist.ErrLost
	}
	shared := map[[16]byte]bool{}
	for _, name := range names {
		shared[r.list.Get(name).TopicID] = false
	}
	for key, err := range r.dir.ShareKeys() {
		if err != nil {
			return nil, err
		}
		shared[noID] = true // share groups know a topic without an id under one that the list lacks
		// Every version of the key contains the id.
		for ; len(key) >= len(noID); key = key[1:] {
			if _, listed := shared[[16]byte(key)]; listed {
				shared[[16]byte(key)] = true
			}
		}
	}
	return shared, nil
}
