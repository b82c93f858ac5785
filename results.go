package seglog

import (
	"time"

	"github.com/seglog/seglog/compaction"
)

// This file has the result types that are both returned by methods and passed to event callbacks.

// AppendResult says where appended records are.
type AppendResult struct {
	// BaseOffset is the offset of the first record, and LastOffset is the offset of the last record.
	BaseOffset, LastOffset int64
	// Timestamp is the largest timestamp of the batch, in milliseconds since the Unix epoch, or -1 if
	// no record has a timestamp. With record.LogAppendTime it is the time of the append.
	Timestamp int64
	// Duplicate is true if the producer had sent the batch before. Nothing was written then, and the
	// other fields describe the original batch.
	Duplicate bool
}

// Transaction is a transaction that has not ended.
type Transaction struct {
	ProducerID    int64
	ProducerEpoch int16
	FirstOffset   int64
	// Started and LastWrite are the timestamps of the transaction's first and last batch, in
	// milliseconds since the Unix epoch, or -1 if unknown.
	Started, LastWrite int64
}

// RetentionResult says what ApplyRetention removed.
type RetentionResult struct {
	Segments int   // the number of segments removed
	Bytes    int64 // the total size of the removed segments
	// Start is the log start offset afterwards.
	Start int64
	// HeldBy is set if retention was blocked by a timestamp more than an hour in the future. It holds
	// that timestamp, and the last offset of the batch with that timestamp. See
	// Options.RetentionCapsTime.
	HeldBy *TimestampOffset
}

// CompactResult says what Compact has done or, in a dry run, would do.
type CompactResult struct {
	// Passes is the number of passes over the log. It is 1 unless the keys of the dirty part did not
	// fit in the key map.
	Passes int
	// FirstDirty is the offset below which the log is clean afterwards.
	FirstDirty int64
	// Read and Kept are the volume of the cleaned segments before and after compaction. With several
	// passes, some segments are counted more than once.
	Read, Kept Volume
	// These count the removed records. Superseded: a later record has the same key. Expired:
	// tombstones past DeleteRetention. Aborted: records of aborted transactions. Keyless: records
	// without a key, which a compacted log does not keep. Markers: markers of transactions with no
	// records left.
	Superseded, Expired, Aborted, Keyless, Markers int64
	// Keys is the largest number of keys that a pass held in the key map. MapFill is the fraction of
	// the key map that was filled.
	Keys    int
	MapFill float64
	// Segments lists the cleaned segments, with one entry for each group that was merged into one
	// segment.
	Segments []CompactedSegments
	// Elapsed is the duration of the compaction.
	Elapsed time.Duration
}

// CompactedSegments are neighbouring segments that were cleaned together.
type CompactedSegments struct {
	// BaseOffset is the base offset of the first segment in the group. NextOffset is the base offset
	// of the segment that follows the group.
	BaseOffset, NextOffset int64
	// Segments is the number of segments before compaction, and Left is the number afterwards. Left
	// is 1 unless the offsets span more than 31 bits. For an unchanged segment both counts are 1, and
	// Before equals After.
	Segments, Left int
	Before, After  Volume
}

// PackResult says what Pack has done or, in a dry run, would do.
type PackResult struct {
	// Before and After cover all segments that were looked at, changed or not.
	Before, After Volume
	// Segments lists the segments that were rewritten.
	Segments []PackedSegment
	// WaitingBytes is the size of the small batches that were left unpacked because their producers
	// may still retry them.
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
