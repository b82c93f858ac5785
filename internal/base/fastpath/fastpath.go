// Package fastpath declares the methods of record.Iterator and segment.Scanner that only the engine uses. The method
// FastPaths of each type returns them. The interfaces are internal, so they may change in any release. So may
// Request, which the hooks of segment.Segment take, and Range.
package fastpath

// Iterator has the fast paths of record.Iterator. R is record.Record and H is record.Header, which this package cannot import.
type Iterator[R, H any] interface {
	// Fill is like Next, for a caller that holds many records. It decodes the next records into dst, and returns their
	// number. It stops before any record that is left to Next: the last of the batch, one with headers, one whose offset
	// does not rise or is outside [from, to), and any unusual one. The result of Record is invalid afterwards.
	Fill(dst []R, from, to int64) int
	// Prepare fills in the other fields of r from r.Bytes. It ends the use of the current batch.
	Prepare(r *Range[R, H], work Work)
}

// Scanner has the fast paths of segment.Scanner: for counting, for pages, and for reading backwards.
type Scanner interface {
	// Count returns the number of records in the current batch, and whether they are control records. The number is -1
	// for a legacy wrapper.
	//
	// It reads only the header of a batch of magic 2 if the batch's offsets confirm the number, and it cannot be a marker.
	// Otherwise it verifies the checksum.
	Count() (n int64, control bool, err error)
	// CountHeld passes the buffered batches that end below the offset `to`, and returns the number of their records. It
	// takes only batches outside of transactions that have a record at each offset, and whose offsets the next header
	// continues.
	CountHeld(to int64) int64

	// ContinuePage tells the next SeekPage that its page lies next to an earlier one. It then does not use the mapping.
	// It ends the use of the batches of earlier pages, even if they are retained.
	ContinuePage()

	// Retain keeps the current batch and the following ones valid, also in other segments, until EndRetain. It ends the
	// use of the batches that were retained before. After reads of more than limit bytes, Retains reports false, and the
	// batches are invalid.
	//
	// If `until` is above the current position, it is the position of the first batch that the caller does not need. The
	// scanner then gets there in one read.
	Retain(limit int, until int64)
	// Retains reports whether the batches since Retain are still valid.
	Retains() bool
	// EndRetain makes the next reads overwrite each other again.
	EndRetain()
	// ReadAheadBelow starts to read bytes below the current position into the page cache, for a reader that has gone back
	// by `passed` bytes. The segment must not be acquired.
	ReadAheadBelow(passed int64)
}

// Request is a look-up in one segment, and its result. R is record.Record.
type Request[R any] struct {
	MaxDecompressed int64 // see record.DecodeOptions
	OffsetOnly      bool  // a look-up by time needs only the offset and the timestamp of Record

	Record        R
	Buffer        []byte // holds the bytes of Record, and is replaced if it is too small
	Transactional bool   // Record may belong to a transaction
	Cacheable     bool   // the position cache has missed, and might take the batch of Record
}
