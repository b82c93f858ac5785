package mirror

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/seglog/seglog/internal/cluster/kafka"
	"github.com/seglog/seglog/txn"
)

// This file makes sure that only one session at a time commits the positions of a copy.
//
// A copy usually has one transactional id. If a partition of the target loses its leader during a transaction,
// the coordinator cannot write the transaction's marker to that partition. The id is then blocked: it cannot
// begin another transaction until the partition has a leader again (see kafka.BlockedError). The next session
// therefore uses another transactional id, called a spare id, so that the other partitions continue.
//
// A new producer fences only the producers that have the same transactional id, so fencing alone does not stop a
// session that uses another id. Before each commit, a session therefore also checks that no other session has
// written to the copy's state: see checkSoleWriter.

const (
	// usualTransactionTimeout is the timeout of the copy's transactions. If a run is killed, its open transaction
	// blocks the target's read_committed consumers for up to this long.
	usualTransactionTimeout = time.Minute
	// maxTransactionTimeout is the default of Kafka's transaction.max.timeout.ms.
	maxTransactionTimeout = 15 * time.Minute
	// maxIDs limits the transactional ids of one copy, including the usual one.
	maxIDs = 10
)

// transactionalID returns the copy's usual id if n is 0, and otherwise its n-th spare id.
func (t *clusterTarget) transactionalID(n int) string {
	if n == 0 {
		return "seglog-copy-" + t.name
	}
	return fmt.Sprintf("seglog-copy-%s/%d", t.name, n)
}

// takeOver makes this run the owner of the copy. It fences earlier runs, reads the positions that they have
// committed, and commits a new owner record to the state topic if necessary.
func (s *clusterSink) takeOver(ctx context.Context) (err error) {
	if err := s.findState(ctx); err != nil {
		return err
	}
	reader := newStateReader(s.name, 0)
	// Check the owner before creating a producer. A new producer fences the other runs of the copy, and this
	// run must not fence a run that has replaced it.
	before, err := s.readOwner(ctx, reader)
	if err != nil {
		return err
	}
	if err := s.noteDecisions(ctx, reader); err != nil {
		return err
	}
	used := max(before.IDs, 1)
	ids, err := s.initProducer(ctx, used)
	if err != nil {
		return err
	}
	current, err := s.readOwner(ctx, reader)
	switch {
	case err != nil:
		return err
	case current.IDs > used:
		return fmt.Errorf("%w: another run of the copy %q has just started", errStale, s.name)
	case len(reader.open) > 0:
		return s.endOpenState(ctx, reader)
	}
	s.others, s.checked = reader.others, reader.next
	s.positions, err = reader.positions()
	if err != nil {
		return fmt.Errorf("%s: %w", s.state.URL(), err)
	}
	if wanted := newOwner(s.run, ids); !s.owned || current != wanted {
		s.unsaved = append(s.unsaved, stateRecord(s.name, wanted))
		if err := s.save(ctx); err != nil {
			return err
		}
		s.owned = true
	}
	return nil
}

// readOwner reads the state topic up to its end, and returns the owner of the copy. It returns an error if
// this run was the owner and no longer is.
func (s *clusterSink) readOwner(ctx context.Context, reader *stateReader) (owner, error) {
	if err := reader.read(ctx, s.state.Partition, &s.c.it); err != nil {
		return owner{}, fmt.Errorf("%s: %w", s.state.URL(), err)
	}
	o, err := reader.owner()
	switch {
	case err != nil:
		return o, fmt.Errorf("%s: %w", s.state.URL(), err)
	case s.owned && o.Run == "":
		return o, fmt.Errorf("%w: %s has lost the position of the copy %q", ErrDiverged, s.state.URL(), s.name)
	case s.owned && o.Run != s.run:
		return o, fmt.Errorf("%w: %q", ErrFenced, s.name)
	}
	return o, nil
}

