package tier

import (
	"cmp"
	"container/list"
	"context"
	"errors"
	"io"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/segment"
)

// Store reads ranges of objects. It retries a failed request, and then calls `use` again from the start
// of the range. If the object does not exist, the error matches remote.ErrNotFound.
type Store interface {
	Read(ctx context.Context, key string, position, length int64, use func(io.Reader) error) error
	// Requests returns how many requests were made, and how many of them failed.
	Requests() (all, failed int64)
}

// CacheConfig configures a Cache.
type CacheConfig struct {
	Store Store
	FS    vfs.FS
	// Dir is the directory for the cache's files, which the cache creates and removes. If Dir is empty,
	// the cache is in memory.
	Dir   string
	Bytes int64
	// Timeout is how long a reader waits for a download.
	Timeout time.Duration
}

const (
	// maxInMemory is the size limit of a cache that has no directory, or that cannot write its files.
	maxInMemory = 64 << 20
	// keepFree is the free disk space below which the cache writes no more files, so that appends have room.
	// It includes a margin for downloads that run in parallel.
	keepFree = 128 << 20
	// leastCost is the minimum cost of a piece. The cost of a piece is normally its size, and the cache's
	// size limit applies to the sum of the costs. The minimum cost therefore bounds the number of pieces.
	leastCost = 64 << 10
	// unreadTimeout is how long an unread piece is protected from eviction; see Cache.unread.
	unreadTimeout = 10 * time.Second
	// unreadTimeoutWhenFull replaces unreadTimeout when the cache has no room for the download of a
	// non-blocking reader. This shorter protection applies only to pieces that were read ahead or partly
	// read. If the cache still has no room and refuses the reader, it calls the reader's Access.Wake within
	// the same time; see admitLocked.
	unreadTimeoutWhenFull = 100 * time.Millisecond
	// parallelDemands limits the parallel downloads that readers are waiting for. parallelAhead limits the
	// parallel downloads for read-ahead. The limits are separate, so that scans do not delay look-ups.
	parallelDemands, parallelAhead = 64, 16
)

// Cache holds pieces, which are downloaded ranges of remote objects. It evicts the least recently used piece
// first. Indexes and records share the cache. Its content does not outlive the process. Its methods may be
// called from any goroutine.
type Cache struct {
	CacheConfig
	ctx            context.Context // ends the downloads
	stop           context.CancelFunc
	downloads      sync.WaitGroup
	demands, ahead chan struct{} // semaphores

	downloaded, hits atomic.Int64

	mu     sync.Mutex
	pieces map[object][]*piece
	lru    list.List // has a *piece for each successful download, least recently used first
	// unread has the pieces that a reader is expected to read soon: those that were read ahead, and those
	// that a non-blocking reader needs for its next attempt. They are protected from eviction for
	// unreadTimeout.
	unread     map[*piece]struct{}
	used       int64 // the cost of all pieces
	inMemory   int   // the number of ready pieces that are not in a file
	serial     int64
	badIndexes map[string]bool // see NoteBadIndexes
	refused    []func()        // the Access.Wake of each reader that admitLocked has refused
}

// object is the .log object or the indexes object of a segment.
type object struct{ key, suffix string }

// piece is the range [from, to) of an object. For a compressed object it is a range of the original
// file. Pieces may overlap.
type piece struct {
	object
	segment  *Segment
	list     *List // the list that contains the segment; may be nil
	from, to int64
	name     string        // the path of the piece's file in the cache
	done     chan struct{} // closed when the download has ended

	// The download sets data and err before it closes done. data is nil if the bytes are in the file.
	data []byte
	err  error

	// Cache.mu guards the remaining fields.
	ended   bool
	loaded  time.Time     // when the download ended
	at      time.Time     // when the download ended, or the piece was last read
	element *list.Element // in Cache.lru
	pins    int           // the number of readers that use the piece or wait for it
	dropped bool
	wake    func() // called when the download ends; reset to nil when the piece is read
	// run is the length of the sequential read that ends with this piece, in bytes. It determines how far the
	// cache reads ahead. aheadStarted says that the read-ahead after this piece has begun.
	run          int64
	aheadStarted bool
}

func (p *piece) cost() int64 { return max(p.to-p.from, leastCost) }

// NewCache returns an empty cache. It removes the files that an earlier process has left in c.Dir.
func NewCache(c CacheConfig) *Cache {
	cache := &Cache{
		CacheConfig: c, pieces: map[object][]*piece{}, unread: map[*piece]struct{}{}, badIndexes: map[string]bool{},
		demands: make(chan struct{}, parallelDemands), ahead: make(chan struct{}, parallelAhead),
	}
	cache.ctx, cache.stop = context.WithCancel(context.Background())
	cache.removeDir()
	return cache
}

// removeDir removes the cache's directory. It ignores errors, because a leftover file is never read, and the
// next NewCache removes it.
func (c *Cache) removeDir() {
	if c.Dir != "" {
		_ = vfs.RemoveTree(c.FS, c.Dir)
	}
}

