package seglog

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"

	"github.com/seglog/seglog/internal/backup"
	"github.com/seglog/seglog/internal/layout"
)

// Repair is like the function [Repair] for a partition of an open Dir, also one that was set aside. It
// uses the Dir's file system and store, whatever opts has. If records are damaged and the store does not answer,
// it returns ErrRemoteUnavailable.
//
// Repair first verifies the partition while it stays in use. Only if that finds a fault does Repair take
// the partition offline, also for a dry run. It closes the log, so the *Log that you hold returns ErrClosed
// from then on. Until Repair returns, Partition returns ErrOffline, and DeletePartition waits. The other
// partitions are not affected. Repair then opens the log again, also after an error. The new log has the
// holds of the old one, and recognizes the same retries of producers.
//
// Repair does not take a partition of __consumer_offsets, __transaction_state or __share_group_state
// offline, because a coordinator keeps their content in memory. Close the Dir to repair those.
func (d *Dir) Repair(ctx context.Context, topic string, n int32, opts RepairOptions) (report RepairReport, err error) {
	err = d.workOn(ctx, topicPartition{topic, n}, func(ctx context.Context, p *partition) error {
		var sound, derived bool
		if report, sound, derived = p.verifyInUse(ctx, opts); sound {
			return nil
		}
		if o := d.opts.Remote; o.Store != nil && !derived { // wait for the store while the partition is online
			if err := backup.NewReader(o.Store, o.Timeout).Ping(ctx); err != nil {
				return fmt.Errorf("%s is not repaired, because the store may have its records intact: %w: %w", p.topicPartition, ErrRemoteUnavailable, err)
			}
		}
		what := changesNothing
		if opts.Apply {
			what = changesRecords
		}
		return p.whileOffline(ctx, what, func(fsys FS) (err error) {
			opts.FS, opts.Remote = fsys, d.opts.Remote.Store
			report, err = Repair(ctx, p.path, opts)
			return err
		})
	})
	return report, err
}

// Reindex is like the function [Reindex] for a partition of an open Dir. It ignores opts.FS, and always
// takes the partition offline, as [Dir.Repair] describes.
func (d *Dir) Reindex(ctx context.Context, topic string, n int32, opts ReindexOptions) (report ReindexReport, err error) {
	err = d.workOn(ctx, topicPartition{topic, n}, func(ctx context.Context, p *partition) error {
		what := changesIndexes
		if opts.DryRun {
			what = changesNothing
		}
		return p.whileOffline(ctx, what, func(fsys FS) (err error) {
			opts.FS = fsys
			report, err = Reindex(ctx, p.path, opts)
			return err
		})
	})
	return report, err
}

// verifyInUse reports whether the partition needs no repair. If so, it returns the report of such a repair.
// The result `derived` says that all faults found are in files that can be rebuilt.
func (p *partition) verifyInUse(ctx context.Context, opts RepairOptions) (report RepairReport, sound, derived bool) {
	l, err := p.open()
	if err != nil || l.mayMaintain() != nil || l.lacksSegmentFile() {
		return report, false, false
	}
	for _, damage := range p.dir.Damage() { // only the next open removes a segment from that list
		if damage.Topic == p.topic && damage.Partition == p.partition {
			return report, false, false
		}
	}
	found, err := Verify(ctx, p.path, VerifyOptions{FS: p.dir.opts.FS, Jobs: opts.Jobs, Progress: opts.Progress, FailFast: true})
	if err != nil || found.Damage > 0 || found.Warnings > 0 && !p.hasCoordinator() {
		return report, false, err == nil && !slices.ContainsFunc(found.Problems, isInRecords)
	}
	return RepairReport{Batches: found.Batches, Records: found.Records, End: l.end.Load()}, true, false
}

// lacksSegmentFile finds what Verify cannot tell from a deletion: a first segment that the open log still uses.
func (l *Log) lacksSegmentFile() bool {
	first := l.set().First()
	_, err := l.opts.FS.Stat(filepath.Join(l.files.Path, layout.LogName(first.Base())))
	return errors.Is(err, fs.ErrNotExist) && l.set().First() == first
}

func isInRecords(p Problem) bool {
	f, _ := layout.ParseFile(p.File)
	return f.Kind == layout.Log
}
