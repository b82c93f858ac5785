package mirror

import (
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
	runs     []offsetRun
	batches  []packed
}

func (k *packer) reset() { k.arena, k.size = k.arena[:0], 0 }

// begin starts the batches of the next partition. No batch may be larger than maxBatch bytes.
func (k *packer) begin(maxBatch int) {
	k.builder.Reset(record.BuilderOptions{})
	k.maxBatch, k.runs, k.batches = maxBatch, nil, nil
}

// add adds a record to the current batch, or to a new one if that batch is full. `codec` is used only if the
// record is the first of its batch.
func (k *packer) add(r *record.Record, codec record.Codec) error {
	// builder.Size is an upper bound for the records added so far. Allow an extra eighth for the new record,
	// because compression can make it larger.
	size := record.RecordSize(*r, 1<<20, 1<<62)
	if k.builder.Len() > 0 && k.builder.Size()+size+size/8+64 > min(k.maxBatch, usualBatch) {
		if err := k.flush(); err != nil {
			return err
		}
	}
	if k.builder.Len() == 0 {
		k.builder.Reset(record.BuilderOptions{Codec: codec, LeaderEpoch: record.NoLeaderEpoch, Transactional: true, Producer: &record.Producer{}})
	}
	if n := len(k.runs); n > 0 && k.runs[n-1].source+k.runs[n-1].count == r.Offset {
		k.runs[n-1].count++
	} else {
		k.runs = append(k.runs, offsetRun{r.Offset, int64(k.builder.Len()), 1})
	}
	return k.builder.Append(*r)
}

// pending returns the number of bytes added since the last call of packer.reset, including the unfinished
// batch.
func (k *packer) pending() int { return k.size + k.builder.RecordsSize() }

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
	at := len(k.arena)
	k.arena = append(k.arena, encoded...)
	b, err := record.Parse(k.arena[at:])
	k.batches, k.runs, k.size = append(k.batches, packed{b, k.runs}), nil, k.size+len(encoded)
	k.builder.Reset(record.BuilderOptions{})
	return err
}
