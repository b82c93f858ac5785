package console

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"

	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/browse"
	"github.com/seglog/seglog/cmd/logtool/internal/website"
	"github.com/seglog/seglog/offsetslog"
)

// This file resets and deletes the offsets of a group. Each change has a preview, and changes only what that has shown.

var errOutdated = errors.New("nothing was changed, because the preview is out of date")

// chosen returns a function that reports whether the parameters "topic" and "partition" select a partition.
func (r *request) chosen() (func(offsetslog.TopicPartition) bool, error) {
	name := r.query.Get("topic")
	n, err := website.Number("the partition", strings.TrimSpace(r.query.Get("partition")), -1, math.MaxInt32)
	if err == nil && n >= 0 && name == "" {
		err = app.UsageErrorf("choose the topic of partition %d", n)
	}
	return func(tp offsetslog.TopicPartition) bool {
		return name == "" || tp.Topic == name && (n < 0 || int64(tp.Partition) == n)
	}, err
}

// origin returns a word that changes when the records below an offset are replaced: when the topic is created
// again, or the partition is rewound.
func (r *request) origin(tp offsetslog.TopicPartition, offset int64) string {
	p := r.partitionOf(tp)
	if p == nil || r.broker == "" || r.open(p).Log == nil {
		return "unknown"
	}
	return fmt.Sprintf("%s/%d", p.Incarnation(r.run), p.Log.LeaderEpochAt(offset-1))
}

// postedOffsets returns the offsets of a preview. It refuses one that is followed by an origin which has changed.
func (r *request) postedOffsets() (map[offsetslog.TopicPartition]int64, error) {
	all := map[offsetslog.TopicPartition]int64{}
	for _, text := range r.http.PostForm["offset"] {
		var tp offsetslog.TopicPartition
		var offset int64
		if _, err := fmt.Sscan(text, &tp.Topic, &tp.Partition, &offset); err != nil {
			return nil, app.UsageErrorf("the offset is %.300q, want TOPIC PARTITION OFFSET", text)
		}
		if words := strings.Fields(text); len(words) > 3 && words[3] != r.origin(tp, offset) {
			return nil, fmt.Errorf("%w: %.300s has lost records, or was deleted and created again", errOutdated, tp.String())
		}
		all[tp] = offset
	}
	return all, nil
}

// resetRow is what a reset would do in one partition.
type resetRow struct {
	offsetslog.ResetRow
	Unread browse.Count
	Origin string
}

func (r *request) previewReset(g *group) (rows []resetRow, err error) {
	req := offsetslog.ResetRequest{Group: g.Group, Clamp: true}
	req.To, err = website.ParseResetTarget(r.run, r.query.Get("reset"), r.query.Get("to"))
	if err != nil {
		return nil, err
	}
	if name := r.query.Get("topic"); name == "" {
		for _, at := range g.Positions {
			req.Partitions = append(req.Partitions, at.TopicPartition)
		}
	} else if t, _ := r.topicNamed(name); t != nil {
		for _, p := range t.Partitions {
			req.Partitions = append(req.Partitions, offsetslog.TopicPartition{Topic: name, Partition: p.Partition})
		}
	}
	chosen, err := r.chosen()
	if err != nil {
		return nil, err
	}
	req.Partitions = slices.DeleteFunc(req.Partitions, func(tp offsetslog.TopicPartition) bool { return !chosen(tp) })
	if len(req.Partitions) == 0 {
		return nil, app.UsageErrorf("the group has no offsets to reset: choose a topic and a partition that exist")
	}
	planned, err := r.offsets.ResetGroup(r.ctx, req)
	for _, row := range planned {
		if !(offers{r}).ChangeOffsetsIn(row.Before.Topic) {
			row.Err = r.require(read, onTopic, row.Before.Topic)
		}
		lag := browse.Unread(0, row.Lag)
		if p := r.partitionOf(row.Before.TopicPartition); p != nil && row.Err == nil && !g.Share {
			lag = r.counting.Count(p, row.Offset)
		}
		rows = append(rows, resetRow{row, lag, r.origin(row.Before.TopicPartition, row.Offset)})
	}
	return rows, err
}

