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

	"github.com/seglog/seglog/record"
)

// endsProducer has the codes after which only a new Producer can continue.
var endsProducer = []*kerr.Error{
	kerr.ProducerFenced, kerr.InvalidProducerEpoch, kerr.InvalidProducerIDMapping, kerr.InvalidTxnState, kerr.TransactionAbortable,
	kerr.UnknownProducerID, kerr.OutOfOrderSequenceNumber, kerr.DuplicateSequenceNumber,
}

// Producer writes transactions. After any error, use it only to abort.
type Producer struct {
	producer
	c           *Client
	name        string
	coordinator int32 // -1 if unknown
	sequences   map[sequenceKey]int32
	// reportBlocked makes a request return a *BlockedError. Otherwise it waits for the missing leader.
	reportBlocked bool
}

type sequenceKey struct {
	topic  string
	id     [16]byte
	number int32
}

// Producer takes a transactional id over. When it returns, earlier producers of that id are fenced, and
// the markers of their last transaction are written. With `reportBlocked`, this call and Producer.Add return a
// *BlockedError instead of waiting for a leader.
func (c *Client) Producer(ctx context.Context, transactionalID string, timeout time.Duration, reportBlocked bool) (*Producer, error) {
	p := &Producer{c: c, name: transactionalID, coordinator: -1, sequences: map[sequenceKey]int32{}, reportBlocked: reportBlocked}
	req := kmsg.NewPtrInitProducerIDRequest()
	req.TransactionalID, req.TransactionTimeoutMillis = &p.name, int32(timeout.Milliseconds())
	began := c.throttle.Now()
	resp, err := ask(ctx, c, req, func(resp *kmsg.InitProducerIDResponse) error {
		return p.explainDelay(ctx, began, refused(resp.ErrorCode, nil))
	})
	if err != nil {
		return nil, fmt.Errorf("the transactional id %q: %w", p.name, err)
	}
	p.producer = producer{resp.ProducerID, resp.ProducerEpoch}
	return p, nil
}

// explainDelay returns a *BlockedError in place of `err` if a request that was first sent at `began` keeps
// failing because the transactional id is blocked.
func (p *Producer) explainDelay(ctx context.Context, began time.Time, err error) error {
	if p.reportBlocked && errors.Is(err, kerr.ConcurrentTransactions) && p.c.throttle.Since(began) > usualMarkerDelay {
		return cmp.Or(p.c.checkBlocked(ctx, p.name), err)
	}
	return err
}

// ID returns the producer id.
func (p *Producer) ID() int64 { return p.id }

// TransactionalID returns the transactional id.
func (p *Producer) TransactionalID() string { return p.name }

// OpenIn returns those of the partitions in which the producer has an open transaction.
func (p *Producer) OpenIn(ctx context.Context, parts []*Partition) (open []*Partition, err error) {
	all, err := p.c.openIn(ctx, parts)
	for _, t := range all {
		if t.ProducerID == p.id {
			open = append(open, t.Partition)
		}
	}
	return open, err
}

// ask sends a request to the coordinator. It repeats the request only after an answer. A request without
// an answer may still arrive, and a late EndTxn would end the next transaction in its middle (KIP-890).
func (p *Producer) ask(ctx context.Context, req kmsg.Request, check func(context.Context, kmsg.Response) error) error {
	return p.c.retry(ctx, func(ctx context.Context) error {
		if p.coordinator < 0 {
			found, err := (&kmsg.FindCoordinatorRequest{CoordinatorKey: p.name, CoordinatorType: 1}).RequestWith(ctx, p.c.kgo)
			if err != nil {
				return err
			} else if err := refused(found.ErrorCode, found.ErrorMessage); err != nil {
				return err
			}
			p.coordinator = found.NodeID
		}
		resp, err := p.c.kgo.Broker(int(p.coordinator)).Request(ctx, req)
		if errors.Is(p.c.tokens.explain(err), errTokenRefused) { // the request was not sent
			return err
		} else if err != nil {
			p.c.lost = unreachable{fmt.Errorf("%s: no answer from the coordinator of transactions: %v", p.c.URL, err)}
			return p.c.lost
		}
		if err = check(ctx, resp); errors.Is(err, kerr.NotCoordinator) || errors.Is(err, kerr.CoordinatorNotAvailable) {
			p.coordinator = -1
		}
		return err
	})
}

// PartitionError is an error that concerns one partition of a request.
type PartitionError struct {
	Partition *Partition
	Err       error
}

func (e *PartitionError) Error() string { return fmt.Sprintf("%s: %v", e.Partition.URL(), e.Err) }
func (e *PartitionError) Unwrap() error { return e.Err }

