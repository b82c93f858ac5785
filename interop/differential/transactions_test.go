package differential_test

import (
	"math"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"
)

var transactionScenarios = []scenario{
	{name: "txnodd", play: oddTransactions},
	{name: "txnone", play: func(s *session) { randomTransactions(s, false) }},
	{name: "txntwo", play: func(s *session) { randomTransactions(s, true) }},
}

// producer has a name if it is transactional.
type producer struct {
	name  string
	id    int64
	epoch int16
}

const transactionTimeout = 600_000

func initOf(name string, timeout int32) *kmsg.InitProducerIDRequest {
	return &kmsg.InitProducerIDRequest{TransactionalID: &name, TransactionTimeoutMillis: timeout, ProducerID: -1, ProducerEpoch: -1}
}

func (s *session) initProducer(label, name string) producer {
	r := ask(s, label, initOf(name, transactionTimeout))
	return producer{name, r.ProducerID, r.ProducerEpoch}
}

// add has the fields of all versions.
func (p producer) add(t topic, partitions ...int32) *kmsg.AddPartitionsToTxnRequest {
	return &kmsg.AddPartitionsToTxnRequest{
		TransactionalID: p.name, ProducerID: p.id, ProducerEpoch: p.epoch, Topics: []kmsg.AddPartitionsToTxnRequestTopic{{Topic: t.name, Partitions: partitions}},
		Transactions: []kmsg.AddPartitionsToTxnRequestTransaction{{
			TransactionalID: p.name, ProducerID: p.id, ProducerEpoch: p.epoch, Topics: []kmsg.AddPartitionsToTxnRequestTransactionTopic{{Topic: t.name, Partitions: partitions}},
		}},
	}
}

// verify asks, as a broker does, whether partitions are part of the transaction.
func (s *session) verify(label string, p producer, t topic, partitions ...int32) {
	if s.version(kmsg.AddPartitionsToTxn) >= 4 {
		req := p.add(t, partitions...)
		req.Transactions[0].VerifyOnly = true
		ask(s, label+", verified", req)
	}
}

func (p producer) addGroup(group string) *kmsg.AddOffsetsToTxnRequest {
	return &kmsg.AddOffsetsToTxnRequest{TransactionalID: p.name, ProducerID: p.id, ProducerEpoch: p.epoch, Group: group}
}

func (p producer) produce(s *session, t topic, n, sequence int32) *kmsg.ProduceRequest {
	req := produceTo(t, n, s.batch(from(p, sequence), 1))
	req.TransactionID = &p.name
	return req
}

func (p producer) commitOffset(group string, m member, t topic, n int32, offset int64) *kmsg.TxnOffsetCommitRequest {
	return &kmsg.TxnOffsetCommitRequest{
		TransactionalID: p.name, ProducerID: p.id, ProducerEpoch: p.epoch, Group: group, MemberID: m.id, Generation: m.generation,
		Topics: []kmsg.TxnOffsetCommitRequestTopic{{Topic: t.name, TopicID: t.id, Partitions: []kmsg.TxnOffsetCommitRequestTopicPartition{{Partition: n, Offset: offset, LeaderEpoch: -1}}}},
	}
}

func (p producer) end(commit bool) *kmsg.EndTxnRequest {
	return &kmsg.EndTxnRequest{TransactionalID: p.name, ProducerID: p.id, ProducerEpoch: p.epoch, Commit: commit}
}

func (p producer) describe() *kmsg.DescribeTransactionsRequest {
	return &kmsg.DescribeTransactionsRequest{TransactionalIDs: []string{p.name}}
}

// endTransaction also waits for the markers, which Kafka writes after its answer.
func (s *session) endTransaction(label string, p producer, commit bool) {
	ask(s, label, p.end(commit))
	s.await("the markers are written", func() bool { return !strings.HasPrefix(peek(s, p.describe()).TransactionStates[0].State, "Prepare") })
}

// protocol selects the versions of the first or the second transaction protocol (KIP-890).
func (s *session) protocol(second bool) {
	for key, first := range map[kmsg.Key]int16{kmsg.Produce: 12, kmsg.TxnOffsetCommit: 5, kmsg.EndTxn: 5} {
		if second {
			s.since(key, first)
		} else {
			s.within(key, s.served[key].MinVersion, first-1)
		}
	}
}

