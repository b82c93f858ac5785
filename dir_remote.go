package seglog

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"

	"github.com/seglog/seglog/internal/base/waiting"
	"github.com/seglog/seglog/internal/dir/roster"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/files/partitionlist"
	"github.com/seglog/seglog/internal/store/backup"
	"github.com/seglog/seglog/internal/store/shipment"
	"github.com/seglog/seglog/internal/store/tier"
	"github.com/seglog/seglog/internal/store/tiering"
	"github.com/seglog/seglog/internal/vfs"
)

// This file starts and stops the shipping of a Dir, reports its state, and gives package shipment access to it.

// dirShipping is a Dir's state for its remote store.
type dirShipping struct {
	link
	source *shipment.DirSource // nil unless the Dir ships
	needs  tier.Origin         // where the offloaded segments are, if there are any

	ships   bool // the directory ships, or has shipped
	backsUp bool // the read-only Dir is opened for a backup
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
	r.source = d.newSource(backup.Continuous)
	if h := d.opts.heartbeat; h != nil {
		r.source.Top().Check = h.CheckFile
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
		if l := p.log.Load(); l != nil && l.tiers.HasWork() {
			logs = append(logs, l)
		}
	}
	waiting.ForEach(tiering.Parallel, len(logs), func(i int) { logs[i].tiers.Run(ctx, filepath.Base(logs[i].files.Path)) })
}

func (d *Dir) prepareOffload() (overdue bool) {
	for _, l := range d.logs {
		if l.tiers.PrepareOffload() {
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
		d.remote.source.OpenAll()
	}
}

// finishShipping ships the final restore point, after the logs are closed.
func (d *Dir) finishShipping() error {
	if d.remote.Shipper == nil {
		return nil
	}
	d.remote.source.SetClosed()
	err := d.remote.finishShipping(d.hasUnshipped)
	for p := range d.remote.source.LeftOut() {
		if l := p.(shippedPartition).log.Load(); err == nil && l != nil {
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
// Ship does not wait for a partition that cannot be opened or read, or whose truncation has failed, nor for those that
// are held back because they may depend on it. RemoteStats.Err names such partitions, and Log.Ship fails for them.
func (d *Dir) Ship(ctx context.Context) error {
	if d.remote.source != nil {
		d.remote.source.Top().Expire()
	}
	return shipNow(ctx, d.remote.Shipper)
}

// RemoteOptions returns DirOptions.Remote, with its defaults filled in if it has a store.
func (d dirHooks) RemoteOptions() RemoteOptions { return d.opts.Remote }

// RemoteStats returns the current state of shipping and tiering. It sends no request to the store, and
// does not wait for requests in progress.
func (d *Dir) RemoteStats() RemoteStats {
	r := &d.remote
	if r.opts.Store == nil {
		return RemoteStats{}
	}
	stats := remoteStats(r.opts.Store.String(), r.Shipper, r.cache, d.hasUnshipped())
	if r.source != nil {
		if skipped := r.source.Skipped(); skipped != nil {
			stats.Err = errors.Join(stats.Err, skipped)
		}
	}
	for _, p := range d.all() {
		l := p.log.Load()
		if l == nil {
			continue
		}
		if err := l.tiers.Failure(); err != nil && stats.TierErr == nil {
			stats.TierErr = fmt.Errorf("partition %s: %w", p.topicPartition, err)
		}
		if err := l.recentRemoteDamage(); err != nil && stats.Damage == nil {
			stats.Damage = fmt.Errorf("partition %s: %w", p.topicPartition, err)
		}
	}
	return stats
}

func (d *Dir) newSource(mode backup.Mode) *shipment.DirSource {
	return shipment.NewDirSource(shippedDir{d}, shipment.DirConfig{
		FS: d.opts.FS, Path: d.path, Mode: mode, Sync: d.opts.Remote.Sync, Lock: d.lock, Threads: d.opts.RecoveryThreads, Logger: d.logger(),
	})
}

// shippedDir implements shipment.Dir.
type shippedDir struct{ *Dir }

func (d shippedDir) Changes() int64 { return d.Hooks().Revision() + d.phaseChanges.Load() }

func (d shippedDir) Partitions() []shipment.Partition {
	all := d.all()
	parts := make([]shipment.Partition, len(all))
	for i, p := range all {
		parts[i] = shippedPartition{p}
	}
	return parts
}

func (d shippedDir) OpenEach(parts []shipment.Partition, open func(shipment.Partition) error) error {
	if h := d.opts.heartbeat; h != nil && h.Followed != nil { // no log needs recovery, but each fsyncs a new epoch
		own := make([]*partition, len(parts))
		for i, p := range parts {
			own[i] = p.(shippedPartition).partition
		}
		return errors.Join(d.forEach(own, func(p *partition) error { return open(shippedPartition{p}) })...)
	}
	errs := make([]error, len(parts))
	waiting.ForEach(d.opts.RecoveryThreads, len(parts), func(i int) { errs[i] = open(parts[i]) })
	return errors.Join(errs...)
}

func (d shippedDir) DescribeAbsent(m *backup.Capture, continuous bool) {
	d.roster.DescribeAbsent(m, continuous)
}

func (d shippedDir) RecordShipped(removed map[string]bool, shipped func(shipment.Partition) bool) {
	d.roster.RecordShipped(removed, func(name roster.Name) bool {
		d.mu.RLock() // Dir.partition would refuse after Close, which ships once more
		p := d.mu.partitions[topicPartition{name.Topic, name.N}]
		d.mu.RUnlock()
		return p != nil && shipped(shippedPartition{p})
	})
}

// shippedPartition implements shipment.Partition.
type shippedPartition struct{ *partition }

func (p shippedPartition) Name() (string, int32) { return p.topic, p.topicPartition.partition }
func (p shippedPartition) Folder() string        { return filepath.Base(p.path) }
func (p shippedPartition) TopicID() [16]byte     { return p.readTopicID() }
func (p shippedPartition) Phase() shipment.Phase { return p.phase.Load() }
func (p shippedPartition) TryOpen()              { p.openForMaintenance() }

func (p shippedPartition) Log() shipment.Log {
	if l := p.log.Load(); l != nil {
		return shippedLog{l}
	}
	return nil
}

func (p shippedPartition) SetAside() error {
	if aside := p.setAside.Load(); aside != nil {
		return aside.err
	}
	return nil
}

func (p shippedPartition) Open() error {
	if _, err := p.open(); !errors.Is(err, ErrNoPartition) {
		return err
	}
	return nil
}

// Refuse reopens the log, which fetches what it lacks, or is refused too. A coordinator has the content of its
// partitions in memory, so those wait for a restart.
func (p shippedPartition) Refuse(refused shipment.Log, r *backup.RefusedError) {
	l := refused.(shippedLog).Log
	cause := l.noteRefusal(r)
	if p.dir.begin() != nil {
		return
	}
	go func() { // the holder of p.mu may be waiting for this shipment
		defer p.dir.working.Done()
		p.mu.Lock()
		defer p.mu.Unlock()
		if p.gone || p.online != nil || p.log.Load() != l {
			return
		}
		l.life.offline.Store(true)
		_ = l.close() // the next open treats a failed close as a crash
		if p.hasCoordinator() || r.Damage != nil {
			p.put(cause)
		} else {
			_, _ = p.openLocked(p.dir.TopicOptions(p.topic)) // it reports its error
		}
	}()
}
