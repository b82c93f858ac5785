package browse

import (
	"context"
	"fmt"
	"time"

	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/decoding"
	"github.com/seglog/seglog/cmd/logtool/internal/logreader"
)

// exportBytes is about how much one step of an export returns.
const exportBytes = 4 << 20

// Export turns the records that a search selects into the lines of "cat -o json": one partition after the
// other, the oldest record first. It works in steps, between which no log is open.
type Export struct {
	app.Range

	left  []exportRange // nil before the first step
	times app.Times
	// last is the last batch that was read from a broker, which has no revisions. lastIn is its partition.
	last      logreader.Bookmark
	lastIn    int32
	undecoded bool // a line has said that the search may have missed records
}

type exportRange struct {
	partition int32
	next, to  int64
	revision  string
}

// Done reports whether the last step has returned the last line.
func (e *Export) Done() bool { return len(e.left) == 0 }

// begin fixes the offsets, so that an export ends although records arrive.
func (e *Export) begin(s *Search, partitions []*Partition, open func(*Partition) *Partition) (err error) {
	e.Range, e.times, err = e.Split()
	if err != nil || e.From.Base == app.OffsetAbsolute && e.To.Base == app.OffsetAbsolute && e.To.N < e.From.N {
		return app.UsageErrorf("the range of the export ends before it begins")
	}
	for _, p := range partitions {
		if open(p).Err != nil {
			return fmt.Errorf("%s: %w", p.Name(), p.Err)
		}
		from, to := p.Start, p.End
		if s.Committed {
			to = p.Stable
			_, err = p.Reader.LastStableOffset() // p.Stable is the end if it is unknown
		}
		if err == nil && e.From.IsSet() {
			from, _, err = e.From.Resolve(p.Reader)
		}
		if err == nil && e.To.IsSet() {
			var given int64
			given, _, err = e.To.Resolve(p.Reader)
			to = min(to, given)
		}
		if err != nil {
			return err
		}
		if from = max(from, p.Start); from < to {
			e.left = append(e.left, exportRange{p.Partition, from, to, p.Reader.Revision(from)})
		}
	}
	return nil
}

// Step returns the next lines, which may be none. open opens a partition for this step. Records that cannot
// be read leave a line of the type "error", at which append stops.
func (e *Export) Step(ctx context.Context, s *Search, partitions []*Partition, open func(*Partition) *Partition) (lines []byte, err error) {
	if e.left == nil {
		if err := e.begin(s, partitions, open); err != nil {
			return nil, err
		}
	}
	numbered := map[int32]*Partition{}
	for _, p := range partitions {
		numbered[p.Partition] = p
	}
	reopen := func(n int32) (*Partition, error) {
		if numbered[n] == nil {
			return nil, fmt.Errorf("partition %d was deleted during the export", n)
		}
		return numbered[n], open(numbered[n]).Err
	}
	if e.last != (logreader.Bookmark{}) {
		p, err := reopen(e.lastIn)
		if err != nil {
			return nil, err
		}
		if holds, err := e.last.Holds(ctx, p.Reader); err != nil {
			return nil, err
		} else if !holds {
			return nil, changed(p)
		}
	}
	s.Markers = false // append would store a marker as a record
	s.maxBytes, s.deadline = searchBytes, time.Now().Add(searchTime)
	for first := true; !e.Done() && (first || len(lines) < exportBytes && !s.spent()); first = false {
		p, err := reopen(e.left[0].partition)
		if err == nil {
			lines, err = e.read(ctx, s, p, lines)
		}
		if err != nil {
			return lines, err
		}
	}
	if s.Undecoded != "" && !e.undecoded {
		e.undecoded = true
		const what = "some records could not be decoded, so the search has seen only their stored bytes"
		lines = AppendError(lines, what+"; the first is at "+s.Undecoded)
	}
	return lines, nil
}

func changed(p *Partition) error {
	return fmt.Errorf("records of %s were deleted or compacted during the export", p.Name())
}

// read appends lines of the first range that is left.
func (e *Export) read(ctx context.Context, s *Search, p *Partition, lines []byte) (_ []byte, err error) {
	at := &e.left[0]
	check, err := p.Reader.CheckPosition(at.next, at.revision)
	if err != nil {
		return lines, err
	} else if p.End < at.to || breakIn(p, at.next, check) != "" {
		return lines, changed(p)
	}
	r := s.reader(ctx, p)
	defer r.close()
	r.times, r.noPreviews = e.times, true
	at.next, err = r.scan(at.next, at.to, func() bool { return len(lines) >= exportBytes || s.spent() }, func(found Row) bool {
		if found.Damage != "" {
			lines = AppendError(lines, p.Name()+": "+found.Damage)
		} else {
			lines = app.AppendLine(lines, "record", func(obj *app.Object) {
				obj.String("topic", p.Topic).Int("partition", int64(p.Partition)).Record(r.matched)
				obj.Flag("aborted", found.State == "aborted").Flag("open_transaction", found.State == "open")
				decoding.AddParts(obj, r.key, r.value)
			})
		}
		return true
	})
	at.revision = p.Reader.Revision(at.next)
	if p.Log == nil && r.last != (logreader.Bookmark{}) {
		e.last, e.lastIn = r.last, p.Partition
	}
	if err == nil && at.next >= at.to {
		e.left = e.left[1:]
	}
	return lines, err
}

// AppendError appends the line that says why records are missing from an export.
func AppendError(lines []byte, why string) []byte {
	return app.AppendLine(lines, "error", func(obj *app.Object) { obj.Text("error", why) })
}
