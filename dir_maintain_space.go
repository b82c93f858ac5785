package seglog

import (
	"errors"
	"fmt"
	"io/fs"
	"time"

	"github.com/seglog/seglog/internal/engine/upkeep"
	"github.com/seglog/seglog/internal/files/brokermeta"
	"github.com/seglog/seglog/internal/files/layout"
)

// This file has a Dir's reserve of disk space.

const (
	// reserveCheckInterval is how often a Dir with a reserve looks at the free space while nobody appends.
	reserveCheckInterval = time.Second
	// leastFreeSpace is the free space below which the disk of a Dir without a reserve counts as full.
	leastFreeSpace = 1 << 20
	// newPartitionBytes is about the space that an empty partition takes.
	newPartitionBytes = 32 << 10
)

// openReserve opens the reserve, unless it is open. An existing reserve is opened before the first write.
// A new one is created later, so that a directory that is refused does not get the file.
func (d *Dir) openReserve(create bool) (err error) {
	if d.reserve != nil || d.opts.ReserveBytes == 0 {
		return nil
	}
	if _, err := d.opts.FS.Stat(d.file(layout.ReserveName)); !create && errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	d.reserve, err = upkeep.OpenReserve(d.opts.FS, d.path, d.opts.ReserveBytes)
	return err
}

// CheckSpace returns an error that matches ErrNoSpace while the disk is full, and nil again when there is
// room. With DirOptions.ReserveBytes, the disk is full for as long as appends are refused. Without a
// reserve, it is full if less than 1 MiB is free.
func (d *Dir) CheckSpace() error {
	if d.begin() != nil { // the reserve belongs to the holder of the lock
		return nil
	}
	defer d.working.Done()
	if d.reserve != nil {
		return d.reserve.Check()
	}
	if free, err := d.opts.FS.FreeSpace(d.path); err == nil && free < leastFreeSpace {
		return fmt.Errorf("%w: %d bytes are free", ErrNoSpace, free)
	}
	return nil
}

// admitBytes refuses an ordinary write if the disk is full. The coordinators' topics may use the reserve.
func (p *partition) admitBytes(n int) error {
	if p.dir.reserve == nil || brokermeta.IsInternal(p.topic) {
		return nil
	}
	return p.dir.reserve.Admit(n)
}

// drawOnReserve handles an append that failed for lack of space, and reports whether to try it once more.
// The second attempt is refused unless the append may use the reserve.
func (p *partition) drawOnReserve(cause error) bool {
	if p.dir.reserve == nil || errors.Is(cause, upkeep.ErrReserved) {
		return false
	}
	p.dir.reserve.Draw()
	return true
}

// relieveDisk empties the cache and removes deleted data without its delay if the disk is full. It keeps
// some space free for the writes that may use the reserve.
func (d *Dir) relieveDisk() error {
	err := d.CheckSpace()
	if !errors.Is(err, ErrNoSpace) {
		return err
	}
	d.remote.cache.Empty()
	d.removeDeleted()
	d.reserve.Release()
	return nil
}
