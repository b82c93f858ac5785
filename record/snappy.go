package record

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/klauspost/compress/s2"
)

// Kafka compresses with the SnappyOutputStream of snappy-java, whose framing is
// its own:
//
//	position  size
//	       0     8  magic: 82 53 4e 41 50 50 59 00
//	       8     4  version, 1
//	      12     4  oldest version that can read it, 1
//	then, to the end:
//	                4  n
//	                n  a Snappy block, of at most 32 KiB before compression
//
// A header may appear again where a block could start. Data that does not begin
// with the magic is a single block without framing, as other clients write it.
const (
	snappyMagic      = "\x82SNAPPY\x00"
	snappyHeader     = snappyMagic + "\x00\x00\x00\x01\x00\x00\x00\x01"
	snappyHeaderSize = 16
	snappyBlock      = 32 << 10

	// snappyRatio is more than what one byte of Snappy data can stand for: the
	// densest element copies 64 bytes and takes 3.
	snappyRatio = 22
)

var (
	errSnappyHeader = errors.New("snappy header is damaged")
	errSnappyBlock  = errors.New("snappy block is damaged")
	errSnappyShort  = errors.New("snappy block is truncated")
)

// maxSnappy returns the most that n bytes take, framed.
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
		// Neither can fail: the first pass has been here.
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

// nextSnappyBlock returns the first block in src, past any headers, and what
// follows it. At the end, which is where less than four bytes are left, the
// block is nil.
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

// snappySize returns the size that a block claims to decompress to, if that is
// within the limit and not more than its bytes can stand for.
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
		case 0: // bytes as they are; above 60 their number follows, in 1 to 4 bytes
			length := tag >> 2
			if more := length - 59; more > 0 {
				if more > len(block)-p {
					return false // the decoder says what is wrong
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
