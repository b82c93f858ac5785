package segment

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"math"

	"github.com/seglog/seglog/internal/base/crc32c"
	"github.com/seglog/seglog/internal/files/ahead"
	"github.com/seglog/seglog/record"
)

// PartKind classifies a byte range of a log file.
type PartKind uint8

const (
	// Whole is a batch whose checksum matches.
	Whole PartKind = iota
	// Damaged is a batch whose checksum does not match, although its header and the bytes that follow
	// the batch are plausible.
	Damaged
	// Unreadable is a range that is not a batch. It extends to the next batch or the end.
	Unreadable
	// Torn is an incomplete batch at the end of the file: it is still being written, or a crash
	// interrupted the write.
	Torn
	// Zeros is a run of zeros up to the end: unused preallocated space, or blocks that a crash left
	// unwritten.
	Zeros
)

// Part is a byte range of a log file. The parts of a walk are contiguous, starting at the position
// where the walk began.
type Part struct {
	Kind           PartKind
	Position, Size int64
	// Summary holds the fields of the batch header. It is set if Kind is Whole or Damaged. It is also
	// set if the batch's length field points past the end of the file; in that case Err matches
	// record.ErrShort.
	Summary record.Summary
	// Err describes the damage. It is nil if Kind is Whole.
	Err error
}

// Reach returns a lower bound on the log end offset, assuming that p is the last Part of the log. The
// argument `next` is the offset at which the part was expected to begin. For a torn batch, the header
// gives the end offset; if the header is missing, the batch is assumed to hold one record. Other
// damaged bytes could have held any offset, so the result is then math.MaxInt64.
func (p *Part) Reach(next int64) int64 {
	switch p.Kind {
	case Zeros:
		return next
	case Torn:
		return max(next+1, p.Summary.LastOffset+1)
	}
	return math.MaxInt64
}

// Walker reads a file of batches and trusts nothing in it. Scanner stops at the first damage;
// Walker describes the damage and continues after it, so that one bad batch does not hide later
// good ones. If the length of the damage is unknown, Walker searches byte by byte for a batch that
// has a matching checksum and is followed by another batch or the end. A batch embedded in a
// record's value rarely meets both conditions.
//
//	for w.Next() {
//		use(w.Part())
//	}
//	err := w.Err()
//
// Memory use depends on the largest valid batch, not on the size that a header claims. The zero
// value is ready for Reset. A Walker is not safe for concurrent use.
type Walker struct {
	// SkipChecksums makes the Walker treat a batch as Whole without verifying its checksum. This
	// applies only if the header is valid and a plausible batch starts where the length field says that
	// the batch ends.
	SkipChecksums bool

	log      io.ReaderAt
	base     int64
	pos, end int64 // start of the next part, and end of the walk
	part     Part
	err      error

	last  int64 // last offset of the latest Whole batch
	buf   []byte
	start int64 // position of buf[0]
	chunk int64 // how much is read at once

	prepared ahead.Reader // see scan_ahead.go
	batch    record.Batch // of the current part, if that was read ahead

	// The cached result of the last search: no good batch begins in [barren, found), and `found` is
	// the position of a good batch or the end.
	barren, found int64

	// budget keeps the cost of a walk linear in the number of bytes walked. A read is charged to the
	// budget if it might not advance the walk, such as a read during a search for the next batch. In
	// ordinary data, bytes that merely look like batch headers use only a small part of the budget.
	// Once budget <= 0, a candidate batch is checked only if a plausible batch follows it. Once budget
	// <= -allowed, no candidates are checked.
	budget, allowed int64
}

// loadLimit is the size of the largest batch that is read into memory before its checksum is
// verified.
const loadLimit = 4 << 20

