package kafka

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/record"
)

// Partition is a partition of a cluster. Like a read-only log, it shows the offsets of one moment: that of
// the last Refresh.
type Partition struct {
	Client           *Client
	Topic            string
	Number           int32
	Leader           int32 // -1 if there is none
	Replicas, InSync []int32
	// Err is why the last Refresh failed for this partition, or nil.
	Err error

	topicID            [16]byte
	start, stable, end int64
	sequence           int32 // of the next record to append
}

func (p *Partition) String() string { return fmt.Sprintf("%s-%d", p.Topic, p.Number) }

// URL returns the URL that names the partition.
func (p *Partition) URL() string { return fmt.Sprintf("%s/%s/%d", p.Client.URL, p.Topic, p.Number) }

// Offsets returns the log start offset and the high watermark.
func (p *Partition) Offsets() seglog.Offsets {
	return seglog.Offsets{Start: p.start, Durable: p.end, End: p.end}
}

// LastStableOffset returns the offset below which every transaction has ended.
func (p *Partition) LastStableOffset() (int64, error) { return p.stable, nil }

// answers holds the partitions of one request by topic and number, until a response has answered them.
type answers map[string]map[int32]*Partition

// take returns a partition that a response names. It returns nil if the request did not name it.
func (a answers) take(topic string, n int32) *Partition {
	p := a[topic][n]
	delete(a[topic], n)
	return p
}

// leaderPatience is how long a request for many partitions waits for those without a leader, once the
// others are answered.
const leaderPatience = 5 * time.Second

// askLeaders sends one request to each leader of the partitions, and follows changes of leadership.
// build makes the request. read calls done for each partition in the response. askLeaders returns the
// errors of single partitions, and an error if no partition was answered.
func (c *Client) askLeaders(ctx context.Context, parts []*Partition, build func(answers) kmsg.Request,
	read func(kmsg.Response, answers, func(*Partition, error)),
) (map[*Partition]error, error) {
	failed, pending, began := map[*Partition]error{}, parts, time.Now()
	answered := 0
	if len(parts) == 0 {
		return failed, nil
	}
	err := c.retry(ctx, func(ctx context.Context) error {
		if len(failed) > 0 {
			if err := c.relocate(ctx, pending, failed); err != nil {
				return err
			}
		}
		byLeader := map[int32]answers{}
		for _, p := range pending {
			if errors.As(failed[p], new(*MissingError)) {
				continue
			}
			if failed[p] = refused(kerr.LeaderNotAvailable.Code, nil); p.Leader < 0 {
				continue
			}
			if byLeader[p.Leader] == nil {
				byLeader[p.Leader] = answers{}
			}
			if byLeader[p.Leader][p.Topic] == nil {
				byLeader[p.Leader][p.Topic] = map[int32]*Partition{}
			}
			byLeader[p.Leader][p.Topic][p.Number] = p
		}
		done := func(p *Partition, err error) {
			if failed[p] = err; err == nil {
				answered++
				delete(failed, p)
			} else if errors.Is(err, kerr.UnknownTopicOrPartition) { // the topic may be new; the metadata decides
				failed[p] = again{err}
			}
		}
		for leader, asked := range byLeader {
			req := build(asked)
			resp, err := c.kgo.Broker(int(leader)).Request(ctx, req)
			if err == nil {
				read(resp, asked, done)
				err = errors.New("the broker's response omits the partition")
			}
			for _, unanswered := range asked {
				for _, p := range unanswered {
					failed[p] = explainVersion(req, err)
				}
			}
		}
		pending = slices.DeleteFunc(slices.Clone(pending), func(p *Partition) bool {
			return failed[p] == nil || !passing(failed[p]) && !isTimeout(failed[p]) && !errors.Is(failed[p], context.Canceled)
		})
		if len(pending) == 0 || answered > 0 && time.Since(began) > leaderPatience {
			pending = nil
			return nil
		}
		return failed[pending[0]]
	})
	if err != nil && (answered == 0 || ctx.Err() != nil) {
		return nil, err
	}
	for _, p := range pending {
		failed[p], c.lost = again{errors.New(err.Error())}, nil // other leaders answer, so the cluster is reachable
	}
	return failed, nil
}

