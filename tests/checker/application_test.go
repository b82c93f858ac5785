package checker

import (
	"errors"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/offsetslog"
	"github.com/seglog/seglog/txn"
)

var errDead = errors.New("the process has ended")

// application is the state of a machine's clients. It survives crashes, as the state of remote clients
// would.
type application struct {
	senders   []*sender
	follower  *reader
	auditor   *reader
	positions map[partition]read // the follower's last record
	holds     map[partition]*seglog.Hold
	teller    *txn.Producer // nil if it must be initialized
	copier    *txn.Producer
	tx        *txn.Tx // the teller's transaction, which stays open from one round to the next
	txRecord  *transaction
	later     *later
}

// sender is an idempotent producer of one partition, with up to five batches whose answers it has not seen.
type sender struct {
	name      string
	partition partition
	identity  seglog.Producer // its Sequence is that of the first batch in flight
	inFlight  []*write
}

func newApplication(h *history) application {
	a := application{follower: h.newReader("follower", true, topics...), positions: map[partition]read{}, holds: map[partition]*seglog.Hold{}}
	a.later = &later{jobs: map[string]*laterJob{}}
	a.auditor = h.newReader(auditor, true, ledger)
	for _, name := range []string{producer, keyed} {
		for _, p := range writesTo[name] {
			a.senders = append(a.senders, &sender{name: name, partition: p, identity: seglog.Producer{ID: 1<<40 + int64(len(a.senders))}})
		}
	}
	return a
}

func recordFor(w *write) seglog.Record {
	r := seglog.Record{Value: w.value()}
	if w.key != "" {
		r.Key = []byte(w.key)
	}
	return r
}

// resume does what the application does after each start.
func (m *machine) resume() {
	m.teller, m.copier, m.tx = nil, nil, nil
	m.openQueue()
	m.must(errorOf(m.node.Dir().EnsurePartition(reminders, 0)))
	m.must(errorOf(m.node.Dir().EnsurePartition(sessions, 0)))
	for _, p := range allPartitions {
		log, err := m.node.Dir().EnsurePartition(p.topic, p.n)
		m.must(err)
		m.checkPosition(p, log)
		m.checkViews(p, log)
		if p.topic == plain {
			m.holds[p], err = log.Hold("reader", max(log.Offsets().Start, min(m.history.trimmed[p], log.Offsets().End)), 0)
			m.must(err)
		}
	}
}

// checkPosition lets the follower find a lost tail by its last leader epoch.
func (m *machine) checkPosition(p partition, log *seglog.Log) {
	if last, found := m.positions[p]; found {
		if end := log.EndOffsetForEpoch(last.epoch); end.Epoch >= 0 && end.EndOffset <= last.offset {
			m.positions[p] = read{offset: end.EndOffset - 1, epoch: end.Epoch}
		}
	}
}

// advanceHolds lets retention delete the first half of what the follower has read. Only the holds
// protect the topic "plain" from retention.
func (m *machine) advanceHolds() {
	for p, hold := range m.holds {
		m.history.trim(p, m.positions[p].offset/2)
		hold.Advance(m.positions[p].offset / 2)
	}
}

// alive turns the result of a call into an error if the process has crashed before the call returned.
func (m *machine) alive(err error) error {
	if m.dead.Load() {
		return errDead
	}
	return err
}

// work runs one round of all clients concurrently with the operation. Clients retry in the next round.
func (m *machine) work(operation func()) {
	var clients sync.WaitGroup
	start := func(f func(*rand.Rand)) {
		random := rand.New(rand.NewPCG(m.random.Uint64(), 0))
		clients.Go(func() { f(random) })
	}
	for _, s := range m.senders {
		start(func(random *rand.Rand) {
			for range 3 {
				m.send(s, random, 1+random.IntN(5))
			}
		})
	}
	start(func(random *rand.Rand) {
		for range 6 {
			m.transact(random)
		}
	})
	start(func(*rand.Rand) { _ = m.process() })
	start(func(*rand.Rand) { m.follow() })
	clients.Go(func() { _ = m.useQueue() })
	start(m.useSchedule)
	clients.Go(m.useTable)
	operation()
	clients.Wait()
}

// send retries the batches in flight and records their results. It then sends n more, and ignores their
// results.
func (m *machine) send(s *sender, random *rand.Rand, n int) {
	appendBatch := func(i int) (seglog.AppendResult, error) {
		log, err := m.node.Dir().Partition(s.partition.topic, s.partition.n)
		if err != nil {
			return seglog.AppendResult{}, err
		}
		identity := s.identity
		identity.Sequence += int32(i)
		return log.AppendContext(m.t.Context(), []seglog.Record{recordFor(s.inFlight[i])}, &seglog.AppendOptions{Producer: &identity})
	}
	for len(s.inFlight) > 0 {
		at, err := appendBatch(0)
		err = m.alive(err)
		if errors.Is(err, seglog.ErrOutOfOrderSequence) { // as Kafka's clients do
			s.identity.Epoch++
			s.identity.Sequence = 0
			continue
		}
		if err != nil {
			return
		}
		m.history.answer(s.inFlight[0], at.BaseOffset, nil)
		s.inFlight = s.inFlight[1:]
		s.identity.Sequence++
	}
	for i := range n {
		s.inFlight = append(s.inFlight, m.history.send(newWrite(s.name, random, []partition{s.partition})))
		if _, err := appendBatch(i); err != nil {
			return
		}
	}
}

