package compaction

import (
	"slices"

	"github.com/seglog/seglog/internal/engine/logfiles"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/segment"
)

// rewriter filters the records of a batch and encodes the records that are kept. Kafka:
// MemoryRecords.filterTo.
type rewriter struct {
	keys      *KeyMap
	txns      *transactions
	roundEnd  int64 // the first uncleanable offset of the round
	now       int64
	retention int64 // delete.retention.ms
	heldFrom  int64 // no tombstone from this offset on expires
	expired   int64 // see Group.Expired

	producers        map[int64]LastRecord
	dropTombstones   bool // see Round.DeleteRetention
	keepTombstones   bool // likewise
	legacyTombstones bool // keep the current segment's tombstones of magic 0 and 1

	later *pipeline // if not nil, it may compress the batches that are rebuilt

	it      record.Iterator
	builder record.Builder
	legacy  record.LegacyBuilder
	fates   []Fate     // the fate of each record of the current batch
	asked   []question // the current chunk of records
	hashes  []keyHash  // hashes of the keys in that chunk
	first   int64      // offset of the batch's first record
	header  []byte
	counts  [fates]int64 // number of records with each fate, over all batches
}

// outcome is what is left of a batch.
type outcome struct {
	bytes []byte // nil if nothing is left; owned by the batch or the rewriter
	same  bool   // the batch is unchanged
	// compress is the codec that the bytes have yet to get; see rewriter.later.
	compress record.Codec

	first, last int64 // first and last offset
	records     int64
	aborts      *segment.AbortedTxn // for an ABORT marker, the entry to add to the transaction index
}

// rewrite decides which records of b to keep, and encodes them. b must already be validated. The
// outcome is valid until the next call.
func (r *rewriter) rewrite(b record.Batch) (outcome, error) {
	if err := r.it.Reset(b); err != nil {
		return outcome{}, err
	}
	done, aborts, err := r.transaction(b)
	if err != nil {
		return outcome{}, err
	}
	last, active := r.producers[b.ProducerID()]
	v := judgeBatch(b, done, last, active && b.HasProducerID(), r.roundEnd, r.now)
	kept, stamp, same, err := r.judgeRecords(b, v)
	if err != nil {
		return outcome{}, err
	}
	o := outcome{first: b.BaseOffset(), last: b.LastOffset(), records: int64(kept), aborts: aborts}
	_, stamped := b.DeleteHorizon()
	stamp = stamp && !stamped && !r.keepTombstones && b.Magic() >= record.MagicV2
	switch {
	case kept == 0 && v.keepEmpty:
		r.header = record.AppendEmptyBatch(r.header[:0], emptied(b))
		o.bytes = r.header
		o.same = slices.Equal(o.bytes, b.Bytes())
		return o, nil
	case kept == 0:
		return o, nil
	case same && !stamp:
		o.bytes, o.same = b.Bytes(), true
		if b.Magic() < record.MagicV2 {
			o.first = r.first
		}
		return o, nil
	case b.Magic() < record.MagicV2:
		err = r.rewrap(b, &o)
	default:
		err = r.rebuild(b, stamp, &o)
	}
	return o, err
}

// transaction passes b to the transaction tracker. r.it must have been reset to b.
func (r *rewriter) transaction(b record.Batch) (done bool, aborts *segment.AbortedTxn, err error) {
	if !b.IsControl() {
		return r.txns.data(b), nil, nil
	}
	if !r.it.Next() {
		if err := r.it.Err(); err != nil {
			return false, nil, err
		}
		return r.txns.control(b, record.UnknownControl, true)
	}
	kind, _, err := record.ParseControl(r.it.Record().Key)
	if err != nil {
		return false, nil, err
	}
	r.it.Rewind()
	return r.txns.control(b, kind, false)
}

// judgeRecords notes the fate of each record of b. It returns how many are kept,
// whether the batch needs a delete horizon, and whether it may stay as it is.
func (r *rewriter) judgeRecords(b record.Batch, v verdict) (kept int, stamp, same bool, err error) {
	r.fates = r.fates[:0]
	tombstones := !r.dropTombstones && keepsTombstones(b, r.legacyTombstones, r.now)
	latest := r.keys.Latest()
	stamp, same = v.horizon, true
	for r.ask(b) {
		for i := range r.asked {
			q := &r.asked[i]
			fate := v.discard
			if fate == Kept && !b.IsControl() {
				fate = keep(q, latest, r.lastOffsetOf(q), tombstones || q.offset >= r.heldFrom)
			}
			if fate == Expired {
				r.expired = q.offset + 1
			}
			if len(r.fates) == 0 {
				r.first = q.offset
			}
			r.fates = append(r.fates, fate)
			r.counts[fate]++
			if fate != Kept {
				same = false
				continue
			}
			kept++
			stamp = stamp || q.tombstone
			same = same && !q.foreign
		}
	}
	return kept, stamp, same, r.it.Err()
}

