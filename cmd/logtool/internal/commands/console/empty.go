package console

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/browse"
	"github.com/seglog/seglog/internal/cluster/kafka"
	"github.com/seglog/seglog/offsetslog"
)

// This file deletes the records of a topic, and keeps the topic.

// canBeEmptied is false for a topic that is only compacted, from which Kafka's protocol deletes no records.
func (r *request) canBeEmptied(t *browse.Topic) bool {
	return offers{r}.DeleteTopic(t.Name) && strings.Contains(r.propertiesOf(t)["cleanup.policy"], "delete")
}

// emptyPage is the preview. Each partition is deleted up to its last stable offset, so a transaction that is still
// open loses no record.
func (r *request) emptyPage() (*response, error) {
	if r.broker == "" {
		return nil, errReadOnly
	}
	t, err := r.topic(remove)
	if err != nil {
		return nil, err
	}
	if !r.canBeEmptied(t) {
		return nil, app.UsageErrorf("topic %q is internal or only compacted, so its records cannot be deleted", t.Name)
	}
	type row struct {
		P       *browse.Partition
		Records browse.Count
		Origin  string
	}
	var rows []row
	behind, groups := map[string]bool{}, r.groupPins()
	for _, p := range t.Partitions {
		if r.open(p).Err != nil {
			rows = append(rows, row{P: p})
			continue
		}
		tp := offsetslog.TopicPartition{Topic: p.Topic, Partition: p.Partition}
		rows = append(rows, row{p, r.counting.Count(p, p.Start), r.origin(tp, p.Stable)})
		for _, pin := range groups[tp] {
			if r.counting.Count(p, pin.Offset).N > 0 {
				behind[pin.Text] = true
			}
		}
	}
	return r.topicPage(t, "empty", data{"Rows": rows, "Behind": slices.Sorted(maps.Keys(behind)), "Incarnation": t.Incarnation(r.run)})
}

// emptyTopic deletes the records that the preview has shown. Later ones stay.
func (r *request) emptyTopic() (*response, error) {
	c, err := r.connect()
	if err != nil {
		return nil, err
	}
	t, err := r.topic(remove)
	if err != nil {
		return nil, err
	}
	shown, err := r.postedOffsets()
	if err != nil {
		return nil, err
	}
	if err := r.requireSameTopic(); err != nil {
		return nil, err
	}
	onServer, err := c.Topic(r.ctx, t.Name)
	if err != nil {
		return nil, err
	}
	starts := map[*kafka.Partition]int64{}
	for tp, offset := range shown {
		if tp.Topic != t.Name || tp.Partition < 0 || int(tp.Partition) >= len(onServer.Partitions) || offset < 0 {
			return nil, app.UsageErrorf("topic %q has no offset %d in %.300q", t.Name, offset, tp.String())
		}
		starts[onServer.Partitions[tp.Partition]] = offset
	}
	if len(starts) == 0 {
		return nil, app.UsageErrorf("the form has no offsets")
	}
	emptied, err := c.DeleteRecords(r.ctx, starts)
	if emptied > 0 {
		r.logChange("empty a topic", "topic", t.Name, "partitions", emptied)
	}
	if err != nil {
		return nil, fmt.Errorf("%d of %d partitions were emptied: %w", emptied, len(starts), err)
	}
	return redirect(t.URL() + "/partitions?done=emptied"), nil
}
