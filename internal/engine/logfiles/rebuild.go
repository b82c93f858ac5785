package logfiles

import (
	"cmp"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"

	"github.com/seglog/seglog/internal/files/brokermeta"
	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/files/leaderepoch"
	"github.com/seglog/seglog/internal/files/manifest"
	"github.com/seglog/seglog/segment"
)

// This file makes a manifest for a log that has none: a new log, one that a Kafka broker or a release before
// 0.5.0 has written, or one that has lost the file. Only here is a loss inferred, from what those writers record.

// rebuild begins a manifest in memory. d.sealed has the measured segments.
func (d *Dir) rebuild(s Segments) error {
	st, old := &d.State, d.Manifest()
	d.Findings.ManifestLost = !d.brokerHadIt && (st.Manifest != 0 || !d.HasOwnState() && len(s.Bases) > 0)
	var missing []manifest.Range
	for i, found := range d.sealed {
		if lost, err := d.lostAfter(s, i); err != nil {
			return err
		} else if lost {
			missing = append(missing, manifest.Range{First: found.End, Next: found.Next})
		}
	}
	first := st.LogStartOffset
	if len(s.Bases) > 0 {
		first = s.Bases[0]
	}
	unexplained, _ := old.Explain(old.Now(), manifest.Range{First: st.LogStartOffset, Next: first})
	if !st.HasLost(st.LogStartOffset, first) && (first <= st.LogStartOffset || d.brokerHadIt && len(unexplained) == 0 || !d.startIsRecorded(first)) {
		st.LogStartOffset = max(st.LogStartOffset, first)
	} else {
		missing = slices.Insert(missing, 0, manifest.Range{First: st.LogStartOffset, Next: first})
	}
	number, below := max(old.Number, st.Manifest)+1, max(st.KnownGaps, st.FirstDirty, st.Joined)
	if d.CopyOf != nil { // what the copy lacks is a change after those of its source
		below = max(below, st.LogStartOffset)
		number = max(number, d.CopyOf.Number+min(below, 1))
	}
	edits := []manifest.Edit{manifest.Begin(number, false)}
	if !d.isNew(s) { // the state of a copy names no manifest
		edits = cmp.Or(d.CopyOf, old).Succeed(number, st.Truncations, st.Manifest == 0 && !d.brokerHadIt)
	}
	edits = append(edits, manifest.Start(st.LogStartOffset, st.Offloaded))
	change := func(kind manifest.Op, from, to int64) {
		edits = append(edits, manifest.Edit{Op: kind, Args: manifest.Args{number, from, to}})
	}
	if st.Truncations > 1 { // the state has only the offset of the last one
		edits = append(edits, manifest.UnknownTruncations(number, st.Truncations-1))
	}
	if st.Truncations > 0 {
		change(manifest.Truncated, st.TruncatedTo, st.Truncations)
	}
	if below > 0 && d.Ships && !d.brokerHadIt {
		change(manifest.Lost, manifest.Anywhere, below)
	} else if below > 0 {
		change(manifest.Rewritten, 0, below)
	}
	// A copied log that the store turns out to have must not replace that copy.
	if d.brokerHadIt && len(s.Bases) > 0 && (!d.Ships || d.HasOwnState() || d.InBrokersDirectory()) {
		from, err := d.changedByBroker(s, missing)
		if err != nil {
			return err
		}
		change(manifest.Adopted, from, 0)
	}
	for _, s := range listing(st.LogStartOffset, first, d.sealed, missing) {
		if s.Next <= st.RecoveryPoint || d.Foreign() {
			edits = append(edits, manifest.List(s))
		}
	}
	d.manifest.Note(true, edits...)
	d.recorded = true
	return nil
}

// isNew reports whether the log is being created. A kill may have interrupted that after the first segment.
func (d *Dir) isNew(s Segments) bool {
	switch {
	case d.HasOwnState():
		return false
	case len(s.Bases) == 0:
		return !d.Existed
	case d.Ships || len(s.Bases) > 1 || s.Bases[0] > 0: // the store may have its records
		return false
	}
	info, err := d.infoOf(s, 0)
	return err == nil && info.Size() == 0
}

