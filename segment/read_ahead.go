package segment

import "github.com/seglog/seglog/internal/vfs"

// The kernel reads ahead only for a scan that goes forwards. One that goes backwards would wait for the disk at each
// range. So it has the parts before its position read into the page cache, each of them forwards.

const aheadPart, partsAhead = 4 << 20, 2

// advice is the part of a file that a Scanner has asked for last. Reset keeps it.
type advice struct {
	seg  *Segment
	part int64
}

// readAheadBelow starts to read the part that the scan is in, and the parts before it.
func (c *Scanner) readAheadBelow() {
	a, part := &c.advised, c.pos/aheadPart
	if a.seg != c.seg || a.part > part || a.part < part-partsAhead {
		*a = advice{c.seg, part + 1}
	}
	for a.part > max(0, part-partsAhead) {
		a.part--
		from := a.part * aheadPart
		vfs.WillNeed(c.seg.open.log, from, min(aheadPart, c.pos-from))
	}
}
