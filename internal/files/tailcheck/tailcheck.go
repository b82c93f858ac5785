// Package tailcheck tells an interrupted write at the end of a .log file from a damaged batch that was written whole.
package tailcheck

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"
	"io"

	"github.com/seglog/seglog/internal/base/crc32c"
	"github.com/seglog/seglog/internal/vfs"
)

const (
	lengthAt, lengthEnd = 8, 12
	crcAt, crcEnd       = 17, 21
	headerSize          = 61
	// sector divides each position at which the kernel can stop a write.
	sector = 512
)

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
	sum := crc32.New(crc32c.Table)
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
