package record

// LZ4 data can be decompressed from its start up to any point. A reader that wants one record of a batch
// thus needs half of the work on average. The LZ4 library decompresses only whole blocks, so this file has
// a decoder that can stop and continue. It handles the usual cases, and leaves all others, including
// damage, to the library.

// ResetAt is like Reset, for a caller that needs only the first record whose offset is >= offset, and
// finds it with SkipTo. The Iterator may leave out the records before and after that one, so damage in them
// may go unnoticed.
func (it *Iterator) ResetAt(b Batch, offset int64) error {
	// Near the end of a batch there is nothing to gain.
	if !b.legacy() && b.Codec() == LZ4 && offset-b.BaseOffset() < int64(b.LastOffsetDelta())*7/8 && it.resetLZ4At(b, offset) {
		return nil
	}
	return it.Reset(b)
}

func (it *Iterator) resetLZ4At(b Batch, offset int64) bool {
	it.ResetWithin(nil, b.Origin())
	d := lz4Prefix{out: it.buf}
	if !d.open(b.b[HeaderSize:], min(it.opts.limit(), wholeBytes)) {
		return false
	}
	it.batch, it.buf = b, d.out
	for count := int(b.Count()); it.index < count-1; it.index++ {
		if len(d.out) < it.pos+maxRecordHead && !d.extend(it.pos+maxRecordHead+lz4Step) {
			return false
		}
		// peek must not reject a record because its end is not decompressed yet.
		it.data, it.unread = d.out, cap(d.out)-len(d.out)
		at, end := it.peek()
		it.unread = 0
		if end < 0 {
			return false
		}
		if at >= offset {
			if !d.extend(end) {
				return false
			}
			it.data, it.count = d.out[:end], it.index+1
			return true
		}
		it.pos = end
	}
	return false
}

// lz4Step is how many bytes are decompressed ahead. Each stop costs some mispredicted branches.
const lz4Step = 512

// lz4Prefix decompresses the start of an LZ4 frame.
type lz4Prefix struct {
	frame  lz4Frame
	blocks []byte // the blocks after the current one
	src    []byte // the rest of the current block
	out    []byte
	begin  int // the position in out of the current block's first byte
	end    int // the current block must end at or before this position
}

// open reports whether src is a frame that cannot decompress to more than limit bytes.
func (d *lz4Prefix) open(src []byte, limit int) bool {
	var err error
	d.frame, d.blocks, err = parseLZ4(src, false)
	if err != nil || d.frame.blockChecksum {
		return false
	}
	most, err := d.frame.boundOfAll(d.blocks, limit+1)
	if err != nil || most > limit {
		return false
	}
	d.out = withCapacity(d.out, most+lz4Slack)
	return true
}

// extend decompresses until d.out has at least n bytes.
func (d *lz4Prefix) extend(n int) bool {
	for len(d.out) < n {
		if len(d.src) > 0 {
			if !d.sequences(n) {
				return false
			}
			continue
		}
		p, rest, _ := d.frame.next(d.blocks) // open has parsed the blocks
		if p.data == nil {
			return false
		}
		d.blocks, d.begin, d.end = rest, len(d.out), len(d.out)+d.frame.bound(p)
		if p.stored {
			d.out = append(d.out, p.data...)
		} else {
			d.src = p.data
		}
	}
	return true
}

// lz4Slack is the spare capacity that lets short literals and matches be copied in pieces of a fixed size.
const lz4Slack = 64

// sequences decodes sequences until d.out has n bytes or the block ends. A sequence is a token with two
// lengths, then literal bytes, then the distance of a match, which repeats earlier output. The last
// sequence of a block has only literals.
func (d *lz4Prefix) sequences(n int) bool {
	src, out := d.src, d.out[d.begin:d.end+lz4Slack]
	s, o, room := 0, len(d.out)-d.begin, d.end-d.begin
	for n -= d.begin; o < n && s < len(src); {
		token := int(src[s])
		literals, match := token>>4, token&15
		if s++; literals < 15 && len(src)-s >= 16 {
			*(*[16]byte)(out[o:]) = [16]byte(src[s:])
		} else {
			if literals, s = lz4Length(src, s, literals); literals > len(src)-s || literals > room-o {
				return false
			}
			copy(out[o:], src[s:s+literals])
		}
		if s, o = s+literals, o+literals; len(src)-s < 2 {
			if s < len(src) || match != 0 || o > room {
				return false
			}
			break
		}
		from := o - int(le.Uint16(src[s:]))
		match, s = lz4Length(src, s+2, match)
		if match += 4; from < 0 || from == o || match > room-o {
			return false
		}
		switch {
		case o-from >= 32 && match <= 32:
			to, from := (*[32]byte)(out[o:]), (*[32]byte)(out[from:])
			*(*[16]byte)(to[:]) = [16]byte(from[:])
			*(*[16]byte)(to[16:]) = [16]byte(from[16:])
		default:
			for done := 0; done < match; { // a match may overlap its own output
				done += copy(out[o+done:o+match], out[from:o+done])
			}
		}
		o += match
	}
	d.src, d.out = src[s:], d.out[:d.begin+o]
	return true
}

// lz4Length adds the bytes at src[s:] that continue a token's length of 15. If they do not end, the result
// exceeds every block.
func lz4Length(src []byte, s, length int) (_, next int) {
	for more := length == 15; more; s++ {
		if s >= len(src) {
			return 1 << 30, s
		}
		length, more = length+int(src[s]), src[s] == 255
	}
	return length, s
}
