package record

import (
	"math"

	"github.com/seglog/seglog/internal/base/crc32c"
)

// Summary holds the facts about a batch that a scan over a log needs. They all come from the batch's
// header.
type Summary struct {
	Magic        int8
	Size         int   // of the whole batch
	BaseOffset   int64 // legacy wrappers: the last offset, see Batch.BaseOffset
	LastOffset   int64
	MaxTimestamp int64 // NoTimestamp if none
	LeaderEpoch  int32 // NoLeaderEpoch if none
	ProducerID   int64 // NoProducerID if none
	// Transactional is true for a batch of a transaction, and for its marker.
	Transactional bool
}

// Summarize reads the batch header at the start of b. b needs to hold only the first HeaderSize bytes
// of the batch, or the whole batch if the batch is smaller. The errors are the same as for Parse,
// except that ErrShort means that b does not hold the whole header.
func Summarize(b []byte) (s Summary, _ error) {
	f, err := ParseFrame(b)
	if err != nil {
		return Summary{}, err
	}
	if f.Magic == MagicV2 && min(f.Size, len(b)) >= HeaderSize {
		s.readV2((*[HeaderSize]byte)(b), f.Size)
		return s, nil
	}
	header, err := f.headerSize()
	if err != nil {
		return Summary{}, err
	}
	if len(b) < header {
		return Summary{}, ErrShort
	}
	s = Batch{b: b[:header:header]}.Summary()
	s.Size = f.Size
	return s, nil
}

// Summary returns the summary of b, like Summarize.
func (b Batch) Summary() Summary {
	return Summary{
		Magic: b.Magic(), Size: b.Size(),
		BaseOffset: b.BaseOffset(), LastOffset: b.LastOffset(), MaxTimestamp: b.MaxTimestamp(),
		LeaderEpoch: b.LeaderEpoch(), ProducerID: b.ProducerID(), Transactional: b.IsTransactional(),
	}
}

// ParseChecked is Parse, Check and Summary in one step, for scans of many small batches. It also returns
// the bytes after the batch. Unless b begins with a valid batch of magic 2, the batch has the size 0, and
// Parse and Check tell why.
func ParseChecked(b []byte, s *Summary) (_ Batch, after []byte) {
	if len(b) < HeaderSize {
		return Batch{}, nil
	}
	h := (*[HeaderSize]byte)(b)
	size := int64(int32(be.Uint32(h[lengthPos:]))) + LogOverhead
	if h[magicPos] != magicV2 || size < HeaderSize || size > int64(min(len(b), math.MaxInt32)) {
		return Batch{}, nil
	}
	s.readV2(h, int(size))
	if crc32c.Sum(b[attributesPos:size]) != be.Uint32(h[crcPos:]) {
		return Batch{}, nil
	}
	return Batch{b: b[:size:size]}, b[size:]
}

// readV2 fills s from the header of a batch of magic 2.
func (s *Summary) readV2(h *[HeaderSize]byte, size int) {
	s.Magic, s.Size = MagicV2, size
	s.BaseOffset = int64(be.Uint64(h[baseOffsetPos:]))
	s.LastOffset = s.BaseOffset + int64(int32(be.Uint32(h[lastOffsetDeltaPos:])))
	s.MaxTimestamp, s.LeaderEpoch = int64(be.Uint64(h[maxTimestampPos:])), int32(be.Uint32(h[leaderEpochPos:]))
	s.ProducerID, s.Transactional = int64(be.Uint64(h[producerIDPos:])), Attributes(be.Uint16(h[attributesPos:])).Transactional()
}