// Close ends the downloads and removes the cache's files. c may be nil.
func (c *Cache) Close() {
	if c == nil {
		return
	}
	c.mu.Lock()
	c.stop() // under the lock, so that no download begins after it
	c.mu.Unlock()
	c.downloads.Wait()
	c.Empty()
	c.removeDir()
}

// Empty evicts every downloaded piece, and reports whether that has freed disk space. The file of a piece
// that is being read is removed only after the read. c may be nil.
func (c *Cache) Empty() (freed bool) {
	if c == nil {
		return false
	}
	return c.dropAll(func(*piece) bool { return true })
}

// Distrust is called when a reader has found damage. It evicts the pieces that overlap the damaged range, and
// reports whether it evicted any. The next read downloads the range again, and may get good bytes: the damage
// may be only in the cache, or the object may have been repaired. Distrust keeps a piece that was downloaded
// less than distrustAfter ago, so that a client's retries do not each cause a download.
func (c *Cache) Distrust(damage *segment.CorruptionError) (evicted bool) {
	key, from, to := strings.TrimSuffix(damage.File, LogSuffix), damage.Position, damage.Position+damage.Length
	c.dropAll(func(p *piece) bool {
		matches := p.object == object{key, LogSuffix} && p.from <= to && from < p.to && time.Since(p.loaded) > distrustAfter
		evicted = evicted || matches
		return matches
	})
	return evicted
}

const distrustAfter = 5 * time.Second

func (c *Cache) dropAll(matches func(*piece) bool) (freed bool) {
	var files []string
	c.mu.Lock()
	for e := c.lru.Front(); e != nil; {
		p := e.Value.(*piece)
		if e = e.Next(); matches(p) {
			files = c.dropLocked(files, p)
		}
	}
	c.mu.Unlock()
	c.remove(files)
	return len(files) > 0
}

// Stats are the totals of a Cache, and its current size.
type Stats struct {
	// Requests and FailedRequests count the requests to the store, and Bytes counts what they returned.
	Requests, FailedRequests, Bytes int64
	// CacheHits counts the ranges that readers found in the cache. CachedBytes is the cache's size.
	CacheHits, CachedBytes int64
}

// Stats returns the current statistics. c may be nil.
func (c *Cache) Stats() (s Stats) {
	if c == nil {
		return s
	}
	s.Requests, s.FailedRequests = c.Store.Requests()
	s.Bytes, s.CacheHits = c.downloaded.Load(), c.hits.Load()
	c.mu.Lock()
	defer c.mu.Unlock()
	s.CachedBytes = c.used
	return s
}

func (c *Cache) limitLocked() int64 {
	if c.Dir == "" || c.inMemory > 0 {
		return min(c.Bytes, maxInMemory)
	}
	return c.Bytes
}

// findLocked returns a piece that holds the position, or nil. It prefers a piece that is ready, and then
// the piece that reaches furthest.
func (c *Cache) findLocked(o object, position int64) (best *piece) {
	for _, p := range c.pieces[o] {
		if p.from > position || position >= p.to {
			continue
		}
		if ready := p.element != nil; best == nil || ready && best.element == nil || ready == (best.element != nil) && p.to > best.to {
			best = p
		}
	}
	return best
}

// unreadLocked returns the total cost of the pieces in c.unread. It first removes from that set the pieces
// whose unreadTimeout has passed. If the download of such a piece has failed, it also drops the piece from
// the cache.
func (c *Cache) unreadLocked() (cost int64) {
	for p := range c.unread {
		switch {
		case !p.ended || time.Since(p.at) < unreadTimeout:
			cost += p.cost()
		case p.err != nil:
			c.dropLocked(nil, p)
		default:
			delete(c.unread, p)
		}
	}
	return cost
}

// admitLocked reports whether the cache has room to start a download for a non-blocking reader. The new piece
// must stay cached until the reader tries again. To leave room for it, admitLocked refuses while unread
// pieces take more than three quarters of the cache. After a refusal, `wake` is called within
// unreadTimeoutWhenFull.
func (c *Cache) admitLocked(wake func()) bool {
	excess := c.unreadLocked() - c.limitLocked()*3/4
	for e := c.lru.Front(); e != nil && excess > 0; e = e.Next() {
		p := e.Value.(*piece)
		if _, unread := c.unread[p]; unread && p.wake == nil && time.Since(p.at) >= unreadTimeoutWhenFull {
			delete(c.unread, p)
			excess -= p.cost()
		}
	}
	if excess <= 0 {
		return true
	}
	c.refused = append(c.refused, wake)
	if len(c.refused) == 1 {
		time.AfterFunc(unreadTimeoutWhenFull, func() {
			c.mu.Lock()
			refused := c.refused
			c.refused = nil
			c.mu.Unlock()
			for _, wake := range refused {
				wake()
			}
		})
	}
	return false
}

