package seglog

import (
	"context"
	"fmt"
	"path/filepath"

	"github.com/seglog/seglog/internal/backup"
	"github.com/seglog/seglog/internal/layout"
	"github.com/seglog/seglog/internal/logfiles"
	"github.com/seglog/seglog/internal/refetch"
	"github.com/seglog/seglog/internal/scrub"
)

// A log is compared with its copy in the store before it is first shipped, so that a shipment never takes an
// absent file for a deleted one.

// copies returns the log's copies, and whether the store has been claimed, so that they are known.
func (l *Log) copies(files *logfiles.Dir) (r *refetch.Log, known bool) {
	r = &refetch.Log{Ctx: context.Background(), Files: files}
	if l.tiers.cache != nil {
		r.Store = l.tiers.cache.Store.(backup.Reader)
	} else if o := l.opts.Remote; o.Store != nil {
		r.Store = backup.NewReader(o.Store, o.Timeout)
	}
	if l.shipping.to == nil {
		return r, false
	}
	folder := "."
	if l.owner != nil {
		folder = filepath.Base(l.files.Path)
	}
	r.Copy, known = l.shipping.to.Copy(folder)
	if l.tiers.replaces {
		r.Copy = nil
	}
	return r, known
}

// fetchAbsent fetches the files that the log has lost, and then lists its segments again. If the directory
// shows a loss and the store cannot be asked, the log does not open.
func (o *opening) fetchAbsent() (fetched bool, err error) {
	r, known := o.copies(o.files)
	o.tiers.unchecked.Store(!known)
	if !known {
		if ask, err := o.mustAskStore(); !ask {
			return false, err
		}
		if err := r.FindCopy(); err != nil {
			return false, cannotFetch(err)
		}
	}
	if vacant, _ := refetch.IsVacant(o.opts.FS, o.files.Path); vacant && o.owner == nil && r.Copy != nil && r.Copy.Log != nil {
		if err := r.Seed(); err != nil { // only seglog.remote is left
			return false, err
		}
		if o.found, err = o.files.Survey(); err != nil {
			return false, err
		}
	}
	names, err := r.Absent(o.found)
	if err != nil {
		return false, cannotFetch(err)
	} else if len(names) == 0 {
		return false, nil
	}
	o.logger().Warn("fetched absent files from the remote store", "files", len(names), "first", names[0])
	o.found, err = o.files.Survey()
	return true, err
}

// fetchTornTail fetches the records that recovery would cut although the store has them, and then plans again.
func (o *opening) fetchTornTail() error {
	plans := o.toRecover.Segments
	if len(plans) == 0 {
		return nil
	}
	last := plans[len(plans)-1]
	r, _ := o.copies(o.files)
	base := o.found.Bases[o.toRecover.First+len(plans)-1]
	return o.fetchTail(r, base, last.Bytes, last.NextOffset)
}

// completeOlderCopy is like fetchTornTail for a partition that was closed cleanly. If the store has more
// records, the directory has been replaced by an older copy of itself.
func (o *opening) completeOlderCopy() error {
	r, known := o.copies(o.files)
	end := o.clean.EndOffset
	if o.tiers.listed && !known {
		o.tiers.closedEnd = &end
	}
	if !o.tiers.listed || !r.CopyIsLonger(end) {
		return nil
	}
	if err := o.refuseOlderCopy(r, end); err != nil {
		return err
	}
	return o.fetchTail(r, o.clean.Segment, o.clean.Size, end)
}

// refuseOlderCopy returns an error for an older copy of a partition that lacks more than the newest records.
func (o *opening) refuseOlderCopy(r *refetch.Log, end int64) error {
	if !o.tiers.listed || !r.CopyIsLonger(end) || !r.CopyHasLaterChanges() {
		return nil
	}
	return fmt.Errorf("%w: it ends at offset %d, and the copy at %d; move the directory away, and then put the newer one back, or fetch the copy with %s",
		errOlderCopy, end, r.Copy.Log.End, scrub.RepairCommand(o.files.Path))
}

// fetchTail fetches what follows `position` in the segment `base`, where the log ends at the offset `end`.
func (o *opening) fetchTail(r *refetch.Log, base, position, end int64) error {
	fetched, err := r.TornTail(base, position, end)
	if err != nil {
		return cannotFetch(err)
	} else if !fetched {
		return o.refuseOlderCopy(r, end)
	}
	o.logger().Warn("fetched absent files from the remote store", "files", 1, "first", layout.LogName(base))
	return o.plan()
}

func cannotFetch(err error) error {
	return fmt.Errorf("files of the log are absent, and cannot be fetched: %w: %w", ErrRemoteUnavailable, err)
}

// mustAskStore reports whether a log that has a copy shows signs of a loss. Without a store it refuses a log
// whose open would make the loss look like a deletion.
func (o *opening) mustAskStore() (bool, error) {
	if !refetch.Suspect(o.files, o.found) {
		return false, nil
	}
	for _, root := range []string{o.files.Path, filepath.Dir(o.files.Path)} {
		switch stores := backup.ShippedTo(o.opts.FS, root); {
		case len(stores) == 0:
		case o.tiers.cache != nil || o.opts.Remote.Store != nil:
			return true, nil
		case refetch.LacksStart(o.files, o.found):
			return false, fmt.Errorf("its first records are absent, and were not deleted; open it with its remote store %s to fetch them, or remove %s to go on without them",
				stores[0], filepath.Join(root, layout.RemoteStateName))
		}
	}
	return false, nil
}

// fetchAfterClaim repeats fetchAbsent for a standalone log, which claims its store after it was planned.
func (o *opening) fetchAfterClaim() error {
	if _, known := o.copies(o.files); !known {
		return nil
	}
	if fetched, err := o.fetchAbsent(); !fetched || err != nil {
		return err
	}
	return o.plan()
}

// checkAgainstCopy returns an error if the log was opened while the store was away, and lacks files that the
// store has. Such a log must not be shipped before it was opened again.
func (l *Log) checkAgainstCopy() error {
	if !l.tiers.unchecked.Load() {
		return nil
	}
	files := logfiles.New(l.opts.FS, l.files.Path, true)
	files.Host = l.files.Host
	found, err := files.Survey()
	if err != nil {
		return err
	}
	r, _ := l.copies(files)
	if end := l.tiers.closedEnd; end != nil && r.CopyIsLonger(*end) {
		return fmt.Errorf("%w: it ended at offset %d when it was opened, and the copy ends at %d; save its newer records, move the directory away, and fetch the copy with %s",
			errOlderCopy, *end, r.Copy.Log.End, scrub.RepairCommand(l.files.Path))
	}
	r.DryRun = true
	names, err := r.Absent(found)
	if len(names) > 0 {
		return fmt.Errorf("it lacks %s, which the remote store has; to fetch it, run %s", names[0], scrub.RepairCommand(l.files.Path))
	}
	l.tiers.unchecked.Store(err != nil)
	return err
}
