package revisions

import (
	"hash/crc32"
	"slices"
	"strconv"

	"github.com/seglog/seglog/internal/files/manifest"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/segment"
)

// sample has checksums of the record at an offset. A writer records a truncation before it changes the files. If a
// reader opens the log in between, only a changed sample tells it later that it has seen the old records.
// A changed sample also shows that an older copy of the log was put back, and has grown again.
//
// Compaction and packing change no record, but remove and regroup them. So an absent record shows nothing, and
// neither does the checksum of other records than before.
type sample struct {
	offset int64
	record int64
	// batch covers the records of the batch up to the offset, so a later split does not change it. There are
	// `count` of them, from the offset `first` on. The count is 0 if only this checksum is known.
	batch, first, count int64
}

// Samples are what a read-only log remembers of its records from one refresh to the next, in the order of their offsets.
type Samples []sample

// TakeSamples samples the first offset that the latest truncation may have yet to remove, and the log's last offset.
func TakeSamples(l Log) (samples Samples) {
	m := l.Manifest()
	first := max(m.Cuts.Last().Offset, l.LocalSegments().First().Base())
	last := l.End() - 1
	if m.Truncations == 0 {
		first = last
	}
	for _, offset := range slices.Compact([]int64{min(first, last), last}) {
		if s, ok := sampleAt(l, offset, 0); ok {
			samples = append(samples, s)
		}
	}
	return samples
}

// compare returns the offset of the first sample that differs from l's records, or Unchanged. The result
// `confirmed` is the offset of the last sample before it that l still has, or -1.
func (s Samples) compare(l Log) (changed, confirmed int64) {
	confirmed = -1
	for _, was := range s {
		now, found := sampleAt(l, was.offset, was.first)
		switch {
		case !found:
		case was.count == 0 && (was.batch == now.batch || was.batch == now.record):
			confirmed = was.offset
		case was.count == 0 && mayBeRewritten(l, was.offset):
		case was.count == 0, was.record != now.record, was.count == now.count && was.batch != now.batch:
			return was.offset, confirmed
		default:
			confirmed = was.offset
		}
	}
	return Unchanged, confirmed
}

// mayBeRewritten reports whether compaction, packing or a repair has ever changed the segment with an offset.
func mayBeRewritten(l Log, offset int64) bool {
	m := l.Manifest()
	covers := func(r manifest.Range) bool { return r.First <= offset && offset < r.Next }
	return slices.ContainsFunc(m.Ranges(manifest.Rewritten), covers) || slices.ContainsFunc(m.Ranges(manifest.Lost), covers)
}

// sampleAt leaves out the records below the offset `from`. It fails if no record with the offset can be read.
func sampleAt(l Log, offset, from int64) (_ sample, ok bool) {
	set := l.LocalSegments()
	if offset < set.First().Base() {
		return sample{}, false
	}
	seg := set.Floor(offset)
	if seg.Acquire() != nil {
		return sample{}, false
	}
	defer seg.Release()
	var c segment.Scanner
	if seg.SeekOffset(&c, offset) != nil {
		return sample{}, false
	}
	b, err := c.Checked()
	if err != nil {
		return sample{}, false
	}
	s := sample{offset: offset}
	var covered []byte
	for r, err := range b.Records(nil) {
		if err != nil || r.Offset > offset {
			break
		}
		if r.Offset < from {
			continue
		}
		if s.count == 0 {
			s.first = r.Offset
		}
		s.count++
		covered = appendSampled(covered[:0], r)
		s.batch = int64(crc32.Update(uint32(s.batch), crc32.IEEETable, covered))
		if r.Offset == offset {
			s.record = int64(crc32.ChecksumIEEE(covered))
			return s, true
		}
	}
	return sample{}, false
}

// appendSampled appends the bytes that a checksum covers. Revisions store checksums, so later releases must use the same.
func appendSampled(dst []byte, r *record.Record) []byte {
	dst = append(strconv.AppendInt(dst, r.Timestamp, 10), ' ')
	dst = append(strconv.AppendInt(dst, int64(len(r.Key)), 10), ' ')
	dst = append(append(dst, r.Key...), r.Value...)
	for _, h := range r.Headers {
		dst = append(append(append(append(dst, ' '), h.Key...), '='), h.Value...)
	}
	return dst
}
