package backup

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/seglog/seglog/internal/base/fault"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/vfs"
)

// This file decides whether a store still has everything that a directory has. Comparing the numbers of entries is
// not enough: if a store loses its newest entries, the next writer uses their numbers again.

// Term stands for the history up to the entry Seq, which the writer with that Claim.Owner has added.
type Term struct {
	Owner string `json:"owner,omitempty"`
	Seq   int64  `json:"seq"`
}

// maxTerms is how many of the newest terms a state lists.
const maxTerms = 1000

func (s *State) addTerm(t Term) {
	s.Terms = append(slices.Clip(s.Terms), t) // clones share the slice
	if len(s.Terms) > maxTerms {
		s.TermsFrom = max(s.TermsFrom, s.Terms[0].Seq+1)
		s.Terms = s.Terms[1:]
	}
}

// Includes reports whether s has all changes up to the position p.
func (s *State) Includes(p Position) bool {
	switch {
	case s.History != p.History:
		return false
	case p.Owner == "" || p.Owner == s.Claim.Owner:
		return s.Seq >= p.Seq
	}
	listed := false
	for _, t := range s.Terms {
		if t.Owner == p.Owner && t.Seq >= p.Seq {
			return true
		}
		listed = listed || t.Owner == p.Owner
	}
	if listed || 0 < s.TermsFrom && s.TermsFrom <= p.Seq {
		return false
	}
	// The list does not reach back to p. The present writer must at least have begun after it.
	return s.Seq > p.Seq && (s.Claim.Entry == 0 || s.Claim.Entry > p.Seq)
}

// noteLeftOut sets LeftOut and Acknowledged for a new point. Call it before the point changes any other field.
func (s *State) noteLeftOut(logs []string) {
	var acknowledged []string
	if len(logs) > 0 && !s.Async && !s.Time.IsZero() && !s.Claim.Earlier && !s.Claim.Ahead {
		acknowledged = without(logs, s.Lacking())
	}
	s.LeftOut = logs
	s.Acknowledged = acknowledged
}

// Lacking returns the logs that are left out, and may have acknowledged records that the store lacks.
func (s *State) Lacking() []string { return without(s.LeftOut, s.Acknowledged) }

func without(all, some []string) []string {
	sorted := slices.Sorted(slices.Values(some))
	return slices.DeleteFunc(slices.Clone(all), func(name string) bool {
		_, found := slices.BinarySearch(sorted, name)
		return found
	})
}

// BehindError means that a store lacks changes that a directory has. It matches ErrInvalid.
type BehindError struct {
	Dir, Reason string
	// IsCopy says that the directory is a standby's copy.
	IsCopy bool
}

func (e *BehindError) Unwrap() error { return ErrInvalid }

func (e *BehindError) Error() string {
	keep := "prepare an empty store with logtool init, and serve it with that, the first time not as a standby"
	if e.IsCopy {
		keep = "stop its server and run logtool promote " + fault.ShellWord(e.Dir)
	}
	return fmt.Sprintf("the store lacks what %s has: %s; check the store's URL; to go on from this directory, %s; "+
		"to go on from the store and give the rest up, move the directory away", e.Dir, e.Reason, keep)
}

// CheckPosition returns a *BehindError unless s includes p, the position of r.Target.
func (r *Restore) CheckPosition(s *State, p Position) error {
	switch {
	case p.History == "" || s.Includes(p):
		return nil
	case s.History == "":
		return r.behind("the store is empty")
	case s.History != p.History:
		return r.behind("the store holds another history")
	case s.Seq < p.Seq:
		return r.behind(fmt.Sprintf("it has gone back from entry %d to entry %d", p.Seq, s.Seq))
	}
	return r.behind(fmt.Sprintf("it has lost entry %d, and a writer has gone on without it", p.Seq))
}

