package share

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/offsetslog"
	"github.com/seglog/seglog/record"
)

// Progress says how far a group is in one partition.
type Progress struct {
	offsetslog.TopicPartition
	TopicID [16]byte
	// Start is the start offset: the oldest offset that is not finished. It is -1 until the group has read
	// the partition.
	Start int64
	// LeaderEpoch is the leader epoch that a Kafka broker has stored with the state, or 0.
	LeaderEpoch int32
	// Lag counts the unfinished offsets up to the high watermark. It is -1 if Progress.Start is -1 or there is
	// an error.
	Lag int64
	// InFlight counts the records that members hold.
	InFlight int64
	// Err says why the state or the log cannot be read.
	Err error

	log *seglog.Log
}

// Oldest returns the timestamp of the oldest unfinished record, or record.NoTimestamp if there is none or it
// cannot be read. It reads the record from the log. If only the Dir's remote store holds the record, it reads
// from that store.
func (p Progress) Oldest(ctx context.Context) int64 {
	if p.Lag > 0 && p.log != nil {
		for r, err := range p.log.Records(ctx, max(p.Start, p.log.Offsets().Start), &seglog.IterOptions{Isolation: seglog.ReadUncommitted, SkipDamaged: true}) {
			if err == nil {
				return r.Timestamp
			}
		}
	}
	return record.NoTimestamp
}

// measure fills in p from a state and from the log that the group reads. The parameter `log` is nil if that log
// could not be opened. Offsets that retention has removed count as finished.
func (p *Progress) measure(s *stored, log *seglog.Log) {
	p.Start, p.LeaderEpoch, p.Lag, p.log = s.start, s.leader, -1, log
	p.InFlight = s.count(func(s *span) bool { return s.state == acquired })
	if log == nil || s.start == noStart {
		return
	}
	from, end := max(s.start, log.Offsets().Start), log.HighWatermark()
	p.Lag = max(end-from, 0)
	for _, s := range s.spans {
		if s.state.finished() {
			p.Lag -= max(min(s.last+1, end)-max(s.first, from), 0)
		}
	}
}

func sortProgress(all []Progress) []Progress {
	slices.SortFunc(all, func(a, b Progress) int {
		return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
	})
	return all
}

// Progress lists the partitions in which a group has a state, sorted by topic and number. The list is empty
// if there is no such share group.
func (c *Coordinator) Progress(ctx context.Context, group string) (all []Progress, err error) {
	topics, _, err := c.store.Hooks().SharedTopics(ctx, group)
	if errors.Is(err, offsetslog.ErrGroupNotFound) {
		return nil, nil
	}
	for _, t := range topics {
		for _, n := range t.Partitions {
			if p, exists := c.progress(group, Partition{t.ID, n}); exists {
				all = append(all, p)
			}
		}
	}
	return sortProgress(all), err
}

func (c *Coordinator) progress(group string, id Partition) (out Progress, exists bool) {
	src, unreadable := c.source(id)
	out = Progress{TopicPartition: offsetslog.TopicPartition{Topic: src.topic, Partition: id.Number}, TopicID: id.TopicID, Start: noStart, Lag: -1}
	p, err := c.find(group, id)
	if err == nil {
		err = p.lock()
	}
	if err == nil {
		out.measure(&p.stored, src.log)
		p.mu.Unlock()
	}
	out.Err = cmp.Or(err, unreadable)
	return out, src.topic != "" && err != errGone
}

// ReadProgress returns the progress of all share groups, by group name. A server or a broker may be writing
// the logs at the same time. statePartitions lists the partitions of __share_group_state that are in `logs`.
// States of topics that are not in `topics` are left out. Locks are not stored, so InFlight is 0.
//
// If some states cannot be read, ReadProgress returns the other states together with the error.
func ReadProgress(ctx context.Context, logs offsetslog.Logs, statePartitions []int32, topics offsetslog.Topics) (map[string][]Progress, error) {
	all := loaded{states: map[key]*stored{}}
	for _, n := range statePartitions {
		log, err := logs.Partition(Topic, n)
		if err == nil {
			err = all.replay(ctx, log, n)
		}
		if errors.Is(err, seglog.ErrOffsetOutOfRange) && log.Refresh() == nil { // the writer has pruned the log
			err = all.replay(ctx, log, n)
		}
		all.problems = append(all.problems, err)
	}
	groups := map[string][]Progress{}
	for k, s := range all.states {
		p := Progress{TopicPartition: offsetslog.TopicPartition{Topic: topics.Name(k.TopicID), Partition: k.Number}, TopicID: k.TopicID}
		if p.Topic == "" {
			continue
		}
		log, err := logs.Partition(p.Topic, p.Partition)
		p.Err = err
		if errors.Is(err, seglog.ErrNoPartition) {
			p.Err = offsetslog.ErrUnknownPartition
		}
		p.measure(s, log)
		groups[k.group] = append(groups[k.group], p)
	}
	for _, progress := range groups {
		sortProgress(progress)
	}
	return groups, errors.Join(all.problems...)
}
