package segment

import "github.com/seglog/seglog/record"

// A bulk load writes long runs of batches with the same timestamp. The time index has one entry for such a
// run, at its start, so each search for the next timestamp would scan the whole run.
//
// The indexes cannot show where a run ends: a time index is valid at any interval, so a newer record may lie
// anywhere between two of its entries. So the first search checks every batch of the run, and the segment
// remembers the result for later ones.

const (
	// runWitnesses is the number of batches with the same timestamp that count as the start of a run.
	runWitnesses = 8
	// minRunBytes is the size from which a run is remembered. It keeps their memory below 1 % of the log.
	minRunBytes = 32 << 10
)

// checkedRun is a range of valid batches, none of which is newer than the run's timestamp.
type checkedRun struct {
	first, last int64          // positions of its first and last batch
	head        record.Summary // of the last batch
}

// skipRun moves c over a run of batches whose largest timestamp is `run`, up to the last of them. The
// search is for the later time `wanted`. Errors are left for the scan to report.
func (s *Segment) skipRun(c *Scanner, run, wanted int64) {
	if run >= wanted {
		return
	}
	for range runWitnesses {
		if h, err := c.Header(); err != nil || h.MaxTimestamp != run || c.passChecked() != nil {
			return
		}
	}
	trace := c.Trace
	c.Trace = nil // a run is one step
	r := s.resumeRun(c, run)
	end, from := c.place(), c.pos
	for _, err := c.Checked(); err == nil && c.head.MaxTimestamp <= run; _, err = c.Checked() {
		end = c.place()
		r.last, r.head = c.pos, c.head
		c.Advance()
	}
	c.returnTo(end)
	c.Trace = trace
	if r.last > from && r.last-r.first >= minRunBytes {
		s.runs.Store(run, r)
	}
	if trace != nil && r.last > r.first {
		trace.Run(run, r.head.LastOffset+1, r.last-from)
	}
}

// resumeRun moves c to the last batch of the run that an earlier search has checked, and returns that run.
// Otherwise it returns an empty run at the position of c.
func (s *Segment) resumeRun(c *Scanner, run int64) checkedRun {
	known, _ := s.runs.Load(run)
	if r, ok := known.(checkedRun); ok && r.first <= c.pos && c.pos < r.last {
		start := c.place()
		c.moveTo(r.last)
		if h, err := c.Header(); err == nil && h == r.head { // another process may have truncated the file
			return r
		}
		c.returnTo(start)
	}
	return checkedRun{first: c.pos, last: c.pos}
}
