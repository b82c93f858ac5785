package server

import (
	"errors"
	"math"
	"time"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/record"
)

// This file keeps batches without records from stopping clients. kafkajs and kafka-go do not get past a response that
// has no record at or above their offset, librdkafka takes it for a sign that its fetch size is too small, and kafka-go
// panics on adjacent empty batches.

// blankMargin delays a response that has only an empty batch beyond the client's longest wait, which is rounded to
// milliseconds. kafka-go goes back to offset 1 if such a response comes before its deadline.
const blankMargin = 10 * time.Millisecond

// readRecords is like Log.Read, but reads on until it has a record at or above offset, and leaves out each empty batch
// that another one follows. If no such record can be read yet, the result is `blank`: it has the batch of appendBlank.
func readRecords(log *seglog.Log, offset int64, maxBytes int, opts *seglog.ReadOptions) (res seglog.ReadResult, blank bool, err error) {
	var epoch int32
	for from := offset; ; from = res.NextOffset {
		res, err = log.Read(from, maxBytes, opts)
		switch {
		case err != nil, res.Section.Len() > 0, res.Needed > 0, res.Pending: // a section has no such batches
			return res, false, err
		case len(res.Batches) == 0 && from == offset:
			return res, false, nil
		case len(res.Batches) == 0:
			res.Batches, err = appendBlank(opts.Buffer[:0], offset, from-1, epoch, opts.Isolation)
			return res, true, err
		}
		var found bool
		res.Batches, epoch, found = withoutAdjacentEmpty(res.Batches, offset)
		if found || res.NextOffset <= from {
			return res, false, nil
		}
	}
}

// appendBlank appends a batch with which a client passes the offsets from `first` to `last`, which have no records.
//
// It is a control batch, because after any other batch without records librdkafka doubles its fetch size, and reports
// MSG_SIZE_TOO_LARGE once that is 1 GiB. With read_committed, aiokafka fails on a control batch without a record. So the
// batch then has one, of no known type. That lies below the fetch offset, or kafka-go would deliver it.
//
// No record can lie below offset 0, where franz-go would refuse it. A fetch from there with read_committed therefore gets
// an ordinary empty batch, which costs librdkafka one doubling.
func appendBlank(dst []byte, first, last int64, epoch int32, isolation seglog.Isolation) ([]byte, error) {
	empty := record.BatchHeader{
		BaseOffset: last, LeaderEpoch: epoch, MaxTimestamp: record.NoTimestamp,
		ProducerID: record.NoProducerID, ProducerEpoch: record.NoProducerEpoch, BaseSequence: record.NoSequence,
	}
	if isolation != seglog.ReadCommitted {
		const control = 0x20
		empty.Attributes = control
		return record.AppendEmptyBatch(dst, empty), nil
	}
	if first == 0 {
		return record.AppendEmptyBatch(dst, empty), nil
	}
	b := record.NewBuilder(record.BuilderOptions{BaseOffset: first - 1, LeaderEpoch: epoch, Control: true})
	// Sarama 1.27 decodes the value of each control record as that of a marker: a version and a coordinator epoch.
	unknownType := record.Record{Key: []byte{0, 0, 0xff, 0xff}, Value: make([]byte, 6), Timestamp: record.NoTimestamp}
	if err := errors.Join(b.Append(unknownType), b.SetLastOffset(first-1+min(last-first+1, math.MaxInt32))); err != nil {
		return dst, err
	}
	encoded, err := b.Build()
	return append(dst, encoded...), err
}

// withoutAdjacentEmpty removes, in place, each empty batch that another one follows. It reports whether a record at or
// above offset is left. It also returns the leader epoch of the last batch.
func withoutAdjacentEmpty(batches []byte, offset int64) (kept []byte, epoch int32, found bool) {
	end, afterEmpty := 0, false
	for at := 0; at < len(batches); {
		b, err := record.Parse(batches[at:])
		if err != nil { // the client reports the damage
			return append(batches[:end], batches[at:]...), epoch, true
		}
		empty := b.Count() == 0 && b.Size() == record.HeaderSize
		if empty && afterEmpty {
			end -= record.HeaderSize
		}
		found = found || hasRecordFrom(b, offset)
		size := b.Size()
		epoch = b.LeaderEpoch()
		if end < at {
			copy(batches[end:], b.Bytes())
		}
		at, end, afterEmpty = at+size, end+size, empty
	}
	return batches[:end], epoch, found
}

// hasRecordFrom reports whether b has a record at or above offset, or cannot be decoded.
func hasRecordFrom(b record.Batch, offset int64) bool {
	if b.Magic() != record.MagicV2 || (b.Count() != 0 && b.BaseOffset()+int64(b.Count()) > offset) {
		return true
	}
	for r, err := range b.Records(nil) {
		if err != nil || r.Offset >= offset {
			return true
		}
	}
	return false
}
