package appending

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/internal/cluster/kafka"
	"github.com/seglog/seglog/internal/files/textfile"
	"github.com/seglog/seglog/record"
)

const (
	// appendMaxBytes closes a batch regardless of its record count. It is just below Kafka's default
	// max.message.bytes.
	appendMaxBytes = 1 << 20
	// appendLinger is how long a batch waits for more input, like a producer's linger.ms.
	appendLinger = 200 * time.Millisecond
	// appendMaxWaiting bounds the memory of the unfinished batches for many partitions.
	appendMaxWaiting = 16 << 20
)

// appender groups records into batches and appends them.
type appender struct {
	lanes    []*lane // one for a log, or one for each partition of a topic
	turn     int     // the lane for records without a key
	max      int     // records in a batch, unless the sender asks for more bytes
	maxBytes int     // their approximate size
	overhead int     // added to the size of each record
	codec    record.Codec
	sender   sender // unused for a log

	// packer compresses the batches of all lanes, because the state of a codec can take megabytes.
	packer  record.Builder
	records record.Iterator

	clock func() time.Time
	time  time.Time // see now; zero if the clock must be read

	lines   int   // that were accepted
	waiting int   // the sizes of all lanes
	failed  error // of an append; nothing is appended after it
}

// fitBatches keeps each batch within a topic's limit, with its header, the deltas of its records and a
// codec's framing.
func (a *appender) fitBatches(limit int) {
	a.maxBytes = min(appendMaxBytes, limit/16*15-128)
	a.overhead = 16
}

// now returns the current time. It reads the clock once for the lines that have arrived together, and again after
// each batch, which may have taken long.
func (a *appender) now() time.Time {
	if a.time.IsZero() {
		a.time = a.clock()
	}
	return a.time
}

// lane is the batch that is being built for one log.
type lane struct {
	log       batchSink        // nil if the sender takes the batches
	partition *kafka.Partition // set for a broker
	builder   record.Builder   // has the pending records, uncompressed
	size      int              // their approximate size in bytes
	lines     [2]int           // the input lines of the first and the last of them
	queued    int              // batches that the sender has not sent yet

	records     int64 // appended
	first, next int64 // their offsets
}

// appended counts the records of a batch that is stored.
func (l *lane) appended(base int64, records int) {
	if l.records == 0 {
		l.first = base
	}
	l.records += int64(records)
	l.next = base + int64(records)
}

// all appends the lines until the input ends. A bad line stops it, after the earlier records are
// appended.
func (a *appender) all(ctx context.Context, blocks <-chan app.InputLine, parse blockParser) error {
	parsing, stop := context.WithCancel(ctx)
	defer stop()
	cause := a.read(ctx, parseAhead(parsing, blocks, parse))
	if a.wait(); a.failed != nil { // this has happened before the cause
		cause = nil
	}
	a.flush()
	if a.wait(); a.failed != nil {
		cause = cmp.Or(cause, app.Interrupted(ctx))
	}
	return errors.Join(a.failed, cause)
}

// read adds records until the input ends or a.failed is set, or returns why it has stopped before.
func (a *appender) read(ctx context.Context, blocks <-chan parsedBlock) error {
	timer := time.NewTimer(appendLinger)
	defer timer.Stop()
	for a.failed == nil {
		select {
		case block, more := <-blocks:
			if !more { // an interrupt closes the channel too
				return app.Interrupted(ctx)
			}
			// The batches of a log wait until the input pauses. For a broker, a steady input must not hold back
			// the records of a partition that gets few.
			restart := a.waiting == 0 || a.lanes[0].partition == nil
			if err := a.addLines(ctx, block); err != nil {
				return err
			} else if restart {
				timer.Reset(appendLinger)
			}
		case <-timer.C:
			a.flush()
		case result := <-a.sender.result:
			a.failed = a.sender.finish(result)
		case <-ctx.Done():
			return app.Interrupted(ctx)
		}
	}
	return nil
}