// initProducer sets s.producer to a producer with the first transactional id that is not blocked. The parameter
// `used` is owner.IDs from the current owner record, and at least 1. initProducer also initializes the first `used`
// ids, which fences that id's earlier producer and aborts its open transaction. Ids that are blocked are noted
// in s.awaitingMarkers. The result is the new value of owner.IDs.
func (s *clusterSink) initProducer(ctx context.Context, used int) (ids int, err error) {
	for n := 0; n < used || s.producer == nil; n++ {
		wait := s.producer == nil && n+1 >= max(used, s.allowedIDs) // it is the last id that the copy can try
		producer, err := s.client.Producer(ctx, s.transactionalID(n), s.transactionTimeout, !wait)
		var blocked *kafka.BlockedError
		switch {
		case errors.As(err, &blocked):
			s.awaitingMarkers[blocked.ID] = blocked.Partitions
			ids = n + 1
		case kafka.IsDenied(err) && n >= used:
			s.c.warnf("all partitions wait for one that has lost its leader, because the copy may not use a spare id: %v", err)
			s.allowedIDs = n
			return 0, errRestart
		case err != nil:
			return 0, err
		case s.producer == nil:
			s.producer = producer
			ids = n + 1
		}
	}
	return ids, nil
}

// checkSoleWriter returns errStale if another session has written state records for this copy at or after the
// offset s.checked. Aborted records do not count. The caller's open transaction has just written its own state
// records at the offsets [base, end) of the state topic.
//
// If two sessions write positions concurrently, the session whose records get the higher offsets finds the
// records of the other session, and aborts its own transaction. The check reads the state topic only if `base`
// is not the expected offset, which happens when another producer has written to that topic.
func (s *clusterSink) checkSoleWriter(ctx context.Context, base, end int64) error {
	expected := s.checked
	if s.hasWritten {
		expected++ // the marker of this session's previous transaction
	}
	if base != expected {
		reader := newStateReader(s.name, s.checked)
		if err := reader.read(ctx, s.state.Partition, &s.c.it); err != nil {
			return fmt.Errorf("%s: %w", s.state.URL(), err)
		}
		delete(reader.open, s.producer.ID())
		if base < s.checked || reader.next <= base || len(reader.values) > 0 || len(reader.open) > 0 {
			return fmt.Errorf("%w: %s has records of another run of the copy %q, or has lost records", errStale, s.state.URL(), s.name)
		}
	}
	s.checked, s.hasWritten = end, true
	return nil
}

// describeIDs returns what the coordinators know of the copy's transactional ids, as far as they tell.
func (s *clusterSink) describeIDs(ctx context.Context) (all []txn.Metadata, err error) {
	for n := range maxIDs {
		// The ids are used in their order. So the search ends at an id that is unknown or not permitted.
		described, err := s.client.TransactionalID(ctx, s.transactionalID(n))
		if err != nil {
			return all, endsSession(ctx, err)
		}
		all = append(all, described)
	}
	return all, nil
}

// idOfProducer returns the copy's transactional id that has a producer id, or "" for another writer's producer.
func (s *clusterSink) idOfProducer(ctx context.Context, producerID int64) (string, error) {
	if producerID == s.producer.ID() {
		return s.producer.TransactionalID(), nil
	}
	if s.ownIDs == nil {
		all, err := s.describeIDs(ctx)
		if err != nil {
			return "", err
		}
		s.ownIDs = map[int64]string{}
		for _, m := range all {
			s.ownIDs[m.ProducerID] = m.ID
		}
	}
	return s.ownIDs[producerID], nil
}

// refreshMarkers updates s.awaitingMarkers.
func (s *clusterSink) refreshMarkers(ctx context.Context) error {
	for id := range s.awaitingMarkers {
		waiting, err := s.client.AwaitingMarkers(ctx, id)
		if err != nil {
			return err
		}
		s.awaitingMarkers[id] = waiting
		if len(waiting) == 0 {
			delete(s.awaitingMarkers, id)
		}
	}
	return nil
}

// awaitsMarker reports whether a partition of the target still lacks the marker of a transaction during which it
// lost its leader. The marker can arrive some time after the partition has a leader again. The copy must wait
// for the marker before it writes to the partition. If the copy did not wait, clusterSink.pair would mistake the
// unfinished transaction for the records of another writer.
func (s *clusterSink) awaitsMarker(d *kafka.Partition) bool {
	for _, waiting := range s.awaitingMarkers {
		if slices.Contains(waiting, nameOf(d)) {
			return true
		}
	}
	return false
}