// begin starts a transaction, and initializes the producer first if it is nil.
func (m *machine) begin(p **txn.Producer, id string) (tx *txn.Tx, err error) {
	if *p == nil {
		*p, err = m.node.Transactions().Init(m.t.Context(), id, time.Minute)
	}
	if err == nil {
		tx, err = (*p).Begin(m.t.Context())
	}
	if err != nil {
		*p = nil
	}
	return tx, err
}

func (m *machine) appendIn(tx *txn.Tx, attempt write) error {
	attempt.unsynced = true
	w := m.history.send(attempt)
	at, err := tx.Append(m.t.Context(), w.partition.topic, w.partition.n, recordFor(w))
	err = m.alive(err)
	m.history.answer(w, at.BaseOffset, err)
	return err
}

func (m *machine) commit(tx *txn.Tx, t *transaction) error {
	m.history.commit(t)
	err := m.alive(tx.Commit(m.t.Context()))
	if err == nil {
		m.history.end(t, done)
	}
	return err
}

// transact adds a record to the teller's transaction, and may end it.
func (m *machine) transact(random *rand.Rand) {
	var err error
	if m.tx == nil {
		m.tx, err = m.begin(&m.teller, teller)
		if err != nil {
			return
		}
		m.txRecord = m.history.begin()
	}
	attempt := newWrite(teller, random, writesTo[teller])
	attempt.txn = m.txRecord
	err = m.appendIn(m.tx, attempt)
	switch choice := random.IntN(9); {
	case err != nil || choice == 0:
		m.history.end(m.txRecord, failed)
		err = m.tx.Abort(m.t.Context())
	case choice < 4:
		err = m.commit(m.tx, m.txRecord)
	default:
		return
	}
	m.tx = nil
	if err != nil {
		m.teller = nil
	}
}

// process copies the new records of the topic ledger in one transaction with its offsets.
func (m *machine) process() error {
	tx, err := m.begin(&m.copier, copier)
	if err != nil {
		return err
	}
	t := m.history.begin()
	for _, p := range []partition{{ledger, 0}, {ledger, 1}} {
		if err == nil {
			err = m.copyPartition(tx, t, p)
		}
	}
	if err == nil {
		err = m.commit(tx, t)
	} else {
		m.history.end(t, failed)
	}
	if err != nil {
		m.copier = nil
	}
	return err
}

func (m *machine) copyPartition(tx *txn.Tx, t *transaction, p partition) error {
	tp := offsetslog.TopicPartition{Topic: p.topic, Partition: p.n}
	fetched, err := m.node.Groups().Fetch(m.t.Context(), offsetslog.FetchRequest{Group: copier, Partitions: []offsetslog.TopicPartition{tp}, RequireStable: true})
	if err != nil {
		return err
	}
	if fetched[0].Err != nil {
		return fetched[0].Err
	}
	reads, err := m.readFrom(m.node.Dir(), p, fetched[0].Offset)
	if err != nil || len(reads) == 0 {
		return err
	}
	for _, r := range reads {
		if err := m.appendIn(tx, write{writer: copier, partition: partition{copies, 0}, source: r.id, txn: t}); err != nil {
			return err
		}
	}
	return tx.SendOffsets(m.t.Context(), copier, nil, offsetslog.Commit{TopicPartition: tp, Offset: reads[len(reads)-1].offset + 1, LeaderEpoch: -1})
}

// follow reads the new records of all partitions.
func (m *machine) follow() {
	for _, p := range allPartitions {
		from := int64(0)
		if last, found := m.positions[p]; found {
			from = last.offset + 1
		}
		if p.topic == tiered && m.storeAway.Load() {
			continue // a read of offloaded records would wait
		}
		reads, err := m.readFrom(m.node.Dir(), p, from)
		if m.alive(err) == nil && len(reads) > 0 {
			m.history.deliver(m.follower, reads...)
			m.positions[p] = reads[len(reads)-1]
		}
	}
}

func (m *machine) readFrom(dir *seglog.Dir, p partition, from int64) (reads []read, err error) {
	log, err := dir.Partition(p.topic, p.n)
	if err != nil {
		return nil, err
	}
	for r, err := range log.Records(m.t.Context(), max(from, log.Offsets().Start), &seglog.IterOptions{Durable: true}) {
		if err != nil {
			return nil, err
		}
		// A look-up decides by itself whether a record is committed.
		if _, err := log.Get(r.Offset); errors.Is(err, seglog.ErrAborted) {
			m.t.Errorf("%v: an iteration yields a record that a get refuses: %v", p, err)
		}
		reads = append(reads, newRead(p, r.Offset, log.LeaderEpochAt(r.Offset), r.Value))
	}
	return reads, nil
}

func (m *machine) readAll(dir *seglog.Dir) (all []read) {
	for _, p := range allPartitions {
		reads, err := m.readFrom(dir, p, 0)
		m.must(err)
		all = append(all, reads...)
	}
	return all
}

// drain completes all writes in flight, ends all transactions, and lets the copier and the follower
// catch up.
func (m *machine) drain() {
	for _, s := range m.senders {
		m.send(s, m.random, 0)
		if len(s.inFlight) > 0 {
			m.found.add(stuck, "%v gets no answer", s.inFlight[0])
		}
	}
	m.must(errorOf(m.node.Transactions().Init(m.t.Context(), teller, time.Minute)))
	m.syncAll()
	m.must(m.process())
	m.syncAll()
	m.follow()
	m.audit()
	m.finishQueue()
	m.finishLater()
}

func (m *machine) syncAll() {
	for _, p := range allPartitions {
		log, err := m.node.Dir().Partition(p.topic, p.n)
		m.must(err)
		m.must(log.Sync())
	}
}