// addLines returns an error for bad input, or for an interrupt while the broker is behind.
func (a *appender) addLines(ctx context.Context, block parsedBlock) error {
	switch {
	case block.Err == nil:
	case errors.Is(block.Err, app.ErrLongLine):
		return app.Hint(app.UsageErrorf("line %d: %v", a.lines+1, block.Err), "a larger --max-line, if this is one record")
	case errors.As(block.Err, new(*textfile.Error)):
		return app.UsageErrorf("%v", block.Err)
	default:
		return fmt.Errorf("read stdin: %w", block.Err)
	}
	if block.Taken != nil {
		close(block.Taken)
	}
	a.time = time.Time{}
	for r, err := range block.records {
		if err == nil {
			err = a.add(r)
		}
		if a.failed != nil {
			break
		} else if err != nil && !errors.Is(err, errBlankLine) {
			return rejectedLine(a.lines+1, err)
		}
		a.lines++
		if len(a.sender.queue) > 0 && ctx.Err() != nil { // the whole block could outlast the wait after an interrupt
			return app.Interrupted(ctx)
		}
	}
	return nil
}

// add adds a record to its lane, and appends the batches that are full. An error is about the record.
func (a *appender) add(r *record.Record) error {
	size := record.RecordSize(*r, 0, 0) + a.overhead
	l := a.laneFor(r.Key)
	// Flush first, so that a large record does not push the pending batch over the limit.
	for l.size > 0 && l.size+size > a.maxBytes {
		if a.flushLane(l); a.failed != nil {
			return nil
		}
		l = a.laneFor(r.Key)
	}
	if err := l.builder.Append(*r); err != nil {
		return err
	}
	if l.size == 0 {
		l.lines[0] = a.lines + 1
	}
	l.lines[1] = a.lines + 1
	l.size, a.waiting = l.size+size, a.waiting+size
	if l.builder.Len() >= a.max && l.size >= a.sender.batchBytes || l.size >= a.maxBytes {
		a.flushLane(l)
	}
	if a.waiting >= appendMaxWaiting {
		a.flush()
	}
	return nil
}

func (a *appender) laneFor(key []byte) *lane {
	if key == nil || len(a.lanes) == 1 {
		return a.lanes[a.turn]
	}
	return a.lanes[seglog.PartitionFor(key, int32(len(a.lanes)))]
}

// flush is flushLane for all lanes.
func (a *appender) flush() {
	for _, l := range a.lanes {
		a.flushLane(l)
	}
}

// wait returns when a broker has acknowledged all that was flushed, or a.failed is set.
func (a *appender) wait() {
	for a.sender.result != nil {
		a.failed = cmp.Or(a.failed, a.sender.finish(<-a.sender.result))
	}
}

// flushLane appends the pending records of a lane, or passes them to the sender. It may set a.failed.
func (a *appender) flushLane(l *lane) {
	if l.size == 0 || a.failed != nil {
		return
	}
	b, err := a.build(l)
	if err == nil && l.log == nil {
		err = a.sender.send(l, b)
	} else if err == nil {
		var at seglog.AppendResult
		if at, err = l.log.AppendBatch(b, &seglog.AppendOptions{Recompress: true}); err == nil {
			l.appended(at.BaseOffset, l.builder.Len())
		}
	}
	if err != nil {
		a.failed = err
		if errors.As(err, new(*seglog.RecordsError)) {
			a.failed = fmt.Errorf("refused: %v", err) // not wrapped, because the exit status would call the log damaged
		}
		return
	}
	if l.size > appendMaxWaiting/len(a.lanes) {
		l.builder = record.Builder{} // the buffers of thousands of partitions would add up
	}
	l.builder.Reset(record.BuilderOptions{})
	a.waiting, l.size, a.time = a.waiting-l.size, 0, time.Time{}
	if l == a.lanes[a.turn] {
		a.turn = (a.turn + 1) % len(a.lanes)
	}
}

// build returns the batch of a lane, which is valid until the next call. Log.Append would replace a timestamp of 0
// with the current time.
func (a *appender) build(l *lane) ([]byte, error) {
	plain, err := l.builder.Build()
	if err != nil || a.codec == record.None {
		return plain, err
	}
	b, err := record.Parse(plain)
	if err != nil {
		return nil, err
	}
	a.packer.Reset(record.BuilderOptions{Codec: a.codec})
	for r, err := range b.Records(&a.records) {
		if err == nil {
			err = a.packer.Append(*r)
		}
		if err != nil {
			return nil, err
		}
	}
	return a.packer.Build()
}
