package tailcheck

import (
	"encoding/binary"
	"os"

	"github.com/seglog/seglog/internal/vfs"
)

// This file tells the leftovers of an interrupted write from the loss of batches that were written whole.

// Synced is what a log has recorded about its durable records. An offset that is unknown is 0.
type Synced struct {
	// Start is the log start offset. The log must reach End.
	Start, End int64
	// No write below RecoveryPoint was interrupted. After a truncation the log may end below it.
	RecoveryPoint int64
	// Closed says that the log was closed cleanly at End.
	Closed bool
}

// Tail is what follows the last valid batch of a log: the bytes [Position, Size) of a file, which may be none.
type Tail struct {
	FS             vfs.FS
	Path           string
	Position, Size int64
	// End is the offset after the last valid batch.
	End int64
	// Zeros says that all the bytes are zero.
	Zeros bool
}

// LosesRecords reports whether a log that ends before the tail lacks records that may have been acknowledged. It is
// false for all that a killed process leaves. Recovery, verify, repair and segment.File have no other rule for a tail.
func (t Tail) LosesRecords(synced Synced) (bool, error) {
	end := max(t.End, synced.Start)
	switch {
	case end < synced.End:
		return true, nil
	case t.Zeros, t.Position == t.Size:
		return false, nil
	case end < synced.RecoveryPoint:
		return true, nil
	case t.Size-t.Position < headerSize:
		return false, nil
	}
	f, err := t.FS.OpenFile(t.Path, os.O_RDONLY, 0)
	if err != nil {
		return false, err
	}
	defer f.Close()
	if synced.Closed && t.End == synced.End { // the tail counts only if it begins like the next batch
		var base [lengthAt]byte
		if _, err := vfs.ReadFull(f, base[:], t.Position); err != nil || int64(binary.BigEndian.Uint64(base[:])) != t.End {
			return false, err
		}
	}
	return wasWritten(f, t.Position, t.Size)
}

// RequiredEnd returns an offset that the log must reach. It exceeds synced.End if the tail begins with a batch whose write
// had finished, and which lies below the offset `written`. If the file may have been `copied` from a running log, one
// sector may have been read before the batch was written, and the next one afterwards.
func (t Tail) RequiredEnd(synced Synced, written int64, copied bool) (int64, error) {
	end := max(t.End, synced.Start)
	if end < synced.End || end >= written || copied && t.Position%sector > sector-lengthEnd {
		return synced.End, nil
	}
	if whole, err := t.LosesRecords(Synced{}); whole || err != nil {
		return written, err
	}
	return synced.End, nil
}