// lostAfter reports whether the offsets between segment i and the next one are lost.
func (d *Dir) lostAfter(s Segments, i int) (bool, error) {
	found, st := d.sealed[i], d.State
	hole := manifest.Range{First: found.End, Next: found.Next}
	if hole.First >= hole.Next || hole.Next <= st.LogStartOffset {
		return false, nil
	} else if d.Findings.ManifestLost || st.HasLost(hole.First, hole.Next) {
		return true, nil
	}
	// A compaction that removes a segment rewrites the one before it, although perhaps with the same bytes.
	rewritten := false
	if d.brokerCleaned {
		info, err := d.infoOf(s, found.Base)
		rewritten = err == nil && segment.Rewritten(info)
	}
	m := d.Manifest()
	if listed, ok := m.At(found.Base); ok && d.brokerHadIt && listed.Next < found.Next && !rewritten {
		if same, err := d.exists(s, listed); same || err != nil {
			lost, _ := m.Explain(m.Now(), hole)
			return len(lost) > 0, err
		}
	}
	switch {
	case hole.Next <= st.KnownGaps:
		return false, nil
	case s.hasOrphan(hole.First, hole.Next):
		return true, nil
	case hole.Next <= st.FirstDirty, d.brokerHadIt && hole.Next <= d.CleanedTo():
		return false, nil
	case hole.Next <= d.GapsBelow && (!d.brokerHadIt || d.isDense()):
		return true, nil
	}
	_, lost, err := d.look(s, i).Hooks().LostEnd(hole.Next)
	return lost, err
}

// startIsRecorded reports whether the last writer has recorded each removal of first segments. A broker
// records one by advancing the start of its oldest leader epoch, unless it has offloaded the segments.
func (d *Dir) startIsRecorded(first int64) bool {
	if !d.brokerHadIt {
		return d.Findings.ManifestLost || d.State.Offloaded || d.Ships
	}
	epochs, _ := leaderepoch.ReadFile(d.FS, filepath.Join(d.Path, layout.LeaderEpochCheckpointName)) // damage means unknown
	if len(epochs) == 0 || epochs[0].StartOffset >= first || d.Manifest().ID == 0 && !(d.BrokerClosed() && d.isDense()) {
		return false
	}
	if tiered, _ := d.TieredByBroker(); tiered {
		return false
	}
	d.State.LogStartOffset = max(d.State.LogStartOffset, epochs[0].StartOffset)
	return true
}

// changedByBroker returns the first offset at which the log is not as the earlier manifest lists it, apart from
// the `missing` offsets.
func (d *Dir) changedByBroker(s Segments, missing []manifest.Range) (from int64, err error) {
	if d.Manifest().ID == 0 {
		return 0, nil
	}
	for _, found := range d.sealed {
		listed, ok := d.Manifest().At(found.Base)
		if !ok {
			return found.Base, nil
		}
		if same, err := d.exists(s, listed); !same || err != nil {
			return found.Base, err
		}
		if listed.Next < found.Next && !slices.Contains(missing, manifest.Range{First: found.End, Next: found.Next}) {
			return listed.Next, nil
		}
	}
	return s.Bases[len(d.sealed)], nil
}

// noticeBroker reads the state again if a broker has compacted the log in another directory. There the absent marker
// proves nothing, so the segments must show what no loss can cause: one has taken in the next, or the log has rolled
// since it was closed.
func (d *Dir) noticeBroker(s Segments) error {
	if !d.recorded || d.noBrokerSince || d.checked || s.Ends != nil || len(s.Bases) < 2 {
		return nil
	}
	m, clean := d.Manifest(), d.State.Clean
	rolled := clean != nil && m.End() <= clean.Segment && clean.Segment < s.Bases[len(s.Bases)-1]
	lacksNext := func(listed manifest.Segment) bool {
		_, found := slices.BinarySearch(s.Bases, listed.Next)
		return !found
	}
	if !rolled && !slices.ContainsFunc(m.Segments, lacksNext) {
		return nil
	}
	sealed, replaced, err := d.measure(s, nil, rolled)
	cleaned := slices.ContainsFunc(sealed, func(found manifest.Segment) bool {
		if listed, ok := m.At(found.Base); ok && listed.Size >= 0 && found.Content.Known() && found.End > listed.Next {
			// A version from before a truncation may be longer too.
			return rolled || m.TruncatedAt(manifest.Point{ID: m.ID, Number: m.Number}) >= found.End
		}
		lost, _ := m.Explain(m.Now(), manifest.Range{First: found.End, Next: found.Next})
		return rolled && (len(lost) > 0 || slices.Contains(replaced, found.Base))
	})
	if !cleaned || d.readOnly && !d.Still && (d.LockedElsewhere() || d.Changed()) {
		return err
	}
	return d.readState(true)
}