// intrude sends each request of a transaction for a producer that has no right to.
func (s *session) intrude(label string, p producer, t topic) {
	ask(s, label, p.add(t, 0))
	s.verify(label, p, t, 0)
	ask(s, label, p.addGroup(s.name("g")))
	ask(s, label, p.produce(s, t, 1, 0))
	ask(s, label, p.commitOffset(s.name("g"), nobody, t, 0, 1))
	s.endTransaction(label, p, s.coin())
}

func oddTransactions(s *session) {
	second := s.seed%3 == 0
	s.protocol(second)
	t, group := s.create("t", 3), s.name("g")
	ask(s, "an empty id", initOf("", transactionTimeout))
	ask(s, "a bad timeout", initOf(s.name("x"), oneOf[int32](s, -1, 0, 900_001, math.MaxInt32)))
	old := s.initProducer("a new id", s.name("x"))
	p := s.initProducer("a known id", old.name)
	ask(s, "known and unknown ids", &kmsg.DescribeTransactionsRequest{TransactionalIDs: []string{p.name, s.name("nope"), ""}})
	ask(s, "an id twice", &kmsg.DescribeTransactionsRequest{TransactionalIDs: []string{p.name, p.name}})
	s.intrude("an old epoch", old, t)
	s.intrude("a newer epoch", producer{p.name, p.id, p.epoch + 5}, t)
	s.intrude("another producer id", producer{p.name, math.MaxInt64, p.epoch}, t)
	s.intrude("an unknown id", producer{s.name("nope"), p.id, p.epoch}, t)
	s.intrude("an empty id", producer{"", p.id + 1<<40, p.epoch}, topic{})
	s.endTransaction("a commit without a transaction", p, true)
	if !second {
		s.endTransaction("an abort without a transaction", p, false)
		ask(s, "a partition that was not added", p.produce(s, t, 0, 0))
		ask(s, "a group that was not added", p.commitOffset(group, nobody, t, 0, 1))
	}
	s.verify("no transaction", p, t, 0)
	ask(s, "an unknown partition", p.add(t, 0, 9))
	ask(s, "an unknown topic", p.add(s.missing(), 0))
	ask(s, "a partition twice", p.add(t, 0, 0, 2))
	ask(s, "no partitions", p.add(t))
	s.verify("some partitions", p, t, 0, 1, 2)
	s.verify("an unknown partition", p, t, 0, 9)
	ask(s, "a group", p.addGroup(group))
	nameless := p.produce(s, t, 0, 0)
	nameless.TransactionID = nil
	ask(s, "no transactional id", nameless)
	ask(s, "a first batch with a late sequence", p.produce(s, t, 2, 4))
	ask(s, "a batch", p.produce(s, t, 0, 0))
	ask(s, "a batch outside the transaction", produceTo(t, 0, s.batch(from(producer{"", p.id, p.epoch}, 1), 1)))
	ask(s, "an unknown partition", p.commitOffset(group, nobody, oneOf(s, t, s.missing()), 9, 1))
	ask(s, "a member of an unknown group", p.commitOffset(group, member{id: "m", generation: 1}, t, 0, 1))
	ask(s, "an offset", p.commitOffset(group, nobody, t, 0, 1))
	ask(s, "an unknown member", p.commitOffset(group, member{id: "m", generation: 1}, t, 0, 1))
	if s.version(kmsg.OffsetFetch) > 1 {
		stable := offsetsOf(group)
		stable.RequireStable = true
		ask(s, "only a pending offset", stable)
	}
	list := func(label string, edit func(*kmsg.ListTransactionsRequest)) {
		req := kmsg.NewPtrListTransactionsRequest()
		edit(req)
		ask(s, "all: "+label, req)
	}
	type request = kmsg.ListTransactionsRequest
	list("states", func(r *request) {
		r.StateFilters = oneOf(s, []string{"Ongoing", "nope"}, []string{"ongoing"}, []string{"Empty", "Dead"})
	})
	list("producers", func(r *request) { r.ProducerIDFilters = []int64{oneOf(s, p.id, -1)} })
	list("a duration", func(r *request) { r.DurationFilterMillis = oneOf[int64](s, -5, hour) })
	list("a pattern", func(r *request) { r.TransactionalIDPattern = new(oneOf(s, "", ".*x", "x", "(")) })

	renew := initOf(p.name, transactionTimeout)
	renew.ProducerID, renew.ProducerEpoch = p.id, p.epoch
	ask(s, "an open transaction", initOf(p.name, transactionTimeout))
	s.since(kmsg.InitProducerID, 3)
	ask(s, "a fenced producer", renew)
	ask(s, "a producer id without an epoch", &kmsg.InitProducerIDRequest{TransactionalID: &p.name, TransactionTimeoutMillis: 1000, ProducerID: p.id, ProducerEpoch: -1})
	p = s.initProducer("after a fence", p.name)
	for _, label := range []string{"a new epoch", "a new epoch again"} {
		req := initOf(p.name, transactionTimeout)
		req.ProducerID, req.ProducerEpoch = p.id, p.epoch
		ask(s, label, req)
	}
	ask(s, "after a fence", fetchFrom(t, 0, 0))

	ask(s, "no markers", &kmsg.WriteTxnMarkersRequest{})
	s.since(kmsg.WriteTxnMarkers, 1)
	for _, to := range []topic{t, s.missing()} {
		ask(s, "an abort by an operator", &kmsg.WriteTxnMarkersRequest{Markers: []kmsg.WriteTxnMarkersRequestMarker{
			{ProducerID: p.id, ProducerEpoch: p.epoch, Topics: []kmsg.WriteTxnMarkersRequestMarkerTopic{{Topic: to.name, Partitions: []int32{1, 9}}}},
		}})
	}
	ask(s, "an old epoch", &kmsg.WriteTxnMarkersRequest{Markers: []kmsg.WriteTxnMarkersRequestMarker{
		{ProducerID: p.id, Topics: []kmsg.WriteTxnMarkersRequestMarkerTopic{{Topic: t.name, Partitions: []int32{1}}}},
	}})
	ask(s, "an abort by an operator", fetchFrom(t, 1, 0))
}

