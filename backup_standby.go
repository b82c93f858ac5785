package seglog

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/seglog/seglog/internal/store/backup"
	"github.com/seglog/seglog/internal/store/standby"
	"github.com/seglog/seglog/internal/vfs"
)

// This file has the calls for a warm standby.

// StandbyOptions are the options of OpenStandby. The zero value is useful.
type StandbyOptions struct {
	// Timeout is how long the writer may be silent before a standby takes over. As the writer, the Dir sends
	// three heartbeats in that time. If the writer has a longer Timeout, that one counts. Default: 6 seconds.
	// Minimum: 300 milliseconds.
	Timeout time.Duration
	// Status, if not nil, is called after each poll of the store. Calls do not overlap.
	Status func(StandbyStatus)
	// BeforeOpen, if not nil, is called before each attempt to become the writer. It may read the directory, and
	// change the options other than Remote and FS. An error ends OpenStandby.
	BeforeOpen func(*DirOptions) error
	// CheckFile, if not nil, is called in the writer when one of the program's own files at the top of the
	// directory has changed or is gone. If it returns an error, the standbys keep the last version.
	CheckFile func(path string) error
	// Logger gets the changes of the role. Default: DirOptions.Logger.
	Logger *slog.Logger
}

// StandbyStatus describes a standby. Its fields are:
//
//   - Current, a time at which the store had nothing that the copy lacks. The standby's lag is the time since
//     then. It is zero until the copy is complete.
//   - Point, the time of the restore point that the copy has.
//   - Silence, how long the writer has shown no sign of life while the store answered.
//   - Err, the reason why the standby would not take over, or nil.
//   - DownloadedBytes, the total that it has read from the store.
type StandbyStatus = standby.Status

// OpenStandby is OpenDir for one of several processes that share a store, each with a directory of its own.
// It returns when this process has become the store's writer. Until then it keeps the directory a copy of the
// store's newest point, which can only be read. opts.Remote must have a Store and Sync.
//
// It takes over when the writer has closed its Dir, or has been silent for StandbyOptions.Timeout. The Dir then
// has every record that was durable. It opens the directory without that wait if the store is empty, or if the
// directory is the last writer's. It does not take over from a writer that OpenDir has opened.
//
// If both the directory and the store are empty, it fails with ErrNoPoint, unless [InitStore] has prepared the store.
//
// A writer whose disk has failed lets a standby take over. Without one it goes on with the partitions that work.
// A standby never follows a store that has lost entries which its copy has; see [Promote].
//
// If another process takes over in turn, DirEvents.ShippingEnded is called within a third of the timeout, and
// nothing becomes durable any more. Close the Dir then, and call OpenStandby again.
//
// OpenStandby waits out outages. It fails if ctx ends, or if the store does not belong to the directory.
func OpenStandby(ctx context.Context, path string, opts DirOptions, standbyOpts StandbyOptions) (*Dir, error) {
	d, err := openStandby(ctx, path, opts, standbyOpts)
	if err != nil {
		return nil, fmt.Errorf("open log directory %s as a standby: %w", path, err)
	}
	return d, nil
}

func openStandby(ctx context.Context, path string, given DirOptions, o StandbyOptions) (d *Dir, err error) {
	opts, err := given.resolve()
	if err != nil {
		return nil, err
	}
	if !opts.Remote.Sync {
		return nil, &OptionError{Field: "Remote.Sync", Value: "false", Want: "true, or a takeover would lose acknowledged records"}
	}
	setDefault(&o.Timeout, 6*time.Second)
	logger := cmp.Or(o.Logger, opts.Logger, slog.New(slog.DiscardHandler)).With("store", opts.Remote.Store.String())
	r := &restoring{opts: RestoreFromOptions{FS: opts.FS, Logger: logger}, store: opts.Remote.Store}
	if err := cmp.Or(inRange("Timeout", o.Timeout, 300*time.Millisecond, time.Hour), r.locate(r.store, path)); err != nil {
		return nil, err
	}
	if o.Status == nil {
		o.Status = func(StandbyStatus) {}
	}
	err = standby.Run(ctx, standby.Config{
		Store: r.store, Restore: &r.Restore, Timeout: o.Timeout, StoreTimeout: opts.Remote.Timeout, Logger: logger, Report: o.Status, CheckLog: r.checkLog,
		Open: func(h *backup.Heartbeat) (err error) {
			opts := given
			if o.BeforeOpen != nil {
				if err := o.BeforeOpen(&opts); err != nil {
					return err
				}
			}
			opts.Remote, opts.FS, opts.heartbeat = given.Remote, given.FS, h
			h.CheckFile = o.CheckFile
			d, err = openDir(path, opts)
			if err == nil {
				d.watchDisk(h)
			}
			return err
		},
	})
	return d, err
}