// Reset begins a walk over the bytes [pos, end) of log. The argument `base` is the segment's base
// offset, or 0 if that is unknown. No batch of the segment starts at a lower offset.
func (w *Walker) Reset(log io.ReaderAt, base, pos, end int64) {
	w.prepared.Drop()
	w.log, w.base, w.pos, w.end, w.batch = log, base, pos, end, record.Batch{}
	w.part, w.err, w.last = Part{}, nil, base-1
	w.buf, w.start, w.chunk = w.buf[:0], pos, seekChunk
	w.barren, w.found = end, pos
	w.allowed = 4*(end-pos) + 64<<20
	w.budget = w.allowed
}

// moveTo continues at pos in the same file, which may have been reopened as log.
func (w *Walker) moveTo(log io.ReaderAt, pos int64) {
	w.log, w.pos, w.part, w.err = log, pos, Part{}, nil
}

// afford charges n wasted bytes to the budget. It returns false if the budget has reached -allowed.
func (w *Walker) afford(n int64) bool {
	if w.budget <= -w.allowed {
		return false
	}
	w.budget -= n
	return true
}

// Part is the part that Next has found.
func (w *Walker) Part() Part { return w.part }

// Err returns the read error that ended the walk, or nil. Damage is reported as a Part, not by Err.
func (w *Walker) Err() error { return w.err }

// Next finds the next part, and returns false at the end.
func (w *Walker) Next() bool {
	if w.err != nil || w.pos >= w.end {
		return false
	}
	if w.nextPrepared() {
		return true
	}
	w.batch = record.Batch{}
	part, err := w.classify()
	w.err = err
	if err != nil {
		return false
	}
	w.part = part
	w.pos = part.Position + part.Size
	if part.Kind == Whole {
		w.last = part.Summary.LastOffset
	}
	return true
}

// Batch returns the batch of the current part, which must be Whole or Damaged.
// It aliases the walker's memory and is valid until the next call of a method.
func (w *Walker) Batch() (record.Batch, error) {
	if w.batch.Size() > 0 {
		return w.batch, nil
	}
	b, err := w.read(w.part.Position, w.part.Size)
	if err != nil {
		return record.Batch{}, err
	}
	return record.Parse(b)
}

// Bytes returns the first n bytes of the current part, or the whole part if it is shorter. The bytes
// are valid until the next call of a Walker method.
func (w *Walker) Bytes(n int64) ([]byte, error) {
	return w.read(w.part.Position, min(n, w.part.Size))
}

// half is a batch that appears to be partly written. Either its last bytes are missing, or only its
// length field is missing, because logWriter stores that field last.
type half struct {
	Part
	at     int64 // its position
	opaque bool  // its records are compressed
	left   int32 // number of records that remain to be skipped
	next   int64 // position of the next record
}

// begun returns the current part if it may be a partly written batch, and nil otherwise. It ignores
// old message formats.
func (w *Walker) begun() (*half, error) {
	p := w.part
	if p.Kind != Unreadable {
		return nil, nil
	}
	short := errors.Is(p.Err, record.ErrShort)
	h, err := w.halfAt(p.Position, short)
	if h == nil || err != nil {
		return nil, err
	}
	if !short {
		p.Summary = h.Summary
	}
	h.Part = p
	return h, nil
}

// halfAt reads the header of a batch whose length field is zero. If the argument `anything` is true,
// it accepts any length.
func (w *Walker) halfAt(pos int64, anything bool) (*half, error) {
	const (
		attributesAt, codecMask = 21, 7
		countAt                 = 57
	)
	b, err := w.read(pos, min(record.HeaderSize, w.end-pos))
	if err != nil || len(b) < record.HeaderSize || !anything && binary.BigEndian.Uint32(b[lengthAt:]) != 0 {
		return nil, err
	}
	head := [record.HeaderSize]byte(b)
	binary.BigEndian.PutUint32(head[lengthAt:], math.MaxInt32-lengthEnd)
	s, bad := record.Summarize(head[:])
	if bad != nil || s.Magic < record.MagicV2 {
		return nil, nil
	}
	return &half{
		Part: Part{Summary: s}, at: pos, opaque: binary.BigEndian.Uint16(head[attributesAt:])&codecMask != 0,
		left: int32(binary.BigEndian.Uint32(head[countAt:])), next: pos + record.HeaderSize,
	}, nil
}

