package work

import "fmt"

const pageRecords = 10

// pages adds short and backward reads of a log.
func (all *works) pages(log string, p Params, words string) {
	all.application(log, p, pages, "page-"+log, "10 records from a random offset"+words)
	all.application(log, p, scanAndCopy, "backward-floor-"+log, "scan forwards and copy each record"+words)
	p.Backward = true
	all.application(log, p, pages, "page-backward-"+log, "10 records backwards from a random offset"+words)
	all.application(log, p, scanBackward, "backward-"+log, "scan backwards"+words)
}

func pages(t *task) error {
	return t.paging(pageRecords, false, func() int64 { return pageRecords + t.random.Int64N(t.Records-2*pageRecords) })
}

func scanBackward(t *task) error {
	return t.paging(t.Records, false, func() int64 { return t.Records - 1 })
}

// scanAndCopy is the floor of seglog's backward scan, whose caller owns the records.
func scanAndCopy(t *task) error { return t.paging(t.Records, true, func() int64 { return 0 }) }

// paging measures reads of n records, each from an offset that `first` returns.
func (t *task) paging(n int64, copies bool, first func() int64) error {
	step := int64(1)
	if t.Backward {
		step = -1
	}
	var next int64
	check := func(r *Record) error {
		if copies {
			both := append(append(make([]byte, 0, len(r.Key)+len(r.Value)), r.Key...), r.Value...)
			r.Key, r.Value = both[:len(r.Key)], both[len(r.Key):]
		}
		next += step
		return t.source.Check(r, next-step)
	}
	return t.reading(func(l Log) error {
		p, err := lacks[Pager](l)
		if err != nil {
			return err
		}
		page := func(int64) error {
			next = first()
			end := next + n*step
			err := p.Page(next, n, t.Backward, check)
			if err == nil && next != end {
				return fmt.Errorf("the page ends at offset %d, want %d", next, end)
			}
			return err
		}
		if _, _, err := repeat(3*t.box(), 1<<62, page); err != nil { // warms the store's cache
			return err
		}
		ops, took, err := repeat(t.box(), 1<<62, page)
		t.figures["ns/op"], t.figures["rec/s"] = float64(took)/float64(ops), float64(n*ops)/took.Seconds()
		return err
	})
}
