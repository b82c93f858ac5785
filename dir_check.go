package seglog

import (
	"errors"
	"fmt"
	"time"

	"github.com/seglog/seglog/internal/vfs"
)

// deletionCheckInterval is the time between checks for deleted segment files. It bounds how long a
// log that is never synced can keep appending to a deleted file.
const deletionCheckInterval = 5 * time.Second

// CheckFiles is meant for health checks. It returns ErrMoved if the directory, or the directory of an
// open partition, was deleted or moved. A log whose active segment was deleted enters the failed
// state, as it would at its next sync. CheckFiles makes a few system calls for each open log.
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
	if named, err := vfs.LockNamed(d.lock); err == nil && !named {
		// This one cause explains the errors of all partitions.
		return fmt.Errorf("%w: %s or its lock file was deleted or moved", ErrMoved, d.path)
	}
	return errors.Join(errs...)
}

// checkUnsyncedFiles checks each log that has unsynced records. If the log's active segment was
// deleted, the log enters the failed state, as it would at its next sync. Each log reports its own
// failure.
func (d *Dir) checkUnsyncedFiles() error {
	for _, p := range d.all() {
		if l := p.log.Load(); l != nil && !l.closed() && l.safeOffset() < l.end.Load() {
			_ = l.checkExists()
		}
	}
	return nil
}
