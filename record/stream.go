package record

import (
	"errors"
	"io"

	"github.com/klauspost/compress/zstd"
)

// A batch that decompresses to more than wholeBytes is streamed: Iterator.data is then a window
// of its records. A window that records were handed out from is never overwritten, so they stay
// valid as long as those of any batch.
const (
	wholeBytes  = 4 << 20
	windowBytes = 256 << 10
	// maxStreamWindow is the most history that a zstd frame may need to be streamed.
	maxStreamWindow = 16 << 20
	codecMemory     = 2 * maxStreamWindow
	// maxRecordHead is the most that a record takes up to the end of its offset delta.
	maxRecordHead = 2*maxVarint + 1 + maxVarlong
)

// decodeLarge starts on a batch above wholeBytes. It decompresses the batch once without
// keeping anything. So Reset reports all that is wrong with the compressed data, and no length
// inside is believed beyond the true size.
func (it *Iterator) decodeLarge(codec Codec, src []byte, limit int) ([]byte, error) {
	it.large = true
	it.borrow(0)
	defer it.repayUnlessKept()
	old := it.batch.Magic() == 0
	size, err := io.Copy(io.Discard, io.LimitReader(it.decoder.stream(codec, src, old, limit), int64(limit)+1))
	switch {
	case errors.Is(err, zstd.ErrWindowSizeExceeded), errors.Is(err, zstd.ErrDecoderSizeExceeded):
		size = int64(limit)
	case err != nil:
		return nil, err
	case size > int64(limit):
		return nil, errTooLarge
	case !it.batch.legacy(): // a wrapper's offsets depend on its last message
		it.stream, it.size, it.unread = it.decoder.stream(codec, src, old, limit), int(size), int(size)
		return nil, nil
	}
	it.borrow(int(size))
	return it.decoder.decode(nil, src, codec, it.batch.Magic(), limit)
}

func (it *Iterator) rewindStream() {
	it.stream = it.decoder.stream(it.batch.Codec(), it.batch.b[HeaderSize:], false, it.size)
	it.data, it.unread = nil, it.size
}

// want makes the window hold n bytes from pos on, or all that are left. It moves the window to
// spare if that is large enough.
func (it *Iterator) want(n int, spare []byte) {
	rest := it.data[it.pos:]
	if len(rest) >= n || it.unread == 0 {
		return
	}
	n = min(max(n, windowBytes), len(rest)+it.unread)
	it.borrow(n)
	defer it.repayUnlessKept()
	window := append(withCapacity(spare, n), rest...)
	// The first pass has read these bytes. Were they missing, the record would not decode.
	read, _ := io.ReadFull(it.stream, window[len(rest):n])
	it.data, it.pos, it.unread = window[:len(rest)+read], 0, it.unread-read
}

// wantRecord makes the window hold the record at pos, if the batch does.
func (it *Iterator) wantRecord() {
	it.want(maxRecordHead, nil)
	if length, p := varint(it.data, it.pos); p >= 0 && length > 0 && int(length) <= len(it.data)-p+it.unread {
		it.want(p-it.pos+int(length)+maxRecordHead, nil)
	}
}

// skipStream is SkipTo in one window of memory, however large the skipped records are.
func (it *Iterator) skipStream(offset int64) bool {
	var spare []byte
	for it.index < it.count {
		if spare == nil && len(it.data)-it.pos < maxRecordHead {
			spare = make([]byte, windowBytes)
		}
		it.want(maxRecordHead, spare)
		at, end := it.peek()
		if end < 0 || at >= offset {
			return it.Next()
		}
		if it.pos = min(end, len(it.data)); end > it.pos {
			n, _ := io.CopyN(io.Discard, it.stream, int64(end-it.pos)) // as in want
			it.unread -= int(n)
		}
		if it.index++; !it.complete() {
			return false
		}
	}
	return false
}

// readFunc is an io.Reader.
type readFunc func([]byte) (int, error)

func (f readFunc) Read(p []byte) (int, error) { return f(p) }

// stream returns a reader of src, decompressed. It ends the one before.
func (d *decompressor) stream(codec Codec, src []byte, old bool, limit int) io.Reader {
	var r readFunc
	var err error
	switch codec {
	case Gzip:
		r, err = d.readGzip, d.openGzip(src)
	case Snappy:
		r = streamSnappy(src, limit)
	case LZ4:
		r, err = streamLZ4(src, old)
	default:
		r, err = d.streamZstd(src, limit)
	}
	return readFunc(func(p []byte) (n int, _ error) {
		if err == nil {
			n, err = r(p)
		}
		return n, err
	})
}

func (d *decompressor) readGzip(p []byte) (int, error) {
	n, err := d.gzip.Read(p)
	if err == io.EOF && d.nextMember() {
		err = nil
	}
	return n, err
}

func (d *decompressor) streamZstd(src []byte, limit int) (readFunc, error) {
	_, _, err := zstdSize(src, limit)
	if err == nil && d.zstdStream == nil {
		d.zstdStream, err = zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxWindow(maxStreamWindow))
	}
	if err != nil {
		return nil, err
	}
	d.src.Reset(src)
	return d.zstdStream.Read, d.zstdStream.Reset(&d.src)
}

// readBlocks reads what next decompresses, one block at a time.
func readBlocks(next func(buf []byte) ([]byte, error)) readFunc {
	var block, rest []byte
	return func(p []byte) (n int, err error) {
		for len(rest) == 0 && err == nil {
			block, err = next(block)
			rest = block
		}
		n = copy(p, rest)
		rest = rest[n:]
		return n, err
	}
}

func streamSnappy(src []byte, limit int) readFunc {
	framed := isFramedSnappy(src)
	return readBlocks(func(buf []byte) (block []byte, err error) {
		if !framed {
			block, src = src, nil
		} else if block, src, err = nextSnappyBlock(src); err != nil {
			return nil, err
		}
		if block == nil {
			return nil, io.EOF
		}
		size, err := snappySize(block, limit)
		if err != nil {
			return nil, err
		}
		return appendSnappyBlock(withCapacity(buf, size), block, size)
	})
}

func streamLZ4(src []byte, old bool) (readFunc, error) {
	f, src, err := parseLZ4(src, old)
	return readBlocks(func(buf []byte) (_ []byte, err error) {
		var p lz4Part
		if p, src, err = f.next(src); err != nil {
			return nil, err
		}
		if p.data == nil {
			return nil, io.EOF
		}
		return f.appendPart(withCapacity(buf, f.bound(p)), p)
	}), err
}
