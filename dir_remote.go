package seglog

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/seglog/seglog/internal/backup"
	"github.com/seglog/seglog/remote"
)

// dirShipping is a Dir's state for uploads to the remote store. Its fields are nil without a store.
type dirShipping struct {
	*backup.Shipper
	source *dirSource
}

// claimStore registers this directory as the writer of the remote store. It runs before the Dir creates
// any file, so that a new directory stays empty if the claim is refused.
func (d *Dir) claimStore() error {
	o := d.opts.Remote
	if !o.ships() {
		return nil
	}
	if err := refuseStoreInside(d.opts.FS, d.path, o.Store, "Remote.Store"); err != nil {
		return err
	}
	logger := d.logger().With("store", o.Store.String())
	d.remote.source = newDirSource(d, true)
	d.remote.Shipper = backup.NewShipper(backup.Config{
		Store: o.Store, FS: d.opts.FS, Source: d.path, Directory: true, Window: o.Window, Timeout: o.Timeout, Progress: o.Progress, Logger: logger,
	}, d.remote.source, o.Interval)
	d.remote.Stopped = func(cause error) {
		for _, p := range d.all() {
			if l := p.log.Load(); l != nil {
				l.arrivals.announce() // wake the callers that wait for the store
			}
		}
		if f := d.opts.Events.ShippingEnded; f != nil {
			f(cause)
		}
	}
	ctx, optional := context.Background(), !o.Sync && backup.HasShipped(d.opts.FS, d.path)
	if optional {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, min(claimWait, o.Timeout))
		defer cancel()
	}
	err := d.remote.Claim(ctx)
	if err != nil && optional && !errors.Is(err, ErrInvalidBackup) && !errors.Is(err, ErrTakenOver) && !errors.Is(err, remote.ErrRefused) {
		logger.Warn("cannot reach the remote store; shipping begins when it answers", "cause", err)
	} else if err != nil {
		return fmt.Errorf("remote store %s: %w", o.Store, err)
	}
	return nil
}

// startShipping starts the background uploads. With RemoteOptions.Sync it first uploads the whole
// directory.
func (d *Dir) startShipping() error {
	if d.remote.Shipper == nil {
		return nil
	}
	var err error
	if d.opts.Remote.Sync {
		if err = d.remote.ShipNow(context.Background()); err != nil {
			err = fmt.Errorf("remote store %s: %w", d.opts.Remote.Store, err)
		}
	}
	d.remote.Start()
	return err
}

// stopShipping stops the background uploads, and opens the logs that the final shipment needs.
func (d *Dir) stopShipping() {
	if d.remote.Shipper != nil {
		d.remote.Stop(ErrClosed)
		_, _, _, _ = d.remote.source.openAll(d.remote.source.present()) // finishShipping reports the same errors
	}
}

// finishShipping ships the final restore point, after the logs are closed. It returns an error only if
// the shipment fails and the store lacks some records.
func (d *Dir) finishShipping() error {
	if d.remote.Shipper == nil {
		return nil
	}
	d.remote.source.closed = true
	err := d.remote.Finish()
	if err != nil && d.hasUnshipped() {
		return fmt.Errorf("%w: remote store %s: %w", ErrNotShipped, d.opts.Remote.Store, err)
	} else if err != nil {
		d.logger().Warn("cannot write the last point to the remote store, which has all records", "cause", err)
	}
	return nil
}

// hasUnshipped reports whether any open log has records that the store is not known to have.
func (d *Dir) hasUnshipped() bool {
	for _, p := range d.all() {
		if l := p.log.Load(); l != nil && p.setAside.Load() == nil && max(l.shipping.end.Load(), l.logStart()) < l.end.Load() {
			return true
		}
	}
	return false
}

// Ship waits until the remote store has everything that the directory held when Ship was called:
// records, topics and settings. While the store is unreachable, Ship keeps waiting until ctx ends.
// The other possible errors are ErrTakenOver, ErrClosed, and an *OptionError if the Dir has no store.
func (d *Dir) Ship(ctx context.Context) error {
	var err error = &OptionError{Field: "Remote.Store", Value: "nil", Want: "a store"}
	if d.remote.Shipper != nil {
		err = d.remote.Wait(ctx)
	}
	if err != nil {
		return fmt.Errorf("ship: %w", err)
	}
	return nil
}

// RemoteOptions returns DirOptions.Remote, with its defaults filled in if it has a store.
func (d *Dir) RemoteOptions() RemoteOptions { return d.opts.Remote }

// RemoteStats describes the shipping of a Dir.
type RemoteStats struct {
	// Store is the URL of the store, or "" if the Dir has none.
	Store string
	// Lag is the age of the oldest change that the store may lack. It is 0 if the store has all
	// records and shipping works. Lag is measured from the last shipment, or from OpenDir, so it may
	// be too high by up to RemoteOptions.Interval.
	Lag time.Duration
	// Point is the time of the newest restore point. It is zero until the first shipment after OpenDir.
	Point time.Time
	// Err is the reason why shipping fails or skips a partition. If Err is ErrTakenOver, shipping has
	// stopped permanently. CleanupErr is the reason why the last clean-up of the store failed.
	Err, CleanupErr error
	// Gaps are the ranges of offsets that retention removed before they were shipped.
	Gaps []BackupGap
	// Requests, FailedRequests and UploadedBytes are totals since OpenDir.
	Requests, FailedRequests, UploadedBytes int64
}

// BackupGap describes offsets that are missing from every restore point in a store. Log is the name of
// the log's directory, and [From, To) is the missing range. Time is the time of the first restore point
// after the loss.
type BackupGap = backup.Gap

// RemoteStats returns the current state of shipping. It sends no request to the store, and does not
// wait for requests in progress.
func (d *Dir) RemoteStats() RemoteStats {
	if d.remote.Shipper == nil {
		return RemoteStats{}
	}
	unshipped := d.hasUnshipped()
	s := d.remote.Status()
	stats := RemoteStats{
		Store: d.opts.Remote.Store.String(), Point: s.Point, Err: s.Err, CleanupErr: s.TidyErr, Gaps: s.Gaps,
		Requests: s.Requests, FailedRequests: s.Failures, UploadedBytes: s.Uploaded,
	}
	if unshipped || s.Err != nil || s.Point.IsZero() {
		stats.Lag = time.Since(s.Current)
	}
	if skipped := d.remote.source.skipped.Load(); skipped != nil {
		stats.Err = errors.Join(stats.Err, *skipped)
	}
	return stats
}
