package kafka

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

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
	epoch              int32      // the leader epoch at `end`, or -1
	sequence           int32      // of the next record to append
	appended           lastAppend // zero before the first
	leaderless         bool       // the last request has found no leader, so the next one does not wait for it
	sampled            int64      // the offset below which skipTo has last sampled batches
	untimed            bool       // one of them lacked its largest timestamp
}

func (p *Partition) String() string { return fmt.Sprintf("%s-%d", p.Topic, p.Number) }

// URL returns the URL that names the partition.
func (p *Partition) URL() string { return fmt.Sprintf("%s/%s/%d", p.Client.URL, p.Topic, p.Number) }

// TopicID returns the id that the topic had when it was looked up, or zero.
func (p *Partition) TopicID() [16]byte { return p.topicID }

// Offsets returns the log start offset and the high watermark.
func (p *Partition) Offsets() seglog.Offsets {
	return seglog.Offsets{Start: p.start, Durable: p.end, End: p.end}
}

// LeaderEpoch returns the leader epoch at the high watermark, or -1 if the broker does not tell it.
func (p *Partition) LeaderEpoch() int32 { return p.epoch }

// LastStableOffset returns the offset below which every transaction has ended.
func (p *Partition) LastStableOffset() (int64, error) { return p.stable, nil }

// listedOffset is a broker's answer to an offsetQuery.
type listedOffset struct {
	seglog.TimestampOffset
	epoch int32
}

// offsetQuery is a timestamp to look up. found gets the result for each partition.
type offsetQuery struct {
	timestamp int64
	committed bool
	found     func(*Partition, listedOffset)
}

// listOffsets runs the queries in each partition, in their order.
func (c *Client) listOffsets(ctx context.Context, parts []*Partition, queries ...offsetQuery) (map[*Partition]error, error) {
	return c.askInOrder(ctx, parts, c.offsetSeries(queries...))
}

func (c *Client) offsetSeries(queries ...offsetQuery) series {
	build := func(step int, asked answers) kmsg.Request {
		req := kmsg.NewPtrListOffsetsRequest()
		req.TimeoutMillis = c.timeoutMillis()
		if queries[step].committed {
			req.IsolationLevel = 1
		}
		for topic, partitions := range asked {
			t := kmsg.ListOffsetsRequestTopic{Topic: topic}
			for n := range partitions {
				in := kmsg.NewListOffsetsRequestTopicPartition()
				in.Partition, in.Timestamp = n, queries[step].timestamp
				t.Partitions = append(t.Partitions, in)
			}
			req.Topics = append(req.Topics, t)
		}
		return req
	}
	read := func(step int, resp kmsg.Response, asked answers, done func(*Partition, error)) {
		for _, t := range resp.(*kmsg.ListOffsetsResponse).Topics {
			for _, out := range t.Partitions {
				p := asked.take(t.Topic, out.Partition)
				if p == nil {
					continue
				}
				if q := queries[step]; out.ErrorCode == 0 && (q.timestamp != seglog.MaxTimestamp || resp.GetVersion() >= 7) {
					q.found(p, listedOffset{seglog.TimestampOffset{Offset: out.Offset, Timestamp: out.Timestamp}, out.LeaderEpoch})
				}
				done(p, refused(out.ErrorCode, nil))
			}
		}
	}
	return series{steps: func(*Partition) int { return len(queries) }, build: build, read: read}
}

// Refresh reads the offsets of partitions, and sets their Err. It returns an error if it reaches none.
func (c *Client) Refresh(ctx context.Context, parts []*Partition) error {
	c.DropPrefetched()
	// In this order start <= stable <= end, and the markers of all stable records are below the end.
	failed, err := c.listOffsets(ctx, parts,
		offsetQuery{seglog.EarliestTimestamp, false, func(p *Partition, at listedOffset) { p.start = at.Offset }},
		offsetQuery{seglog.LatestTimestamp, true, func(p *Partition, at listedOffset) { p.stable = at.Offset }},
		offsetQuery{seglog.LatestTimestamp, false, func(p *Partition, at listedOffset) { p.end, p.epoch = at.Offset, at.epoch }},
	)
	for _, p := range parts {
		p.Err = failed[p]
	}
	return err
}

