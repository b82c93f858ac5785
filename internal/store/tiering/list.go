package tiering

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"

	"github.com/seglog/seglog/internal/engine/condition"
	"github.com/seglog/seglog/internal/engine/reading"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/store/shipment"
	"github.com/seglog/seglog/internal/store/tier"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/segment"
)

// reconcileRemote drops a list that the settings or the store have made obsolete, and writes one that an error has kept
// from following the log start.
func (t *Tierer) reconcileRemote(origin tier.Origin) error {
	obsolete := func(v *reading.View) bool {
		return v.Remote != nil && (t.Log.Settings().DropsRemote || (v.Remote.History != origin.History && !v.Offloads()))
	}
	if !obsolete(t.Log.View()) && t.failed.Load() == nil {
		return nil
	}
	return t.Log.Maintaining(func(v *reading.View) error {
		if !obsolete(v) {
			return t.Log.FailIfUnknown(t.Log.Files().Removal().UpdateTiers(v.Remote, v.Offloads()))
		}
		if held, err := t.Log.HoldsOffloaded(); held || err != nil {
			return err
		}
		if err := t.Log.RemoveOffloaded(); err != nil {
			return err
		}
		if v.Offloads() {
			if err := t.Log.DeleteBelow(v.LocalStart()); err != nil {
				return err
			}
		}
		if err := t.Log.SaveRemote(nil); err != nil {
			return err
		}
		t.Log.Logger().Info("dropped the remote segments", "segments", v.Remote.Len(), "start", t.Log.View().Start)
		_ = tier.RemoveSpare(t.Log.FS(), t.Log.Files().Path) // a file that stays is never read
		return nil
	})
}

// rebuildIndexes uploads the indexes and the manifests that the store has lost, or that a read has found
// damaged.
func (t *Tierer) rebuildIndexes(ctx context.Context) error {
	cache, list := t.Log.Cache(), t.Log.View().Remote
	for _, s := range cache.BadIndexes(list) {
		// Only a local segment has a snapshot at its base offset, and the log needs no other.
		producers, _ := vfs.ReadFile(t.Log.FS(), filepath.Join(t.Log.Files().Path, layout.SnapshotName(s.Next)), shipment.MaxSmallFile)
		rebuilt, indexes, manifest, err := cache.Rebuild(ctx, list, s, producers, t.Log.Epochs())
		if errors.Is(err, segment.ErrCorrupt) { // the records are damaged too, which their readers report
			cache.ForgetBadIndexes(s.Key)
			continue
		}
		if err == nil {
			err = t.Log.Shipper().ReplaceIndexes(ctx, rebuilt, indexes, manifest)
		}
		if err == nil {
			err = t.Log.Maintaining(func(v *reading.View) error {
				if !v.Remote.Has(s) || *rebuilt == *s {
					return nil
				}
				return t.Log.SaveRemote(v.Remote.Replace(s, rebuilt))
			})
		}
		if err != nil {
			return fmt.Errorf("rebuild %s: %w", s.Key+tier.IndexesSuffix, err)
		}
		cache.ForgetBadIndexes(s.Key)
		t.Log.Shipper().Request()
		condition.Notice.Warn(t.Log.Logger(), "rebuilt the lost indexes of a tiered segment", "object", s.Key+tier.IndexesSuffix)
	}
	return nil
}

// keepSpare reserves the disk space for the next list. If that fails, a later round tries again.
func (t *Tierer) keepSpare() {
	_ = t.Log.Maintaining(func(*reading.View) error { return tier.KeepSpare(t.Log.FS(), t.Log.Files().Path) })
}
