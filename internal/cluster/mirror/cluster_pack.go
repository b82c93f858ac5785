package mirror

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/seglog/seglog/record"
)

// ErrTooLarge means that a record does not fit into a batch of the target's topic.
var ErrTooLarge = errors.New("a record is too large for the target")

type tooLargeError struct {
	offset      int64
	size, limit int
}

func (e *tooLargeError) Error() string {
	return fmt.Sprintf("%v: that at offset %d needs a batch of %d bytes, and max.message.bytes or segment.bytes allows %d", ErrTooLarge, e.offset, e.size, e.limit)
}

func (e *tooLargeError) Unwrap() error { return ErrTooLarge }

// usualBatch is the uncompressed size in bytes at which a batch is full, unless the topic's limit is lower.
const usualBatch = 1 << 20

// fastZstd is the level for zstd. Compression takes most of the time of a copy.
const fastZstd = 1

// packed is a batch that is ready to send. The field `runs` maps the source offsets of its records to target
// offsets. Those target offsets are relative to the batch's base offset.
type packed struct {
	record.Batch
	runs []offsetRun
}

// packer puts records into transactional batches. The batches are valid until the next call of packer.reset.
type packer struct {
	builder record.Builder
	arena   []byte
	size    int // the bytes in all batches finished since the last reset

	maxBatch int
	// ratio is the size of the partition's last batch, divided by its size before compression.
	ratio   float64
	runs    []offsetRun
	batches []packed
}

func (k *packer) reset() { k.arena, k.size = k.arena[:0], 0 }

// begin starts the batches of the next partition. No batch may be larger than maxBatch bytes. `ratio` is what
// packer.ratio was after the partition's earlier batches, or 0.
func (k *packer) begin(maxBatch int, ratio float64) {
	k.builder.Reset(record.BuilderOptions{})
	k.maxBatch, k.ratio, k.runs, k.batches = maxBatch, cmp.Or(ratio, 1), nil, nil
}

// add adds a record to the current batch, or to a new one if that batch is full. `codec` is used only if the
// record is the first of its batch.
func (k *packer) add(r *record.Record, codec record.Codec) error {
	// builder.Size is an upper bound for the records added so far. Allow an extra eighth for the new record,
	// because compression can make it larger.
	size := record.RecordSize(*r, 1<<20, 1<<62)
	size += size/8 + 64
	if k.builder.Len() > 0 && k.builder.Size()+size > min(k.maxBatch, usualBatch) {
		if err := k.flush(); err != nil {
			return err
		}
	}
	if k.builder.Len() == 0 {
		opts := record.BuilderOptions{Codec: codec, LeaderEpoch: record.NoLeaderEpoch, Transactional: true, Producer: &record.Producer{}}
		if codec == record.Zstd && record.HeaderSize+size <= k.maxBatch { // a larger record may need the source's usual level to fit
			opts.Level = fastZstd
		}
		k.builder.Reset(opts)
	}
	if n := len(k.runs); n > 0 && k.runs[n-1].source+k.runs[n-1].count == r.Offset {
		k.runs[n-1].count++
	} else {
		k.runs = append(k.runs, offsetRun{r.Offset, int64(k.builder.Len()), 1})
	}
	return k.builder.Append(*r)
}

// pending returns the number of bytes added since the last call of packer.reset, with an estimate for the
// unfinished batch. Its size before compression would end a round that has used a fraction of its budget.
func (k *packer) pending() int { return k.size + int(k.ratio*float64(k.builder.RecordsSize())) }

// flush finishes the current batch, if there is one.
func (k *packer) flush() error {
	if k.builder.Len() == 0 {
		return nil
	}
	encoded, err := k.builder.Build()
	if err != nil {
		return err
	}
	if len(encoded) > k.maxBatch {
		return &tooLargeError{offset: k.runs[0].source, size: len(encoded), limit: k.maxBatch}
	}
	if len(encoded) > cap(k.arena)-len(k.arena) { // earlier batches keep the old arena
		k.arena = make([]byte, 0, max(len(encoded), min(2*cap(k.arena)+len(encoded), maxBudget+usualBatch)))
	}
	k.ratio = min(1, float64(len(encoded))/float64(k.builder.RecordsSize()))
	at := len(k.arena)
	k.arena = append(k.arena, encoded...)
	b, err := record.Parse(k.arena[at:])
	k.batches, k.runs, k.size = append(k.batches, packed{b, k.runs}), nil, k.size+len(encoded)
	k.builder.Reset(record.BuilderOptions{})
	return err
}
