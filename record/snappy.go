package record

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/klauspost/compress/s2"
)

// Kafka compresses with the SnappyOutputStream of snappy-java, which uses a non-standard framing; see
// docs/reference/format/record-batch.md#compressed-records.
const (
	snappyMagic      = "\x82SNAPPY\x00"
	snappyHeader     = snappyMagic + "\x00\x00\x00\x01\x00\x00\x00\x01"
	snappyHeaderSize = 16
	snappyBlock      = 32 << 10

	// snappyRatio is an upper bound on Snappy's compression ratio: at best, a 3-byte copy element
	// produces 64 bytes.
	snappyRatio = 22
)

var (
	errSnappyHeader = errors.New("snappy header is damaged")
	errSnappyBlock  = errors.New("snappy block is damaged")
	errSnappyShort  = errors.New("snappy block is truncated")
)

// maxSnappy returns the worst-case size of n bytes after compression and framing.
func maxSnappy(n int) int {
	size := snappyHeaderSize + n/snappyBlock*(4+s2.MaxEncodedLen(snappyBlock))
	if rest := n % snappyBlock; rest > 0 {
		size += 4 + s2.MaxEncodedLen(rest)
	}
	return size
}

func appendSnappy(dst, src []byte) []byte {
	dst = append(dst, snappyHeader...)
	for len(src) > 0 {
		n := min(len(src), snappyBlock)
		at := len(dst)
		dst = append(dst, 0, 0, 0, 0)
		// The encoder writes in place if its argument is large enough, which maxSnappy guarantees; the
		// append then copies nothing.
		block := s2.EncodeSnappy(dst[len(dst):cap(dst)], src[:n])
		dst = append(dst, block...)
		be.PutUint32(dst[at:], uint32(len(block)))
		src = src[n:]
	}
	return dst
}

func isFramedSnappy(src []byte) bool {
	return len(src) >= snappyHeaderSize && string(src[:len(snappyMagic)]) == snappyMagic
}

func decodeSnappy(buf, src []byte, limit int) ([]byte, error) {
	if !isFramedSnappy(src) {
		size, err := snappySize(src, limit)
		if err != nil {
			return nil, err
		}
		return appendSnappyBlock(withCapacity(buf, size), src, size)
	}
	total := 0
	for blocks := src; ; {
		block, rest, err := nextSnappyBlock(blocks)
		if err != nil {
			return nil, err
		}
		if block == nil {
			break
		}
		size, err := snappySize(block, limit-total)
		if err != nil {
			return nil, err
		}
		total += size
		blocks = rest
	}
	buf = withCapacity(buf, total)
	for {
		// Neither call can fail, because the first pass parsed the same blocks.
		block, rest, _ := nextSnappyBlock(src)
		if block == nil {
			return buf, nil
		}
		size, _ := snappySize(block, limit)
		var err error
		if buf, err = appendSnappyBlock(buf, block, size); err != nil {
			return nil, err
		}
		src = rest
	}
}

// nextSnappyBlock skips any headers and returns the first block of src and the bytes after that block.
// If fewer than four bytes remain, the data has ended and block is nil.
func nextSnappyBlock(src []byte) (block, rest []byte, err error) {
	for len(src) >= 4 {
		if string(src[:4]) == snappyMagic[:4] {
			if !isFramedSnappy(src) {
				return nil, nil, errSnappyHeader
			}
			if version := int32(be.Uint32(src[8:])); version < 1 {
				return nil, nil, fmt.Errorf("snappy framing of version %d", version)
			}
			src = src[snappyHeaderSize:]
			continue
		}
		n := int32(be.Uint32(src))
		if n < 0 || int(n) > len(src)-4 {
			return nil, nil, errSnappyShort
		}
		return src[4 : 4+n : 4+n], src[4+n:], nil
	}
	return nil, nil, nil
}

// snappySize returns the decompressed size that a block declares. It fails if that size exceeds limit
// or is impossible for a block of this length.
func snappySize(block []byte, limit int) (int, error) {
	size, n := binary.Uvarint(block)
	if n <= 0 {
		return 0, errSnappyBlock
	}
	if size > uint64(limit) {
		return 0, errTooLarge
	}
	if size > uint64(len(block))*snappyRatio {
		return 0, errSnappyBlock
	}
	return int(size), nil
}

// appendSnappyBlock decompresses block to the end of dst, which must have capacity for the size that
// the block claims.
func appendSnappyBlock(dst, block []byte, size int) ([]byte, error) {
	if repeats(block) {
		return nil, errSnappyBlock
	}
	out := dst[len(dst) : len(dst)+size]
	if _, err := s2.Decode(out, block); err != nil {
		return nil, errSnappyBlock
	}
	return dst[:len(dst)+size], nil
}

// repeats reports whether a block has a copy with offset 0, which repeats the previous offset. That is
// an S2 extension: our library decodes it, but no Kafka decoder does.
func repeats(block []byte) bool {
	_, n := binary.Uvarint(block)
	for p := n; p < len(block); {
		tag := int(block[p])
		p++
		switch tag & 3 {
		case 0: // literal; a length above 60 is stored in the next 1 to 4 bytes
			length := tag >> 2
			if more := length - 59; more > 0 {
				if more > len(block)-p {
					return false // truncated: let the decoder report the error
				}
				length = 0
				for i := range more {
					length |= int(block[p+i]) << (8 * i)
				}
				p += more
			}
			if length < 0 || length >= len(block)-p {
				return false
			}
			p += length + 1
		case 1:
			if tag>>5 == 0 && p < len(block) && block[p] == 0 {
				return true
			}
			p++
		case 2:
			p += 2
		default:
			p += 4
		}
	}
	return false
}