// again marks an error after which a request is repeated.
type again struct{ error }

func (e again) Unwrap() []error { return []error{e.error, errAgain} }

// relocate updates the leaders of partitions. One that is gone gets a *MissingError in failed.
func (c *Client) relocate(ctx context.Context, parts []*Partition, failed map[*Partition]error) error {
	ids := map[string][16]byte{}
	for _, p := range parts {
		ids[p.Topic] = p.topicID
	}
	topics, err := c.lookUp(ctx, slices.Collect(maps.Keys(ids)), func(t *kmsg.MetadataResponseTopic) bool {
		return isKnown(t) && (t.ErrorCode != 0 || t.TopicID == ids[*t.Topic])
	})
	if err != nil {
		return err
	}
	for _, p := range parts {
		switch t := topics[p.Topic]; {
		case t == nil || t.ErrorCode == kerr.UnknownTopicOrPartition.Code || t.ErrorCode == 0 && t.TopicID != p.topicID:
			failed[p] = fmt.Errorf("the topic was deleted: %w", &MissingError{p.Topic, -1})
		case 0 <= p.Number && int(p.Number) < len(t.Partitions):
			p.Leader = t.Partitions[p.Number].Leader
		}
	}
	return nil
}

// askLeader is askLeaders for one partition. read returns the error in the response.
func askLeader[Resp kmsg.Response](ctx context.Context, p *Partition, req kmsg.Request, read func(Resp) error) error {
	failed, err := p.Client.askLeaders(ctx, []*Partition{p}, func(answers) kmsg.Request { return req },
		func(resp kmsg.Response, asked answers, done func(*Partition, error)) {
			done(asked.take(p.Topic, p.Number), read(resp.(Resp)))
		})
	return cmp.Or(err, failed[p])
}

// listOffsets looks a timestamp up in each partition, and calls found with the results.
func (c *Client) listOffsets(ctx context.Context, parts []*Partition, timestamp int64, committed bool, found func(*Partition, seglog.TimestampOffset)) (map[*Partition]error, error) {
	return c.askLeaders(ctx, parts, func(asked answers) kmsg.Request {
		req := kmsg.NewPtrListOffsetsRequest()
		req.TimeoutMillis = c.timeoutMillis()
		if committed {
			req.IsolationLevel = 1
		}
		for topic, partitions := range asked {
			t := kmsg.ListOffsetsRequestTopic{Topic: topic}
			for n := range partitions {
				in := kmsg.NewListOffsetsRequestTopicPartition()
				in.Partition, in.Timestamp = n, timestamp
				t.Partitions = append(t.Partitions, in)
			}
			req.Topics = append(req.Topics, t)
		}
		return req
	}, func(resp kmsg.Response, asked answers, done func(*Partition, error)) {
		for _, t := range resp.(*kmsg.ListOffsetsResponse).Topics {
			for _, out := range t.Partitions {
				p := asked.take(t.Topic, out.Partition)
				if p == nil {
					continue
				}
				if out.ErrorCode == 0 && (timestamp != seglog.MaxTimestamp || resp.GetVersion() >= 7) {
					found(p, seglog.TimestampOffset{Offset: out.Offset, Timestamp: out.Timestamp})
				}
				done(p, refused(out.ErrorCode, nil))
			}
		}
	})
}

// Refresh reads the offsets of partitions, and sets their Err. It returns an error if it reaches none.
func (c *Client) Refresh(ctx context.Context, parts []*Partition) error {
	for _, p := range parts {
		p.Err = nil
	}
	// In this order start <= stable <= end, and the markers of all stable records are below the end.
	for _, step := range []struct {
		timestamp int64
		committed bool
		set       func(*Partition, seglog.TimestampOffset)
	}{
		{seglog.EarliestTimestamp, false, func(p *Partition, at seglog.TimestampOffset) { p.start = at.Offset }},
		{seglog.LatestTimestamp, true, func(p *Partition, at seglog.TimestampOffset) { p.stable = at.Offset }},
		{seglog.LatestTimestamp, false, func(p *Partition, at seglog.TimestampOffset) { p.end = at.Offset }},
	} {
		failed, err := c.listOffsets(ctx, parts, step.timestamp, step.committed, step.set)
		if err != nil {
			return err
		}
		parts = slices.DeleteFunc(slices.Clone(parts), func(p *Partition) bool {
			p.Err = failed[p]
			return p.Err != nil
		})
	}
	return nil
}

