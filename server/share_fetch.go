package server

import (
	"cmp"
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/seglog/seglog/offsetslog"
	"github.com/seglog/seglog/share"
)

// The values of ShareAcquireMode (KIP-1206).
const wholeBatches, recordLimit = 0, 1

// shareResponse collects the partitions of a ShareFetch response under their topics.
type shareResponse struct {
	*kmsg.ShareFetchResponse
	topics     map[[16]byte]int
	partitions map[share.Partition]int
}

// of returns the entry of a partition, and adds it if necessary. The pointer is valid until the next call.
func (r *shareResponse) of(p share.Partition) *kmsg.ShareFetchResponseTopicPartition {
	i, ok := r.topics[p.TopicID]
	if !ok {
		i, r.topics[p.TopicID] = len(r.Topics), len(r.Topics)
		r.Topics = append(r.Topics, kmsg.ShareFetchResponseTopic{TopicID: p.TopicID})
	}
	t := &r.Topics[i]
	j, ok := r.partitions[p]
	if !ok {
		j, r.partitions[p] = len(t.Partitions), len(t.Partitions)
		t.Partitions = append(t.Partitions, kmsg.ShareFetchResponseTopicPartition{Partition: p.Number, Records: []byte{}}) // never null
	}
	return &t.Partitions[j]
}

func (c *conn) shareFetch(body []byte) error {
	var req kmsg.ShareFetchRequest
	if err := c.decode(&req, body); err != nil {
		return err
	}
	copied := borrow(&responses, &c.lease)
	defer copied.free()
	resp := shareResponse{&kmsg.ShareFetchResponse{Version: req.Version}, map[[16]byte]int{}, map[share.Partition]int{}}
	resp.ErrorCode, resp.ErrorMessage = c.explain(c.answerShareFetch(&req, &resp, copied))
	if err := copied.hold(&c.lease); err != nil {
		return err
	}
	resp.ThrottleMillis = c.throttle(len(copied.b))
	c.observeThrottle(resp.ThrottleMillis)
	return c.respond(c.header, resp.ShareFetchResponse)
}

func checkShareFetch(req *kmsg.ShareFetchRequest, acks []share.Acks) error {
	switch {
	case req.ShareSessionEpoch == openSession && len(acks) > 0:
		return refuse(invalidRequest, "the request that opens a share session has acknowledgements")
	case req.ShareAcquireMode != wholeBatches && req.ShareAcquireMode != recordLimit:
		return refuse(invalidRequest, "unknown acquire mode %d", req.ShareAcquireMode)
	case req.IsRenewAck && (req.MaxBytes != 0 || req.MinBytes != 0 || req.MaxRecords != 0 || req.MaxWaitMillis != 0):
		return refuse(invalidRequest, "a fetch that renews locks must have 0 for its bytes, records and wait")
	}
	return nil
}

// shareChanges returns what a request adds to its session and removes from it, and its acknowledgements.
func shareChanges(req *kmsg.ShareFetchRequest) (added, forgotten []share.Partition, all []share.Acks) {
	for _, t := range req.Topics {
		for _, p := range t.Partitions {
			acks := share.Acks{Partition: share.Partition{TopicID: t.TopicID, Number: p.Partition}}
			for _, b := range p.AcknowledgementBatches {
				acks.Ranges = append(acks.Ranges, share.Ack{First: b.FirstOffset, Last: b.LastOffset, Types: b.AcknowledgeTypes})
			}
			if added = append(added, acks.Partition); acks.Ranges != nil {
				all = append(all, acks)
			}
		}
	}
	for _, t := range req.ForgottenTopicsData {
		for _, n := range t.Partitions {
			forgotten = append(forgotten, share.Partition{TopicID: t.TopicID, Number: n})
		}
	}
	return added, forgotten, all
}

