package seglog

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"

	"github.com/seglog/seglog/internal/base/waiting"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/files/partitionlist"
	"github.com/seglog/seglog/internal/store/backup"
	"github.com/seglog/seglog/internal/store/tier"
	"github.com/seglog/seglog/internal/vfs"
)

// This file starts and stops the shipping of a Dir, and reports its state.

// dirShipping is a Dir's state for its remote store.
type dirShipping struct {
	link
	source *dirSource  // nil unless the Dir ships
	needs  tier.Origin // where the offloaded segments are, if there are any

	expected expectations
	ships    bool // the directory ships, or has shipped
	backsUp  bool // the read-only Dir is opened for a backup
}

// linkStore refuses a directory with offloaded segments unless it has a store, and registers the directory
// as the writer of that store. It runs before the Dir creates any file, so that a new directory stays
// empty if the claim is refused.
func (d *Dir) linkStore() error {
	if err := d.findOffloaded(); err != nil {
		return err
	}
	r := &d.remote
	r.link = newLink(d.opts.Remote, d.opts.FS, d.path, d.opts.ReadOnly, d.logger())
	r.ships = r.opts.ships() && !d.opts.ReadOnly || backup.HasShipped(d.opts.FS, d.path)
	if !r.opts.ships() && d.opts.ReadOnly {
		return nil
	} else if !r.opts.ships() {
		return backup.NoteUnlinked(d.opts.FS, d.path)
	}
	if err := d.checkBeforeClaim(); err != nil {
		return err
	}
	r.source = newDirSource(d, backup.Continuous)
	if h := d.opts.heartbeat; h != nil {
		r.source.top.Check = h.CheckFile
	}
	c := backup.Config{FS: d.opts.FS, Source: d.path, Directory: true, Sync: r.opts.Sync, Needs: r.needs, Tier: d.keepTiers, Heartbeat: d.opts.heartbeat}
	err := r.claim(c, r.source, func(cause error) {
		for _, p := range d.all() {
			if l := p.log.Load(); l != nil {
				l.arrivals.announce() // wake the callers that wait for the store
			}
		}
		if f := d.opts.Events.ShippingEnded; f != nil {
			f(cause)
		}
	})
	if err != nil {
		return err
	}
	return r.NoteSync()
}

// checkBeforeClaim keeps a directory that cannot be served from becoming the writer, and from shipping its damage.
func (d *Dir) checkBeforeClaim() error {
	err := backup.CheckVitalFiles(d.opts.FS, d.path)
	if errors.Is(err, ErrCorrupt) && backup.HasShipped(d.opts.FS, d.path) {
		return fmt.Errorf("%w; the store is unchanged, and to go on from there, move that file away and start again", err)
	} else if err != nil {
		return err
	}
	_, err = partitionlist.Read(d.opts.FS, d.path)
	return err
}

// unlessReadsCopy returns the reason to refuse the directory, unless that is a standby's copy and is only read.
func (d *Dir) unlessReadsCopy(refusal error) error {
	if refusal != nil && d.opts.ReadOnly && backup.IsCopy(d.opts.FS, d.path) {
		return nil
	}
	return refusal
}

// findOffloaded looks for a partition with offloaded segments, and notes where they are. It ignores the
// errors of a single partition, which the open of that partition reports.
func (d *Dir) findOffloaded() error {
	entries, err := d.opts.FS.ReadDir(d.path)
	for _, e := range entries {
		if name, err := layout.ParseDir(e.Name()); err != nil || name.State != layout.Live || !vfs.IsDir(d.opts.FS, d.path, e) {
			continue
		}
		if offloaded, _ := tier.HasOffloadedFile(d.opts.FS, d.file(e.Name())); !offloaded {
			continue
		}
		if list, _ := tier.ReadList(d.opts.FS, d.file(e.Name())); list != nil {
			d.remote.needs = list.Origin
			if d.opts.Remote.Store == nil && !d.opts.opensNoLog {
				return &NeedsStoreError{Path: d.file(e.Name()), Store: list.Store}
			}
			return nil
		}
	}
	return err
}

// keepTiers runs one round of tiering in each log. A round mostly waits for the store, so several run at a
// time.
func (d *Dir) keepTiers(ctx context.Context) {
	var logs []*Log
	for _, p := range d.all() {
		if l := p.log.Load(); l != nil && l.hasTiering() {
			logs = append(logs, l)
		}
	}
	waiting.ForEach(parallelTiering, len(logs), func(i int) { logs[i].keepTiers(ctx, filepath.Base(logs[i].files.Path)) })
}

func (d *Dir) prepareOffload() (overdue bool) {
	for _, l := range d.logs {
		if l.prepareOffload() {
			overdue = true
		}
	}
	return overdue
}

// stopShipping stops the background uploads, does their overdue work, and opens the logs that the final shipment needs.
func (d *Dir) stopShipping() {
	if d.remote.Shipper != nil {
		d.remote.Stop(ErrClosed)
		d.remote.CatchUp(d.prepareOffload)
		_, _, _ = d.remote.source.newSelection(true).openAll(d.remote.source.present(), true) // finishShipping reports the same errors
	}
}

// finishShipping ships the final restore point, after the logs are closed.
func (d *Dir) finishShipping() error {
	if d.remote.Shipper == nil {
		return nil
	}
	d.remote.source.closed = true
	err := d.remote.finishShipping(d.hasUnshipped)
	for p := range d.remote.source.reported {
		if l := p.log.Load(); err == nil && l != nil {
			err = l.leftOut(l.writes.End())
		}
	}
	return err
}

// hasUnshipped reports whether any open log has records that the store is not known to have.
func (d *Dir) hasUnshipped() bool {
	for _, p := range d.all() {
		if l := p.log.Load(); l != nil && p.setAside.Load() == nil && l.hasUnshipped() {
			return true
		}
	}
	return false
}

// Ship waits until the remote store has everything that the directory held when Ship was called:
// records, topics, settings and the other files at its top.
// While the store is unreachable, Ship keeps waiting until ctx ends.
// The other possible errors are ErrTakenOver, ErrClosed, and an *OptionError if the Dir does not ship.
//
// Ship does not wait for a partition that cannot be opened or read. RemoteStats.Err names such partitions,
// and Log.Ship fails for them.
func (d *Dir) Ship(ctx context.Context) error {
	if d.remote.source != nil {
		d.remote.source.top.Expire()
	}
	return shipNow(ctx, d.remote.Shipper)
}

// RemoteOptions returns DirOptions.Remote, with its defaults filled in if it has a store.
func (d *Dir) RemoteOptions() RemoteOptions { return d.opts.Remote }

// RemoteStats returns the current state of shipping and tiering. It sends no request to the store, and
// does not wait for requests in progress.
func (d *Dir) RemoteStats() RemoteStats {
	r := &d.remote
	if r.opts.Store == nil {
		return RemoteStats{}
	}
	stats := remoteStats(r.opts.Store.String(), r.Shipper, r.cache, d.hasUnshipped())
	if r.source != nil {
		if skipped := r.source.skipped.Load(); skipped != nil {
			stats.Err = errors.Join(stats.Err, *skipped)
		}
	}
	for _, p := range d.all() {
		l := p.log.Load()
		if l == nil {
			continue
		}
		if err := l.tiers.failed.Load(); err != nil && stats.TierErr == nil {
			stats.TierErr = fmt.Errorf("partition %s: %w", p.topicPartition, *err)
		}
		if err := l.recentRemoteDamage(); err != nil && stats.Damage == nil {
			stats.Damage = fmt.Errorf("partition %s: %w", p.topicPartition, err)
		}
	}
	return stats
}
