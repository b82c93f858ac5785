package consumer

import (
	"cmp"
	"context"
	"errors"
	"iter"
	"math"
	"sync"
	"time"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/offsetslog"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/txn"
)

// Output collects what a Work function writes. ExactlyOnce opens the transaction only when
// the function has returned, so slow work holds up no reader.
type Output struct {
	dir *seglog.Dir

	mu         sync.Mutex
	partitions []offsetslog.TopicPartition
	records    map[offsetslog.TopicPartition]*[]seglog.Record
	room       []byte
}

// Append adds copies of records for an existing partition. You may call it from several
// goroutines, until the Work function returns.
func (o *Output) Append(topic string, partition int32, records ...seglog.Record) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.records == nil {
		o.records = map[offsetslog.TopicPartition]*[]seglog.Record{}
	}
	tp := offsetslog.TopicPartition{Topic: topic, Partition: partition}
	list := o.records[tp]
	if list == nil {
		list = new([]seglog.Record)
		o.records[tp] = list
	}
	if len(*list) == 0 && len(records) > 0 {
		o.partitions = append(o.partitions, tp)
	}
	for i := range records {
		*list = append(*list, seglog.Record{})
		o.room = keep(&(*list)[len(*list)-1], &records[i], o.room, math.MaxInt)
	}
}

// Records returns what was appended for a partition. With it you can test a Work function
// on a zero Output. The records are valid until the function's next run.
func (o *Output) Records(topic string, partition int32) []seglog.Record {
	o.mu.Lock()
	defer o.mu.Unlock()
	if list := o.records[offsetslog.TopicPartition{Topic: topic, Partition: partition}]; list != nil && len(*list) > 0 {
		return *list
	}
	return nil
}

// reset keeps the lists that the last run has used, because the next run is probably like it.
func (o *Output) reset() {
	o.partitions, o.room = o.partitions[:0], o.room[:0]
	for tp, list := range o.records {
		if len(*list) <= cap(*list)/4 {
			delete(o.records, tp)
		}
		clear(*list)
		*list = (*list)[:0]
	}
}

func (o *Output) writeTo(ctx context.Context, tx *txn.Tx) error {
	for _, tp := range o.partitions {
		for batch := range o.batches(tp) {
			_, err := tx.Append(ctx, tp.Topic, tp.Partition, batch...)
			if errors.Is(err, seglog.ErrFull) || errors.Is(err, seglog.ErrMessageTooLarge) {
				return &fullError{err, tp}
			} else if err != nil {
				return err
			}
		}
	}
	return nil
}

// batches yields the records of a partition, in parts that fit a batch.
func (o *Output) batches(tp offsetslog.TopicPartition) iter.Seq[[]seglog.Record] {
	return func(yield func([]seglog.Record) bool) {
		topic := o.dir.TopicOptions(tp.Topic)
		limit := min(int64(topic.MaxMessageBytes), topic.SegmentBytes)
		for rest := *o.records[tp]; len(rest) > 0; {
			n := fitting(rest, limit)
			if !yield(rest[:n]) {
				return
			}
			rest = rest[n:]
		}
	}
}

// size returns how many bytes the records of a partition take in its log.
func (o *Output) size(tp offsetslog.TopicPartition) (bytes int64, _ error) {
	topic, now := o.dir.TopicOptions(tp.Topic), time.Now().UnixMilli()
	var b record.Builder
	for batch := range o.batches(tp) {
		b.Reset(record.BuilderOptions{Codec: topic.Compression, Level: topic.CompressionLevel})
		for _, r := range batch {
			r.Timestamp = cmp.Or(r.Timestamp, now)
			if err := b.Append(r); err != nil {
				return 0, err
			}
		}
		encoded, err := b.Build()
		if err != nil {
			return 0, err
		}
		bytes += int64(len(encoded))
	}
	return bytes, nil
}

// fitting counts the leading records that surely fit a batch of limit bytes, at least one.
func fitting(records []seglog.Record, limit int64) int {
	const perBatch, perRecord, perHeader = 128, 36, 10 // framing at its largest
	limit -= perBatch + limit/5                        // a codec may expand its input
	for i := range records {
		r := &records[i]
		limit -= int64(perRecord + len(r.Key) + len(r.Value))
		for _, h := range r.Headers {
			limit -= int64(perHeader + len(h.Key) + len(h.Value))
		}
		if limit < 0 {
			return max(i, 1)
		}
	}
	return len(records)
}