// holds reports whether the good batch at pos lies inside a record of h, or inside a record of a partly
// written batch after h. It finds the records by following their length fields. pos must increase from
// call to call.
func (w *Walker) holds(h *half, pos int64) (bool, error) {
	for h.next < pos {
		if h.left <= 0 {
			more, err := w.halfAt(h.next, false)
			if more == nil || err != nil {
				return false, err
			}
			h.at, h.opaque, h.left, h.next = more.at, more.opaque, more.left, more.next
		}
		if h.opaque {
			// Compressed records cannot be followed by their lengths. Use the checksum to test whether
			// the batch ends at pos, in which case only its length field is wrong.
			endsBefore, err := w.sumMatches(h.at, record.Summary{Magic: record.MagicV2, Size: int(pos - h.at)})
			return !endsBefore, err
		}
		b, err := w.peek(h.next)
		if err != nil {
			return false, err
		}
		length, n := binary.Varint(b[:])
		end := h.next + int64(n) + length
		if n <= 0 || length < 0 || length > math.MaxInt32 || end > w.end && !errors.Is(h.Err, record.ErrShort) {
			return false, nil // these bytes are not a record
		}
		if end > pos {
			return true, nil
		}
		h.next = end
		h.left--
	}
	return false, nil
}

// EndBegun checks whether the current part is a partly written batch that extends to the end of the
// file. A record value can contain bytes that look like a valid batch, so the part counts as partly
// written if every such apparent batch lies inside one of the part's record values. If so,
// EndBegun changes the part to Torn and ends the walk. It returns the current part. Use it only for
// data that is not known to be durable.
func (w *Walker) EndBegun() Part {
	h, err := w.begun()
	w.err = err
	if h == nil {
		return w.part
	}
	var rest Walker
	rest.Reset(w.log, w.base, w.pos, w.end)
	for rest.Next() {
		if next := rest.Part(); next.Kind == Whole {
			in, err := rest.holds(h, next.Position)
			w.err = err
			if !in || h.opaque || err != nil {
				return w.part
			}
		}
	}
	w.err = rest.Err()
	if w.err == nil {
		w.part, w.pos = h.Part, w.end
		w.part.Kind, w.part.Size = Torn, w.end-h.Position
	}
	return w.part
}

// classify identifies the part at w.pos.
func (w *Walker) classify() (Part, error) {
	left := w.end - w.pos
	head, err := w.read(w.pos, min(left, record.HeaderSize))
	if err != nil {
		return Part{}, err
	}
	s, bad := record.Summarize(head)
	if bad != nil {
		return w.unreadable(bad, errors.Is(bad, record.ErrShort))
	}
	if int64(s.Size) > left {
		return w.tooLong(s, left)
	}
	whole := Part{Kind: Whole, Position: w.pos, Size: int64(s.Size), Summary: s}
	if w.SkipChecksums {
		if ok, err := w.followed(w.pos+whole.Size, s.LastOffset); ok || err != nil {
			return whole, err
		}
	}
	if !w.afford(0) {
		if ok, err := w.followed(w.pos+whole.Size, s.LastOffset); !ok || err != nil {
			whole.Kind, whole.Err = Damaged, errTooMuchDamage
			return whole, err
		}
	}
	bad, err = w.checksum(w.pos, s)
	if err != nil || bad == nil {
		return whole, err
	}
	w.afford(whole.Size)
	return w.damaged(whole, bad)
}

// errTooMuchDamage marks a batch that was not checked because the budget is exhausted.
var errTooMuchDamage = errors.New("not checked, because there is too much damage before it")

