package seglog

import (
	"errors"
	"fmt"
	"time"

	"github.com/seglog/seglog/internal/vfs"
)

// deletionCheckInterval is how long a log that is never synced can append to a deleted file.
const deletionCheckInterval = 5 * time.Second

// CheckFiles is for a health check. It returns ErrMoved if someone has deleted or moved the
// directory, or an open partition of it. A log whose active segment was deleted enters the
// failed state, as it would at its next sync. It takes a few system calls for each open log.
func (d *Dir) CheckFiles() error {
	if d.opts.ReadOnly {
		return fmt.Errorf("check files: %w", ErrReadOnly)
	}
	if err := d.begin(); err != nil {
		return fmt.Errorf("check files: %w", err)
	}
	defer d.working.Done()
	var errs []error
	for _, p := range d.all() {
		if l := p.log.Load(); l != nil && !l.closed() {
			err := l.checkExists()
			if err == nil {
				err = l.files.CheckPath()
			}
			if err != nil && !l.closed() { // DeletePartition closes the log, and then renames it
				errs = append(errs, fmt.Errorf("%s: %w", p.topicPartition, err))
			}
		}
	}
	if named, err := vfs.LockNamed(d.lock); err == nil && !named { // one cause for all of them
		return fmt.Errorf("%w: %s or its lock file was deleted or moved", ErrMoved, d.path)
	}
	return errors.Join(errs...)
}

// checkUnsyncedFiles fails the logs that have unsynced records and whose file was deleted, as their
// next sync would. Each log reports its own failure.
func (d *Dir) checkUnsyncedFiles() error {
	for _, p := range d.all() {
		if l := p.log.Load(); l != nil && !l.closed() && l.safeOffset() < l.end.Load() {
			_ = l.checkExists()
		}
	}
	return nil
}
