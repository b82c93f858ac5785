package rewound

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"
	"io"
	"os"

	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/record"
)

// This file tells the leftovers of an interrupted write from the loss of batches that were written whole.

const (
	lengthAt, lengthEnd = 8, 12
	crcAt, crcEnd       = 17, 21
	// sector divides each position at which the kernel can stop a write.
	sector = 512
)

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
// false for all that a killed process leaves. Recovery, verify, repair and recover have no other rule for a tail.
func (t Tail) LosesRecords(synced Synced) (bool, error) {
	end := max(t.End, synced.Start)
	switch {
	case end < synced.End:
		return true, nil
	case t.Zeros, t.Position == t.Size:
		return false, nil
	case end < synced.RecoveryPoint:
		return true, nil
	case t.Size-t.Position < record.HeaderSize:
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

// WasWritten reports whether the tail begins with a batch whose write had finished. If the file was `copied` from a
// running log, one sector may have been read before the batch was written, and the next one afterwards.
func (t Tail) WasWritten(copied bool) (bool, error) {
	if copied && t.Position%sector > sector-lengthEnd {
		return false, nil
	}
	return t.LosesRecords(Synced{})
}

// wasWritten reports whether the write of the bad batch at pos had finished. An interrupted write leaves a batch
// without its length, which the writer stores last, or only the start of a batch, perhaps with zeros after it.
func wasWritten(f vfs.File, pos, size int64) (bool, error) {
	var head [crcEnd]byte
	if _, err := vfs.ReadFull(f, head[:], pos); err != nil {
		return false, err
	}
	length := int64(int32(binary.BigEndian.Uint32(head[lengthAt:])))
	if length == 0 {
		return false, nil
	}
	used, err := endOfData(f, pos, size)
	if err != nil {
		return false, err
	}
	if written := min(size, (used+sector-1)/sector*sector); pos+lengthEnd+length <= written {
		return true, nil
	}
	// The length itself may be damaged. The checksum then matches the data, and the zeros that end the batch.
	sum := crc32.New(crc32.MakeTable(crc32.Castagnoli))
	if _, err := io.Copy(sum, io.NewSectionReader(f, pos+crcEnd, max(0, used-pos-crcEnd))); err != nil {
		return false, err
	}
	for end := used; end > pos+crcEnd && end <= min(size, used+sector); end++ {
		if sum.Sum32() == binary.BigEndian.Uint32(head[crcAt:]) {
			return true, nil
		}
		sum.Write([]byte{0})
	}
	return false, nil
}

// endOfData returns the position after the last byte in [from, end) that is not zero.
func endOfData(f vfs.File, from, end int64) (int64, error) {
	buf := make([]byte, min(end-from, 64<<10))
	zeros := make([]byte, len(buf))
	for end > from {
		chunk := buf[:min(end-from, int64(len(buf)))]
		end -= int64(len(chunk))
		if _, err := vfs.ReadFull(f, chunk, end); err != nil {
			return 0, err
		}
		if !bytes.Equal(chunk, zeros[:len(chunk)]) {
			return end + int64(len(bytes.TrimRight(chunk, "\x00"))), nil
		}
	}
	return from, nil
}
