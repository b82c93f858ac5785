package reading

import (
	"context"
	"fmt"

	"github.com/seglog/seglog/internal/base/fault"
	"github.com/seglog/seglog/internal/engine/lookup"
	"github.com/seglog/seglog/internal/files/trace"
)

// TraceGet runs the search of GetUncommitted and returns its steps.
func (l *Reader) TraceGet(offset int64) ([]trace.Step, error) {
	return l.traced(func(r *lookup.Reader) error {
		r.Scan.Trace.Target = offset
		q := request{Reader: r, offset: offset}
		err := l.get(&q, l.View.Load())
		if err == nil {
			r.Scan.Trace.Found(q.Record.Offset, q.Record.Timestamp, nil)
			r.Scan.Trace.Returned(q.Record)
		}
		return err
	})
}

// TraceTime runs the search of OffsetForTime for a timestamp >= 0, and returns its steps.
func (l *Reader) TraceTime(timestamp int64) ([]trace.Step, error) {
	if timestamp < 0 {
		return nil, &fault.OptionError{Field: "timestamp", Value: fmt.Sprint(timestamp), Want: "0 or above"}
	}
	return l.traced(func(r *lookup.Reader) error {
		r.Records.SetOptions(l.decodeOptions(false))
		r.Found.Offset = -1 // it stays so if the position cache answers
		at, found, err := l.publishedAt(context.Background(), timeSearch{Reader: r, log: l, markers: true, whole: true}, timestamp)
		if found {
			r.Scan.Trace.Found(at.Offset, at.Timestamp, nil)
			r.Scan.Trace.Returned(r.Found)
		}
		return err
	})
}

// traced runs search with tracing on, and returns the steps of the last attempt. It does not use a
// pooled Reader, so that no other look-up can inherit the trace.
func (l *Reader) traced(search func(*lookup.Reader) error) ([]trace.Step, error) {
	var r lookup.Reader
	defer r.Records.Close()
	err := l.Retrying(func() error {
		r.Scan.Trace = new(trace.Trace)
		return search(&r)
	})
	return r.Scan.Trace.Steps(), err
}
