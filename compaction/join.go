package compaction

import (
	"cmp"
	"errors"

	"github.com/seglog/seglog/internal/engine/logfiles"
	"github.com/seglog/seglog/record"
)

// Packing says which batches of a log may be joined, and how the joined batches are encoded.
type Packing struct {
	// Codec compresses the new batches, at Level. If Codec is record.None, a new batch keeps the codec
	// of the batches that it replaces.
	Codec record.Codec
	Level int
	// BatchBytes is the target size of the records in a new batch, before compression. MaxBytes is the
	// hard limit. Defaults: 16 KiB and 1 MiB.
	BatchBytes, MaxBytes int
	// Resendable maps a producer id to the last offset of the oldest batch that the producer may
	// resend. That batch and the producer's later batches are left unchanged.
	Resendable map[int64]int64
	// KeepFirst leaves the first batch of a segment unchanged, because the maximum compaction lag is
	// measured from the timestamp of that batch.
	KeepFirst bool
}

// deltaGrowth is the maximum number of bytes by which a record grows when it moves to another batch,
// where its offset and timestamp deltas may be larger.
const deltaGrowth = 14

// joiner cuts the batches of a segment into runs that can become one batch.
type joiner struct {
	Packing
	round *Round
	done  func(*run) error // called for every run, in order

	run      run
	begun    bool  // a batch was seen
	waiting  int64 // bytes of small batches left alone because their producers may resend them
	it       record.Iterator
	builder  record.Builder
	producer record.Producer
}

// run is a single batch, or several adjacent batches that can be joined.
type run struct {
	Volume
	bytes       []byte // the batches as they are stored
	size        int    // decompressed size of the batches' records
	first, last record.BatchHeader
	newest      int64
	codec       record.Codec // of the new batch
	mixed       bool         // the batches are not one unbroken sequence from one producer
	changes     bool         // rewriting may make the run smaller
}

// add processes the next batch, which must already be validated.
func (j *joiner) add(b record.Batch) error {
	size, free, err := j.measure(b)
	if err != nil {
		return err
	}
	small := free && size < j.BatchBytes/2
	if !small || !j.continues(b, size) {
		if err := j.flush(); err != nil {
			return err
		}
	}
	r, h := &j.run, b.Header()
	if r.Batches == 0 {
		r.first, r.newest, r.codec = h, h.MaxTimestamp, j.Codec
	}
	r.add(Volume{int64(max(0, h.Count)), 1, int64(b.Size())})
	r.bytes, r.size, r.last = append(r.bytes, b.Bytes()...), r.size+size, h
	r.newest, r.codec = max(r.newest, h.MaxTimestamp), cmp.Or(r.codec, b.Codec())
	r.mixed = r.mixed || !inSequence(r.first, h)
	r.changes = free && (r.Batches > 1 || r.codec != b.Codec())
	if !small {
		return j.flush()
	}
	return nil
}

// measure sets `free` if b may be rewritten. In that case it also returns the decompressed size of the
// records of b.
func (j *joiner) measure(b record.Batch) (size int, free bool, err error) {
	first := !j.begun
	j.begun = true
	if b.Magic() != record.MagicV2 || b.IsControl() || b.Count() <= 0 || first && j.KeepFirst {
		return 0, false, nil
	}
	if from, active := j.Resendable[b.ProducerID()]; active && b.LastOffset() >= from {
		if b.Size() < j.BatchBytes/2 {
			j.waiting += int64(b.Size())
		}
		return 0, false, nil
	}
	if b.Codec() == record.None {
		size = b.Size() - record.HeaderSize
	} else if err = j.it.Reset(b); err == nil {
		for size <= j.MaxBytes && j.it.Next() {
			size += record.RecordSize(*j.it.Record(), 0, 0)
		}
		err = j.it.Err()
	}
	if errors.Is(err, record.ErrTooLarge) {
		return 0, false, nil
	}
	return size, j.fits(size, int64(b.Count())), asUnreadable(err)
}

func (j *joiner) fits(size int, records int64) bool {
	return int64(size)+records*deltaGrowth <= int64(j.MaxBytes)
}

