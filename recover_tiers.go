package seglog

import (
	"errors"
	"io/fs"
	"path/filepath"

	"github.com/seglog/seglog/internal/layout"
	"github.com/seglog/seglog/internal/logfiles"
	"github.com/seglog/seglog/internal/producerstate"
	"github.com/seglog/seglog/internal/tier"
	"github.com/seglog/seglog/internal/vfs"
)

// readRemote reads the list of remote segments, and refuses a log that needs a store and has none. It
// must run after the segments were listed: a writer in another process adds a segment to the list before
// it removes the segment's files.
func (l *Log) readRemote(found logfiles.Segments) (*tier.List, error) {
	list, err := tier.ReadList(l.opts.FS, l.files.Path)
	if l.tiers.cache == nil && l.opts.Remote.Store == nil && l.lacksLocally(list, found) {
		return nil, &NeedsStoreError{Path: l.files.Path, Store: list.Store}
	}
	l.tiers.opening = list
	return list, err
}

// lacksLocally reports whether the list has records below the local segments that were found.
func (l *Log) lacksLocally(list *tier.List, found logfiles.Segments) bool {
	return list != nil && (len(found.Bases) == 0 || list.Start < max(found.Bases[0], l.files.State.LogStartOffset))
}

// startOf returns the log start of a log that has the list, and whose local segments start at `local`.
func startOf(list *tier.List, local int64) int64 {
	if list == nil {
		return local
	}
	return min(list.Start, local)
}

// adoptRemote adds the remote segments to a log whose local segments are open.
func (l *Log) adoptRemote(stored *tier.List) error {
	l.tiers.opening = nil
	if stored == nil && l.opts.ReadOnly {
		return nil
	} else if stored == nil {
		return l.recordOffloaded(false)
	}
	// Only sealed segments can have a remote copy. The list may have more if a repair has shortened the log,
	// or if the writer has rolled since this reader listed the segments.
	v := l.view.Load()
	list := stored.Below(max(v.set.Active.Base(), v.start))
	if l.files.Foreign() && !l.opts.ReadOnly { // a broker may have rewritten the local segments
		list = list.Below(v.start)
	}
	if end := list.End(); list != nil && end < v.start {
		// Unless compaction or a repair has left an empty segment there, the first local segment is lost.
		if h := l.files.ReadHistory(); v.start > max(h.CleanedTo, l.files.State.KnownGaps) && !h.LeftOut(end, v.start) {
			l.files.NoteMissing(OffsetRange{First: end, Next: v.start})
		}
	}
	l.publish(func(v *view) {
		if v.remote = list; list != nil && list.Start < v.start {
			v.local = v.start
		}
		if list != nil {
			v.start = list.Start
		}
	})
	if l.opts.ReadOnly {
		return nil
	}
	l.warnOfSnapshot(l.restoreFirstSnapshot())
	err := l.settleRemoteFiles(list != stored)
	if vfs.IsNoSpace(err) { // a log must open on a full disk
		return nil
	}
	return err
}

// restoreFirstSnapshot replaces a lost or damaged producer snapshot at the first local segment. Reindex,
// and with it a restore, has no other source for the transactions that began in offloaded segments.
func (l *Log) restoreFirstSnapshot() error {
	v := l.view.Load()
	if !v.offloads() || !l.producers.any {
		return nil
	}
	base := v.set.First().Base()
	_, err := producerstate.ReadFile(l.opts.FS, filepath.Join(l.files.Path, layout.SnapshotName(base)))
	if !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, producerstate.ErrCorrupt) {
		return err
	}
	if err := l.producers.DeleteSnapshots(base); err != nil {
		return err
	}
	if err := l.secureProducers(base); err != nil {
		return err
	}
	return l.writeSnapshots(base)
}

// settleRemoteFiles completes the changes of the list and the marker that a crash has interrupted.
func (l *Log) settleRemoteFiles(changed bool) (err error) {
	v := l.view.Load()
	if l.tiers.marked, err = tier.IsMarked(l.opts.FS, l.files.Path); err != nil {
		return err
	}
	if changed || l.tiers.marked != v.offloads() {
		err = l.writeRemote(v.remote)
	}
	if err == nil {
		err = l.recordOffloaded(v.offloads())
	}
	if err == nil {
		err = l.saveStart(v.start)
	}
	return err
}
