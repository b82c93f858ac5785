package seglog

import (
	"context"
	"fmt"
	"log/slog"
	"math"
	"path/filepath"
	"slices"

	"github.com/seglog/seglog/internal/engine/condition"
	"github.com/seglog/seglog/internal/engine/replay"
	"github.com/seglog/seglog/internal/engine/retention"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/files/leaderepoch"
	"github.com/seglog/seglog/internal/files/producerstate"
	"github.com/seglog/seglog/internal/store/backup"
	"github.com/seglog/seglog/internal/store/shipment"
	"github.com/seglog/seglog/internal/store/tier"
	"github.com/seglog/seglog/internal/store/tiering"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/segment"
)

// This file connects a log to package tiering, which decides what is tiered and offloaded.

// Offload does now what a tiered log does in the background: it uploads the sealed segments, records them
// as remote segments, and applies local retention. It skips the segments from the oldest open transaction
// on. While the store is unreachable, Offload keeps waiting until ctx ends.
func (l *Log) Offload(ctx context.Context) error {
	if err := l.offload(ctx); err != nil {
		return fmt.Errorf("offload: %w", err)
	}
	return nil
}

func (l *Log) offload(ctx context.Context) error {
	err := l.mayMaintain()
	if err == nil && l.shipping.to == nil {
		err = errNoShipping
	}
	if err == nil {
		l.tiers.retained.Store(true)
		err = l.rollForLocalRetention(ctx)
	}
	if err == nil {
		_, err = l.flushSealed()
	}
	if err == nil {
		err = l.tiers.CatchUp(ctx)
	}
	return err
}

// maintaining calls the function `do` with the maintain lock held, if the log may change its files.
func (l *Log) maintaining(do func(*view) error) error {
	l.maintain.Lock()
	defer l.maintain.Unlock()
	if err := l.mayMaintain(); err != nil {
		return err
	}
	return do(l.view.Load())
}

// tieredLog implements tiering.Log.
type tieredLog struct{ shippedLog }

func (l tieredLog) FS() vfs.FS                             { return l.opts.FS }
func (l tieredLog) Shipper() *backup.Shipper               { return l.shipping.to }
func (l tieredLog) Cache() *tier.Cache                     { return l.tiers.cache }
func (l tieredLog) Logger() *slog.Logger                   { return l.logger() }
func (l tieredLog) IsErasing() bool                        { return l.tiers.erasures.Load() > 0 }
func (l tieredLog) LastStable() int64                      { return l.lastStable() }
func (l tieredLog) FlushSealed()                           { _, _ = l.flushSealed() }
func (l tieredLog) ReadGroupPositions()                    { l.readGroupPositions() }
func (l tieredLog) NotifyDamaged(err error) error          { return l.notifyDamaged(err) }
func (l tieredLog) Epochs() []leaderepoch.Entry            { return l.epochs.Entries() }
func (l tieredLog) Maintaining(do func(*view) error) error { return l.maintaining(do) }
func (l tieredLog) SaveRemote(list *tier.List) error       { return l.saveRemote(list) }
func (l tieredLog) OffloadBelow(local int64) error         { return l.offloadBelow(local) }
func (l tieredLog) FailIfUnknown(err error) error          { return l.failIfUnknown(err) }

func (l tieredLog) Settings() tiering.Settings {
	o := l.settings()
	return tiering.Settings{Tiered: o.Tiered, Offloads: o.offloadsMore(), DropsRemote: o.dropsRemote(), Pack: o.Pack, Identity: o}
}

func (l tieredLog) IsWritable() bool {
	l.append.Lock()
	defer l.append.Unlock()
	return l.writableLocked() == nil
}

func (l tieredLog) PastLocalRetention(ctx context.Context) ([]retention.Segment, error) {
	return l.pastLocalRetention(ctx)
}

func (l tieredLog) RemoveOffloaded() error {
	_, err := l.removeOffloaded()
	return err
}

func (l tieredLog) DeleteBelow(start int64) error {
	err := l.moveStart(start)
	if err == nil {
		l.holds.Lose(l.logStart())
	}
	return err
}

// HoldsOffloaded reports whether groups or holds need an offloaded record, or may still come to need one. It logs their
// names whenever those change. The caller holds the maintain lock.
func (l tieredLog) HoldsOffloaded() (bool, error) {
	v := l.retentionView()
	if err := l.mayRetain(); err != nil || !v.Offloads() {
		return false, err
	}
	facts := l.bothTiers(v)
	facts.Groups = l.groupHolds()
	names := facts.HoldersBelow(v.LocalStart())
	if len(names) > 0 && !slices.Equal(names, l.tiers.heldBy) {
		condition.Notice.Warn(l.logger(), "tiers are off, but the offloaded records stay until they are consumed", "held_by", names, "local_start", v.LocalStart())
	}
	l.tiers.heldBy = names
	return len(names) > 0 || l.awaitsHolds(), nil
}

// AbortedIn returns the transaction index of a sealed segment.
func (l tieredLog) AbortedIn(s *segment.Segment) (txns []segment.AbortedTxn, err error) {
	err = l.retrying(func() (err error) {
		if !l.set().Has(s) {
			return backup.ErrChanged
		}
		if err := l.acquire(s); err != nil {
			return err
		}
		defer s.Release()
		txns, _, err = replay.ListedIn(nil, s, s.Base(), math.MaxInt64)
		return err
	})
	return txns, err
}

// SnapshotAt returns the producer snapshot at the base offset of a segment.
func (l tieredLog) SnapshotAt(base int64) ([]byte, error) {
	l.append.Lock()
	some := l.producers.any
	l.append.Unlock()
	if !some {
		return producerstate.Append(nil, nil), nil
	}
	if data, err := vfs.ReadFile(l.opts.FS, filepath.Join(l.files.Path, layout.SnapshotName(base)), shipment.MaxSmallFile); err == nil {
		if _, err := producerstate.Parse(data); err == nil {
			return data, nil
		}
	}
	var entries []producerstate.Entry
	err := l.maintaining(func(v *view) error {
		m, err := l.producersAt(v.Set.Slice(), base)
		if err == nil {
			entries = slices.Collect(m.Producers())
		}
		return err
	})
	return producerstate.Append(nil, entries), err
}
