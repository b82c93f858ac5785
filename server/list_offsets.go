package server

import (
	"cmp"
	"context"
	"errors"
	"sync"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/offsetslog"
)

// knownTimestamps has the first version that may ask for a special timestamp.
var knownTimestamps = map[int64]int16{
	seglog.MaxTimestamp: 7, seglog.EarliestLocalTimestamp: 8, seglog.LatestTieredTimestamp: 9, seglog.EarliestPendingUploadTimestamp: 11,
}

// parallelSearches is how many look-ups of one request may wait for the remote store at a time.
const parallelSearches = 256

// listing is the question and the answer for one partition.
type listing struct {
	log       *seglog.Log
	timestamp int64
	result    *kmsg.ListOffsetsResponseTopicPartition
	err       error
}

func (c *conn) listOffsets(req *kmsg.ListOffsetsRequest, resp *kmsg.ListOffsetsResponse) {
	timeout := c.tuned.Load().RemoteListTimeout
	if req.Version >= 10 && req.TimeoutMillis > 0 {
		timeout = millis(int64(req.TimeoutMillis))
	}
	ctx, cancel := context.WithTimeout(c.ctx, timeout)
	defer cancel()
	if c.durableReads() {
		c.syncListed(req)
	}
	all := c.planListings(req, resp)
	var searches sync.WaitGroup
	var slots chan struct{}
	for i := range all {
		l := &all[i]
		list := func() { l.err = c.listOffset(ctx, l, isolation(req.IsolationLevel)) }
		switch {
		case errors.Is(l.err, errUnused):
			l.err = listUnused(l)
		case l.err != nil:
		case l.timestamp < 0 && l.timestamp != seglog.MaxTimestamp, localStart(l.log) <= l.log.Offsets().Start:
			list()
		default:
			if slots == nil {
				slots = make(chan struct{}, parallelSearches)
			}
			slots <- struct{}{}
			searches.Go(func() {
				defer func() { <-slots }()
				list()
			})
		}
	}
	searches.Wait()
	for _, l := range all {
		if ctx.Err() != nil && errors.Is(l.err, ctx.Err()) {
			l.err = refuse(requestTimedOut, "the remote store has not answered within %v", timeout)
		}
		l.result.ErrorCode = c.code(l.err)
	}
}

// localStart is Tiers.LocalStart, without the time that it takes to count the segments.
func localStart(log *seglog.Log) int64 {
	at, _, _ := log.OffsetForTime(seglog.EarliestLocalTimestamp) // it fails only for a log that is being deleted
	return at.Offset
}

// planListings adds an entry to resp for each partition, and returns what must be looked up for it.
func (c *conn) planListings(req *kmsg.ListOffsetsRequest, resp *kmsg.ListOffsetsResponse) (all []listing) {
	named, answered := map[offsetslog.TopicPartition]int{}, once[offsetslog.TopicPartition]{}
	for _, in := range req.Topics {
		for _, p := range in.Partitions {
			named[offsetslog.TopicPartition{Topic: in.Topic, Partition: p.Partition}]++
		}
	}
	for _, in := range req.Topics {
		t, missing := c.topicNamed(in.Topic)
		results := make([]kmsg.ListOffsetsResponseTopicPartition, 0, len(in.Partitions)) // never moves
		for _, p := range in.Partitions {
			log, err := c.partition(t, p.Partition, p.CurrentLeaderEpoch)
			if tp := (offsetslog.TopicPartition{Topic: in.Topic, Partition: p.Partition}); named[tp] > 1 {
				if answered.repeats(tp) {
					continue
				}
				err = refuse(invalidRequest, "the request names the partition twice")
			} else if since := knownTimestamps[p.Timestamp]; req.Version < since {
				err = refuse(unsupportedVersion, "the special timestamp %d needs version %d", p.Timestamp, since)
			}
			result := kmsg.NewListOffsetsResponseTopicPartition()
			result.Partition = p.Partition
			results = append(results, result)
			all = append(all, listing{log, p.Timestamp, &results[len(results)-1], cmp.Or(missing, err)})
		}
		resp.Topics = append(resp.Topics, kmsg.ListOffsetsResponseTopic{Topic: in.Topic, Partitions: results})
	}
	return all
}

// syncListed waits until the records that are acknowledged by now are on disk, so that the
// answer counts them, as that of a single Kafka broker does. After a failed sync, or while the
// remote store is away, the answer is the end of what consumers can read.
func (c *conn) syncListed(req *kmsg.ListOffsetsRequest) {
	var writes []write
	for _, in := range req.Topics {
		t, _ := c.topicNamed(in.Topic) // listOffsets reports the errors
		for _, p := range in.Partitions {
			if p.Timestamp == seglog.EarliestTimestamp || p.Timestamp <= seglog.EarliestLocalTimestamp {
				continue
			}
			if log, err := c.partition(t, p.Partition, noEpoch); err == nil {
				writes = append(writes, write{log: log, end: log.Offsets().End})
			}
		}
	}
	ctx, release := c.store.Bound(context.Background())
	defer release()
	if c.store != nil {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, listWait)
		defer cancel()
	}
	c.syncAll(ctx, writes)
}

// listUnused is listOffset for a partition without a log.
func listUnused(l *listing) error {
	switch {
	case l.timestamp == seglog.LatestTimestamp, l.timestamp == seglog.EarliestTimestamp, l.timestamp == seglog.EarliestLocalTimestamp:
		l.result.Offset, l.result.LeaderEpoch = 0, 0
	case l.timestamp < seglog.EarliestPendingUploadTimestamp:
		return refuse(unsupportedVersion, "unknown special timestamp %d", l.timestamp)
	}
	return nil
}

// listOffset leaves the result at -1 if no record matches.
func (s *Server) listOffset(ctx context.Context, l *listing, level seglog.Isolation) error {
	log, timestamp, result := l.log, l.timestamp, l.result
	switch {
	case timestamp == seglog.LatestTimestamp:
		result.Offset = s.visibleEnd(log, level)
	case timestamp == seglog.EarliestTimestamp:
		result.Offset = log.Offsets().Start
	case timestamp == seglog.EarliestLocalTimestamp:
		result.Offset = max(localStart(log), log.Offsets().Start)
	case timestamp < seglog.EarliestPendingUploadTimestamp:
		return refuse(unsupportedVersion, "unknown special timestamp %d", timestamp)
	default:
		at, found, err := log.OffsetForTimeContext(ctx, timestamp)
		if err != nil || !found || at.Offset >= s.visibleEnd(log, level) {
			return err
		}
		result.Offset, result.Timestamp = at.Offset, at.Timestamp
	}
	result.LeaderEpoch = log.LeaderEpochAt(result.Offset)
	return nil
}
