package segment

import (
	"bytes"
	"encoding/binary"
	"math"

	"github.com/seglog/seglog/record"
)

// resume returns the position of the next good batch after an invalid frame, or w.end if there is none.
// It first tries the position that the frame's size field gives, because that field may be intact.
func (w *Walker) resume() (int64, error) {
	if w.end-w.pos >= record.MinFrame {
		b, err := w.peek(w.pos)
		if err != nil {
			return 0, err
		}
		if f, bad := record.ParseFrame(b[:]); bad == nil && int64(f.Size) <= w.end-w.pos-record.MinFrame {
			_, ok, err := w.batchAt(w.pos + int64(f.Size))
			if ok || err != nil {
				return w.pos + int64(f.Size), err
			}
		}
	}
	return w.search(w.pos + 1)
}

// MaxSpan is the exclusive limit on offset - base for a readable batch. Relative offsets normally fit
// in 31 bits, but Kafka brokers before version 1.1 wrote some segments with larger relative offsets.
const MaxSpan int64 = 1 << 33

// plausible reports whether a batch of this segment could start at offset.
func (w *Walker) plausible(offset int64) bool {
	return offset >= w.base && offset-w.base < MaxSpan
}

// lookAhead limits how many bytes a search reads past a candidate batch to find the following batch.
// The search needs the following batch to check that the offsets of the two batches are consistent.
const lookAhead = 1 << 20

// search returns the position of the first good batch at or after pos, or w.end if there is none. It
// remembers its last result, so that the same bytes are not searched twice.
func (w *Walker) search(pos int64) (int64, error) {
	if pos >= w.barren && pos <= w.found {
		return w.found, nil
	}
	for from := pos; ; {
		at, s, err := w.valid(from, w.end)
		if err != nil {
			return w.end, err
		}
		ok := at == w.end
		if !ok {
			ok, err = w.followed(at+int64(s.Size), s.LastOffset)
		}
		if !ok && err == nil {
			ok, err = w.between(at, s)
		}
		if err != nil {
			return at, err
		}
		if ok {
			w.barren, w.found = pos, at
			return at, nil
		}
		from = at + 1
	}
}

// between is called for a batch at pos that is followed by damage. It reports whether the batch's
// offsets are above those of the previous good batch and below those of the next good batch.
func (w *Walker) between(pos int64, s record.Summary) (bool, error) {
	if s.BaseOffset <= w.last {
		return false, nil
	}
	end := pos + int64(s.Size)
	limit := min(end+lookAhead, w.end)
	next, after, err := w.valid(end, limit)
	w.budget -= next - end
	return next == limit || after.BaseOffset > s.LastOffset, err
}

// valid returns the position of the first batch with a matching checksum in
// [pos, limit), or limit if there is none.
func (w *Walker) valid(pos, limit int64) (int64, record.Summary, error) {
	for ; pos < limit && w.end-pos >= record.MinFrame; pos++ {
		chunk, err := w.ahead(pos, record.MinFrame)
		if err != nil {
			return 0, record.Summary{}, err
		}
		// Scan the whole chunk in one call of `candidate`, to avoid a function call for each byte.
		skip := int64(candidate(chunk))
		if skip < 0 {
			pos += int64(len(chunk)) - record.MinFrame
			continue
		}
		if pos += skip; pos >= limit {
			break
		}
		if !w.afford(0) {
			// The budget is exhausted. Ordinary data does not contain this many false batch headers.
			break
		}
		s, ok, err := w.batchAt(pos)
		if ok || err != nil {
			return pos, s, err
		}
	}
	return limit, record.Summary{}, nil
}

// candidate returns the index of the first 17 bytes in b that look like the start of a batch, or
// -1. It is the hot loop of a search.
func candidate(b []byte) int {
	const (
		sizeAt  = 8
		magicAt = record.MinFrame - 1
	)
	for i := 0; i+record.MinFrame <= len(b); i++ {
		frame := b[i : i+record.MinFrame]
		if frame[magicAt] > byte(record.MagicV2) || frame[0] > math.MaxInt8 {
			continue
		}
		if size := binary.BigEndian.Uint32(frame[sizeAt:]); size >= leastSize && size <= math.MaxInt32 {
			return i
		}
	}
	return -1
}

// leastSize is the size field of the smallest message of magic 0.
const leastSize = 14

// batchAt reports whether a batch with a matching checksum starts at pos.
func (w *Walker) batchAt(pos int64) (record.Summary, bool, error) {
	left := w.end - pos
	head, err := w.read(pos, min(left, record.HeaderSize))
	if err != nil {
		return record.Summary{}, false, err
	}
	s, bad := record.Summarize(head)
	if bad != nil || int64(s.Size) > left || s.LastOffset < s.BaseOffset || !w.plausible(s.BaseOffset) {
		return s, false, nil
	}
	if w.budget <= 0 {
		w.afford(seekChunk) // charge for the read of the next frame, which may be far away
		if ok, err := w.followed(pos+int64(s.Size), s.LastOffset); !ok || err != nil {
			return s, false, err
		}
	}
	w.afford(int64(s.Size))
	bad, err = w.checksum(pos, s)
	return s, bad == nil, err
}

// allZeros reports whether nothing but zeros follows pos.
func (w *Walker) allZeros(pos int64) (bool, error) {
	for pos < w.end {
		chunk, err := w.ahead(pos, 1)
		if err != nil {
			return false, err
		}
		// The range may be large, so compare the chunk with itself shifted by one byte, which is
		// vectorized.
		if chunk[0] != 0 || !bytes.Equal(chunk[1:], chunk[:len(chunk)-1]) {
			return false, nil
		}
		pos += int64(len(chunk))
	}
	return true, nil
}
