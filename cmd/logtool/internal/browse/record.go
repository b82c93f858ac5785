package browse

import (
	"context"
	"errors"
	"fmt"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/ondisk"
	"github.com/seglog/seglog/internal/cluster/kafka"
	"github.com/seglog/seglog/record"
)

// Stored is one record, with what its batch says about it.
type Stored struct {
	record.Record
	P     *Partition
	Batch Batch
	State string // as in row
}

// Record reads the record at an offset. It may be a marker, or aborted.
func (p *Partition) Record(ctx context.Context, offset int64) (*Stored, error) {
	if p.Err != nil {
		return nil, p.Err
	}
	if at := p.Reader.Offsets(); offset < at.Start || offset >= at.End {
		return nil, app.NotFoundf("%s has no offset %d: it starts at %d, and its next offset is %d", p.Name(), offset, at.Start, at.End)
	}
	reader := new(Search).reader(ctx, p)
	defer reader.close()
	for b, err := range p.watched(p.Reader.Batches(ctx, offset, &seglog.IterOptions{To: offset + 1, Isolation: seglog.ReadUncommitted})) {
		if err != nil {
			return nil, err
		}
		for rec, err := range b.Records(&reader.it) {
			if err != nil {
				err = fmt.Errorf("%w: %w", seglog.ErrCorrupt, err)
				p.Met(b.BaseOffset(), err)
				return nil, err
			}
			if rec.Offset == offset {
				s := &Stored{Record: rec.Clone(), P: p, Batch: describeBatch(b)}
				s.State, err = reader.state(b, rec)
				return s, err
			}
		}
	}
	return nil, app.NotFoundf("%s has no record at offset %d; compaction or a repair may have removed it", p.Name(), offset)
}

// Batch is the header of a batch, or a damaged range.
type Batch struct {
	First, Last, Position int64 // Position is -1 if it is unknown
	Records, Size         int
	MaxTimestamp          int64
	Codec                 string
	Producer              int64 // -1 for none
	Epoch                 int16
	Sequence, LeaderEpoch int32
	Transactional         bool
	Marker                string
	Damage                string
}

func describeBatch(b record.Batch) Batch {
	d := Batch{
		First: b.BaseOffset(), Last: b.LastOffset(), Position: -1, Records: int(b.Count()), Size: b.Size(), MaxTimestamp: b.MaxTimestamp(),
		Codec: b.Codec().String(), Producer: b.ProducerID(), Epoch: b.ProducerEpoch(), Sequence: b.BaseSequence(), LeaderEpoch: b.LeaderEpoch(),
		Transactional: b.IsTransactional(),
	}
	if b.IsControl() {
		d.Marker = kafka.Marker(b).String()
	}
	return d
}

// Batches returns a page of the batches in [from, to), and the offset of the next page or -1.
func (p *Partition) Batches(ctx context.Context, locator *ondisk.Locator, from, to int64) (all []Batch, next int64) {
	if from >= to {
		return nil, -1
	}
	for b, err := range p.watched(p.Log.Batches(ctx, from, &seglog.IterOptions{To: seglog.Before(to), SkipDamaged: true, Isolation: seglog.ReadUncommitted})) {
		if err != nil {
			d := Batch{Position: -1, Damage: err.Error()}
			if damage := (*seglog.CorruptionError)(nil); errors.As(err, &damage) {
				d.Position = damage.Position
			}
			if all = append(all, d); len(all) > 10*PageRows {
				break
			}
			continue
		}
		if len(all) >= PageRows {
			return all, b.BaseOffset()
		}
		d := describeBatch(b)
		if position, err := locator.Position(b.LastOffset()); err == nil { // damage before the batch can hide it
			d.Position = position
		}
		all = append(all, d)
	}
	return all, -1
}
