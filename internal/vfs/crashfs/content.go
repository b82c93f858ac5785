package crashfs

// The units in which the disk and the kernel write. A power loss can tear a write at a sector
// boundary. The kernel writes dirty data back in whole pages.
const (
	sectorSize = 512
	pageSize   = 4096
)

// maxFile limits the positions at which a file can hold data. A file can be longer than maxFile, but
// the excess is a hole.
const maxFile = 1 << 34

// token marks the owner of a page, for copy-on-write. When a file system shares its pages with a copy
// of itself, it takes a new token. Neither file system then owns the shared pages, so each must copy a
// page before changing it.
type token struct{ _ byte }

type page struct {
	owner *token
	data  [pageSize]byte
}

// zeroPage represents a page that is allocated but was never written. It has no owner and never
// changes.
var zeroPage = new(page)

// content holds the bytes of a file. Copying the struct takes a snapshot of the file, provided that
// all later writes use a new token.
type content struct {
	size   int64
	pages  []*page // a nil element is a hole, and so is everything after the last page
	owner  *token  // the token whose holder may modify the pages slice in place
	blocks int64   // the number of non-nil pages
}

func pages(size int64) int64 { return (size + pageSize - 1) / pageSize }

// page returns page i, or zeroPage if page i is a hole.
func (c *content) page(i int64) *page {
	if i < int64(len(c.pages)) && c.pages[i] != nil {
		return c.pages[i]
	}
	return zeroPage
}

func (c *content) hole(i int64) bool { return i >= int64(len(c.pages)) || c.pages[i] == nil }

// readAt reads into b and returns the number of bytes read, which is less than len(b) if the read
// reaches the end of the file.
func (c *content) readAt(b []byte, off int64) int {
	if off >= c.size {
		return 0
	}
	b = b[:min(int64(len(b)), c.size-off)]
	for n := 0; n < len(b); {
		at := off + int64(n)
		n += copy(b[n:], c.page(at / pageSize).data[at%pageSize:])
	}
	return len(b)
}

// writeAt writes b at off, extending the file if necessary.
func (c *content) writeAt(t *token, b []byte, off int64) {
	c.size = max(c.size, off+int64(len(b)))
	for n := 0; n < len(b); {
		at := off + int64(n)
		n += copy(c.own(t, at/pageSize).data[at%pageSize:], b[n:])
	}
}

// own returns page i for writing. It first allocates or copies the page unless t already owns it.
func (c *content) own(t *token, i int64) *page {
	c.ownSlice(t, i+1)
	switch p := c.pages[i]; {
	case p == nil:
		c.blocks++
		c.pages[i] = &page{owner: t}
	case p.owner != t:
		c.pages[i] = &page{owner: t, data: p.data}
	}
	return c.pages[i]
}

// ownSlice copies the slice c.pages unless t already owns it, and extends it to at least n elements.
func (c *content) ownSlice(t *token, n int64) {
	if c.owner != t {
		c.owner = t
		c.pages = append(make([]*page, 0, max(n, int64(len(c.pages)))), c.pages...)
	}
	if grow := n - int64(len(c.pages)); grow > 0 {
		c.pages = append(c.pages, make([]*page, grow)...)
	}
}

// truncate sets the size. Growing leaves a hole.
func (c *content) truncate(t *token, size int64) {
	if size < c.size {
		keep := pages(size)
		if size%pageSize != 0 && !c.hole(keep-1) {
			clear(c.own(t, keep-1).data[size%pageSize:])
		}
		if keep < int64(len(c.pages)) {
			for _, p := range c.pages[keep:] {
				if p != nil {
					c.blocks--
				}
			}
			c.pages = append(make([]*page, 0, keep), c.pages[:keep]...)
			c.owner = t
		}
	}
	c.size = size
}

// allocate fills the holes of [0, size) and makes the file at least that long.
func (c *content) allocate(t *token, size int64) {
	if c.holes(0, size) > 0 {
		c.ownSlice(t, pages(size))
		for i := range pages(size) {
			if c.pages[i] == nil {
				c.pages[i] = zeroPage
				c.blocks++
			}
		}
	}
	c.size = max(c.size, size)
}

// holes returns how many pages a write to [from, to) would have to allocate.
func (c *content) holes(from, to int64) int64 {
	var n int64
	for i := from / pageSize; i < pages(to); i++ {
		if c.hole(i) {
			n++
		}
	}
	return n
}
