package seglog

import (
	"time"

	"github.com/seglog/seglog/compaction"
)

// This file has the results that both calls and events hand out.

// AppendResult says where appended records are.
type AppendResult struct {
	// BaseOffset is the offset of the first record, LastOffset of the last.
	BaseOffset, LastOffset int64
	// Timestamp is the largest timestamp of the batch; with
	// record.LogAppendTime the time of the append. Milliseconds since the epoch,
	// -1 if no record has one.
	Timestamp int64
	// Duplicate is true if the producer had sent the batch before: nothing was
	// written, and the rest says where it is.
	Duplicate bool
}

// Transaction is a transaction that has not ended.
type Transaction struct {
	ProducerID    int64
	ProducerEpoch int16
	FirstOffset   int64
	// Started is the timestamp of its first batch, LastWrite that of its last, in
	// milliseconds since the epoch; -1 where it is not known.
	Started, LastWrite int64
}

// RetentionResult says what ApplyRetention removed.
type RetentionResult struct {
	Segments int   // removed
	Bytes    int64 // their size
	// Start is the log start offset afterwards.
	Start int64
	// HeldBy is set if a timestamp more than an hour in the future has stopped retention. It
	// has that timestamp, and the last offset of its batch. See Options.RetentionCapsTime.
	HeldBy *TimestampOffset
}

// CompactResult says what Compact has done or, in a dry run, would do.
type CompactResult struct {
	// Passes is how often the log was gone through: once, unless the keys of its dirty
	// part did not fit the map.
	Passes int
	// FirstDirty is the offset below which the log is clean afterwards.
	FirstDirty int64
	// Read and Kept are what there was and what is left, of the segments that were
	// cleaned. In more than one pass some are counted more than once.
	Read, Kept Volume
	// These count the removed records. Superseded: a later record has the same key. Expired:
	// tombstones past DeleteRetention. Aborted: records of aborted transactions. Keyless: records
	// without a key, which a compacted log does not keep. Markers: markers of transactions with no
	// records left.
	Superseded, Expired, Aborted, Keyless, Markers int64
	// Keys is the most keys that a pass had to know, and MapFill the share of the
	// memory for them that it used.
	Keys    int
	MapFill float64
	// Segments are the segments that were cleaned, in groups that became one.
	Segments []CompactedSegments
	// Elapsed is the time it took.
	Elapsed time.Duration
}

// CompactedSegments are neighbouring segments that were cleaned together.
type CompactedSegments struct {
	// BaseOffset is the base offset of the first, NextOffset that of the segment
	// after the last.
	BaseOffset, NextOffset int64
	// Segments is their number before, and Left after: one, unless their offsets span more
	// than 31 bits. For an unchanged segment both are 1, and Before equals After.
	Segments, Left int
	Before, After  Volume
}

// PackResult says what Pack has done or, in a dry run, would do.
type PackResult struct {
	// Before and After cover all segments that were looked at, changed or not.
	Before, After Volume
	// Segments are those that were rewritten.
	Segments []PackedSegment
	// WaitingBytes is the size of the small batches that stay because their producers may
	// send them again.
	WaitingBytes int64
	// NextOffset is where packing has stopped: at the active segment, or at the segment in
	// which an open transaction begins.
	NextOffset int64
	Elapsed    time.Duration
}

// PackedSegment is a segment that was rewritten.
type PackedSegment struct {
	// NextOffset is the base offset of the next segment.
	BaseOffset, NextOffset int64
	Before, After          Volume
}

// Volume is an amount of log: Records, Batches and Bytes. See [compaction.Volume].
type Volume = compaction.Volume