// Add adds partitions to the open transaction. If none is open, it begins one.
func (p *Producer) Add(ctx context.Context, parts []*Partition) error {
	if len(parts) == 0 {
		return nil
	}
	req := &kmsg.AddPartitionsToTxnRequest{TransactionalID: p.name, ProducerID: p.id, ProducerEpoch: p.epoch}
	asked := answers{}
	for _, part := range parts {
		asked.add(part)
	}
	for topic, numbers := range asked {
		req.Topics = append(req.Topics, kmsg.AddPartitionsToTxnRequestTopic{Topic: topic, Partitions: slices.Collect(maps.Keys(numbers))})
	}
	began := p.c.throttle.Now()
	return p.ask(ctx, req, func(ctx context.Context, resp kmsg.Response) (skipped error) {
		for _, t := range resp.(*kmsg.AddPartitionsToTxnResponse).Topics {
			for _, out := range t.Partitions {
				part, err := asked[t.Topic][out.Partition], refused(out.ErrorCode, nil)
				switch {
				case err == nil:
				case errors.Is(err, kerr.OperationNotAttempted):
					skipped = err
				case part != nil && errors.Is(err, kerr.UnknownTopicOrPartition): // the topic may be new; the metadata decides
					gone := map[*Partition]error{}
					if err := p.c.relocate(ctx, []*Partition{part}, gone); err != nil {
						return err
					}
					return &PartitionError{part, cmp.Or(gone[part], error(again{err}))}
				case part != nil && errors.Is(err, kerr.TopicAuthorizationFailed):
					return &PartitionError{part, err}
				default:
					return p.explainDelay(ctx, began, err)
				}
			}
		}
		return skipped
	})
}

// maxInFlight is how many batches of a partition may be unanswered. A broker recognizes a retry only among a
// producer's last five batches.
const maxInFlight = 5

// Send appends transactional batches to each partition, in their order, and returns their base offsets. It
// writes the producer into the batches.
func (p *Producer) Send(ctx context.Context, batches map[*Partition][]record.Batch) (map[*Partition][]int64, error) {
	bases := map[*Partition][]int64{}
	for part, own := range batches {
		key := sequenceKey{part.Topic, part.topicID, part.Number}
		for _, b := range own {
			p.sign(b, p.sequences[key])
			p.sequences[key] = record.IncrementSequence(p.sequences[key], b.Count())
		}
		bases[part] = make([]int64, len(own))
	}
	parts := slices.Collect(maps.Keys(batches))
	for first := 0; ; first += maxInFlight {
		parts = slices.DeleteFunc(parts, func(part *Partition) bool { return len(batches[part]) <= first })
		if len(parts) == 0 {
			return bases, nil
		}
		s := p.c.produceSeries(&p.name, batches, first, func(part *Partition, i int, o outcome) { bases[part][i] = o.base })
		s.urgent = true
		failed, err := p.c.askInOrder(ctx, parts, s)
		if err != nil {
			return nil, err
		}
		for part, err := range failed {
			if !isAnswer(err) && !errors.As(err, new(*MissingError)) {
				err = again{err}
			}
			return nil, &PartitionError{part, err}
		}
	}
}

// produceSeries returns the series that sends up to maxInFlight batches of each partition, from the index `first`.
// It calls `answered` for each batch that a leader answers, even if an earlier one has failed.
func (c *Client) produceSeries(transactionalID *string, batches map[*Partition][]record.Batch, first int, answered func(part *Partition, i int, o outcome)) series {
	return series{
		steps: func(part *Partition) int { return min(len(batches[part])-first, maxInFlight) },
		size:  func(step int, part *Partition) int { return batches[part][first+step].Size() },
		build: func(step int, asked answers) kmsg.Request {
			req := &kmsg.ProduceRequest{TransactionID: transactionalID, Acks: -1, TimeoutMillis: c.timeoutMillis()}
			for topic, parts := range asked {
				t := kmsg.ProduceRequestTopic{Topic: topic}
				for n, part := range parts {
					t.Partitions = append(t.Partitions, kmsg.ProduceRequestTopicPartition{Partition: n, Records: batches[part][first+step].Bytes()})
				}
				req.Topics = append(req.Topics, t)
			}
			return req
		},
		read: func(step int, resp kmsg.Response, asked answers, done func(*Partition, error)) {
			for _, t := range resp.(*kmsg.ProduceResponse).Topics {
				for i, out := range t.Partitions {
					if part := asked.take(t.Topic, out.Partition); part != nil {
						err := produceError(&t.Partitions[i])
						answered(part, first+step, outcome{out.BaseOffset, err})
						done(part, err)
					}
				}
			}
		},
	}
}

// End commits or aborts the transaction.
func (p *Producer) End(ctx context.Context, commit bool) error {
	req := &kmsg.EndTxnRequest{TransactionalID: p.name, ProducerID: p.id, ProducerEpoch: p.epoch, Commit: commit}
	return p.ask(ctx, req, func(_ context.Context, resp kmsg.Response) error {
		return refused(resp.(*kmsg.EndTxnResponse).ErrorCode, nil)
	})
}