func (r *Restore) behind(reason string) error {
	return &BehindError{Dir: r.Target, Reason: reason, IsCopy: IsCopy(r.FS, r.Target)}
}

// CheckTarget returns a *BehindError if making r.Target equal to s would destroy changes that only r.Target has.
func (r *Restore) CheckTarget(s *State) error {
	if used, err := HasOwnFiles(r.FS, r.Target); err != nil || !used {
		return err
	}
	p, err := ReadPosition(r.FS, r.Target)
	if err != nil {
		return err
	} else if p.History != "" {
		return r.CheckPosition(s, p)
	}
	t, err := readTies(r.FS, r.Target)
	if err != nil {
		return err
	}
	for history, tie := range t.Histories {
		switch {
		case tie.follows() && history != s.History:
			return r.CheckPosition(s, Position{History: history})
		case tie.follows():
			return r.checkLengths(s)
		case tie.Restored != nil && history == s.History:
			return r.CheckPosition(s, Position{History: history, Term: Term{Seq: tie.Restored.Head}})
		}
	}
	return nil
}

// checkLengths is for a copy without a position, such as one of seglog 0.5.0. None of its logs may continue past
// the end of the stored log.
func (r *Restore) checkLengths(s *State) error {
	if s.Time.IsZero() {
		return r.behind("the store has no point")
	}
	for dir, folder := range s.Folders {
		if folder.Log == nil {
			continue
		}
		last := layout.LogName(folder.Log.RecoveryPoint)
		next := layout.LogName(folder.Log.End)
		extra, same := r.bytesAfter(dir, last, folder.Files[last])
		if same && extra == 0 && folder.Files[next].Size == 0 {
			extra, same = r.bytesAfter(dir, next, File{})
		}
		if same && extra > 0 {
			return r.behind(fmt.Sprintf("its %s ends at offset %d, and the directory has more", dir, folder.Log.End))
		}
	}
	return nil
}

// bytesAfter returns by how much a local file is longer than the stored one, if it has that one's last extent.
func (r *Restore) bytesAfter(dir, name string, stored File) (extra int64, same bool) {
	f, err := r.FS.OpenFile(filepath.Join(r.Target, dir, name), os.O_RDONLY, 0)
	if err != nil {
		return 0, false
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return 0, false
	}
	if n := len(stored.Extents); n > 0 && !stored.Extents[n-1].Matches(f, stored.Size-stored.Extents[n-1].Size) {
		return 0, false
	}
	return info.Size() - stored.Size, true
}

// follows reports whether t is the tie of a standby's copy; see Follower.Tie and Restore.Detach.
func (t tie) follows() bool { return t.Restored != nil && t.Restored.Head <= 0 }

// promotedHead is the value of restored.Head that Restore.Detach records.
const promotedHead = -1

// IsPromoted reports whether a directory is a promoted copy that has not claimed a store since.
func IsPromoted(fsys vfs.FS, dir string) bool {
	if has(fsys, dir, layout.RestoringName) || len(ShippedTo(fsys, dir)) > 0 {
		return false
	}
	t, _ := readTies(fsys, dir) // Claim reports the error
	for _, tie := range t.Histories {
		if tie.Restored != nil && tie.Restored.Head == promotedHead {
			return true
		}
	}
	return false
}

// ErrCopy refuses a change to a standby's copy.
var ErrCopy = fmt.Errorf("%w: it is a standby's copy, which can only be read; use the writer", fault.ErrNotALog)

// IsCopy reports whether a directory is a standby's copy that has been complete at some time.
func IsCopy(fsys vfs.FS, dir string) bool {
	if !has(fsys, dir, layout.RestoringName) {
		return false
	}
	if p, _ := ReadPosition(fsys, dir); p.History != "" { // the standby reports the errors of both files
		return p.Stage != Filling
	}
	t, _ := readTies(fsys, dir)
	for _, tie := range t.Histories {
		if tie.follows() {
			return true
		}
	}
	return false
}
