package mirror

import (
	"context"
	"maps"
	"slices"

	"github.com/seglog/seglog/internal/cluster/kafka"
)

// targetTopic is a topic of the target with its settings. It has at least as many partitions as the source's
// topic. The offsets of its partitions have been refreshed.
type targetTopic struct {
	kafka.Topic
	settings targetSettings
}

// prepare finds or creates the topics, and reads their settings and offsets. Each request covers many topics.
// If anything fails for a topic, prepare omits that topic from s.prepared. The method attach then repeats the
// work for that topic, and handles the error. If there is only one topic, clusterSink.prepare leaves this work
// to clusterSink.attach.
func (s *clusterSink) prepare(ctx context.Context, topics []Topic) error {
	s.prepared = map[string]targetTopic{}
	if err := s.refreshMarkers(ctx); err != nil {
		return err
	}
	s.c.prefetchLast(ctx, topics, func(p *partition) *cursor {
		if pos := s.positions[p.TopicPartition]; pos != nil {
			return &pos.cursor
		}
		return nil
	})
	if len(topics) == 1 {
		return nil
	}
	found, err := s.findTopics(ctx, topics)
	for _, t := range topics {
		if len(found[t.Name].Partitions) < int(t.Partitions) {
			delete(found, t.Name)
		}
	}
	if err != nil || len(found) == 0 {
		return endsSession(ctx, err)
	}
	settings, err := s.client.Settings(ctx, slices.Sorted(maps.Keys(found))...)
	if err := endsSession(ctx, err); err != nil {
		return err
	}
	var parts []*kafka.Partition
	for _, t := range found {
		parts = append(parts, t.Partitions...)
	}
	if err := s.refreshLed(ctx, parts); err != nil {
		return endsSession(ctx, err)
	}
	s.prefetchMarkers(ctx, parts)
	for name, t := range found {
		if settings[name] != nil {
			s.prepared[name] = targetTopic{t, byName(settings[name])}
		}
	}
	return nil
}

// findTopics is like findTopic for many topics. It omits any topic that it cannot find or create on the first
// attempt.
func (s *clusterSink) findTopics(ctx context.Context, topics []Topic) (map[string]kafka.Topic, error) {
	found, missing, err := s.client.Existing(ctx, namesOf(topics))
	var create []kafka.NewTopic
	for _, t := range topics {
		if !slices.Contains(missing, t.Name) || s.hasPosition(t) {
			continue
		}
		if wanted, err := s.wantedSettings(ctx, t.Name); err == nil {
			create = append(create, kafka.NewTopic{Name: t.Name, Partitions: t.Partitions, Settings: wanted})
		}
	}
	for len(create) > 0 && err == nil {
		n, partitions := 1, int(create[0].Partitions)
		for ; n < len(create) && partitions+int(create[n].Partitions) <= partitionsAtOnce; n++ {
			partitions += int(create[n].Partitions)
		}
		var created map[string]kafka.Topic
		created, err = s.client.CreateTopics(ctx, create[:n])
		maps.Copy(found, created)
		create = create[n:]
	}
	return found, err
}

// partitionsAtOnce limits how many partitions one CreateTopics request creates, because all of them must be
// created within the timeout of that request.
const partitionsAtOnce = 200

// endsSession returns err if the session must end because of it, and otherwise nil.
func endsSession(ctx context.Context, err error) error {
	if ctx.Err() != nil || isTransient(err) {
		return err
	}
	return nil
}
