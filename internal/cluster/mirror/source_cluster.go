package mirror

import (
	"context"
	"errors"
	"iter"
	"slices"
	"time"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/cluster/kafka"
	"github.com/seglog/seglog/record"
)

// Cluster is a running broker or cluster.
type Cluster struct {
	URL kafka.URL
	kafka.Options
	// Throttled, if not nil, is called from any goroutine with each pause that a broker requests.
	Throttled func(pause time.Duration)
}

// withThrottle returns the cluster with a Throttle that outlasts the sessions of one copy.
func (c Cluster) withThrottle() Cluster {
	c.Throttle = &kafka.Throttle{Notify: c.Throttled}
	return c
}

// paused returns the time that has passed in the cluster's pauses.
func (c Cluster) paused() time.Duration {
	passed, _ := c.Throttle.Pauses()
	return passed
}

// Source returns the cluster as a source. A topic or a partition in its URL narrows the selection.
func (c Cluster) Source(topics Patterns) Source {
	return &clusterSource{Cluster: c.withThrottle(), topics: topics}
}

type clusterSource struct {
	Cluster
	topics Patterns
	client *kafka.Client
	known  map[string]Topic
	state  *kafka.Partition // partition 0 of StateTopic; nil until it is found
	// settings holds the result of the last call of prefetchSettings.
	settings map[string][]kafka.Setting
}

func (s *clusterSource) Topics(ctx context.Context) (topics []Topic, err error) {
	if s.client == nil {
		s.client, err = kafka.Connect(ctx, s.URL, s.Options)
		if err != nil {
			return nil, err
		}
	}
	listed, err := s.client.Topics(ctx)
	if err != nil {
		return nil, err
	}
	known := map[string]Topic{}
	for _, in := range listed {
		if !s.topics.Select(in.Name) || s.URL.Topic != "" && !(Patterns{s.URL.Topic}).Match(in.Name) {
			continue
		}
		t := Topic{Name: in.Name, ID: in.ID, Partitions: int32(len(in.Partitions)), Logs: map[int32]Log{}}
		for _, p := range in.Partitions {
			if before := s.known[in.Name]; before.ID == in.ID && before.Logs[p.Number] != nil {
				t.Logs[p.Number] = before.Logs[p.Number]
			} else if s.URL.Partition < 0 || s.URL.Partition == p.Number {
				t.Logs[p.Number] = remoteLog{Partition: p}
			}
		}
		if len(t.Logs) > 0 {
			topics, known[t.Name] = append(topics, t), t
		}
	}
	s.known = known
	return topics, nil
}

func (s *clusterSource) Refresh(ctx context.Context, logs []Log) error {
	parts := make([]*kafka.Partition, len(logs))
	for i, l := range logs {
		parts[i] = l.(remoteLog).Partition
	}
	return s.client.Refresh(ctx, parts)
}

// prefetchSettings reads the settings of many topics in one round trip.
func (s *clusterSource) prefetchSettings(ctx context.Context, topics []Topic) {
	// Ignore the error. If a topic is missing from the result, clusterSource.Settings requests it again.
	s.settings, _ = s.client.Settings(ctx, namesOf(topics)...)
}

func (s *clusterSource) Settings(ctx context.Context, topic string) (_ map[string]string, err error) {
	all := s.settings
	if all[topic] == nil {
		all, err = s.client.Settings(ctx, topic)
	}
	settings := map[string]string{}
	for _, setting := range all[topic] {
		if setting.Own || slices.Contains(Inherited, setting.Name) {
			settings[setting.Name] = setting.Value
		}
	}
	return settings, err
}

func (s *clusterSource) Groups(ctx context.Context) (all Groups, err error) {
	groups := s.client.Groups()
	names, shares, err := groups.Names(ctx)
	for _, name := range names {
		if err == nil {
			all.Offsets, err = appendOffsets(ctx, all.Offsets, groups, name)
		}
	}
	for _, name := range shares {
		if err == nil {
			err = all.addShare(ctx, groups.Progress, name)
		}
	}
	return all, err
}

func (s *clusterSource) GroupSettings(ctx context.Context, group string) (map[string]string, error) {
	return s.client.Groups().Settings(ctx, group)
}

func (s *clusterSource) Positions(ctx context.Context) (Log, error) {
	if s.state == nil || s.state.Err != nil {
		t, err := s.client.Topic(ctx, StateTopic)
		if errors.As(err, new(*kafka.MissingError)) {
			return nil, nil
		} else if err != nil || len(t.Partitions) == 0 {
			return nil, err
		}
		s.state = t.Partitions[0]
	}
	return remoteLog{Partition: s.state}, s.client.Refresh(ctx, []*kafka.Partition{s.state})
}

func (s *clusterSource) Close() error {
	if s.client != nil {
		s.client.Close()
	}
	s.client, s.known, s.state, s.settings = nil, nil, nil, nil
	return nil
}

// remoteLog is a partition of a cluster.
type remoteLog struct {
	*kafka.Partition
	times *timeRange
}

func (l remoteLog) within(t *timeRange) Log { return remoteLog{l.Partition, t} }

func (remoteLog) local() *seglog.Log { return nil }

func (l remoteLog) Bounds() (Bounds, error) {
	o := l.Offsets()
	stable, _ := l.LastStableOffset() // it never fails
	return Bounds{Start: o.Start, Stable: stable, End: o.End}, l.Err
}

func (l remoteLog) Batches(ctx context.Context, from, to int64, committed bool) iter.Seq2[record.Batch, error] {
	if committed {
		return l.CommittedBatches(ctx, from, to)
	}
	return l.Partition.Batches(ctx, from, l.times.iterOptions(to))
}