// tooLong describes a batch that claims more bytes than remain. The CRC does not cover the size field.
// So if the CRC matches the remaining bytes, the batch is complete and only its size field is wrong.
func (w *Walker) tooLong(s record.Summary, left int64) (Part, error) {
	claim := s.Size
	s.Size = int(left)
	whole, err := w.sumMatches(w.pos, s)
	if err != nil {
		return Part{}, err
	}
	if whole {
		return w.unreadable(fmt.Errorf("batch claims %d bytes, but its checksum matches the %d that remain", claim, left), false)
	}
	p, err := w.unreadable(fmt.Errorf("batch claims %d bytes, %d remain: %w", claim, left, record.ErrShort), true)
	s.Size = claim
	p.Summary = s
	return p, err
}

// damaged determines where a batch with a wrong checksum ends, since the corrupt field may be its
// size.
func (w *Walker) damaged(p Part, bad error) (Part, error) {
	p.Kind, p.Err = Damaged, bad
	next := p.Position + p.Size
	if ok, err := w.followed(next, p.Summary.LastOffset); ok || err != nil {
		return p, err
	}
	found, err := w.search(p.Position + 1)
	if err != nil || found == w.end {
		return p, err
	}
	// The size field is too large if the batch overlaps the next good batch. It is too small if the
	// checksum matches all the bytes up to the next good batch.
	s := p.Summary
	s.Size = int(found - p.Position)
	short := found > next
	if short {
		if ok, err := w.sumMatches(p.Position, s); !ok || err != nil {
			return p, err
		}
	}
	return Part{Kind: Unreadable, Position: p.Position, Size: found - p.Position, Err: bad}, nil
}

// followed reports whether the position `next` is the end of the file or the start of a plausible
// batch. lastOffset is the last offset of the preceding batch. The batch at `next` may be damaged too,
// so it is plausible if either its base offset is the expected offset or the rest of its frame is
// valid.
func (w *Walker) followed(next, lastOffset int64) (bool, error) {
	left := w.end - next
	if left < record.MinFrame {
		return true, nil
	}
	b, err := w.peek(next)
	if err != nil {
		return false, err
	}
	offset := int64(binary.BigEndian.Uint64(b[:]))
	if offset == lastOffset+1 || b == [record.MinFrame]byte{} {
		return true, nil // zeros are unused preallocated space
	}
	f, bad := record.ParseFrame(b[:])
	return bad == nil && f.Magic >= record.MagicV0 && f.Magic <= record.MagicV2 && int64(f.Size) <= left &&
		offset > lastOffset && w.plausible(offset), nil
}

// peek returns the frame at pos without changing the buffer.
func (w *Walker) peek(pos int64) (b [record.MinFrame]byte, err error) {
	if off := pos - w.start; off >= 0 && off+record.MinFrame <= int64(len(w.buf)) {
		copy(b[:], w.buf[off:])
		return b, nil
	}
	if _, err := w.log.ReadAt(b[:], pos); err != nil {
		if err == io.EOF {
			err = io.ErrUnexpectedEOF
		}
		return b, fmt.Errorf("read at position %d: %w", pos, err)
	}
	return b, nil
}

// unreadable returns the part for invalid bytes of unknown length at w.pos. The argument `short` is
// true if the bytes may be the start of an incomplete batch.
func (w *Walker) unreadable(bad error, short bool) (Part, error) {
	p := Part{Kind: Unreadable, Position: w.pos, Size: w.end - w.pos, Err: bad}
	zeros, err := w.allZeros(w.pos)
	if err != nil || zeros {
		p.Kind = Zeros
		return p, err
	}
	found, err := w.resume()
	if err != nil {
		return p, err
	}
	if found == w.end && short {
		p.Kind = Torn
	}
	p.Size = found - w.pos
	return p, nil
}

// checksum verifies the checksum of the batch at pos. A large batch is read in chunks instead of being
// loaded, because its size cannot be trusted until the checksum matches.
func (w *Walker) checksum(pos int64, s record.Summary) (bad, err error) {
	size := int64(s.Size)
	if size <= loadLimit {
		b, err := w.read(pos, size)
		if err != nil {
			return nil, err
		}
		batch, bad := record.Parse(b)
		if bad == nil {
			bad = batch.Check()
		}
		return bad, nil
	}
	stored, computed, err := w.sum(pos, s)
	if err == nil && stored != computed {
		bad = &record.Error{
			Kind: record.ErrCorrupt, BaseOffset: s.BaseOffset, Record: -1, Field: "crc",
			Detail: fmt.Sprintf("mismatch (stored %08x, computed %08x)", stored, computed),
		}
	}
	return bad, err
}

