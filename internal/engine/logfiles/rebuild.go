package logfiles

import (
	"cmp"
	"path/filepath"
	"slices"
	"strings"

	"github.com/seglog/seglog/internal/files/brokermeta"
	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/files/leaderepoch"
	"github.com/seglog/seglog/internal/files/manifest"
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
	if first <= st.LogStartOffset || d.brokerHadIt && len(unexplained) == 0 || !d.startIsRecorded(first) {
		st.LogStartOffset = max(st.LogStartOffset, first)
	} else {
		missing = slices.Insert(missing, 0, manifest.Range{First: st.LogStartOffset, Next: first})
	}
	number, isNew := max(old.Number, st.Manifest)+1, len(s.Bases) == 0 && !d.HasOwnState() && !d.Existed
	edits := []manifest.Edit{manifest.Begin(number, !isNew), manifest.Start(st.LogStartOffset, st.Offloaded)}
	change := func(kind manifest.Op, from, to int64) {
		edits = append(edits, manifest.Edit{Op: kind, Args: [4]int64{number, from, to}})
	}
	if st.Truncations > 1 { // the state has only the offset of the last one
		change(manifest.Truncated, 0, st.Truncations-1)
	}
	if st.Truncations > 0 {
		change(manifest.Truncated, st.TruncatedTo, st.Truncations)
	}
	if below := max(st.KnownGaps, st.FirstDirty, st.Joined); below > 0 && d.Ships && !d.brokerHadIt {
		change(manifest.Lost, manifest.Anywhere, below)
	} else if below > 0 {
		change(manifest.Rewritten, 0, below)
	}
	if from, changed := d.changedByBroker(s); changed && len(s.Bases) > 0 {
		change(manifest.Adopted, from, 0)
	}
	for _, s := range listing(st.LogStartOffset, first, d.sealed, missing) {
		if s.Next <= st.RecoveryPoint || d.Foreign() {
			edits = append(edits, manifest.List(s))
		}
	}
	d.manifest.Note(!isNew, edits...)
	d.recorded = true
	return nil
}

// lostAfter reports whether the offsets between segment i and the next one are lost.
func (d *Dir) lostAfter(s Segments, i int) (bool, error) {
	found, st := d.sealed[i], d.State
	hole := manifest.Range{First: found.End, Next: found.Next}
	switch listed := d.Manifest().Within(manifest.Range{First: found.Base, Next: found.Base + 1}); {
	case hole.First >= hole.Next || hole.Next <= st.LogStartOffset:
		return false, nil
	case d.Findings.ManifestLost:
		return true, nil
	case d.brokerHadIt && len(listed) > 0 && listed[0].Size == found.Size && listed[0].Next < found.Next:
		// A compaction that removes a segment rewrites the one before it.
		lost, _ := d.Manifest().Explain(d.Manifest().Now(), hole)
		return len(lost) > 0, nil
	case hole.Next <= st.KnownGaps:
		return false, nil
	case s.hasOrphan(hole.First, hole.Next):
		return true, nil
	case hole.Next <= st.FirstDirty, d.brokerHadIt && hole.Next <= d.CleanedTo():
		return false, nil
	case hole.Next <= d.GapsBelow && (!d.brokerHadIt || d.isDense()):
		return true, nil
	}
	_, lost, err := d.look(s, i).LostEnd(hole.Next)
	return lost, err
}

// startIsRecorded reports whether the last writer has recorded each removal of first segments. A broker
// records one by advancing the start of its oldest leader epoch.
func (d *Dir) startIsRecorded(first int64) bool {
	if !d.brokerHadIt {
		return d.Findings.ManifestLost || d.State.Offloaded || d.Ships
	}
	epochs, _ := leaderepoch.ReadFile(d.FS, filepath.Join(d.Path, layout.LeaderEpochCheckpointName)) // damage means unknown
	if len(epochs) == 0 || epochs[0].StartOffset >= first || d.Manifest().ID == 0 && !(d.BrokerClosed() && d.isDense()) {
		return false
	}
	d.State.LogStartOffset = max(d.State.LogStartOffset, epochs[0].StartOffset)
	return true
}

// changedByBroker returns the base offset of the first segment that is not as the earlier manifest lists it.
func (d *Dir) changedByBroker(s Segments) (from int64, changed bool) {
	if !d.brokerHadIt || d.Manifest().ID == 0 {
		return 0, d.brokerHadIt
	}
	for _, base := range s.Bases {
		listed := d.Manifest().Within(manifest.Range{First: base, Next: base + 1})
		if size, _ := d.sizeOf(s, base); len(listed) == 0 || listed[0].Base != base || listed[0].Size != size {
			return base, true
		}
	}
	return 0, false
}

// CleanedTo returns the offset up to which seglog or a broker has compacted the log.
func (d *Dir) CleanedTo() int64 { return max(d.State.FirstDirty, d.BrokerState().FirstDirty) }

// isDense reports whether the log of a stopped broker must have every offset, because neither compaction nor
// remote storage can have removed any. It also reads the topic's settings, because a follower replicates the
// gaps of a compacted topic without having cleaned anything itself.
func (d *Dir) isDense() bool {
	root := filepath.Dir(d.Path)
	name, _ := layout.ParseDir(filepath.Base(d.Path))
	_, bad, err := checkpoint.ReadOffsets(d.FS, filepath.Join(root, layout.CleanerOffsetName))
	if err != nil || len(bad) > 0 || d.CleanedTo() > 0 || brokermeta.IsInternal(name.Topic) || d.readOnly && !d.Still && d.LockedElsewhere() {
		return false
	}
	metadata, _ := brokermeta.Read(d.FS, root)
	topic := metadata.Topic(name.Topic)
	if topic == nil {
		return d.BrokerClosed()
	}
	policy := cmp.Or(topic.Settings["cleanup.policy"], metadata.BrokerSettings()["log.cleanup.policy"])
	return !strings.Contains(policy, "compact") && !strings.EqualFold(topic.Settings["remote.storage.enable"], "true")
}
