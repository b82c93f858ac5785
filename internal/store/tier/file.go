package tier

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"time"

	"github.com/seglog/seglog/internal/base/waiting"
	"github.com/seglog/seglog/internal/files/trace"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/segment"
)

// ErrPending is returned to a non-blocking reader that needs bytes which are not downloaded yet. The reader
// should try again when Access.Wake is called.
var ErrPending = errors.New("the download is in progress")

// Access says how one reader uses the cache. A reader that reads sequentially is called a scan. The zero value
// describes a blocking look-up.
type Access struct {
	// Ctx and Closed, if not nil, cancel the wait for a download. If Closed cancels it, the error matches
	// segment.ErrRetired.
	Ctx    context.Context
	Closed <-chan struct{}
	// Scan is the number of bytes that a sequential reader requests first. This field is 0 for a look-up.
	//
	// Until limits a scan's read-ahead: the cache does not read ahead in segments that begin at or above the
	// offset Until.
	Scan, Until int64
	// Wake, if not nil, makes the reader non-blocking: a read returns ErrPending instead of waiting for a
	// download. Wake is called when the download ends.
	Wake  func()
	Trace *trace.Trace // may be nil
}

const (
	// maxPiece is the usual limit on the bytes of records that one request reads; see File.request.
	maxPiece = 4 << 20
	// These constants control how far the cache reads ahead of one scan. The distance is aheadFactor times
	// the bytes that the scan has read, so it begins small and grows. maxAhead limits the distance in bytes,
	// and maxAheadPieces limits it in pieces.
	maxAhead, maxAheadPieces, aheadFactor = 48 << 20, 24, 4
	// ScanBytes is the value of Access.Scan for a reader that does not know how much it will read.
	ScanBytes = 256 << 10
)

// File reads the .log object of a segment through the cache, for one reader. It implements segment.Source. It
// keeps no file open and no piece pinned between calls, so it need not be closed.
type File struct {
	*Segment
	cache  *Cache
	list   *List
	access Access
	// [from, to) is the range in which the index has located the batch that the reader seeks.
	from, to int64
	// more is the size in bytes of a look-up's next request outside [from, to).
	more int64
	// failed is the error of a download that the reader has waited for. Later reads that need a download
	// return it at once. Without this field, a scanner would wait twice for a failing range. It would first
	// wait when it looks ahead, and ignore that error. It would then wait again when it reads the range.
	failed error
	// used has the pieces that a non-blocking reader has read. After ErrPending, the reader's next attempt
	// needs these pieces again.
	used []*piece
}

// File returns a File that reads the .log object of s. The segment s must belong to `list`.
func (c *Cache) File(a Access, list *List, s *Segment) *File {
	return &File{Segment: s, cache: c, list: list, access: a, more: 2 * indexInterval}
}

// Open is like File, but returns a read-only vfs.File. The result is not safe for concurrent use.
func (c *Cache) Open(a Access, list *List, s *Segment) vfs.File {
	f := c.File(a, list, s)
	return vfs.ReadOnlyFile(f.Name(), s.Size, time.UnixMilli(s.Modified), f)
}

// Name returns the key of the object.
func (f *File) Name() string { return f.Key + LogSuffix }

// ReadAt implements io.ReaderAt.
func (f *File) ReadAt(b []byte, position int64) (int, error) {
	n, err := f.ReadAtLeast(b, position, len(b))
	f.failed = nil // the next call tries again
	return n, Reported(err)
}

// ReadAtLeast reads up to len(b) bytes. It downloads only what it needs for the first `least` bytes.
func (f *File) ReadAtLeast(b []byte, position int64, least int) (n int, err error) {
	for n < len(b) && position < f.Size {
		var m int64
		err := f.use(LogSuffix, position, int64(least-n), func(p *piece, r io.ReaderAt) error {
			m = min(int64(len(b)-n), p.to-position)
			f.cache.noteRead(f, p, position+m)
			_, err := vfs.ReadFull(r, b[n:n+int(m)], position-p.from)
			return err
		})
		if err != nil || m == 0 {
			return n, err
		}
		n, position = n+int(m), position+m
	}
	if n < least {
		return n, io.EOF
	}
	return n, nil
}

