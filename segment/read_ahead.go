package segment

import "github.com/seglog/seglog/internal/vfs"

// The kernel reads ahead only for a scan that reads every byte, forwards. A scan that goes backwards, or reads only headers,
// would wait for the disk at each read. So it tells the kernel which bytes it will need.

const (
	// maxReadAhead limits the bytes that are read before a scan needs them.
	maxReadAhead = 4 << 20
	// adviceBytes is the size of one request. Linux ignores what exceeds the device's read-ahead, which is at least this.
	adviceBytes = 128 << 10
)

// advice is the range of a log file that a Scanner has last asked for. Reset keeps it.
type advice struct {
	seg      *Segment
	from, to int64
}

// readAhead starts to read the bytes [from, to) into the page cache, apart from those that it has just asked for.
func (c *Scanner) readAhead(from, to int64) {
	from, to = max(from, 0)/adviceBytes*adviceBytes, min(to, c.end)
	a := &c.advised
	if a.seg != c.seg || to < a.from || from > a.to {
		*a = advice{c.seg, from, from}
	}
	for a.from > from {
		a.from -= adviceBytes
		vfs.WillNeed(c.seg.open.log, a.from, adviceBytes)
	}
	for ; a.to < to; a.to += adviceBytes {
		vfs.WillNeed(c.seg.open.log, a.to, adviceBytes)
	}
	a.from, a.to = from, (to+adviceBytes-1)/adviceBytes*adviceBytes // a later scan of the rest asks again
}
