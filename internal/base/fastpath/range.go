package fastpath

import "sync/atomic"

// Range is a part of a log file whose batches were checked ahead of a scan. R is record.Record, and H is record.Header.
type Range[R, H any] struct {
	Position int64  // in the file
	Bytes    []byte // may go on after the last batch

	// Batches are those at the start of Bytes that have magic 2, a valid checksum and rising offsets.
	Batches []Batch
	// Decoded is set if Records has all records of these batches. They are then well-formed, and their offsets rise within
	// those of their batches.
	Decoded bool
	Records []R
	Headers []H // of these records

	Compressed   []Compressed // for each batch with a codec
	Decompressed int          // the bytes in them
	Memory       []byte       // is reused for those bytes
}

// Batch describes a batch of a Range.
type Batch struct {
	First, Last int64 // offsets
	End         int32 // in Range.Bytes
	RecordsEnd  int32 // in Range.Records
	Compressed  int32 // the index in Range.Compressed, or -1
	Plain       bool  // it is neither a control batch nor in a transaction
}

// Compressed saves an iterator the decompression of a batch.
type Compressed struct {
	Records []byte // nil unless the batch was decompressed
	needed  uint32
}

// Need records that an iterator has decoded the batch.
func (c *Compressed) Need() { atomic.StoreUint32(&c.needed, 1) }

// Needed reports whether Need was called.
func (c *Compressed) Needed() bool { return atomic.LoadUint32(&c.needed) != 0 }

// Start returns where batch i begins in r.Bytes. For len(r.Batches) that is the end of the last one.
func (r *Range[R, H]) Start(i int) int {
	if i == 0 {
		return 0
	}
	return int(r.Batches[i-1].End)
}

// End returns the position in the file after the last batch.
func (r *Range[R, H]) End() int64 { return r.Position + int64(r.Start(len(r.Batches))) }

// RecordsOf returns the records of the batches [from, to), which must be at least one.
func (r *Range[R, H]) RecordsOf(from, to int) []R {
	if from == 0 {
		return r.Records[:r.Batches[to-1].RecordsEnd]
	}
	return r.Records[r.Batches[from-1].RecordsEnd:r.Batches[to-1].RecordsEnd]
}

// Work says how far the batches of a Range are prepared.
type Work int8

// Each kind of work includes the earlier ones.
const (
	Check Work = iota
	Decompress
	Decode
)