// question holds the facts that decide a record's fate.
type question struct {
	offset           int64
	keyed, tombstone bool
	foreign          bool // the message's magic differs from its wrapper's magic
	hash             int  // index in rewriter.hashes, or -1 if the key map's `replaced` has the answer
}

// lastOffsetOf returns an offset above that of q if a later record has its key.
func (r *rewriter) lastOffsetOf(q *question) int64 {
	switch {
	case !q.keyed || q.offset > r.keys.Latest():
		return -1
	case q.hash >= 0:
		return r.keys.get(r.hashes[q.hash])
	case r.keys.replaced.has(q.offset):
		return q.offset + 1
	}
	return q.offset
}

// ask reads the next chunk of b's records into r.asked and prefetches their slots: see KeyMap.touch.
// It returns false if no records remain.
func (r *rewriter) ask(b record.Batch) bool {
	r.asked, r.hashes = r.asked[:0], r.hashes[:0]
	dirty := b.BaseOffset() >= r.keys.replaced.first
	for len(r.asked) < atOnce && r.it.Next() {
		rec := r.it.Record()
		q := question{offset: rec.Offset, keyed: rec.Key != nil, tombstone: rec.Key != nil && rec.Value == nil, hash: -1}
		// KAFKA-4298: some Kafka versions wrote wrappers whose inner messages have a different magic.
		if m := r.it.LegacyMessage(); m != nil && m[magicPosition] != byte(b.Magic()) {
			q.foreign = true
		}
		if !dirty || !r.keys.replaced.covers(q.offset) {
			q.hash, r.hashes = len(r.hashes), append(r.hashes, r.keys.hash(rec.Key))
		}
		r.asked = append(r.asked, q)
	}
	r.keys.touch(r.hashes)
	return len(r.asked) > 0
}

// magicPosition is where the magic is in a batch or message of any format.
const magicPosition = 16

// emptied returns the header for b without records. Of a legacy batch only the last offset and the
// timestamp are kept; Kafka does not handle that case, and fails.
func emptied(b record.Batch) record.BatchHeader {
	h := b.Header()
	if b.Magic() >= record.MagicV2 {
		return h
	}
	return record.BatchHeader{
		BaseOffset: b.LastOffset(), LeaderEpoch: record.NoLeaderEpoch, BaseTimestamp: record.NoTimestamp,
		MaxTimestamp: b.MaxTimestamp(), ProducerID: record.NoProducerID, ProducerEpoch: record.NoProducerEpoch,
		BaseSequence: record.NoSequence,
	}
}

// rebuild encodes the kept records of b into a new batch with the same header fields as b. If `stamp`
// is set, the new batch gets a delete horizon.
func (r *rewriter) rebuild(b record.Batch, stamp bool, o *outcome) error {
	opts := logfiles.BatchOptions(b, new(record.Producer))
	if stamp {
		opts.DeleteHorizon, opts.HasDeleteHorizon = r.now+r.retention, true
	}
	if records, whole := r.it.Encoded(); whole && r.later.takes(len(records)) {
		o.compress, opts.Codec = opts.Codec, record.None
	}
	r.builder.Reset(opts)
	if err := r.copyKept(r.builder.AppendAt, o); err != nil {
		return err
	}
	// Keep the last offset: the producer's last sequence number is derived from it.
	if err := r.builder.SetLastOffset(b.LastOffset()); err != nil {
		return err
	}
	o.first, o.last = b.BaseOffset(), b.LastOffset()
	var err error
	o.bytes, err = r.builder.Build()
	return err
}

// rewrap is like rebuild, but for a wrapper of magic 0 or 1. It cannot preserve the last offset of b,
// because a wrapper's offset is always the offset of its last message.
func (r *rewriter) rewrap(b record.Batch, o *outcome) error {
	if err := r.legacy.Reset(b); err != nil {
		return err
	}
	if err := r.copyKept(r.legacy.AppendAt, o); err != nil {
		return err
	}
	var err error
	o.bytes, err = r.legacy.Build()
	return err
}

func (r *rewriter) copyKept(add func(int64, record.Record) error, o *outcome) error {
	r.it.Rewind()
	first := true
	for i := 0; r.it.Next(); i++ {
		if r.fates[i] != Kept {
			continue
		}
		rec := r.it.Record()
		if err := add(rec.Offset, *rec); err != nil {
			return err
		}
		if first {
			o.first, first = rec.Offset, false
		}
		o.last = rec.Offset
	}
	return r.it.Err()
}
