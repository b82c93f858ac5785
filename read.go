package seglog

import (
	"github.com/seglog/seglog/internal/engine/reading"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/record"
)

// This file has reads by offset.

// Get returns the record at offset. The caller owns the record. Get ignores the high watermark and
// transactions: it returns any record below the log end.
//
// An offset outside the log, or at the log end, gives an *OffsetError. An offset without a record,
// because it was compacted away or holds a transaction marker, gives a *GapError with the offset of
// the next record, where Records would continue. Damage gives a *CorruptionError. The batch is
// checked and, if compressed, decompressed: the cost is at most that of one batch, and one allocation,
// or two if the record has headers. Repeated gets in a large or compressed batch cost less; see Options.LookupBytes.
func (l *Log) Get(offset int64) (Record, error) {
	rec, _, err := l.reader.Get(offset, nil)
	return rec, err
}

// GetBuffer is like Get, but reuses your buffer. It stores the key, the value and the header values
// in buf, or in a new buffer if buf is too small, and returns the buffer that it used. You can pass
// that buffer to another call once you are done with the record.
func (l *Log) GetBuffer(offset int64, buf []byte) (Record, []byte, error) {
	return l.reader.Get(offset, buf)
}

// ReadOptions are choices for Read. nil means none.
type ReadOptions struct {
	// Buffer receives the batches if it is large enough.
	Buffer []byte
	// Isolation says how far to read. With ReadCommitted the batches of aborted
	// transactions are returned too, and ReadResult.Aborted says which they are.
	Isolation Isolation
	// Durable excludes records that are not durable yet.
	Durable bool
	// HardLimit enforces maxBytes even if the first batch is larger. The read then returns no
	// batches, and sets ReadResult.Needed. By default a read returns at least one batch, so that a
	// large batch cannot block a reader for ever.
	HardLimit bool
	// SectionBytes, if above 0, enables zero-copy reads. If the batches total at least this many
	// bytes, Read may return them as ReadResult.Section instead of copying them. The option is
	// ignored on systems without sendfile.
	SectionBytes int
	// NoWait keeps Read from waiting for the remote store. If offloaded records are not in the cache,
	// Read starts their download, and returns no batches and ReadResult.Pending. The channels of
	// [Log.Notify] get a signal when the download ends. A Read after that returns the records or the error.
	NoWait bool
	// Verify checks the checksums of local batches too. The result ends before a damaged batch, and a
	// Read that begins at that batch returns a *CorruptionError.
	Verify bool
}

// Section is a byte range of a segment file. Its method WriteTo sends the range to a socket with
// sendfile, and Len returns the size. A Section stays readable when retention or compaction removes
// the segment, and does not delay the removal. A truncation invalidates it. Close it exactly once.
type Section = vfs.Section

// ReadResult is what Read found.
type ReadResult struct {
	// Batches holds whole batches as they are stored, back to back. The first batch may begin below
	// the requested offset. The caller owns the slice, which uses ReadOptions.Buffer if that buffer
	// was large enough.
	Batches []byte
	// Section takes the place of Batches if its Len is above 0. See
	// ReadOptions.SectionBytes.
	Section Section
	// NextOffset is the offset for the next read.
	NextOffset int64
	// Aborted lists, with ReadCommitted, the aborted transactions that have records below
	// NextOffset, in the order of their markers. Skip a producer's transactional batches from
	// FirstOffset up to its next ABORT marker.
	Aborted []AbortedTransaction
	// Needed is the size of the first batch if HardLimit prevented returning it, and otherwise 0.
	Needed int
	// Pending is true if there are no batches only because of ReadOptions.NoWait.
	Pending bool
	// Offsets are the bounds of the log at the time of the read.
	Offsets
}

// AbortedTransaction identifies an aborted transaction by its producer and first offset.
type AbortedTransaction struct {
	ProducerID  int64
	FirstOffset int64
}

// Read returns up to maxBytes of whole batches as they are stored. It begins with the batch that
// contains offset or, if offset is in a gap, with the next batch. If the log ends in that gap, it returns an
// empty batch that is not stored, with which a reader reaches the log end. At the log end it returns no
// batches. An offset outside the log gives an *OffsetError. Without ReadOptions.Verify, Read verifies
// checksums only in offloaded segments, and the receiver should verify the others.
func (l *Log) Read(offset int64, maxBytes int, opts *ReadOptions) (ReadResult, error) {
	if opts == nil {
		opts = &ReadOptions{}
	}
	got, err := l.reader.Read(offset, maxBytes, &reading.ReadOptions{
		Limit:  reading.Limit{Isolation: reading.Isolation(opts.Isolation), Durable: opts.Durable},
		Buffer: opts.Buffer, SectionBytes: opts.SectionBytes, HardLimit: opts.HardLimit, NoWait: opts.NoWait, Verify: opts.Verify,
	})
	res := ReadResult{
		Batches: got.Batches, Section: got.Section, NextOffset: got.NextOffset,
		Needed: got.Needed, Pending: got.Pending, Offsets: Offsets(got.Offsets),
	}
	if got.GapEnd > got.NextOffset {
		l.coverGap(&res, got.GapEnd, maxBytes, opts)
	}
	for _, t := range got.Aborted {
		res.Aborted = append(res.Aborted, AbortedTransaction{t.ProducerID, t.FirstOffset})
	}
	return res, err
}

// coverGap gives res an empty batch that ends at the offset `end`.
func (l *Log) coverGap(res *ReadResult, end int64, maxBytes int, opts *ReadOptions) {
	if opts.HardLimit && maxBytes < record.HeaderSize {
		res.Needed = record.HeaderSize
		return
	}
	res.NextOffset = end
	res.Batches = record.AppendEmptyBatch(opts.Buffer[:0], record.BatchHeader{
		BaseOffset: end - 1, LeaderEpoch: l.LeaderEpochAt(end - 1), MaxTimestamp: record.NoTimestamp,
		ProducerID: record.NoProducerID, ProducerEpoch: record.NoProducerEpoch, BaseSequence: record.NoSequence,
	})
}