// use calls the function `read` with a piece that holds the position. `need` is how many bytes the reader
// must have. If need is <= 0, no download is started, and `read` is called only if the piece is already
// downloaded. If the piece's cache file cannot be read, the piece is downloaded once more.
func (f *File) use(suffix string, position, need int64, read func(*piece, io.ReaderAt) error) error {
	for again := true; ; again = false {
		p, err := f.pin(suffix, position, need)
		if p == nil {
			return err
		}
		if p.data != nil {
			err = read(p, bytes.NewReader(p.data))
		} else if file, oerr := f.cache.FS.OpenFile(p.name, os.O_RDONLY, 0); oerr != nil {
			err = oerr
		} else {
			err = errors.Join(read(p, file), file.Close())
		}
		if f.cache.unpin(p, err != nil, f.access.Wake == nil); err == nil {
			return nil
		} else if !again {
			return unavailable(fmt.Errorf("read the cache: %w", err))
		}
	}
}

// pin returns a piece that holds the position and is ready, which means that its download has succeeded. The
// piece is pinned: eviction skips it until the caller calls Cache.unpin.
func (f *File) pin(suffix string, position, need int64) (*piece, error) {
	p, ready, err := f.reserve(suffix, position, need)
	if p == nil || ready {
		return p, err
	}
	f.failed = f.wait(p)
	if f.failed != nil {
		f.cache.unpin(p, false, true)
		return nil, f.failed
	}
	return p, nil
}

// reserve finds the piece that holds the position, or starts its download. It is the part of pin that does
// not wait. If it returns a piece, it has pinned that piece, and `ready` says whether the download has
// finished.
func (f *File) reserve(suffix string, position, need int64) (p *piece, ready bool, err error) {
	c := f.cache
	c.mu.Lock()
	defer c.mu.Unlock()
	switch p = c.findLocked(object{f.Key, suffix}, position); {
	case p != nil && p.element != nil:
		c.hits.Add(1)
		c.lru.MoveToBack(p.element)
		p.pins, p.at, p.wake = p.pins+1, time.Now(), nil
		if suffix == IndexesSuffix {
			delete(c.unread, p)
		}
		if f.access.Wake != nil && !slices.Contains(f.used, p) {
			f.used = append(f.used, p)
		}
		return p, true, nil
	case need <= 0:
		return nil, false, nil
	case f.failed != nil:
		return nil, false, f.failed
	case c.ctx.Err() != nil:
		return nil, false, errClosed
	case p != nil && p.ended: // the download has failed
		if c.dropLocked(nil, p); f.access.Wake != nil && time.Since(p.at) < unreadTimeout {
			f.failed = p.err
			return nil, false, p.err
		}
		p = nil
	}
	if p == nil {
		if f.access.Wake != nil && !c.admitLocked(f.access.Wake) {
			return nil, false, ErrPending
		}
		from, to := f.request(suffix, position, need)
		if p = c.startLocked(f.list, f.Segment, suffix, from, to, c.demands); f.access.Trace != nil {
			position, length := p.stored()
			f.access.Trace.Request(f.Key+suffix, position, length)
		}
	}
	if f.access.Wake != nil {
		p.wake, c.unread[p] = f.access.Wake, struct{}{}
		for _, used := range f.used {
			if !used.dropped {
				c.unread[used] = struct{}{}
			}
		}
		return nil, false, ErrPending
	}
	p.pins++
	return p, false, nil
}

// request returns the range to download for a reader that needs `need` bytes at the position.
func (f *File) request(suffix string, position, need int64) (from, to int64) {
	if suffix == IndexesSuffix {
		return 0, f.IndexesSize()
	}
	switch {
	case f.access.Scan > 0:
		to = max(position+f.access.Scan, f.to)
	case f.from <= position && position < f.to:
		to = f.to
	default:
		to, f.more = position+f.more, min(2*f.more, maxPiece)
	}
	// Only a look-up's request may exceed maxPiece, so that a look-up can read a large batch with one
	// request.
	if to = max(to, position+need); f.access.Scan > 0 || to-position > 4*maxPiece {
		to = min(to, position+maxPiece)
	}
	return f.rangeOf(f.requestStart(position, to), to)
}

