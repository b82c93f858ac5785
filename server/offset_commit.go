package server

import (
	"cmp"
	"context"
	"errors"
	"math"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/broker/catalog"
	"github.com/seglog/seglog/offsetslog"
)

func (c *conn) offsetCommit(req *kmsg.OffsetCommitRequest, resp *kmsg.OffsetCommitResponse) {
	who := member(req.MemberID, req.InstanceID, req.Generation)
	r := offsetslog.CommitRequest{Group: req.Group, Member: &who, Version: req.Version, Retention: millis(req.RetentionTimeMillis)}
	denied := c.may.Group(req.Group)
	var codes []*int16 // of r.Offsets
	for _, in := range req.Topics {
		t, missing := c.topic(in.Topic, in.TopicID, req.Version >= 10)
		results := make([]kmsg.OffsetCommitResponseTopicPartition, len(in.Partitions))
		for i, p := range in.Partitions {
			err := cmp.Or(denied, c.injected(), missing)
			if err == nil {
				err = c.prepareCommit(t, p.Partition, p.Offset)
			}
			results[i].Partition, results[i].ErrorCode = p.Partition, c.code(err)
			if err != nil {
				continue
			}
			codes = append(codes, &results[i].ErrorCode)
			r.Offsets = append(r.Offsets, offsetslog.Commit{
				TopicPartition: offsetslog.TopicPartition{Topic: t.Name, Partition: p.Partition},
				Offset:         p.Offset, LeaderEpoch: p.LeaderEpoch, Metadata: orEmpty(p.Metadata),
			})
		}
		resp.Topics = append(resp.Topics, kmsg.OffsetCommitResponseTopic{Topic: in.Topic, TopicID: in.TopicID, Partitions: results})
	}
	if len(codes) == 0 {
		return
	}
	// A commit that has begun is finished, also during Shutdown.
	refused, err := byPartition(c.groups.Commit(context.Background(), r))
	all := c.code(err)
	for i, code := range codes {
		*code = cmp.Or(all, c.code(refused[r.Offsets[i].TopicPartition]))
	}
}

// prepareCommit syncs the records that a commit covers. Otherwise a power loss could keep
// the commit and take the records, and the group would skip those that get their offsets.
// A remote store gets the records no later than the commit.
func (s *Server) prepareCommit(t *catalog.Topic, n int32, offset int64) error {
	log, err := s.partition(t, n, noEpoch)
	if errors.Is(err, errUnused) {
		return nil
	}
	if err == nil && s.opts.Sync == seglog.SyncAlways {
		err = log.SyncLocal(offset)
	}
	return err
}

// millis converts without overflow. A negative time is 0.
func millis(ms int64) time.Duration {
	return time.Duration(min(max(ms, 0), math.MaxInt64/int64(time.Millisecond))) * time.Millisecond
}