// continues reports whether b can be joined to the run. The header fields that apply to all records
// must match.
func (j *joiner) continues(b record.Batch, size int) bool {
	const codecBits = 7
	r, h := &j.run, b.Header()
	_, hasHorizon := b.DeleteHorizon()
	switch {
	case r.size+size > j.BatchBytes, !j.fits(r.size+size, r.Records+int64(h.Count)):
	case h.LeaderEpoch != r.first.LeaderEpoch, h.Attributes&^codecBits != r.first.Attributes&^codecBits:
	case hasHorizon && h.BaseTimestamp != r.first.BaseTimestamp:
	case b.TimestampType() == record.LogAppendTime && h.MaxTimestamp != r.newest:
	case b.IsTransactional() && !inSequence(r.first, h):
	// Do not join across the log start offset, because a fetch there would return deleted records.
	case r.first.BaseOffset < j.round.Start && b.LastOffset() >= j.round.Start:
	// Do not join across an offset gap in the dirty part, because a gap inside a batch is legitimate
	// only after compaction.
	case h.BaseOffset != r.lastOffset()+1 && b.LastOffset() >= j.round.FirstDirty:
	default:
		return true
	}
	return false
}

func (r *run) lastOffset() int64 { return r.last.BaseOffset + int64(r.last.LastOffsetDelta) }

// inSequence reports whether the records of batch h would keep their producer and sequence numbers if
// they were moved into a batch that starts with the header `first`.
func inSequence(first, h record.BatchHeader) bool {
	return h.ProducerID == first.ProducerID && h.ProducerEpoch == first.ProducerEpoch &&
		int64(h.BaseSequence)-int64(first.BaseSequence) == h.BaseOffset-first.BaseOffset
}

func (j *joiner) flush() error {
	if j.run.Batches == 0 {
		return nil
	}
	err := j.done(&j.run)
	j.run = run{bytes: j.run.bytes[:0]}
	return err
}

// smallest returns the joined run, or else its batches as they are.
func (j *joiner) smallest(r *run) []byte {
	if r.changes {
		if joined := j.join(r); joined != nil {
			return joined
		}
	}
	return r.bytes
}

// join returns the run encoded as one batch. It returns nil if joining saves no space or would change
// what readers see. It also returns nil if a record does not decode, so that the damage stays in place
// for package verify to report.
func (j *joiner) join(r *run) []byte {
	joined := j.build(r, r.codec)
	if r.codec != record.None && len(joined) > record.HeaderSize+j.builder.RecordsSize() {
		joined = j.build(r, record.None)
	}
	if b, err := record.Parse(joined); err != nil || len(joined) >= len(r.bytes) || b.MaxTimestamp() != r.newest {
		return nil
	}
	return joined
}

func (j *joiner) build(r *run, codec record.Codec) []byte {
	for rest := r.bytes; len(rest) > 0; {
		b, err := record.Parse(rest)
		if err != nil {
			return nil
		}
		if len(rest) == len(r.bytes) {
			o := logfiles.BatchOptions(b, &j.producer)
			o.Codec = codec
			if codec == j.Codec {
				o.Level = j.Level
			}
			if r.mixed {
				o.Producer = nil
			}
			j.builder.Reset(o)
		}
		if logfiles.CopyRecords(&j.builder, &j.it, b, b.BaseOffset(), b.NextOffset()) != nil {
			return nil
		}
		rest = rest[b.Size():]
	}
	joined, err := j.builder.Build()
	if err != nil || int64(j.builder.Len()) != r.Records {
		return nil
	}
	return joined
}

// compress returns an uncompressed batch with a codec.
func (j *joiner) compress(batch []byte, codec record.Codec) ([]byte, error) {
	b, err := record.Parse(batch)
	if err != nil {
		return nil, err
	}
	o := logfiles.BatchOptions(b, &j.producer)
	o.Codec = codec
	j.builder.Reset(o)
	if err := logfiles.CopyRecords(&j.builder, &j.it, b, b.BaseOffset(), b.NextOffset()); err != nil {
		return nil, err
	}
	return j.builder.Build()
}
