package revisions

import (
	"github.com/seglog/seglog/internal/engine/rewound"
	"github.com/seglog/seglog/internal/files/manifest"
)

// This file decides whether a log has the history that a reader has seen.

// Identity tells logs apart. Each number is 0 if the log has none.
type Identity struct {
	// Origin is that of the manifest. Created says that no record of the log is older than it.
	Origin  int64
	Created bool
	// Manifest is the id of the manifest, which a restore does not keep.
	Manifest int64
	// Topic is a checksum of the topic id.
	Topic int64
	// Open is a random number for this open of the log. A revision has it only if the log has no other identity.
	Open int64
}

// compare reports whether the log that had the identity `was` is known to be this one, or known to be another.
func (id Identity) compare(was Identity) (same, other bool) {
	bothHave := func(a, b int64) bool { return a != 0 && b != 0 }
	switch {
	case bothHave(id.Origin, was.Origin) && (id.Origin == was.Origin || id.Created):
		return id.Origin == was.Origin, id.Origin != was.Origin
	case bothHave(id.Topic, was.Topic):
		return id.Topic == was.Topic, id.Topic != was.Topic
	}
	return was.Open != 0 && id.Open == was.Open, false
}

// mark is what a log showed of the offset before `next`. If a log shows the same later, its history up to there is the same.
type mark struct {
	next   int64
	last   sample // its offset is -1 if there was no record
	epoch  int64
	writer manifest.Writer // zero if the log knew none; its fields are `unknown` if the revision does not say
}

func markAt(l Log, next int64) mark {
	last, ok := sampleAt(l, next-1, 0)
	if !ok {
		last.offset = -1
	}
	return mark{next, last, int64(l.LeaderEpochAt(next - 1)), l.Manifest().WriterOf(next - 1)}
}

// contradicts reports whether the log's writer or leader epoch at the mark differs. Otherwise `confirms` says that
// the writer is known.
func (k mark) contradicts(l Log, m *manifest.Manifest) (contradicts, confirms bool) {
	if epoch := int64(l.LeaderEpochAt(k.next - 1)); epoch >= 0 && k.epoch >= 0 && epoch != k.epoch {
		return true, false
	}
	writer := m.WriterOf(k.next - 1).ID
	if writer == 0 || k.writer.ID == unknown {
		return false, false
	}
	return writer != k.writer.ID, writer == k.writer.ID
}

// comparison compares a log with the marks of one revision.
type comparison struct {
	Log
	// end is the log end from before the comparison, because a truncation is recorded before the end moves.
	end         int64
	truncations int64 // of the revision
	// sameLog says that the identity or a mark has shown the log to be the revision's, or a copy of it.
	sameLog, sameManifest bool
}

// keptOf returns the offset from which the log may have other records than the history that has led to a mark, or
// Unchanged. That is 0 unless something confirms the earlier records.
func (c *comparison) keptOf(k mark) (kept int64) {
	changed, confirmed := Samples{k.last}.compare(c)
	m := c.Manifest()
	contradicted, sameWriter := k.contradicts(c, m)
	if confirmed >= 0 || sameWriter {
		c.sameLog = true
	}
	if confirmed < 0 && (contradicted || !c.sameLog) && k.next > 0 {
		changed = k.next - 1
	}
	if c.end < k.next {
		changed = min(changed, c.end)
	}
	cut := cutAfter(m, c.truncations, sameWriter || confirmed >= 0 && int64(c.LeaderEpochAt(confirmed)) == k.epoch)
	kept = cut
	next, found := c.EpochAfter(int32(k.epoch)) // after a loss, a restore, or a broker's truncation
	if found && next < k.next {
		kept = min(kept, next)
	}
	if changed < kept || kept < k.next && !c.shares(k, kept, kept == cut, kept == next) { // an older copy, or another log
		return 0
	}
	return kept
}

// shares reports whether the history that has led to a mark includes the log's offsets below `kept`. There the log was
// truncated, or has begun a leader epoch, or both.
func (c *comparison) shares(k mark, kept int64, truncated, epochBegins bool) bool {
	if writer := c.Manifest().WriterOf(kept - 1).ID; writer != 0 && k.writer.ID > 0 && 0 <= k.writer.Offset && k.writer.Offset < kept {
		return writer == k.writer.ID
	}
	// If the mark is in a later epoch than these offsets, a truncation or a restore may have begun that epoch among them.
	epoch := int64(c.LeaderEpochAt(kept - 1))
	follows := epoch < 0 || epoch == k.epoch || c.truncations == 0 && k.epoch-epoch < rewound.EpochStep
	return truncated && c.sameManifest || epochBegins && c.sameLog && follows
}

// cutAfter returns the lowest offset of the truncations after the first n, or Unchanged. If the last record that was
// read is confirmed, the truncations whose offsets are lost do not count.
func cutAfter(m *manifest.Manifest, n int64, confirmed bool) int64 {
	if confirmed {
		n = max(n, m.Inexact)
	}
	return m.Cuts.Since(n)
}
