package record

import (
	"encoding/binary"
	"fmt"
	"math"
)

// Sizes of the format. These values are written to disk and never change.
const (
	// LogOverhead is the size of the offset and size fields at the start of a batch. The value of the
	// size field does not include these bytes.
	LogOverhead = 12

	// MinFrame is the number of bytes needed to determine the size and the magic of a batch.
	MinFrame = 17

	// HeaderSize is the size of the header of a batch of magic 2, and so of the
	// smallest such batch.
	HeaderSize = 61

	// minSizeField is the smallest legal value of the size field: a message of
	// magic 0 without key and value.
	minSizeField = 14
)

var be = binary.BigEndian

// Frame holds the fields in the first 17 bytes of a batch, which have the same layout for every magic.
type Frame struct {
	// Offset is the base offset for a batch of magic 2. For a legacy batch it is the offset of the
	// last message.
	Offset int64

	// Size is the size of the whole batch: the size field plus LogOverhead.
	Size int

	// Magic is the format version. ParseFrame does not check that the version is known.
	Magic int8
}

// ParseFrame reads the frame at the start of b. It costs two loads and looks at
// nothing beyond the first 17 bytes, so b need not hold the whole batch.
//
// It returns ErrShort if b has fewer than 17 bytes, and ErrCorrupt if the size is impossible, as in a
// run of zeros. An unknown magic is not an error here. Kafka also accepts an unknown magic while it
// scans a file (FileLogInputStream.java).
func ParseFrame(b []byte) (Frame, error) {
	if len(b) < MinFrame {
		return Frame{}, ErrShort
	}
	offset, size := int64(be.Uint64(b)), int32(be.Uint32(b[8:]))
	// Kafka stores file positions as int32, so it cannot have written a batch larger than MaxInt32.
	if size < minSizeField || size > math.MaxInt32-LogOverhead {
		return Frame{}, &Error{
			Kind: ErrCorrupt, BaseOffset: offset, Record: -1, Field: "size",
			Detail: fmt.Sprintf("%d is outside [%d, %d]", size, minSizeField, math.MaxInt32-LogOverhead),
		}
	}
	return Frame{Offset: offset, Size: int(size) + LogOverhead, Magic: int8(b[16])}, nil
}

// The formats a batch can have. These values are written to disk and never
// change.
const (
	MagicV0 int8 = 0 // before Kafka 0.10: no timestamps
	MagicV1 int8 = 1 // Kafka 0.10
	MagicV2 int8 = 2 // Kafka 0.11 and later
)

// headerSize returns the header size for this magic, which is also the minimum batch size. It returns
// ErrCorrupt if the magic is unknown or the batch is smaller than the header.
func (f Frame) headerSize() (int, error) {
	var least int
	switch f.Magic {
	case 0:
		least = legacySizeV0
	case 1:
		least = legacySizeV1
	case magicV2:
		least = HeaderSize
	default:
		return 0, &Error{
			Kind: ErrCorrupt, BaseOffset: f.Offset, Record: -1, Field: "magic",
			Detail: fmt.Sprint(f.Magic), Err: ErrUnsupported,
		}
	}
	if f.Size < least {
		return 0, &Error{
			Kind: ErrCorrupt, BaseOffset: f.Offset, Record: -1, Field: "size",
			Detail: fmt.Sprintf("%d is less than the %d a batch of magic %d needs",
				f.Size-LogOverhead, least-LogOverhead, f.Magic),
		}
	}
	return least, nil
}
