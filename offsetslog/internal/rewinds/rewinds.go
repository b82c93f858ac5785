// Package rewinds tells the coordinators of a Dir which rewinds they must act on, and keeps each rewind in the
// directory's file until all of them have done so.
package rewinds

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/files/brokermeta"
	"github.com/seglog/seglog/internal/files/deletions"
	"github.com/seglog/seglog/internal/files/layout"
)

// List has the rewinds of a Dir. It is safe for concurrent use.
type List struct {
	Dir *seglog.Dir
	// Watchers has a func() for each running coordinator, which acts on its pending rewinds.
	Watchers sync.Map

	opened int64 // in milliseconds

	mu    sync.Mutex // orders the changes of known
	known atomic.Pointer[[]deletions.Rewind]
}

// New returns the list of a Dir. Call Load next.
func New(dir *seglog.Dir) *List { return &List{Dir: dir, opened: time.Now().UnixMilli()} }

// Load makes the stored rewinds pending.
func (l *List) Load() error {
	return l.change(func(all []deletions.Rewind) []deletions.Rewind { return all })
}

func (l *List) change(edit func([]deletions.Rewind) []deletions.Rewind) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	all, err := deletions.ChangeRewinds(l.Dir.TopicOptions(brokermeta.OffsetsTopic).FS, l.Dir.Path(), edit)
	if err == nil {
		all = slices.DeleteFunc(all, l.isRunning)
		l.known.Store(&all)
	}
	return err
}

// isRunning reports whether r is a truncation that has yet to remove its records. It calls Changed afterwards.
func (l *List) isRunning(r deletions.Rewind) bool {
	name, _ := layout.ParseDir(r.Log)
	return l.Dir.Rewinds(name.Topic, name.Partition).Running(r.ID)
}

// Spares reports whether r leaves alone a position that was stored at the given time, in milliseconds. A Kafka broker
// ignores rewinds, so a group may have moved on under it before the coordinators were opened.
func (l *List) Spares(r deletions.Rewind, stored int64) bool {
	return 0 < r.Time && r.Time < stored && stored < l.opened &&
		brokermeta.HadBroker(l.Dir.TopicOptions(brokermeta.OffsetsTopic).FS, l.Dir.Path())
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