// resetGroup commits exactly the offsets that the preview has shown.
func (r *request) resetGroup() (*response, error) {
	if r.broker == "" {
		return nil, errReadOnly
	}
	g, err := r.groupOfURL()
	if err != nil {
		return nil, err
	}
	to, err := r.postedOffsets()
	if err != nil {
		return nil, err
	}
	if len(to) == 0 {
		return nil, app.UsageErrorf("the form has no offsets")
	}
	req := offsetslog.ResetRequest{Group: g.Group, Partitions: slices.Collect(maps.Keys(to)), To: offsetslog.ToOffsets(to)}
	// The first round changes nothing. So a preview that has become out of date changes no partition.
	for _, execute := range []bool{false, true} {
		req.Execute = execute
		rows, err := r.offsets.ResetGroup(r.ctx, req)
		for _, row := range rows {
			if row.Err != nil && err == nil {
				err = app.UsageErrorf("%s-%d: %w", row.Before.Topic, row.Before.Partition, row.Err)
			}
		}
		if err != nil {
			return nil, err
		}
	}
	r.logChange("reset a group", "group", g.Group, "partitions", len(to))
	return redirect(g.URL() + "?done=reset"), nil
}

// deletion is the preview of the deletion of a group, or of some of its offsets.
type deletion struct {
	Whole     bool
	Positions []position
	Held      []string // the topics in which the group then holds every record
}

func (r *request) previewDeletion(g *group) (*deletion, error) {
	if r.broker == "" {
		return nil, errReadOnly
	}
	chosen, err := r.chosen()
	if err == nil {
		err = cmp.Or(r.require(remove, onGroup, g.Group), g.Err)
	}
	if err != nil {
		return nil, err
	}
	name := r.query.Get("topic")
	d := &deletion{Whole: name == "", Positions: slices.DeleteFunc(slices.Clone(g.Positions), func(at position) bool { return !chosen(at.TopicPartition) })}
	var topics []string
	for _, at := range d.Positions {
		topics = append(topics, at.Topic)
	}
	d.Held = r.offsets.HeldTopics(r.ctx, g.Group, topics)
	switch {
	case d.Whole:
		return d, nil
	case g.Share && strings.TrimSpace(r.query.Get("partition")) != "":
		return nil, app.UsageErrorf("the offsets of a share group can be deleted only for a whole topic")
	case len(d.Positions) == 0:
		return nil, app.UsageErrorf("the group has no offsets there")
	}
	if err := r.require(read, onTopic, name); err != nil {
		return nil, err
	}
	return d, nil
}

// deleteOffsets deletes the group, or some of its offsets, if they are still those of the preview.
func (r *request) deleteOffsets() (*response, error) {
	if r.broker == "" {
		return nil, errReadOnly
	}
	g, err := r.groupOfURL()
	if err != nil {
		return nil, err
	}
	d, err := r.previewDeletion(g)
	if err != nil {
		return nil, err
	}
	shown, err := r.postedOffsets()
	if err != nil {
		return nil, err
	}
	now := map[offsetslog.TopicPartition]int64{}
	for _, at := range d.Positions {
		now[at.TopicPartition] = at.Offset
	}
	if !maps.Equal(shown, now) {
		return nil, fmt.Errorf("%w: the group has other offsets now", errOutdated)
	}
	if d.Whole {
		if err := r.offsets.Delete(r.ctx, g.GroupListing, nil); err != nil {
			return nil, err
		}
		r.logChange("delete a group", "group", g.Group)
		return redirect("/groups?done=deleted-group"), nil
	}
	if err := r.offsets.Delete(r.ctx, g.GroupListing, slices.Collect(maps.Keys(now))); err != nil {
		return nil, err
	}
	r.logChange("delete offsets", "group", g.Group, "topic", r.query.Get("topic"), "partitions", len(now))
	if _, err := r.group(g.Group); errors.Is(err, offsetslog.ErrGroupNotFound) { // it had no other offsets
		return redirect("/groups?done=deleted-offsets"), nil
	}
	return redirect(g.URL() + "?done=deleted-offsets"), nil
}
