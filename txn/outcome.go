package txn

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/offsetslog"
)

// Kafka's state says how an id's last transaction has ended, but not which records belong to it. After a
// partition has lost markers, the transaction that is open there may be an earlier one. So each decision
// has a header for each partition, which names the offsets that the transaction has there.

// The value of a header has the log, the producer id, the span, and whether the transaction is committed.
// Package repair reads it too.
const outcomeHeader, outcomeFormat = "seglog.outcome.v1", "%s %d %d %d %t"

// span is the offset of a transaction's first record in a partition, and the offset after its last one.
type span struct{ first, end int64 }

func (e *entry) produced(tp TopicPartition, at seglog.AppendResult) {
	i, found := slices.BinarySearchFunc(e.Partitions, tp, comparePartitions)
	if !found || e.spans == nil {
		return
	}
	s, known := e.spans[tp]
	if !known {
		s.first = at.BaseOffset
	}
	e.spans[e.Partitions[i]] = span{min(s.first, at.BaseOffset), max(s.end, at.LastOffset+1)} // tp may point into a request
}

// outcomes returns the headers for the decision of e. It fails if a partition cannot show its part.
func (c *Coordinator) outcomes(e *entry, result seglog.TransactionResult) (headers []seglog.Header, failed error) {
	for _, tp := range e.Partitions {
		s, wrote := e.spans[tp]
		if e.spans == nil || tp.Topic == offsetslog.Topic {
			open, err := openIn(c.dir, tp)
			failed = errors.Join(failed, err)
			// One of another epoch is an earlier transaction, which has lost its marker.
			own := func(t seglog.Transaction) bool { return t.ProducerID == e.ProducerID && t.ProducerEpoch == e.Epoch }
			if i := slices.IndexFunc(open, own); i >= 0 {
				s, wrote = span{open[i].FirstOffset, open[i].FirstOffset + 1}, true
				if log, err := c.dir.Hooks().Partition(tp.Topic, tp.Partition); err == nil && e.spans == nil {
					p, _ := producerIn(log, e.ProducerID)
					s.end = max(s.end, p.LastOffset+1)
				}
			}
		}
		if wrote {
			value := fmt.Appendf(nil, outcomeFormat, tp.String(), e.ProducerID, s.first, s.end, result == seglog.Commit)
			headers = append(headers, seglog.Header{Key: outcomeHeader, Value: value})
		}
	}
	return headers, failed
}

// history is what __transaction_state still has about the transactions of some partitions.
type history struct {
	parts map[part]outcome
	// byEpoch has the commits without headers that a producer id and an epoch identify (KIP-890).
	byEpoch   map[offsetslog.Producer]bool
	producers map[int64]bool
}

// part is a transaction's share of one log.
type part struct {
	log               string
	producerID, first int64
}

type outcome struct {
	id        string
	end       int64
	committed bool
	epoch     int16 // of the transaction's records
}

// readHistory reads all records, also those of forgotten ids. The headers are kept for the given logs only.
func (c *Coordinator) readHistory(logs map[string]bool) (history, error) {
	h := history{map[part]outcome{}, map[offsetslog.Producer]bool{}, map[int64]bool{}}
	for log := range c.state.ends() {
		for r, err := range log.Hooks().UncheckedRecords(context.Background(), log.Offsets().Start, &seglog.IterOptions{Isolation: seglog.ReadLogEnd}) {
			if err != nil {
				return h, err
			}
			id, known, err := parseKey(r.Key)
			if err != nil || !known || r.Value == nil {
				continue
			}
			if m, err := parseValue(id, r.Value); err == nil {
				h.add(m, r.Headers, logs)
			}
		}
	}
	return h, nil
}

func (h history) add(m Metadata, headers []seglog.Header, logs map[string]bool) {
	h.producers[m.ProducerID] = true
	if len(headers) == 0 && m.version >= 2 && m.result() == seglog.Commit {
		h.byEpoch[offsetslog.Producer{ID: m.ProducerID, Epoch: m.Epoch - 1}] = true
	}
	for _, header := range headers {
		p, o := part{}, outcome{id: m.ID, epoch: m.Epoch}
		if m.version >= 2 {
			o.epoch--
		}
		_, err := fmt.Sscanf(string(header.Value), outcomeFormat, &p.log, &p.producerID, &p.first, &o.end, &o.committed)
		if err != nil || header.Key != outcomeHeader || !logs[p.log] {
			continue
		}
		// Within one epoch, a later decision takes a transaction that has lost its marker for its own.
		if earlier := h.parts[p]; !earlier.committed || earlier.epoch != o.epoch {
			h.parts[p] = o
		}
	}
}

// outcomeOf returns how a transaction that is open in tp has ended. One that is unknown is aborted.
func (h history) outcomeOf(tp TopicPartition, t seglog.Transaction) (result seglog.TransactionResult, known bool) {
	o, known := h.parts[part{tp.String(), t.ProducerID, t.FirstOffset}]
	if o.committed || !known && h.byEpoch[offsetslog.Producer{ID: t.ProducerID, Epoch: t.ProducerEpoch}] {
		return seglog.Commit, true
	}
	return seglog.Abort, known
}
