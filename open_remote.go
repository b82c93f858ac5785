package seglog

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"time"

	"github.com/seglog/seglog/internal/backup"
	"github.com/seglog/seglog/internal/checkpoint"
	"github.com/seglog/seglog/internal/layout"
	"github.com/seglog/seglog/internal/logfiles"
	"github.com/seglog/seglog/internal/refetch"
	"github.com/seglog/seglog/internal/scrub"
	"github.com/seglog/seglog/internal/tier"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/remote"
)

// This file has the connection of a log to its remote store, and the comparison of the two at an open.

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
		l.tiers.store, l.tiers.cache, l.tiers.interval = k.opts.Store.String(), k.cache, k.opts.Interval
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
		k.logger.Warn("cannot reach the remote store; shipping begins when it answers", "cause", err)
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
		k.logger.Warn("cannot write the last point to the remote store, which has all records", "cause", err)
	}
	return nil
}

// logSource implements backup.Live for one log.
type logSource struct {
	*Log
	link             // zero for a single backup
	shut        bool // Close has closed the log
	fingerprint captureFingerprint
}

func (s *logSource) Capture(full bool) (m backup.Capture, err error) {
	continuous := s.Shipper != nil
	if !continuous {
		if err := s.mayMaintain(); err != nil {
			return m, err
		}
	}
	if continuous && !s.shut {
		if err := s.checkAgainstCopy(); err != nil {
			return m, err
		}
	}
	at, captures, err := captureAll([]*Log{s.Log}, func(int) bool { return s.shut }, nil)
	if err != nil {
		return m, err
	}
	c := &captures[0]
	m.Time = at
	if !full && c.captureFingerprint == s.fingerprint {
		return m, nil
	}
	grown := !full && c.files == s.fingerprint.files
	var meta checkpoint.PartitionMetadata
	if !grown { // the error can be ignored, because the topic id is used only in object names
		meta, _ = checkpoint.ReadPartitionMetadata(s.Log.opts.FS, filepath.Join(s.files.Path, layout.PartitionMetadataName))
	}
	c.overtaken, c.independent = c.overtaken && continuous, !continuous
	folder, err := c.folder(".", meta.TopicID, grown)
	m.Folders, m.Shipped = []backup.FolderCapture{folder}, func() {
		s.fingerprint = c.captureFingerprint
		if continuous {
			c.shipped()
		}
	}
	return m, err
}

// claimStore links a standalone log to Options.Remote. It runs before the open changes any file. list has
// the log's remote segments.
func (l *Log) claimStore(list *tier.List, offloads bool) error {
	if l.owner != nil || l.opts.Remote.Store == nil {
		return nil
	}
	s := &logSource{Log: l, link: newLink(l.opts.Remote, l.opts.FS, l.files.Path, false, l.logger())}
	c := backup.Config{FS: l.opts.FS, Source: l.files.Path, Tier: func(ctx context.Context) { l.keepTiers(ctx, ".") }}
	if offloads {
		c.Needs = list.Origin
	}
	err := s.claim(c, s, func(error) { l.arrivals.announce() })
	s.attach(l)
	l.source = s
	return err
}

// closeStandalone closes a standalone log that ships, and ships its last point.
func (s *logSource) closeStandalone() error {
	s.Stop(ErrClosed)
	err := s.closeOnce(func() error { return nil })
	s.shut = true
	err = errors.Join(err, s.finishShipping(s.hasUnshipped))
	return errors.Join(err, s.files.Unlock())
}

// Ship waits until the remote store has everything that the log held when Ship was called. See [Dir.Ship].
// It returns ErrNotShipped if shipments leave the log out.
func (l *Log) Ship(ctx context.Context) error {
	end := l.end.Load()
	if err := shipNow(ctx, l.shipping.to); err != nil {
		return err
	}
	return l.leftOut(end)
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
	if err := l.tiers.failed.Load(); err != nil {
		stats.TierErr = *err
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
func (o *opening) fetchAbsent() (changed bool, err error) {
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
		o.found, err = o.files.Survey()
		if err != nil {
			return false, err
		}
	}
	names, err := r.Absent(o.found)
	if err != nil {
		return false, cannotFetch(err)
	} else if len(names) > 0 {
		o.logger().Warn("fetched absent files from the remote store", "files", len(names), "first", names[0])
	} else if !r.MarkedLoss {
		return false, nil
	}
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
	if changed, err := o.fetchAbsent(); !changed || err != nil {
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