// OffsetForTime returns the first record at or after a time.
func (p *Partition) OffsetForTime(ctx context.Context, timestamp int64) (at seglog.TimestampOffset, found bool, err error) {
	if timestamp < 0 { // the protocol has no times before 1970
		return seglog.TimestampOffset{Offset: p.start}, true, nil
	}
	failed, err := p.Client.listOffsets(ctx, []*Partition{p}, offsetQuery{timestamp, false, func(_ *Partition, result listedOffset) {
		at, found = result.TimestampOffset, result.Offset >= 0 && result.Offset < p.end
	}})
	return at, found, cmp.Or(err, failed[p])
}

// EndOffsetForEpoch is like seglog.Log.EndOffsetForEpoch. The epoch is -1 also if the broker lacks the request.
func (p *Partition) EndOffsetForEpoch(ctx context.Context, epoch int32) (seglog.EpochEnd, error) {
	end := seglog.EpochEnd{Epoch: -1, EndOffset: -1}
	failed, err := p.Client.askInOrder(ctx, []*Partition{p}, epochEndSeries(map[*Partition]int32{p: epoch}, func(_ *Partition, found seglog.EpochEnd) { end = found }))
	if err = cmp.Or(err, failed[p]); errors.Is(err, errUnsupported) {
		return end, nil
	}
	return end, err
}

// epochEndSeries returns the series that asks where a leader epoch of each partition ends.
func epochEndSeries(epochs map[*Partition]int32, found func(*Partition, seglog.EpochEnd)) series {
	build := func(_ int, asked answers) kmsg.Request {
		req := kmsg.NewPtrOffsetForLeaderEpochRequest()
		req.ReplicaID = -1
		for topic, partitions := range asked {
			t := kmsg.OffsetForLeaderEpochRequestTopic{Topic: topic}
			for n, p := range partitions {
				in := kmsg.NewOffsetForLeaderEpochRequestTopicPartition()
				in.Partition, in.LeaderEpoch = n, epochs[p]
				t.Partitions = append(t.Partitions, in)
			}
			req.Topics = append(req.Topics, t)
		}
		return req
	}
	read := func(_ int, resp kmsg.Response, asked answers, done func(*Partition, error)) {
		for _, t := range resp.(*kmsg.OffsetForLeaderEpochResponse).Topics {
			for _, out := range t.Partitions {
				if p := asked.take(t.Topic, out.Partition); p != nil {
					if out.ErrorCode == 0 {
						found(p, seglog.EpochEnd{Epoch: out.LeaderEpoch, EndOffset: out.EndOffset})
					}
					done(p, refused(out.ErrorCode, nil))
				}
			}
		}
	}
	return series{steps: func(*Partition) int { return 1 }, build: build, read: read}
}

// DeleteRecords raises the log start offsets of partitions, and returns how many it has raised.
func (c *Client) DeleteRecords(ctx context.Context, starts map[*Partition]int64) (raised int, err error) {
	failed, err := c.askLeaders(ctx, slices.Collect(maps.Keys(starts)), func(asked answers) kmsg.Request {
		req := &kmsg.DeleteRecordsRequest{TimeoutMillis: c.timeoutMillis()}
		for topic, partitions := range asked {
			t := kmsg.DeleteRecordsRequestTopic{Topic: topic}
			for n, p := range partitions {
				t.Partitions = append(t.Partitions, kmsg.DeleteRecordsRequestTopicPartition{Partition: n, Offset: starts[p]})
			}
			req.Topics = append(req.Topics, t)
		}
		return req
	}, func(resp kmsg.Response, asked answers, done func(*Partition, error)) {
		for _, t := range resp.(*kmsg.DeleteRecordsResponse).Topics {
			for _, out := range t.Partitions {
				if p := asked.take(t.Topic, out.Partition); p != nil {
					done(p, refused(out.ErrorCode, nil))
				}
			}
		}
	})
	if err != nil {
		return 0, err
	}
	for p, cause := range failed {
		err = errors.Join(err, fmt.Errorf("%s: %w", p, cause))
	}
	return len(starts) - len(failed), err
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
	_, err := c.listOffsets(ctx, parts, offsetQuery{seglog.MaxTimestamp, false, func(p *Partition, at listedOffset) { all[p].LastTime = at.Timestamp }})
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
