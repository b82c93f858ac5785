package seglog

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"time"

	"github.com/seglog/seglog/internal/engine/condition"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/store/backup"
	"github.com/seglog/seglog/internal/store/shipment"
	"github.com/seglog/seglog/internal/store/tier"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/remote"
)

// This file has the connection of a log to its remote store.

// link is what a Dir or a standalone Log has of its remote store. The zero value means no store.
type link struct {
	*backup.Shipper // nil unless the owner ships
	opts            RemoteOptions
	cache           *tier.Cache
	logger          *slog.Logger
}

// newLink makes no request. dir is the owner's directory, which the owner has locked unless it is read-only.
func newLink(o RemoteOptions, fsys vfs.FS, dir string, readOnly bool, logger *slog.Logger) link {
	if o.Store == nil {
		return link{}
	}
	c := tier.CacheConfig{Store: backup.NewReader(o.Store, o.Timeout), FS: fsys, Bytes: o.CacheBytes, Timeout: o.Timeout}
	if !readOnly {
		c.Dir = filepath.Join(dir, layout.RemoteCacheName)
	}
	return link{opts: o, cache: tier.NewCache(c), logger: logger.With("store", o.Store.String())}
}

// attach lets a log that is not open yet use the store.
func (k *link) attach(l *Log) {
	if k.opts.Store != nil {
		l.shipping.to, l.shipping.sync, l.shipping.timeout = k.Shipper, k.opts.Sync, k.opts.Timeout
		l.tiers.store, l.tiers.cache, l.tiers.Interval = k.opts.Store.String(), k.cache, k.opts.Interval
		l.tiers.opened = time.Now()
	}
}

// claim registers the owner as the writer of the store. c describes the owner. The function `stopped` is
// called if another writer takes the store over.
func (k *link) claim(c backup.Config, live backup.Live, stopped func(error)) error {
	o := k.opts
	if !o.ships() {
		return nil
	}
	if err := refuseStoreInside(c.FS, c.Source, o.Store, "Remote.Store"); err != nil {
		return err
	}
	c.Store, c.Window, c.Timeout, c.Progress, c.Logger = o.Store, o.Window, o.Timeout, o.Progress, k.logger
	c.Urgent = o.Sync
	c.MinInterval = o.MinInterval
	c.WindowOmitted = o.windowOmitted
	c.LostIndexes = k.cache.NoteBadIndexes
	k.Shipper = backup.NewShipper(c, live, o.Interval)
	k.Stopped = stopped
	ctx, optional := context.Background(), !o.Sync && backup.HasShipped(c.FS, c.Source)
	if optional {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, min(claimWait, o.Timeout))
		defer cancel()
	}
	err := k.Claim(ctx)
	if err != nil && optional && !errors.Is(err, ErrInvalidBackup) && !errors.Is(err, ErrTakenOver) && !errors.Is(err, remote.ErrRefused) {
		condition.Covered.Warn(k.logger, "cannot claim the remote store yet; shipping begins once that succeeds", "cause", err)
	} else if err != nil {
		return fmt.Errorf("remote store %s: %w", o.Store, err)
	}
	return nil
}

// startShipping starts the background uploads. With RemoteOptions.Sync it first uploads everything.
func (k *link) startShipping() (err error) {
	if k.Shipper == nil {
		return nil
	}
	if k.opts.Sync {
		if err = k.ShipNow(context.Background()); err != nil {
			err = fmt.Errorf("remote store %s: %w", k.opts.Store, err)
		}
	}
	k.Start()
	return err
}

// finishShipping ships the final restore point, after the logs are closed. It returns an error only if
// the shipment fails and the function `unshipped` says that the store lacks some records.
func (k *link) finishShipping(unshipped func() bool) error {
	err := k.Finish()
	if err != nil && unshipped() {
		return fmt.Errorf("%w: remote store %s: %w", ErrNotShipped, k.opts.Store, err)
	} else if err != nil {
		condition.Notice.Warn(k.logger, "cannot write the last point to the remote store, which has all records", "cause", err)
	}
	return nil
}

// standaloneShipping is the connection of a standalone log to its store.
type standaloneShipping struct {
	*Log
	link
	captures *shipment.LogSource
}

// refuseChangeOfCopy keeps a program from writing to a partition that a standby would overwrite.
func refuseChangeOfCopy(dir string, opts Options) error {
	if _, err := layout.ParseDir(filepath.Base(dir)); err != nil || opts.ReadOnly {
		return nil
	}
	if backup.IsCopy(cmp.Or(opts.FS, FS(vfs.OS)), filepath.Join(dir, "..")) {
		return backup.ErrCopy
	}
	return nil
}

