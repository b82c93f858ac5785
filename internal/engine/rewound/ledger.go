package rewound

import (
	"errors"
	"maps"
	"path/filepath"
	"slices"
	"sync"

	"github.com/seglog/seglog/internal/files/brokermeta"
	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/vfs"
)

// Ledger has the rewinds and the epoch floor of a log directory. It is safe for concurrent use, and each change is
// durable.
type Ledger struct {
	FS  vfs.FS
	Dir string
	// Exclusive says that the caller has the directory to itself. Otherwise other processes may have other logs of
	// it open, and each change takes the directory's checkpoint lock.
	Exclusive bool
	// InUse reports whether a rewind must not be merged, because its truncation is running or a coordinator has begun
	// to act on it. Without InUse, an exclusive ledger merges nothing. Beside any other, no coordinator can run.
	InUse func(Rewind) bool
}

var changing sync.Mutex // a repair changes the files while their Dir is open

// locked calls f while nobody else can change the ledger.
func (l Ledger) locked(f func() error) (err error) {
	if !l.Exclusive {
		lock, failed := checkpoint.Lock(l.FS, l.Dir)
		if failed != nil {
			return failed
		}
		defer func() { err = errors.Join(err, lock.Close()) }()
	}
	changing.Lock()
	defer changing.Unlock()
	return f()
}

// change replaces the rewinds with the result of edit, and returns that.
func (l Ledger) change(edit func([]Rewind) []Rewind) (all []Rewind, _ error) {
	err := l.locked(func() (err error) {
		all, err = update(l.FS, l.Dir, edit)
		return err
	})
	return all, err
}

// Pending returns the stored rewinds. Rewind.Concerns says who has yet to act on one.
func (l Ledger) Pending() ([]Rewind, error) {
	changing.Lock() // a file that is being replaced may not be durable yet
	defer changing.Unlock()
	return read(l.FS, l.Dir)
}

// Record adds truncations, or losses that a log has kept in its own directory. It skips those that the ledger has.
func (l Ledger) Record(added ...Rewind) error {
	_, err := l.change(func(all []Rewind) []Rewind {
		for _, r := range added {
			if !slices.ContainsFunc(all, r.Is) {
				all = append(all, r)
			}
		}
		return l.merged(all)
	})
	return err
}

// RecordRestore records that every log of the directory may lack acknowledged records.
func (l Ledger) RecordRestore() error {
	_, err := l.change(func(all []Rewind) []Rewind {
		return append(slices.DeleteFunc(all, Rewind{}.Is), Rewind{})
	})
	return err
}

// Copy is a restored log. Truncations is its count, or Never if its records may be of a later time than that.
type Copy struct{ End, Truncations int64 }

// FitTruncations adapts the truncations to the restored logs, which may be older. A group then goes back to the end of a
// log that is shorter, and no further than that if the log has not had the truncation. A damaged file is left for the
// open to report.
func (l Ledger) FitTruncations(copies map[string]Copy) error {
	_, err := l.change(func(all []Rewind) []Rewind {
		for i, r := range all {
			if c, known := copies[r.Log]; known && r.Truncated && (c.End < r.End || c.Truncations < r.Truncation) {
				all[i].End = c.End
			}
		}
		return all
	})
	if errors.Is(err, ErrDamaged) {
		return nil
	}
	return err
}

// Closed is a log that has no writer. FS is the file system through which it is read.
type Closed struct {
	FS  vfs.FS
	End int64
}

// Completed returns the content of the ledger's file with the rewinds added that closed logs still keep for it. It
// changes no file. The result is nil if there is nothing to add, or if the ledger is damaged, which an open reports.
func (l Ledger) Completed(logs map[string]Closed) ([]byte, error) {
	all, err := l.Pending()
	if errors.Is(err, ErrDamaged) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	stored := len(all)
	for _, name := range slices.Sorted(maps.Keys(logs)) {
		kept, err := read(logs[name].FS, filepath.Join(l.Dir, name))
		if errors.Is(err, ErrDamaged) {
			kept = []Rewind{New(logs[name].End)}
		} else if err != nil {
			return nil, err
		}
		for _, r := range kept {
			if !r.AwaitsDirectory() {
				continue
			}
			r.Log = name
			if !slices.ContainsFunc(all, r.Is) {
				all = append(all, r)
			}
		}
	}
	if len(all) == stored {
		return nil, nil
	}
	return encode(all), nil
}

// ReplaceDamaged keeps a damaged file under the name `saved`, and records a restore in its place: any log may have had a
// rewind. The caller has the directory to itself.
func (l Ledger) ReplaceDamaged(saved string) error {
	return l.locked(func() error {
		if _, err := read(l.FS, l.Dir); !errors.Is(err, ErrDamaged) {
			return err
		}
		data, err := vfs.ReadFile(l.FS, pathIn(l.Dir), maxFile)
		if err != nil {
			return err
		}
		if err := vfs.WriteFileAtomic(l.FS, saved, data); err != nil {
			return err
		}
		return write(l.FS, l.Dir, []Rewind{{}})
	})
}

// Opened records that a log was opened, and returns the rewinds that it had since its last open. It also returns
// them if it cannot write. Without coordinators, nobody else waits for them.
func (l Ledger) Opened(log string, hasCoordinators func() bool) (fresh []Rewind, _ error) {
	_, err := l.change(func(all []Rewind) []Rewind {
		for i, r := range all {
			if r.Log == log && !r.Opened {
				fresh = append(fresh, r)
				all[i].Opened = true
			}
		}
		if len(fresh) > 0 && !hasCoordinators() {
			return slices.DeleteFunc(all, func(r Rewind) bool { return r.Opened })
		}
		return all
	})
	return fresh, err
}

// Partition is a partition that the directory has.
type Partition struct{ Topic, Name string }

// Done records that the parties have acted on some rewinds. It drops the rewinds that wait for none of the present
// partitions, and returns the others.
func (l Ledger) Done(some []Rewind, parties []string, present []Partition) ([]Rewind, error) {
	return l.change(func(all []Rewind) (left []Rewind) {
		for _, r := range all {
			if slices.ContainsFunc(some, r.Is) {
				r.Done = slices.Concat(r.Done, parties)
			}
			if slices.ContainsFunc(present, r.waitsFor) {
				left = append(left, r)
			}
		}
		return l.merged(left)
	})
}

// Concerns reports whether r waits for a party. A restore has groups that agree with their logs.
func (r Rewind) Concerns(party string) bool {
	return !slices.Contains(r.Done, party) && (r.Log != "" || party == brokermeta.TransactionsTopic)
}

// waitsFor reports whether r must stay because of the partition p. Each partition of __consumer_offsets is a
// party, so that one that does not load holds up no other.
func (r Rewind) waitsFor(p Partition) bool {
	switch {
	case p.Name == r.Log && !r.Opened:
		return true
	case p.Topic == brokermeta.OffsetsTopic:
		return r.Concerns(p.Name)
	}
	return (p.Topic == brokermeta.TransactionsTopic || p.Topic == brokermeta.ShareTopic) && r.Concerns(p.Topic)
}