// randomTransactions lets two producers share a partition and a group.
func randomTransactions(s *session, second bool) {
	s.protocol(second)
	t, group := s.create("t", 1), s.name("g")
	type state struct {
		producer
		sequence int32
		open     bool
	}
	states := []*state{{producer: s.initProducer("random", s.name("x"))}, {producer: s.initProducer("random", s.name("y"))}}
	for range 40 {
		switch p := oneOf(s, states...); s.IntN(8) {
		case 0, 1:
			if !second {
				ask(s, "random", p.add(t, 0))
			}
			ask(s, "random", p.produce(s, t, 0, p.sequence))
			p.sequence, p.open = p.sequence+1, true
		case 2:
			if !second {
				ask(s, "random", p.addGroup(group))
			}
			ask(s, "random", p.commitOffset(group, nobody, t, 0, s.Int64N(9)-2))
			p.open = true
		case 3, 4:
			commit := s.coin() && (p.open || !second)
			s.endTransaction("random", p.producer, commit)
			s.endTransaction("repeated", p.producer, commit)
			if p.open {
				s.endTransaction("reversed", p.producer, !commit)
			}
			if p.open = false; second {
				p.epoch, p.sequence = p.epoch+1, 0
			}
		case 5:
			fetch := fetchFrom(t, 0, s.Int64N(s.end(t, 0)+1))
			fetch.IsolationLevel = 1
			ask(s, "transactions", fetch)
			list := listing(t, 0, oneOf(s, -1, s.past()))
			list.IsolationLevel = 1
			ask(s, "transactions", list)
		case 6:
			offsets := offsetsIn(group, t, 0)
			offsets.RequireStable = s.coin()
			ask(s, "transactions", offsets)
			ask(s, "transactions", producersOf(t, 0))
		case 7:
			ask(s, "random", p.describe())
			if s.IntN(3) == 0 {
				*p = state{producer: s.initProducer("random", p.name)}
			}
		}
	}
}
