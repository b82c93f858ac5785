package txnindex

import (
	"encoding/binary"
	"errors"
	"fmt"
)

// These values are written to disk and never change.
const (
	// EntrySize is the length of an entry in bytes.
	EntrySize = 34

	version = 0

	producerIDAt       = 2
	firstOffsetAt      = 10
	lastOffsetAt       = 18
	lastStableOffsetAt = 26
)

// ErrCorrupt is the error that every *CorruptError matches with errors.Is.
var ErrCorrupt = errors.New("corrupt transaction index")

// A CorruptError says which entry of an index is invalid. It matches ErrCorrupt.
type CorruptError struct {
	File  string // "" if the bytes were not read from a file
	Entry int    // 0-based index; the byte position in the file is Entry * EntrySize
	Rule  string // a description of the violation
}

func (e *CorruptError) Error() string {
	if e.File == "" {
		return fmt.Sprintf("entry %d: %s", e.Entry, e.Rule)
	}
	return fmt.Sprintf("%s: position %d: entry %d: %s", e.File, e.Entry*EntrySize, e.Entry, e.Rule)
}

// Unwrap returns ErrCorrupt.
func (e *CorruptError) Unwrap() error { return ErrCorrupt }

// An Entry is an aborted transaction of one producer.
type Entry struct {
	ProducerID       int64
	FirstOffset      int64 // offset of the transaction's first record
	LastOffset       int64 // offset of the ABORT marker
	LastStableOffset int64 // the last stable offset right after the marker
}

// AppendEntry appends the EntrySize bytes of e to dst.
func AppendEntry(dst []byte, e Entry) []byte {
	dst = binary.BigEndian.AppendUint16(dst, version)
	dst = binary.BigEndian.AppendUint64(dst, uint64(e.ProducerID))
	dst = binary.BigEndian.AppendUint64(dst, uint64(e.FirstOffset))
	dst = binary.BigEndian.AppendUint64(dst, uint64(e.LastOffset))
	return binary.BigEndian.AppendUint64(dst, uint64(e.LastStableOffset))
}

// ParseEntry parses the entry at the start of b, and does not retain b. It returns a *CorruptError if
// b is too short or the version is not 0. Kafka checks only one byte of the version, and would read
// version 7 as version 0.
func ParseEntry(b []byte) (Entry, error) {
	if len(b) < EntrySize {
		return Entry{}, &CorruptError{Rule: fmt.Sprintf("%d bytes, an entry has %d", len(b), EntrySize)}
	}
	if v := binary.BigEndian.Uint16(b); v != version {
		return Entry{}, &CorruptError{Rule: fmt.Sprintf("version %d, want %d", v, version)}
	}
	return Entry{
		ProducerID:       int64(binary.BigEndian.Uint64(b[producerIDAt:])),
		FirstOffset:      int64(binary.BigEndian.Uint64(b[firstOffsetAt:])),
		LastOffset:       int64(binary.BigEndian.Uint64(b[lastOffsetAt:])),
		LastStableOffset: int64(binary.BigEndian.Uint64(b[lastStableOffsetAt:])),
	}, nil
}

// overlaps reports whether the transaction has records that a read of
// [fetchOffset, upperBound) may return.
func (e Entry) overlaps(fetchOffset, upperBound int64) bool {
	return e.LastOffset >= fetchOffset && e.FirstOffset < upperBound
}

// brokenRule describes why e is invalid, or returns "" if e is valid. The argument `base` is the
// segment's base offset, and `previous` is the LastOffset of the preceding entry, or -1 for the first
// entry.
func (e Entry) brokenRule(base, previous int64) string {
	switch {
	case e.LastOffset < base:
		return fmt.Sprintf("last offset %d is below the base offset %d", e.LastOffset, base)
	case e.LastOffset <= previous:
		return fmt.Sprintf("last offset %d does not follow %d", e.LastOffset, previous)
	case e.FirstOffset < 0 || e.FirstOffset > e.LastOffset:
		return fmt.Sprintf("first offset %d is outside [0, %d]", e.FirstOffset, e.LastOffset)
	case e.ProducerID < 0:
		return fmt.Sprintf("producer id %d is negative", e.ProducerID)
	case e.LastStableOffset < 0:
		return fmt.Sprintf("last stable offset %d is negative", e.LastStableOffset)
	}
	return ""
}