// answerShareFetch applies the acknowledgements first, because they make room for more records.
func (c *conn) answerShareFetch(req *kmsg.ShareFetchRequest, resp *shareResponse, copied *buffer) error {
	added, forgotten, acks := shareChanges(req)
	who, err := c.shareMemberOf(req.GroupID, req.MemberID)
	if err := cmp.Or(err, checkShareFetch(req, acks)); err != nil {
		return err
	}
	session, err := c.shareSession(who, req.ShareSessionEpoch)
	if err != nil {
		return err
	}
	partitions, err := c.shareSessions.update(session, added, forgotten)
	if err != nil {
		return err
	}
	resp.AcquisitionLockTimeoutMillis = c.lockMillis(who.group)
	for i, err := range c.applyAcks(who, acks, req.IsRenewAck) {
		out := resp.of(acks[i].Partition)
		if out.AcknowledgeErrorCode == 0 { // a request may name a partition twice
			out.AcknowledgeErrorCode, out.AcknowledgeErrorMessage = c.explain(err)
			out.CurrentLeader.LeaderID, out.CurrentLeader.LeaderEpoch = leaderFor(out.AcknowledgeErrorCode)
		}
	}
	if req.ShareSessionEpoch == closeSession {
		c.endShareSession(session)
	} else if !req.IsRenewAck {
		c.acquire(session, req, partitions, resp, copied)
	}
	return nil
}

func (c *conn) acquire(session *shareSession, req *kmsg.ShareFetchRequest, partitions []share.Partition, resp *shareResponse, copied *buffer) {
	r := share.FetchRequest{
		Group: session.group, Member: session.member, MaxRecords: int(req.MaxRecords), Exact: req.ShareAcquireMode == recordLimit,
		MinBytes: int(req.MinBytes), MaxBytes: int(max(0, min(req.MaxBytes, c.fetchLimit()))), Buffer: copied.b,
		MaxWait: min(millis(int64(req.MaxWaitMillis)), c.opts.IdleTimeout), NoChecksums: c.opts.NoFetchChecksums,
	}
	fail := func(p share.Partition, err error) {
		out := resp.of(p)
		out.ErrorCode, out.ErrorMessage = c.explain(err)
		switch out.ErrorCode {
		case requestTimedOut, coordinatorNotAvailable, int16(offsetslog.ErrNotCoordinator), int16(offsetslog.ErrOutOfRange):
			out.ErrorCode = kafkaStorageError // the Java client retries this one, and throws for the others
		}
		out.CurrentLeader.LeaderID, out.CurrentLeader.LeaderEpoch = leaderFor(out.ErrorCode)
	}
	for _, p := range partitions {
		if err := c.checkSharePartition(p); err != nil {
			fail(p, err)
			r.MaxWait = min(r.MaxWait, share.ErrorPause)
			continue
		}
		r.Partitions = append(r.Partitions, p)
		if req.ShareSessionEpoch == openSession {
			resp.of(p) // the first response names every partition
		}
	}
	ctx := session.ctx
	if session.owner != c {
		var cancel context.CancelFunc
		ctx, cancel = context.WithCancel(ctx)
		defer cancel()
		defer context.AfterFunc(c.ctx, cancel)()
	}
	stop := func() {}
	if r.MaxWait > longWait {
		r.Waiting = func() { stop = c.watchPeer() }
	}
	var results []share.Fetched
	results, copied.b = c.shares.Fetch(ctx, r)
	stop()
	for i, f := range results {
		if f.Err != nil && ctx.Err() == nil {
			fail(r.Partitions[i], f.Err)
		} else if len(f.Acquired) > 0 {
			out := resp.of(r.Partitions[i])
			out.Records = f.Batches
			for _, a := range f.Acquired {
				out.AcquiredRecords = append(out.AcquiredRecords, kmsg.ShareFetchResponseTopicPartitionAcquiredRecord{FirstOffset: a.First, LastOffset: a.Last, DeliveryCount: a.Deliveries})
			}
		}
	}
}
