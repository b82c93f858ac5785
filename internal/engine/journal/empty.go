package journal

import (
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/vfs"
)

// This file removes the journal's copies of records that their logs may have deleted. A segment loses records
// only once its tag is gone, so it is enough to remove the entries without a tag, which are called obsolete.

const (
	// expiryPeriod is the time between checks for obsolete entries. They stay for two periods at most.
	expiryPeriod = 30 * time.Second
	// overwrittenAfter is the number of switches between the halves after which every earlier entry, also one that
	// was still in memory, has been overwritten. A busy journal thus needs no emptying, which would delay appends.
	overwrittenAfter = 4
)

// expiry tracks the obsolete entries. Journal.mu guards it.
type expiry struct {
	timer    *time.Timer // nil while there are none
	due      bool        // some are from before this period
	recent   bool        // some are from this period
	switches int         // between the halves, in this period
}

// noteObsolete schedules the removal of the entries whose tags were just removed.
func (j *Journal) noteObsolete() {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.expiry.recent = true
	if j.expiry.timer == nil {
		j.nextPeriodLocked()
	}
}

func (j *Journal) nextPeriodLocked() {
	j.expiry = expiry{due: j.expiry.due || j.expiry.recent}
	if j.expiry.due && !j.isClosing() {
		j.expiry.timer = time.AfterFunc(expiryPeriod, j.expire)
	}
}

// expire ends a period. If a failed log still needs the journal, the next period tries again.
func (j *Journal) expire() {
	j.emptying.Lock()
	defer j.emptying.Unlock()
	j.mu.Lock()
	j.expiry.due = j.expiry.due && j.expiry.switches < overwrittenAfter
	due := j.expiry.due
	j.mu.Unlock()
	if due && !j.isClosing() {
		resume := j.suspend()
		j.retire()
		resume()
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	j.nextPeriodLocked()
}

// suspend sets the phase that retire needs. The caller holds j.emptying until it has called resume.
func (j *Journal) suspend() (resume func()) {
	j.mu.Lock()
	defer j.mu.Unlock()
	before := j.phase
	j.phase = retiring
	return func() {
		j.mu.Lock()
		defer j.mu.Unlock()
		j.phase = before
	}
}

// Empty returns once no journal file has bytes that were written before the call. It syncs the logs that use the
// journal, so the caller must hold no sync or append lock. Appends continue meanwhile, and sync their own logs.
func (j *Journal) Empty() error {
	j.emptying.Lock()
	defer j.emptying.Unlock()
	if j.isClosing() {
		return CheckNone(j.fsys, j.file.root)
	}
	defer j.suspend()()
	if needing := j.retire(); len(needing) > 0 {
		return fmt.Errorf("the journal cannot be emptied, because %s cannot be synced and needs it; open that partition again, or delete it", needing[0].dir)
	}
	if err := CheckNone(j.fsys, j.file.root); err != nil {
		return err
	}
	return j.fsys.SyncDir(j.file.root)
}

// CheckNone returns an error if the log directory has a journal file. It is Empty for a caller without a Journal.
func CheckNone(fsys vfs.FS, root string) error {
	if !HasFile(fsys, root) {
		return nil
	}
	return fmt.Errorf("%s %w", filepath.Join(root, layout.JournalDirName), errKept)
}

var errKept = errors.New(`is left from an earlier run, and may have copies of records; stop the directory's writer, and run "logtool replay" on the directory`)

func (j *Journal) isClosing() bool {
	select {
	case <-j.closing:
		return true
	default:
		return false
	}
}
