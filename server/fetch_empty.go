package server

import (
	"time"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/record"
)

// This file keeps batches without records from stopping clients. kafkajs and kafka-go do not get past a response that
// has no record at or above their offset, and kafka-go panics on adjacent empty batches.

// blankMargin delays a response that has only an empty batch beyond the client's longest wait, which is rounded to
// milliseconds. kafka-go goes back to offset 1 if such a response comes before its deadline.
const blankMargin = 10 * time.Millisecond

// readRecords is like Log.Read, but reads on until it has a record at or above offset, and leaves out each empty batch
// that another one follows. If no such record can be read yet, the result is `blank`: it has one empty batch, with
// which a client reaches the end.
func readRecords(log *seglog.Log, offset int64, maxBytes int, opts *seglog.ReadOptions) (res seglog.ReadResult, blank bool, err error) {
	passed := record.BatchHeader{BaseOffset: -1, MaxTimestamp: record.NoTimestamp, ProducerID: record.NoProducerID,
		ProducerEpoch: record.NoProducerEpoch, BaseSequence: record.NoSequence}
	for from := offset; ; from = res.NextOffset {
		res, err = log.Read(from, maxBytes, opts)
		switch {
		case err != nil, res.Section.Len() > 0, res.Needed > 0, res.Pending: // a section has no such batches
			return res, false, err
		case len(res.Batches) == 0 && passed.BaseOffset < 0:
			return res, false, nil
		case len(res.Batches) == 0:
			res.Batches = record.AppendEmptyBatch(opts.Buffer[:0], passed)
			return res, true, nil
		}
		var found bool
		res.Batches, passed.LeaderEpoch, found = withoutAdjacentEmpty(res.Batches, offset)
		if found || res.NextOffset <= from {
			return res, false, nil
		}
		passed.BaseOffset = res.NextOffset - 1
	}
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