// OffsetForTime returns the first record at or after a time.
func (p *Partition) OffsetForTime(ctx context.Context, timestamp int64) (at seglog.TimestampOffset, found bool, err error) {
	if timestamp < 0 { // the protocol has no times before 1970
		return seglog.TimestampOffset{Offset: p.start}, true, nil
	}
	failed, err := p.Client.listOffsets(ctx, []*Partition{p}, timestamp, false, func(_ *Partition, result seglog.TimestampOffset) {
		at, found = result, result.Offset >= 0 && result.Offset < p.end
	})
	return at, found, cmp.Or(err, failed[p])
}

// EndOffsetForEpoch is like seglog.Log.EndOffsetForEpoch. The epoch is -1 also if the broker lacks the request.
func (p *Partition) EndOffsetForEpoch(ctx context.Context, epoch int32) (seglog.EpochEnd, error) {
	in := kmsg.NewOffsetForLeaderEpochRequestTopicPartition()
	in.Partition, in.LeaderEpoch = p.Number, epoch
	req := kmsg.NewPtrOffsetForLeaderEpochRequest()
	req.ReplicaID = -1
	req.Topics = []kmsg.OffsetForLeaderEpochRequestTopic{{Topic: p.Topic, Partitions: []kmsg.OffsetForLeaderEpochRequestTopicPartition{in}}}
	end := seglog.EpochEnd{Epoch: -1, EndOffset: -1}
	err := askLeader(ctx, p, req, func(resp *kmsg.OffsetForLeaderEpochResponse) error {
		return only(resp.Topics, func(t *kmsg.OffsetForLeaderEpochResponseTopic) error {
			return only(t.Partitions, func(out *kmsg.OffsetForLeaderEpochResponseTopicPartition) error {
				end = seglog.EpochEnd{Epoch: out.LeaderEpoch, EndOffset: out.EndOffset}
				return refused(out.ErrorCode, nil)
			})
		})
	})
	if errors.Is(err, errUnsupported) {
		return end, nil
	}
	return end, err
}

// Figures is what a broker tells of a partition besides its offsets.
type Figures struct {
	Size     int64 // of the leader's local files; -1 if the broker does not tell this user
	LastTime int64 // the largest timestamp, or record.NoTimestamp
}

// Figures returns the figures of each partition.
func (c *Client) Figures(ctx context.Context, parts []*Partition) (map[*Partition]*Figures, error) {
	all := map[*Partition]*Figures{}
	for _, p := range parts {
		all[p] = &Figures{Size: -1, LastTime: record.NoTimestamp}
	}
	parts = slices.DeleteFunc(slices.Clone(parts), func(p *Partition) bool { return p.Err != nil })
	_, err := c.listOffsets(ctx, parts, seglog.MaxTimestamp, false, func(p *Partition, at seglog.TimestampOffset) { all[p].LastTime = at.Timestamp })
	if err != nil {
		return nil, err
	}
	_, err = c.askLeaders(ctx, parts, func(asked answers) kmsg.Request {
		req := kmsg.NewPtrDescribeLogDirsRequest()
		for topic, partitions := range asked {
			req.Topics = append(req.Topics, kmsg.DescribeLogDirsRequestTopic{Topic: topic, Partitions: slices.Collect(maps.Keys(partitions))})
		}
		return req
	}, func(resp kmsg.Response, asked answers, done func(*Partition, error)) {
		for _, dir := range resp.(*kmsg.DescribeLogDirsResponse).Dirs {
			for _, t := range dir.Topics {
				for _, out := range t.Partitions {
					if out.IsFuture {
						continue
					}
					if p := asked.take(t.Topic, out.Partition); p != nil {
						all[p].Size = out.Size
						done(p, nil)
					}
				}
			}
		}
	})
	return all, err
}
