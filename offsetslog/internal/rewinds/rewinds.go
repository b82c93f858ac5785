// Package rewinds tells the coordinators of a Dir which rewinds they must act on, and keeps each rewind in the
// directory's file until all of them have done so.
package rewinds

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/engine/rewound"
	"github.com/seglog/seglog/internal/files/brokermeta"
	"github.com/seglog/seglog/internal/files/layout"
)

// List has the rewinds of a Dir. It is safe for concurrent use.
type List struct {
	Dir *seglog.Dir
	// Watchers has a func() for each running coordinator, which acts on its pending rewinds.
	Watchers sync.Map

	opened int64 // in milliseconds

	mu    sync.Mutex // orders the changes of known
	known atomic.Pointer[[]rewound.Rewind]
}

// New returns the list of a Dir. Call Load next.
func New(dir *seglog.Dir) *List { return &List{Dir: dir, opened: time.Now().UnixMilli()} }

// Load makes the stored rewinds pending.
func (l *List) Load() error { return l.refresh(rewound.Ledger.Pending) }

// refresh makes the rewinds pending that f returns.
func (l *List) refresh(f func(rewound.Ledger) ([]rewound.Rewind, error)) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	all, err := f(rewound.Ledger{FS: l.Dir.TopicOptions(brokermeta.OffsetsTopic).FS, Dir: l.Dir.Path(), Exclusive: true})
	if err == nil {
		all = slices.DeleteFunc(all, l.isRunning)
		l.known.Store(&all)
	}
	return err
}

// isRunning reports whether r is a truncation that has yet to remove its records. It calls Changed afterwards.
func (l *List) isRunning(r rewound.Rewind) bool {
	name, _ := layout.ParseDir(r.Log)
	return l.Dir.Rewinds(name.Topic, name.Partition).Running(r.ID)
}

// Spares reports whether r leaves alone a position that was stored at the given time, in milliseconds. A Kafka broker
// ignores rewinds, so a group may have moved on under it before the coordinators were opened.
func (l *List) Spares(r rewound.Rewind, stored int64) bool {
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
func (l *List) Pending(party string) (pending []rewound.Rewind) {
	if l == nil {
		return nil
	}
	for _, r := range *l.known.Load() {
		if r.Concerns(party) {
			pending = append(pending, r)
		}
	}
	return pending
}

// Done records that the parties have acted on some rewinds, and drops the rewinds that wait for nobody.
func (l *List) Done(some []rewound.Rewind, parties ...string) error {
	var present []rewound.Partition
	for _, p := range l.Dir.Partitions() {
		present = append(present, rewound.Partition{Topic: p.Topic, Name: p.Name})
	}
	return l.refresh(func(ledger rewound.Ledger) ([]rewound.Rewind, error) { return ledger.Done(some, parties, present) })
}