// requestStart returns where a request for the bytes [position, to) begins. If the cache has only the start
// of a look-up's range, the request includes all the rest. A scanner reads the next batch's header before the
// current batch's records, so it would otherwise need a second request. The cache must be locked.
func (f *File) requestStart(position, to int64) int64 {
	if f.access.Scan > 0 || position >= f.to || to-f.from > 4*maxPiece {
		return position
	}
	if p := f.cache.findLocked(object{f.Key, LogSuffix}, f.from); p != nil {
		return min(p.to, position)
	}
	return position
}

func (f *File) wait(p *piece) error {
	ctx := f.access.Ctx
	if ctx == nil {
		ctx = context.Background()
	}
	timeout := time.NewTimer(f.cache.Timeout)
	defer timeout.Stop()
	select {
	case <-p.done:
		return p.err
	case <-ctx.Done():
		return waiting.Err(ctx)
	case <-f.access.Closed:
		return errClosed
	case <-timeout.C:
		return unavailable(fmt.Errorf("read %s: no result within %v", p.key+p.suffix, f.cache.Timeout))
	}
}

// noteRead records that f reads the piece p up to the position. Once a scan has read more than half of a
// piece, the cache starts to read ahead of that piece.
func (c *Cache) noteRead(f *File, p *piece, position int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	// Remove the piece from c.unread when the reader is near its end. The first piece of a scan is a little
	// larger than the scan may need (see ScanFor), so the scan may never reach the exact end.
	if p.to-position <= 4*indexInterval {
		delete(c.unread, p)
	}
	if f.access.Scan > 0 && !p.aheadStarted && position-p.from > (p.to-p.from)/2 && c.ctx.Err() == nil {
		p.aheadStarted = c.readAheadLocked(f, p)
	}
}

// readAheadLocked starts to download the ranges that follow p, and continues into later segments if needed.
// It returns false if the cache does not have room for all of those ranges.
func (c *Cache) readAheadLocked(f *File, p *piece) bool {
	distance := min(aheadFactor*p.run, maxAhead, c.limitLocked()/4)
	size := min(max(distance/4, ScanBytes), maxPiece)
	room := c.limitLocked()/2 - c.unreadLocked()
	position, run, pieces := p.to, p.run, 0
	for s := range f.list.Between(f.BaseOffset, f.access.Until) {
		// For a non-blocking reader, also download the indexes of a later segment. One long scan would not
		// need them, but a consumer sends many fetches, and each begins with an index search.
		if s != f.Segment && f.access.Wake != nil && s.IndexesSize() <= room && c.findLocked(object{s.Key, IndexesSuffix}, 0) == nil {
			c.startLocked(f.list, s, IndexesSuffix, 0, s.IndexesSize(), c.ahead)
		}
		for position < s.Size {
			next := c.findLocked(object{s.Key, LogSuffix}, position)
			if next == nil {
				from, to := s.rangeOf(position, position+size)
				if room -= max(to-from, leastCost); room < 0 {
					return false
				}
				next = c.startLocked(f.list, s, LogSuffix, from, to, c.ahead)
				next.run, c.unread[next] = run+to-position, struct{}{}
			}
			run, position, pieces = run+next.to-position, next.to, pieces+1
			if run-p.run >= distance || pieces == maxAheadPieces {
				return true
			}
		}
		position = 0
	}
	return true
}

// FileOf returns the File from which s is read, or nil if s is a local segment.
func FileOf(s *segment.Segment) *File {
	if s == nil {
		return nil
	}
	f, _ := s.Source().(*File)
	return f
}

// ScanFor returns the Access.Scan for a reader that wants up to maxBytes, starting at the batch that it
// seeks.
func ScanFor(maxBytes int) int64 { return int64(min(max(maxBytes, 0), maxPiece)) + 4*indexInterval }
