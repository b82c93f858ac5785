// Package browse reads a partition in the portions that one page of the console shows: exact counts,
// records in either direction, the batches of a segment, and drawings. Each call has a budget. The package
// knows nothing of HTTP.
package browse

import (
	"errors"
	"fmt"
	"iter"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/logdir"
	"github.com/seglog/seglog/cmd/logtool/internal/logreader"
	"github.com/seglog/seglog/record"
)

// PageRows is the length of a page of records or batches.
const PageRows = 50

// Partition is a log in a directory or a store, or a partition of a broker.
type Partition struct {
	logdir.Target
	// Err is why it cannot be opened. Use sets the other fields.
	Err    error
	Reader logreader.Reader
	Log    *seglog.Log // nil on a broker
	// End is the high watermark, and Stable the last stable offset.
	Start, Stable, End int64
	// OnDamage is told of the damage that any read meets, and of its offset or -1. It may be nil.
	OnDamage func(offset int64, cause error)
}

// Met passes an error to OnDamage, if it means that stored data is damaged.
func (p *Partition) Met(offset int64, err error) {
	if p.OnDamage != nil && (app.IsDamage(err) || errors.Is(err, errRecords)) {
		p.OnDamage(offset, err)
	}
}

// watched passes on what a read yields, and reports its damage.
func (p *Partition) watched(batches iter.Seq2[record.Batch, error]) iter.Seq2[record.Batch, error] {
	return func(yield func(record.Batch, error) bool) {
		batches(func(b record.Batch, err error) bool {
			if err != nil {
				p.Met(-1, err)
			}
			return yield(b, err)
		})
	}
}

// Use makes p read from an open log, and notes its offsets. With `durable`, the partition ends at the
// durable offset, as it does for the consumers of a server that syncs. An error means that the last stable
// offset is unknown, and p is usable anyway.
func (p *Partition) Use(reader logreader.Reader, durable bool) error {
	p.Reader = reader
	p.Log, _ = reader.(*seglog.Log)
	stable, err := reader.LastStableOffset() // before the end, which only grows
	at := reader.Offsets()
	if durable {
		at.End = max(at.Start, at.Durable)
	}
	if err != nil {
		stable = at.End
	}
	p.Start, p.Stable, p.End = at.Start, max(at.Start, min(stable, at.End)), at.End
	return err
}

// URL is the page of the partition's segments.
func (p *Partition) URL() string { return fmt.Sprintf("/storage/%s/%d", p.Topic, p.Partition) }

// ErrNoFiles is the error of Segments for the partition of a broker.
var ErrNoFiles = app.Hint(app.NotFoundf("a broker does not show its segments"), "logtool console DIR, with the broker's log directory")

// Segments returns the segments of the partition.
func (p *Partition) Segments(a *app.App) ([]seglog.SegmentInfo, error) {
	switch {
	case p.Err != nil:
		return nil, p.Err
	case p.Log == nil:
		return nil, ErrNoFiles
	}
	return a.Segments(p.Log)
}