// CleanedTo returns the offset up to which seglog or a broker has compacted the log.
func (d *Dir) CleanedTo() int64 { return max(d.State.FirstDirty, d.BrokerState().FirstDirty) }

// isDense reports whether the log of a stopped broker must have every offset, because neither compaction nor
// remote storage can have removed any. It also reads the topic's settings, because a follower replicates the
// gaps of a compacted topic without having cleaned anything itself.
func (d *Dir) isDense() bool {
	root := filepath.Dir(d.Path)
	name, _ := layout.ParseDir(filepath.Base(d.Path))
	cleaned, bad, err := checkpoint.ReadOffsets(d.FS, filepath.Join(root, layout.CleanerOffsetName))
	if err != nil || len(bad) > 0 || d.CleanedTo() > 0 || brokermeta.IsInternal(name.Topic) || d.readOnly && !d.Still && d.LockedElsewhere() {
		return false
	}
	metadata := d.brokerMetadata()
	topic := metadata.Topic(name.Topic)
	if topic == nil {
		listed := slices.ContainsFunc(cleaned, func(e checkpoint.OffsetEntry) bool {
			return e.Topic == name.Topic && e.Partition == name.Partition
		})
		return d.BrokerClosed() && !listed && !d.Compacted && !d.brokerCleaned
	}
	policy := cmp.Or(topic.Settings["cleanup.policy"], metadata.BrokerSettings()["log.cleanup.policy"])
	return !strings.Contains(policy, "compact") && !isTiered(topic)
}

// TieredByBroker reports whether a broker keeps the log's older segments in its own remote storage. If the broker's
// metadata is on another disk, the result `known` is false, and `tiered` is what the log start checkpoint suggests.
func (d *Dir) TieredByBroker() (tiered, known bool) {
	if !d.InBrokersDirectory() {
		return false, true
	}
	root := filepath.Dir(d.Path)
	name, _ := layout.ParseDir(filepath.Base(d.Path))
	if topic := d.brokerMetadata().Topic(name.Topic); topic != nil {
		return isTiered(topic), true
	}
	// A broker lists every tiered log there, and another log only if that starts within a segment.
	starts, _, _ := checkpoint.ReadOffsets(d.FS, filepath.Join(root, layout.LogStartName)) // damage means unknown
	i := slices.IndexFunc(starts, func(e checkpoint.OffsetEntry) bool { return e.Topic == name.Topic && e.Partition == name.Partition })
	if i < 0 {
		return false, false
	}
	entries, _ := d.FS.ReadDir(root)
	hasRemoteStorage := slices.ContainsFunc(entries, func(e fs.DirEntry) bool {
		return strings.HasPrefix(e.Name(), brokermeta.RemoteLogTopic+"-")
	})
	return starts[i].Offset == 0 || hasRemoteStorage, false
}

func isTiered(topic *brokermeta.Topic) bool {
	return strings.EqualFold(topic.Settings["remote.storage.enable"], "true")
}

// brokerMetadata returns the metadata of the directory's broker, or nil if that is absent or unreadable.
func (d *Dir) brokerMetadata() *brokermeta.Metadata {
	if d.Host != nil && d.Host.BrokerMetadata() != nil {
		return d.Host.BrokerMetadata()
	}
	metadata, _ := brokermeta.Read(d.FS, filepath.Dir(d.Path))
	return metadata
}
