package mirror

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/seglog/seglog/internal/cluster/kafka"
	"github.com/seglog/seglog/offsetslog"
	"github.com/seglog/seglog/record"
)

// ErrLoop means that the source has records that came from the target, through one or more other copies.
var ErrLoop = errors.New("the copies form a loop")

// inflows holds the positions of the other copies that write to this copy's source. Those positions show the
// origins of the source's records: the topics that the records were copied from.
//
// A position lists all origins of the copied records, even if the records have passed through a chain of
// copies.
//
// Read the bounds of a source partition first, and these positions second. The positions then cover all
// committed records within those bounds, because a copy writes its position in the same transaction as the
// records.
type inflows struct {
	log  Log // of the source's StateTopic
	next int64
	// positions holds the latest position of each copy, committed or not. The outer key is "TOPIC/PARTITION",
	// and the inner key is the name of the copy.
	positions map[string]map[string]*position
}

// readInflows brings c.inflows up to date. It returns an error only if the session must end.
func (c *Copier) readInflows(ctx context.Context) error {
	log, err := c.source.Positions(ctx)
	if err == nil && log != nil {
		err = c.inflows.read(ctx, log, &c.it)
	}
	switch {
	// Do not warn if access is denied: a cluster may deny access even if the topic does not exist.
	case err == nil, kafka.IsDenied(err):
		return nil
	case ctx.Err() != nil || isTransient(err):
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

// origins returns the ids of the topics in which the records of p may have originated. It considers only the
// records at or after the offset `from`. It returns ErrLoop if targetID is among those ids.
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
