// Package rewinds tells the coordinators of a Dir which rewinds they must act on, and keeps each rewind in the
// directory's file until all of them have done so.
package rewinds

import (
	"slices"
	"sync"
	"sync/atomic"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/files/brokermeta"
	"github.com/seglog/seglog/internal/files/deletions"
)

// List has the rewinds of a Dir. It is safe for concurrent use.
type List struct {
	Dir *seglog.Dir
	// Watchers has a func() for each running coordinator, which acts on its pending rewinds.
	Watchers sync.Map

	mu    sync.Mutex // orders the changes of known
	known atomic.Pointer[[]deletions.Rewind]
}

// Load makes the stored rewinds pending.
func (l *List) Load() error {
	return l.change(func(all []deletions.Rewind) []deletions.Rewind { return all })
}

func (l *List) change(edit func([]deletions.Rewind) []deletions.Rewind) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	all, err := deletions.ChangeRewinds(l.Dir.TopicOptions(brokermeta.OffsetsTopic).FS, l.Dir.Path(), edit)
	if err == nil {
		l.known.Store(&all)
	}
	return err
}

// Changed is the function for Dir.OnRewind.
func (l *List) Changed(wait bool) error {
	err := l.Load()
	for _, act := range l.Watchers.Range {
		if wait {
			act.(func())()
		} else {
			go act.(func())()
		}
	}
	return err
}

// Pending returns the rewinds on which a party has not acted yet. It takes no lock. l may be nil.
func (l *List) Pending(party string) (pending []deletions.Rewind) {
	if l == nil {
		return nil
	}
	for _, r := range *l.known.Load() {
		if concerns(r, party) {
			pending = append(pending, r)
		}
	}
	return pending
}

// concerns reports whether r waits for a party. A restore has groups that agree with their logs.
func concerns(r deletions.Rewind, party string) bool {
	return !slices.Contains(r.Done, party) && (r.Log != "" || party == brokermeta.TransactionsTopic)
}

// Done records that the parties have acted on some rewinds, and drops the rewinds that wait for nobody.
func (l *List) Done(some []deletions.Rewind, parties ...string) error {
	present := l.Dir.Partitions()
	return l.change(func(all []deletions.Rewind) (left []deletions.Rewind) {
		for _, r := range all {
			if slices.ContainsFunc(some, r.Is) {
				r.Done = slices.Concat(r.Done, parties)
			}
			if slices.ContainsFunc(present, func(p seglog.PartitionInfo) bool { return waitsFor(r, p) }) {
				left = append(left, r)
			}
		}
		return left
	})
}

// waitsFor reports whether r must stay because of the partition p. Each partition of __consumer_offsets is a
// party, so that one that does not load holds up no other.
func waitsFor(r deletions.Rewind, p seglog.PartitionInfo) bool {
	switch {
	case p.Name == r.Log && !r.Opened:
		return true
	case p.Topic == brokermeta.OffsetsTopic:
		return concerns(r, p.Name)
	}
	return (p.Topic == brokermeta.TransactionsTopic || p.Topic == brokermeta.ShareTopic) && concerns(r, p.Topic)
}
