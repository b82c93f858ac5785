package backup

import (
	"context"
	"errors"
	"io/fs"
	"path"
	"path/filepath"
	"strings"

	"github.com/seglog/seglog/internal/checkpoint"
	"github.com/seglog/seglog/internal/layout"
	"github.com/seglog/seglog/internal/vfs"
)

// Cut is a log at one moment.
type Cut struct {
	Log
	HighWatermark int64
	Segments      []Source
	State         checkpoint.State
}

// AddLog adds a log as it was at the cut. Its segments must stay in place meanwhile.
// Indexes are left out, because a restore rebuilds them.
func (w *Writer) AddLog(ctx context.Context, c Cut) error {
	for _, s := range c.Segments {
		if err := w.Add(ctx, s); err != nil {
			return err
		}
	}
	for _, name := range []string{layout.SeglogStateName, layout.SeglogStateCopyName} {
		if err := w.AddBytes(ctx, path.Join(c.Path, name), checkpoint.AppendState(nil, c.State)); err != nil {
			return err
		}
	}
	w.next.Logs = append(w.next.Logs, c.Log)
	return w.addFiles(ctx, c.Path, func(f layout.File) bool {
		return f.Kind == layout.Snapshot && f.Base <= c.End || f.Kind == layout.LeaderEpochCheckpoint ||
			f.Kind == layout.PartitionMetadata || f.Name == checkpoint.GapsName
	})
}

// AddDirectory adds what a log directory holds besides its partitions: checkpoints that
// match the cuts, its other files, and a broker's metadata log.
func (w *Writer) AddDirectory(ctx context.Context, cuts []Cut) error {
	lines := map[string][]checkpoint.OffsetEntry{}
	for _, c := range cuts {
		d, err := layout.ParseDir(c.Path)
		if err != nil {
			return err
		}
		for name, offset := range map[string]int64{
			layout.LogStartName: c.Start, layout.HighWatermarkName: c.HighWatermark,
			layout.RecoveryPointName: c.State.RecoveryPoint, layout.CleanerOffsetName: c.State.FirstDirty,
		} {
			lines[name] = append(lines[name], checkpoint.OffsetEntry{Topic: d.Topic, Partition: d.Partition, Offset: offset})
		}
	}
	for name, entries := range lines {
		if err := w.AddBytes(ctx, name, checkpoint.AppendOffsets(nil, entries)); err != nil {
			return err
		}
	}
	wanted := func(f layout.File) bool {
		return lines[f.Name] == nil && f.Kind != layout.CleanShutdown &&
			!strings.HasSuffix(f.Name, layout.LockFileName) && !strings.HasSuffix(f.Name, layout.TempSuffix)
	}
	if err := w.addFiles(ctx, "__cluster_metadata-0", wanted); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return w.addFiles(ctx, ".", wanted)
}

// addFiles adds the wanted files of a directory. The writer replaces these by renaming, so
// each is whole. It removes only those that it can do without.
func (w *Writer) addFiles(ctx context.Context, dir string, wanted func(layout.File) bool) error {
	full := filepath.Join(w.next.Source, dir)
	found, err := vfs.List(w.fs, full)
	if err != nil {
		return err
	}
	for _, e := range found.Entries {
		f, _ := layout.ParseFile(e.Name())
		if e.Type()&^fs.ModeSymlink != 0 || vfs.IsDir(w.fs, full, e) || f.State != layout.Live || !wanted(f) {
			continue
		}
		if err := w.Add(ctx, Source{Path: path.Join(dir, e.Name()), Size: -1}); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}