// claimStore links a standalone log to Options.Remote. It runs before the open changes any file. list has
// the log's remote segments.
func (l *Log) claimStore(list *tier.List, offloads bool) error {
	if l.owner == nil {
		if err := backup.NoteUnlinked(l.opts.FS, filepath.Dir(l.files.Path)); err != nil {
			return err
		}
	}
	if l.owner != nil || l.opts.Remote.Store == nil {
		return nil
	}
	s := &standaloneShipping{Log: l, link: newLink(l.opts.Remote, l.opts.FS, l.files.Path, false, l.logger())}
	s.captures = shipment.NewLogSource(shippedLog{l}, func(r *backup.RefusedError) { _ = l.fail(l.noteRefusal(r)) })
	c := backup.Config{FS: l.opts.FS, Source: l.files.Path, Tier: func(ctx context.Context) { l.tiers.Run(ctx, ".") }}
	if offloads {
		c.Needs = list.Origin
	}
	err := s.claim(c, s.captures, func(error) { l.arrivals.announce() })
	s.attach(l)
	l.source = s
	return err
}

// closeStandalone closes a standalone log that ships, and ships its last point.
func (s *standaloneShipping) closeStandalone() error {
	s.BeginClose()
	s.Stop(ErrClosed)
	s.CatchUp(s.tiers.PrepareOffload)
	err := s.closeOnce(func() error { return nil })
	s.captures.SetClosed()
	err = errors.Join(err, s.finishShipping(s.hasUnshipped))
	return errors.Join(err, s.files.Unlock())
}

// Ship waits until the remote store has everything that the log held when Ship was called. See [Dir.Ship].
// It returns ErrNotShipped if shipments leave the log out. For a standalone log it returns ErrCorrupt if the store has
// refused the log, and ErrFailed after a failed truncation.
func (l *Log) Ship(ctx context.Context) error {
	if err := shipNow(ctx, l.shipping.to); err != nil {
		return err
	}
	return l.lackingInStore()
}

func shipNow(ctx context.Context, to *backup.Shipper) error {
	err := errNoShipping
	if to != nil {
		err = to.Wait(ctx)
	}
	if err != nil {
		return fmt.Errorf("ship: %w", err)
	}
	return nil
}

// RemoteStats describes the use of a remote store by a Dir or a standalone Log.
type RemoteStats struct {
	// Store is the URL of the store, or "" if there is none.
	Store string
	// Lag is the age of the oldest change that the store may lack. It is 0 if the store has all
	// records and shipping works. Lag is measured from the last shipment, or from the open, so it may
	// be too high by up to RemoteOptions.Interval.
	Lag time.Duration
	// Point is the time of the newest restore point. It is zero until the first shipment after the open.
	Point time.Time
	// Err is the reason why shipping fails or skips a partition. If Err is ErrTakenOver, shipping has
	// stopped permanently. CleanupErr is the reason why the last clean-up of the store failed. TierErr is
	// the reason why a log cannot tier or offload its segments.
	Err, CleanupErr, TierErr error
	// Damage is a lost or damaged object that a read has met in the last 15 minutes, unless its records
	// were deleted since.
	Damage error
	// Gaps are the ranges of offsets that retention removed before they were shipped.
	Gaps []BackupGap
	// Requests, FailedRequests and UploadedBytes are the totals of shipping and tiering since the open.
	Requests, FailedRequests, UploadedBytes int64
	// Reads describes the reads of offloaded segments.
	Reads RemoteReads
}

// RemoteReads has the totals since the open. Requests and FailedRequests count requests to the store, and
// Bytes counts what they returned. CacheHits counts the ranges that readers found in the cache.
// CachedBytes is the current size of the cache.
type RemoteReads = tier.Stats

// BackupGap describes offsets that are missing from every restore point in a store. Log is the name of
// the log's directory, and [From, To) is the missing range. Time is the time of the first restore point
// after the loss.
type BackupGap = backup.Gap

// RemoteStats is like [Dir.RemoteStats]. For a log in a Dir, Lag, TierErr and Damage are the log's own,
// and the other fields describe the Dir.
func (l *Log) RemoteStats() RemoteStats {
	stats := remoteStats(l.tiers.store, l.shipping.to, l.tiers.cache, l.hasUnshipped())
	if err := l.tiers.Failure(); err != nil {
		stats.TierErr = err
	}
	stats.Damage = l.recentRemoteDamage()
	return stats
}

func remoteStats(store string, to *backup.Shipper, cache *tier.Cache, unshipped bool) RemoteStats {
	if to == nil {
		return RemoteStats{Store: store, Reads: cache.Stats()}
	}
	s := to.Status()
	stats := RemoteStats{
		Store: store, Point: s.Point, Err: s.Err, CleanupErr: s.TidyErr, Gaps: s.Gaps,
		Requests: s.Requests, FailedRequests: s.Failures, UploadedBytes: s.Uploaded, Reads: cache.Stats(),
	}
	if unshipped || s.Err != nil || s.Point.IsZero() {
		stats.Lag = time.Since(s.Current)
	}
	return stats
}