// sumMatches reports whether the checksum of the batch at pos would match if its size were s.Size.
func (w *Walker) sumMatches(pos int64, s record.Summary) (bool, error) {
	if !w.afford(int64(s.Size)) {
		return false, nil
	}
	stored, computed, err := w.sum(pos, s)
	return stored == computed && err == nil, err
}

// sum returns the stored and the computed checksum of the batch at pos. It reads the batch in
// chunks.
func (w *Walker) sum(pos int64, s record.Summary) (stored, computed uint32, err error) {
	head, err := w.read(pos, min(w.end-pos, record.HeaderSize))
	if err != nil {
		return 0, 0, err
	}
	update, at, from := crc32c.Update, crcPosition, crcCovers
	if s.Magic < record.MagicV2 {
		update, at, from = updateLegacy, legacyCRCPosition, legacyCRCCovers
	}
	stored = binary.BigEndian.Uint32(head[at:])
	for p, end := pos+int64(from), pos+int64(s.Size); p < end; {
		chunk, err := w.ahead(p, 1)
		if err != nil {
			return 0, 0, err
		}
		chunk = chunk[:min(int64(len(chunk)), end-p)]
		computed = update(computed, chunk)
		p += int64(len(chunk))
	}
	return stored, computed, nil
}

func updateLegacy(sum uint32, b []byte) uint32 { return crc32.Update(sum, crc32.IEEETable, b) }

// Position of the CRC field and of the first byte that it covers; see package record.
const (
	crcPosition, crcCovers             = 17, 21
	legacyCRCPosition, legacyCRCCovers = 12, 16
)

// held returns the bytes [from, to) if all of them are in memory.
func (w *Walker) held(from, to int64) ([]byte, bool) {
	off, n := from-w.start, to-from
	if off < 0 || off+n > int64(len(w.buf)) {
		return nil, false
	}
	return w.buf[off : off+n], true
}

// holdsBatch reports whether the whole batch at pos is in the buffer, according to the batch's length
// field.
func (w *Walker) holdsBatch(pos int64) bool {
	b, ok := w.held(pos, pos+record.MinFrame)
	if !ok {
		return false
	}
	f, bad := record.ParseFrame(b)
	if bad != nil {
		return false
	}
	_, ok = w.held(pos, pos+int64(f.Size))
	return ok
}

// ahead returns all buffered bytes from pos on, after reading enough to have at least n.
func (w *Walker) ahead(pos, n int64) ([]byte, error) {
	if _, err := w.read(pos, n); err != nil {
		return nil, err
	}
	return w.buf[pos-w.start:], nil
}

// read returns n bytes that start at pos. They must not extend past w.end.
func (w *Walker) read(pos, n int64) ([]byte, error) {
	if off := pos - w.start; off >= 0 && off+n <= int64(len(w.buf)) {
		return w.buf[off : off+n : off+n], nil
	}
	want := min(max(n, w.chunk), w.end-pos)
	w.chunk = min(2*w.chunk, scanChunk) // start small for look-ups, and grow for long walks
	if int64(cap(w.buf)) < want {
		w.buf = make([]byte, want)
	}
	w.buf = w.buf[:want]
	got, err := io.ReadFull(io.NewSectionReader(w.log, pos, want), w.buf)
	w.buf, w.start = w.buf[:got], pos
	w.prepared.Count(got)
	if int64(got) >= n {
		return w.buf[:n:n], nil
	}
	if err == io.EOF || err == io.ErrUnexpectedEOF {
		err = fmt.Errorf("file ends at position %d: %w", pos+int64(got), io.ErrUnexpectedEOF)
	}
	return nil, fmt.Errorf("read at position %d: %w", pos, err)
}
