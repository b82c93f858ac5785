package seglog

import (
	"cmp"
	"context"
	"errors"
	"iter"
	"log/slog"
	"path/filepath"

	"github.com/seglog/seglog/compaction"
	"github.com/seglog/seglog/internal/backup"
	"github.com/seglog/seglog/internal/checkpoint"
	"github.com/seglog/seglog/internal/layout"
	"github.com/seglog/seglog/internal/replay"
	"github.com/seglog/seglog/internal/rewrite"
	"github.com/seglog/seglog/internal/segmentset"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/segment"
)

// rewritten implements rewrite.Log.
type rewritten struct{ *Log }

func (l rewritten) Lock()                            { l.maintain.Lock() }
func (l rewritten) Unlock()                          { l.maintain.Unlock() }
func (l rewritten) Logger() *slog.Logger             { return l.logger() }
func (l rewritten) Stable() (int64, error)           { return l.stableAsIs() }
func (l rewritten) Writable() error                  { return l.mayMaintain() }
func (l rewritten) Acquire(s *segment.Segment) error { return l.acquireHere(s) }
func (l rewritten) Fail(cause error) error           { return l.fail(cause) }

func (l rewritten) Look() rewrite.View {
	return rewrite.View{Generation: l.generation(), Set: l.set(), Start: l.view.Load().localStart(), End: l.end.Load()}
}

func (l rewritten) Settings() rewrite.Settings {
	o := l.settings()
	return rewrite.Settings{
		Policy:   compaction.Policy{MinDirtyRatio: max(0, o.MinCleanableDirtyRatio), MinLag: o.MinCompactionLag, MaxLag: o.MaxCompactionLag},
		ReadOnly: l.opts.ReadOnly, Deletes: o.CleanupPolicy.Deletes(), DeleteRetention: max(0, o.DeleteRetention),
		SegmentBytes: o.SegmentBytes, IndexBytes: int64(o.SegmentIndexBytes),
	}
}

func (l rewritten) Stored(ctx context.Context, from, to int64) iter.Seq2[record.Batch, error] {
	return l.Batches(ctx, from, &IterOptions{To: to, Isolation: ReadLogEnd})
}

func (l rewritten) Retrying(read func() error) error {
	return l.retrying(func() error {
		if err := read(); !errors.Is(err, rewrite.ErrRemoved) {
			return err
		}
		return errStale
	})
}

func (l rewritten) FlushSealed() error {
	base, err := l.flushSealed()
	if err == nil && base != l.notified.sealed.Load() {
		l.startFlush() // raise Events.Sealed in the background, because the callback may call Compact
	}
	return err
}

func (l rewritten) LastRecords() (func() map[int64]compaction.LastRecord, error) {
	l.append.Lock()
	defer l.append.Unlock()
	if err := l.knowProducersLocked(); err != nil {
		return nil, err
	}
	if !l.producers.any && l.producers.IsEmpty() {
		return nil, nil
	}
	return func() map[int64]compaction.LastRecord {
		l.append.Lock()
		defer l.append.Unlock()
		last := make(map[int64]compaction.LastRecord, l.producers.Len())
		for e := range l.producers.Producers() {
			last[e.ProducerID] = compaction.LastRecord{Offset: e.LastOffset, Epoch: e.ProducerEpoch}
		}
		return last
	}, nil
}

// Aborted lists the aborted transactions in the segment `from` and later segments, up to the offset
// `upper`. If the transaction index of a segment is missing, Aborted rebuilds it.
func (l rewritten) Aborted(set *segmentset.Set, from *segment.Segment, upper int64) ([]segment.AbortedTxn, error) {
	for {
		if err := l.acquire(from); err != nil {
			return nil, err
		}
		all, err := replay.Listed(nil, set, from, 0, upper, l.acquireHere)
		from.Release()
		var lost *replay.UnlistedError
		if !errors.As(err, &lost) {
			return all, err
		}
		if err := l.listAborted(lost.Segment); err != nil {
			return nil, err
		}
		if !l.set().Has(lost.Segment) {
			return nil, rewrite.ErrRemoved
		}
	}
}

// Announce uploads the new segments before the swap. Otherwise the next shipment would have to upload
// them, which would delay the upload of records appended meanwhile.
func (l rewritten) Announce(ctx context.Context, bases []int64) (done func()) {
	if l.shipping.to == nil {
		return func() {}
	}
	// The error can be ignored, because the topic id is used only in object names.
	meta, _ := checkpoint.ReadPartitionMetadata(l.opts.FS, filepath.Join(l.files.Path, layout.PartitionMetadataName))
	cut := backup.Cut{Path: filepath.Base(l.files.Path), TopicID: meta.TopicID}
	for _, base := range bases {
		path := filepath.Join(l.files.Path, layout.SegmentFileName(layout.Log, base, layout.Cleaned))
		if info, err := l.opts.FS.Stat(path); err == nil {
			source := backup.StaticSource(l.opts.FS, path, info.Size())
			source.Name = layout.LogName(base)
			cut.Files = append(cut.Files, source)
		}
	}
	return l.shipping.to.Preload(ctx, cut)
}

func (l rewritten) Publish(old, fresh []*segment.Segment) {
	l.append.Lock()
	defer l.append.Unlock()
	l.publish(func(v *view) { v.set, v.swaps = v.set.Replace(old, fresh...), v.swaps+1 })
}

func (l rewritten) Dispose(paths []string, snapshots []int64) error {
	err := l.removeFiles(paths)
	if len(snapshots) == 0 {
		return err
	}
	l.append.Lock()
	defer l.append.Unlock()
	return errors.Join(err, l.producers.DeleteSnapshots(snapshots...))
}

// Cleaned updates the Dir's cleaner checkpoint. If the update fails, the only cost is that the log
// may be compacted again.
func (l rewritten) Cleaned() {
	if l.owner != nil {
		l.owner.compacted()
	}
}

func (l rewritten) Packing(codec record.Codec) (compaction.Packing, error) {
	o := l.settings()
	p := compaction.Packing{Codec: cmp.Or(codec, o.PackCompression, o.Compression), MaxBytes: o.joinedBytes(), KeepFirst: o.CleanupPolicy.Compacts()}
	if p.Codec == o.Compression {
		p.Level = o.CompressionLevel
	}
	// An idle log has not expired its producers; a failure only leaves more batches unpacked.
	_, _ = l.expireIdleProducers()
	l.append.Lock()
	defer l.append.Unlock()
	err := l.knowProducersLocked()
	if err == nil {
		p.Resendable = l.producers.Resendable()
	}
	return p, err
}