// startLocked adds a piece, and starts its download.
func (c *Cache) startLocked(in *List, s *Segment, suffix string, from, to int64, slots chan struct{}) *piece {
	c.serial++
	p := &piece{object: object{s.Key, suffix}, segment: s, list: in, from: from, to: to, done: make(chan struct{}), run: to - from}
	c.pieces[p.object], c.used = append(c.pieces[p.object], p), c.used+p.cost()
	if c.Dir != "" {
		p.name = cmp.Or(c.reuseFileLocked(to-from), filepath.Join(c.Dir, strconv.FormatInt(c.serial, 10)))
	}
	c.downloads.Go(func() {
		select {
		case slots <- struct{}{}:
			c.evict()
			p.data, p.err = c.download(p)
			if errors.As(p.err, new(objectError)) && suffix == IndexesSuffix && !s.Foreign {
				p.data, p.err = c.rebuildPiece(p, p.err)
			}
			<-slots
		case <-c.ctx.Done():
			p.err = errClosed
		}
		c.finish(p)
	})
	return p
}

// reuseFileLocked returns the name of a cache file that a new piece of the given size can overwrite, or "" if
// there is none. It looks for a piece of that size among the pieces that evict would drop now, and drops that
// piece. Reusing a file saves CPU time: overwriting its pages in the kernel's page cache is much cheaper than
// freeing them and allocating others.
func (c *Cache) reuseFileLocked(size int64) string {
	for e, excess := c.lru.Front(), c.used-c.limitLocked(); e != nil && excess > 0; e = e.Next() {
		p := e.Value.(*piece)
		if !c.evictableLocked(p) {
			continue
		}
		if p.data == nil && p.to-p.from == size {
			c.dropLocked(nil, p)
			return p.name
		}
		excess -= p.cost()
	}
	return ""
}

func (c *Cache) evictableLocked(p *piece) bool {
	_, unread := c.unread[p]
	return p.pins == 0 && (!unread || time.Since(p.at) >= unreadTimeout)
}

// finish publishes the result of a download. It drops a piece whose download has failed, unless a
// non-blocking reader is waiting for the piece. That reader must find the error on its next attempt.
func (c *Cache) finish(p *piece) {
	c.mu.Lock()
	p.ended, p.at, p.loaded = true, time.Now(), time.Now()
	if p.err == nil {
		p.element = c.lru.PushBack(p)
		if p.data != nil {
			c.inMemory++
		}
	} else if p.wake == nil {
		c.dropLocked(nil, p)
	}
	wake := p.wake
	c.mu.Unlock()
	close(p.done)
	if wake != nil {
		wake()
	}
	c.evict()
}

// evict drops pieces until the cache is within its limit.
func (c *Cache) evict() {
	var files []string
	c.mu.Lock()
	limit := c.limitLocked()
	for e := c.lru.Front(); e != nil && c.used > limit; {
		p := e.Value.(*piece)
		if e = e.Next(); c.evictableLocked(p) {
			files = c.dropLocked(files, p)
		}
	}
	c.mu.Unlock()
	c.remove(files)
}

// dropLocked removes a piece from the cache. The piece's download must have ended. If the piece has a file
// that no reader is using, dropLocked appends the file's name to `files`, and the caller must remove the
// file. If readers are using the file, the last of them removes it.
func (c *Cache) dropLocked(files []string, p *piece) []string {
	if p.dropped {
		return files
	}
	p.dropped, c.used = true, c.used-p.cost()
	delete(c.unread, p)
	c.pieces[p.object] = slices.DeleteFunc(c.pieces[p.object], func(q *piece) bool { return q == p })
	if len(c.pieces[p.object]) == 0 {
		delete(c.pieces, p.object)
	}
	if p.element == nil {
		return files
	}
	if c.lru.Remove(p.element); p.data != nil {
		c.inMemory--
	} else if p.pins == 0 {
		files = append(files, p.name)
	}
	return files
}

// unpin ends a reader's use of p. If `broken` is true, it also drops p. If `evict` is true, it evicts pieces
// while the cache exceeds its limit.
//
// A non-blocking reader must pass false for `evict`, because it may need p again for its next attempt. Its
// pieces are added to c.unread only when it gets ErrPending, so an eviction before then could drop p.
func (c *Cache) unpin(p *piece, broken, evict bool) {
	c.mu.Lock()
	if broken {
		c.dropLocked(nil, p)
	}
	p.pins--
	last, over := p.pins == 0 && p.dropped && p.element != nil && p.data == nil, c.used > c.limitLocked()
	c.mu.Unlock()
	if last {
		c.remove([]string{p.name})
	}
	if over && evict {
		c.evict()
	}
}

func (c *Cache) remove(files []string) {
	for _, name := range files {
		_ = c.FS.Remove(name) // see removeDir
	}
}
