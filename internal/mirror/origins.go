package mirror

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/seglog/seglog/internal/kafka"
	"github.com/seglog/seglog/offsetslog"
	"github.com/seglog/seglog/record"
)

// ErrLoop means that the source has records that other copies have brought there from the target.
var ErrLoop = errors.New("the copies form a loop")

// inflows are the positions of the copies that write to the source. They say where its records came from.
//
// A copy writes its position before it commits its records, and the position lists the origins of those
// records. So a caller that reads the bounds of a log first, and then the positions, knows every origin of the
// records within those bounds, however many copies lie in between.
type inflows struct {
	log  Log // of the source's StateTopic
	next int64
	// positions has the latest position of each copy, committed or not, by "TOPIC/PARTITION" and name.
	positions map[string]map[string]*position
}

// readInflows brings c.inflows up to date. It returns only an error that must end the session.
func (c *Copier) readInflows(ctx context.Context) error {
	log, err := c.source.Positions(ctx)
	if err == nil && log != nil {
		err = c.inflows.read(ctx, log, &c.it)
	}
	switch {
	case err == nil, kafka.IsDenied(err): // a cluster denies also a topic that does not exist
		return nil
	case ctx.Err() != nil || isPassing(err):
		return err
	}
	c.warnf("a loop of copies cannot be detected, because the source's topic %s cannot be read: %v", StateTopic, err)
	return nil
}

func (in *inflows) read(ctx context.Context, log Log, it *record.Iterator) error {
	bounds, err := log.Bounds()
	if err != nil {
		return err
	}
	if log != in.log || bounds.End < in.next {
		*in = inflows{log: log, positions: map[string]map[string]*position{}}
	}
	for b, err := range log.Batches(ctx, max(in.next, bounds.Start), bounds.End, false) {
		if err != nil {
			return err
		}
		in.next = b.NextOffset()
		if b.IsControl() {
			continue
		}
		for r, err := range b.Records(it) {
			if err != nil {
				return err
			}
			in.note(r)
		}
	}
	return nil
}

func (in *inflows) note(r *record.Record) {
	name, partition, _ := strings.Cut(string(r.Key), "/")
	pos := new(position)
	if strings.Count(partition, "/") != 1 || json.Unmarshal(r.Value, pos) != nil {
		return
	}
	if in.positions[partition] == nil {
		in.positions[partition] = map[string]*position{}
	}
	in.positions[partition][name] = pos
}

// origins returns the ids of the topics from which the records of p at and after an offset may have come.
// It returns ErrLoop if the target's topic is among them.
func (in *inflows) origins(p *partition, from int64, targetID string) (ids []string, err error) {
	for name, pos := range in.positions[partitionKey(p.TopicPartition)] {
		if differ(pos.TargetID, p.id) || pos.TargetEnd <= max(from, pos.TargetStart) || p.goal >= 0 && p.goal <= pos.TargetStart {
			continue
		}
		ids = append(append(ids, pos.Origins...), pos.SourceID)
		if targetID != "" && slices.Contains(ids, targetID) {
			return nil, fmt.Errorf("%w: the copy %.300q has brought records of the target into the source, below offset %d, and this copy would send them back",
				ErrLoop, name, pos.TargetEnd)
		}
	}
	return slices.DeleteFunc(ids, func(id string) bool { return id == "" }), nil
}

func partitionKey(tp offsetslog.TopicPartition) string {
	return fmt.Sprintf("%s/%d", tp.Topic, tp.Partition)
}
