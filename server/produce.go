package server

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/broker/catalog"
	"github.com/seglog/seglog/record"
)

const (
	acksAll = -1
	// maxRecordErrors keeps the answer to a compressed batch of bad records small.
	maxRecordErrors = 1000
)

// syncNever leaves the wait for the disk to acks.
var syncNever = seglog.SyncNever

func (c *conn) produce(body []byte) error {
	a := newAck(c.header)
	req := &a.req
	if err := c.decode(req, body); err != nil {
		return err
	}
	refused := cmp.Or(checkProduce(req), c.injected())
	if refused == nil && req.TransactionID != nil {
		refused = c.may.TxnID(*req.TransactionID)
	}
	if refused == nil {
		c.includePartitions(req)
	}
	var failed error
	a.resp.ThrottleMillis = c.throttle(c.size)
	c.observeThrottle(a.resp.ThrottleMillis)
	a.resp.Topics = resized(a.resp.Topics, len(req.Topics))
	for i, in := range req.Topics {
		out := &a.resp.Topics[i]
		out.Topic, out.TopicID, out.Partitions = in.Topic, in.TopicID, resized(out.Partitions, len(in.Partitions))
		t, missing := c.topic(in.Topic, in.TopicID, req.Version >= 13)
		for j, p := range in.Partitions {
			result := &out.Partitions[j]
			*result = kmsg.NewProduceResponseTopicPartition()
			result.Partition = p.Partition
			err := cmp.Or(refused, missing)
			if err == nil {
				err = c.appendBatch(a, t, p.Records, result)
			}
			if err != nil {
				failed = err
				refuseBatch(result, c.code(err), err)
				if t != nil {
					in.Topic = t.Name
				}
				c.retries.refused(in.Topic, p, result.ErrorCode)
				if errors.Is(err, seglog.ErrOffline) {
					c.offline.refused(in.Topic, p, result.ErrorCode)
				}
			}
		}
	}
	clear(req.Topics) // they point into the request's buffer
	if req.Acks != 0 {
		return c.acknowledge(a)
	}
	a.free()
	if failed != nil { // only a closed connection can tell this client
		return fmt.Errorf("a produce with acks=0 failed: %w", failed)
	}
	return nil
}

func checkProduce(req *kmsg.ProduceRequest) error {
	switch {
	case req.Version < 3:
		return refuse(unsupportedVersion, "Produce version %d is too old, want 3 or above", req.Version)
	case req.Acks < acksAll || req.Acks > 1:
		return refuse(invalidRequiredAcks, "acks is %d, want -1, 0 or 1", req.Acks)
	}
	return nil
}

func (c *conn) appendBatch(a *ack, t *catalog.Topic, records []byte, result *kmsg.ProduceResponseTopicPartition) error {
	if err := refuseInternal(t.Name); err != nil {
		return err
	}
	log, err := c.topics.Log(t, result.Partition)
	if err != nil {
		return err
	}
	batch, err := record.Parse(records)
	switch {
	case err != nil:
		return fmt.Errorf("%w: %w", seglog.ErrInvalidBatch, err)
	case batch.Codec() == record.Zstd && a.req.Version < 7:
		return refuse(unsupportedCompression, "zstd needs Produce version 7 or above")
	}
	if batch.Size() == len(records) {
		result.LogStartOffset = log.Offsets().Start
	}
	c.dropAppendTime(t, batch)
	due := c.retries.due(t.Name, result.Partition, batch)
	opts := seglog.AppendOptions{Sync: &syncNever, MaxProducers: c.opts.Limits.Producers, FirstSequence: &due, Recompress: true}
	var at seglog.AppendResult
	if batch.IsTransactional() {
		at, err = c.appendInTransaction(&a.req, t.Name, result, batch, records, opts)
	} else {
		at, err = log.AppendBatch(records, &opts)
	}
	if errors.Is(err, seglog.ErrOutOfOrderSequence) && c.offline.due(t.Name, result.Partition, batch) != batch.BaseSequence() {
		err = fmt.Errorf("an earlier batch must be sent again, because the log was %w", seglog.ErrOffline)
	}
	if err != nil {
		return fmt.Errorf("%s-%d: %w", t.Name, result.Partition, err)
	}
	c.offline.stored(t.Name, result.Partition, batch)
	c.retries.stored(t.Name, result.Partition, batch)
	result.BaseOffset = at.BaseOffset
	if batch.TimestampType() == record.LogAppendTime {
		result.LogAppendTime = at.Timestamp
	}
	// A duplicate waits, too: its first copy may not be on disk yet.
	if (a.req.Acks == acksAll || a.req.Acks == 1 && c.hasStandby) && c.opts.Sync == seglog.SyncAlways {
		a.writes = append(a.writes, write{log, at.LastOffset + 1, result})
	}
	return nil
}

// dropAppendTime gives the records of a batch that was copied from a topic with LogAppendTime
// their own times again, as Kafka does. A damaged batch keeps its wrong checksum.
func (s *Server) dropAppendTime(t *catalog.Topic, b record.Batch) {
	if b.TimestampType() == record.LogAppendTime && b.MaxTimestamp() != record.NoTimestamp && b.IsValid() &&
		s.dir.TopicOptions(t.Name).TimestampType == record.CreateTime {
		_ = b.SetMaxTimestamp(record.CreateTime, b.MaxTimestamp()) // the log refuses what this cannot change
	}
}

func refuseBatch(result *kmsg.ProduceResponseTopicPartition, code int16, err error) {
	result.BaseOffset, result.ErrorCode, result.ErrorMessage = -1, code, messageOf(err)
	if code == corruptMessage || code == messageTooLarge || code == recordListTooLarge {
		result.LogStartOffset = -1 // as with Kafka
	}
	var bad *seglog.RecordsError
	if !errors.As(err, &bad) {
		return
	}
	for _, r := range bad.Records[:min(len(bad.Records), maxRecordErrors)] {
		result.ErrorRecords = append(result.ErrorRecords, kmsg.ProduceResponseTopicPartitionErrorRecord{
			RelativeOffset: int32(r.Index), ErrorMessage: orNull(r.Err.Error()),
		})
	}
}

// resized returns n elements, and reuses those that s had.
func resized[T any](s []T, n int) []T { return slices.Grow(s[:0], n)[:n] }
