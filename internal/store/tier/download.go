package tier

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"sync"

	"github.com/klauspost/compress/zstd"

	"github.com/seglog/seglog/internal/base/crc32c"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/remote"
	"github.com/seglog/seglog/segment"
)

// ErrUnavailable means that the store has not delivered a range in time. A later read may succeed.
var ErrUnavailable = errors.New("the remote store is unavailable")

// errClosed ends the reads of a closed log or cache.
var errClosed = segment.ErrRetired

// unavailable returns an ErrUnavailable that has the text of `cause`, but does not wrap `cause`. The error of
// a broken connection can match io.EOF. If it were wrapped, a scanner would mistake it for the end of the
// segment.
func unavailable(cause error) error {
	if errors.Is(cause, remote.ErrRefused) {
		return refused{cause.Error()}
	}
	return fmt.Errorf("%w: %s", ErrUnavailable, cause.Error())
}

// refused is an ErrUnavailable for a request that the store has refused. It also matches remote.ErrRefused.
// Retrying does not help until a setting is changed.
type refused struct{ text string }

func (e refused) Error() string   { return e.text }
func (e refused) Unwrap() []error { return []error{ErrUnavailable, remote.ErrRefused} }

// download downloads the piece p. Normally it writes the bytes to p's file, and data is nil. If p has no
// file, or the file cannot be written, it returns the bytes in data.
func (c *Cache) download(p *piece) (data []byte, err error) {
	if p.name != "" {
		var disk error
		if disk, err = c.downloadToFile(p); disk == nil && err == nil {
			return nil, nil
		}
		if c.remove([]string{p.name}); disk == nil {
			return nil, err
		}
	}
	data = make([]byte, 0, min(p.to-p.from, maxPiece))
	_, err = c.transfer(p, func(b []byte, at int64) error {
		data = append(data[:at], b...)
		return nil
	})
	if err != nil {
		return nil, err
	}
	return data, nil
}

func (c *Cache) downloadToFile(p *piece) (disk, err error) {
	if free, err := c.FS.FreeSpace(filepath.Dir(c.Dir)); err == nil && free < keepFree {
		return vfs.ErrNoSpace, nil
	}
	const flags = os.O_WRONLY | os.O_CREATE // the file may exist; see reuseFileLocked
	f, disk := c.FS.OpenFile(p.name, flags, 0o600)
	if disk != nil && c.FS.MkdirAll(c.Dir, 0o755) == nil {
		f, disk = c.FS.OpenFile(p.name, flags, 0o600)
	}
	if disk != nil {
		return disk, nil
	}
	disk, err = c.transfer(p, func(b []byte, at int64) error {
		_, err := vfs.WriteFull(f, b, at)
		return err
	})
	return errors.Join(disk, f.Close()), err
}

var buffers = sync.Pool{New: func() any { return new([256 << 10]byte) }}

// transfer downloads p, and passes its bytes to the function `write` with their position in the piece. The
// result `disk` is the error of `write`, and `err` is the error of the download.
func (c *Cache) transfer(p *piece, write func(b []byte, at int64) error) (disk, err error) {
	s, compressed := p.segment, p.compressed()
	position, length := p.stored()
	buf := buffers.Get().(*[256 << 10]byte)
	defer buffers.Put(buf)
	var invalid error // what is wrong with the object
	err = c.Store.Read(c.ctx, s.Key+p.suffix, position, length, func(r io.Reader) error {
		body := &response{Reader: r}
		defer func() { c.downloaded.Add(body.bytes) }()
		if r = body; compressed {
			z, _ := zstd.NewReader(body, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxWindow(maxWindow)) // the options are valid
			defer z.Close()
			r = z
		}
		disk, invalid = copyPiece(p, r, buf[:], write)
		return body.err
	})
	switch {
	case c.ctx.Err() != nil:
		return nil, errClosed
	case errors.Is(err, remote.ErrNotFound):
		return nil, s.damage(p.suffix, p.from, remote.ErrNotFound)
	case err != nil:
		return nil, unavailable(err)
	case invalid != nil:
		return nil, s.damage(p.suffix, p.from, invalid)
	}
	return disk, nil
}

func (p *piece) compressed() bool { return p.segment.Chunks != nil && p.suffix == LogSuffix }

// stored returns the range of the remote object that must be downloaded for p.
func (p *piece) stored() (position, length int64) {
	if p.compressed() {
		return p.segment.Chunks.frames(p.from, p.to)
	}
	return p.from, p.to - p.from
}

// maxWindow bounds the memory that decoding a zstd frame may use.
const maxWindow = 64 << 20

func copyPiece(p *piece, from io.Reader, buf []byte, write func([]byte, int64) error) (disk, invalid error) {
	checked := p.suffix == IndexesSuffix && !p.segment.Foreign // the batches in a .log object have their own CRCs
	var sum uint32
	for at := int64(0); at < p.to-p.from; at += int64(len(buf)) {
		b := buf[:min(int64(len(buf)), p.to-p.from-at)]
		if n, err := io.ReadFull(from, b); errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
			return nil, fmt.Errorf("the object ends before position %d", p.from+at+int64(n)+1)
		} else if err != nil {
			return nil, fmt.Errorf("invalid compressed chunk: %s", err.Error())
		}
		if checked {
			sum = crc32c.Update(sum, b)
		}
		if err := write(b, at); err != nil {
			return err, nil
		}
	}
	if checked && sum != p.segment.IndexCRC {
		return nil, errors.New("the object does not match its checksum")
	}
	return nil, nil
}

// response wraps the body of a response, and records its read errors. The recorded error distinguishes a
// broken connection, which is retried, from an object that is too short.
type response struct {
	io.Reader
	bytes int64
	err   error // the last error other than io.EOF
}

func (r *response) Read(p []byte) (int, error) {
	n, err := r.Reader.Read(p)
	r.bytes += int64(n)
	if err != nil && err != io.EOF {
		r.err = err
	}
	return n, err
}

// frames returns the range of the compressed object that holds the bytes [from, to) of the original file. The
// range consists of whole frames.
func (c *Chunks) frames(from, to int64) (position, length int64) {
	if first := from / c.Size; first > 0 {
		position = c.Ends[first-1]
	}
	return position, max(1, c.Ends[(to-1)/c.Size]-position)
}

// rangeOf returns the smallest range of the .log file that can be downloaded and includes [from, to).
func (s *Segment) rangeOf(from, to int64) (int64, int64) {
	if c := s.Chunks; c != nil {
		from, to = from/c.Size*c.Size, (to+c.Size-1)/c.Size*c.Size
	}
	return from, min(to, s.Size)
}