// watchDisk lets the heartbeats report a failure. It ignores the partitions that a checked copy of the store could
// not open because of their content, which is the same for every standby.
func (d *Dir) watchDisk(h *backup.Heartbeat) {
	inherited := map[*setAside]bool{}
	for _, p := range d.all() {
		if aside := p.setAside.Load(); aside != nil && isDamage(aside.err) && h.Followed != nil {
			inherited[aside] = true
		}
	}
	h.WatchDisk(func() error {
		if d.begin() != nil {
			return nil
		}
		defer d.working.Done()
		if err := vfs.WatchOf(d.opts.FS).Hung(); err != nil { // the test of the disk writes only one file
			return err
		}
		if named, err := d.lock.Named(); err == nil && !named {
			return fmt.Errorf("%w: %s or its lock file was deleted or moved", ErrMoved, d.path)
		}
		for _, p := range d.all() {
			if err := p.diskFailure(); err != nil && !inherited[p.setAside.Load()] {
				return fmt.Errorf("partition %s: %w", p.topicPartition, err)
			}
		}
		return d.remote.source.Top().Failure()
	})
}

// diskFailure returns the reason why the partition's files keep it from acknowledging records, or nil.
func (p *partition) diskFailure() error {
	l, aside := p.log.Load(), p.setAside.Load()
	switch {
	case p.phase.Load() != phaseLive:
		return nil
	case aside != nil && (errors.Is(aside.err, ErrOffline) || errors.Is(aside.err, ErrRemoteUnavailable)):
		return nil
	case aside != nil:
		return aside.err
	case l == nil:
		return nil
	case l.settledNow().failed:
		return ErrFailed
	}
	if err := l.append.fileError.Load(); err != nil {
		return *err
	}
	return l.shipmentRefusal()
}

// PromoteOptions are the options of Promote. The zero value is useful.
type PromoteOptions struct {
	// DryRun only describes the copy.
	DryRun bool
	// DropTiered gives up the tiered segments, which a copy does not have. Without it, a directory with such
	// segments can be opened only with the store that has them.
	DropTiered bool
	// FS is the file system of the directory. Default: the operating system's.
	FS FS
}

// Promotion is the result of Promote. Its fields are:
//
//   - Point, the time of the copy's restore point. It is zero for a copy of version 0.5.0.
//   - Whole, which is false if the standby may have been interrupted between two points. Some partitions may
//     then be older than others.
//   - Partitions, the names of all partitions, and Tiered, those whose older segments are only in the store.
//   - Damaged, an error for each partition that needs a repair.
//   - Repeated, which is true if the directory was promoted before. Nothing is then changed or checked.
type Promotion = standby.Promotion

// Promote makes a log directory of a stopped standby's copy, for when the store is lost or has gone back. It makes
// no request, so it fences no writer, and the copy may lack the writer's last records. Clients are reset as after
// a restore to an earlier time.
//
// The directory can be opened without a store or with an empty one, and after [TakeOver] with its old one,
// unless that has lost an entry before its newest. ErrLocked means that the standby is running.
func Promote(ctx context.Context, path string, opts PromoteOptions) (Promotion, error) {
	if path == "" {
		return Promotion{}, fmt.Errorf("promote: %w", vfs.ErrEmptyPath)
	}
	fsys := cmp.Or(opts.FS, FS(vfs.OS))
	p, err := standby.Promote(ctx, standby.PromoteConfig{
		Restore: &backup.Restore{FS: fsys, Target: path}, DryRun: opts.DryRun, DropTiered: opts.DropTiered,
		OpenLog: func(path string) (end int64, _ error) {
			l, err := open(path, Options{FS: fsys, keepsPolicy: true, ProducerIDExpiration: noTimeLimit})
			if err != nil {
				return 0, err
			}
			return l.writes.End(), l.Close()
		},
	})
	if err != nil {
		return p, fmt.Errorf("promote %s: %w", path, err)
	}
	return p, nil
}

// HeartbeatStatus describes the heartbeats of a Dir that OpenStandby has returned. It is zero for any other Dir.
type HeartbeatStatus struct {
	// Interval is the time between two heartbeats.
	Interval time.Duration
	// Confirmed is true if the store has taken a write within StandbyOptions.Timeout, and has shown no other
	// writer. Otherwise a standby may have taken over, and reads may miss its records.
	Confirmed bool
	// Err is nil, or the reason why Confirmed is false. ErrTakenOver is final.
	Err error
}

// Heartbeat returns the state of the heartbeats. It sends no request to the store.
func (d *Dir) Heartbeat() (status HeartbeatStatus) {
	if h := d.opts.heartbeat; h != nil {
		status.Interval = h.Interval
		status.Confirmed, status.Err = h.Status()
	}
	return status
}

// CloseWithoutTakeover is like Close, but the standbys keep waiting until a directory claims the store in another
// way, such as this one at its next OpenStandby. It returns an error if the store has not recorded that.
func (d *Dir) CloseWithoutTakeover() error {
	h := d.opts.heartbeat
	if h == nil {
		return d.Close() // no standby replaces such a writer
	}
	h.Hold.Store(true)
	err := d.Close()
	if !h.Held.Load() {
		err = errors.Join(err, fmt.Errorf("close log directory %s: the remote store has not recorded the stop, so a standby may take over", d.path))
	}
	return err
}
