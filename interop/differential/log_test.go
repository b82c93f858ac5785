package differential_test

import (
	"encoding/binary"
	"hash/crc32"
	"math"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/seglog/seglog/record"
)

var logScenarios = []scenario{
	{name: "batches", play: oddBatches},
	{name: "reads", play: oddReads},
	{name: "log", play: randomLog},
	{name: "sessions", play: fetchSessions},
	{name: "sequences", play: sequences},
}

const hour = 3_600_000

var plain = record.BuilderOptions{LeaderEpoch: -1}

func from(p producer, sequence int32) record.BuilderOptions {
	return record.BuilderOptions{Producer: &record.Producer{ID: p.id, Epoch: p.epoch, BaseSequence: sequence}, Transactional: p.name != ""}
}

func build(o record.BuilderOptions, records ...record.Record) []byte {
	var b record.Builder
	b.Reset(o)
	for _, r := range records {
		must(r, b.Append(r))
	}
	return must(b.Build())
}

// past is one of a few times, so that records share them.
func (s *session) past() int64 { return started - hour + s.Int64N(20) }

func (s *session) batch(o record.BuilderOptions, n int) []byte {
	records := make([]record.Record, n)
	for i := range records {
		records[i] = record.Record{
			Timestamp: s.past(), Key: oneOf(s, nil, []byte{}, []byte("key")), Value: oneOf(s, nil, []byte{}, []byte("value"), make([]byte, 300)),
			Headers: oneOf(s, nil, []record.Header{{}, {Value: []byte("v")}}),
		}
	}
	return build(o, records...)
}

// Positions in the header of a batch.
const (
	crcAt             = 17
	attributesAt      = 21
	lastOffsetDeltaAt = 23
	maxTimestampAt    = 35
	producerEpochAt   = 51
	baseSequenceAt    = 53
	countAt           = 57
)

// patched overwrites a field of a batch, and corrects the checksum.
func patched(b []byte, at int, value any) []byte {
	must(binary.Encode(b[at:], binary.BigEndian, value))
	binary.BigEndian.PutUint32(b[crcAt:], crc32.Checksum(b[attributesAt:], crc32.MakeTable(crc32.Castagnoli)))
	return b
}

func produceTo(t topic, n int32, records []byte) *kmsg.ProduceRequest {
	return &kmsg.ProduceRequest{Acks: -1, TimeoutMillis: timeout, Topics: []kmsg.ProduceRequestTopic{
		{Topic: t.name, TopicID: t.id, Partitions: []kmsg.ProduceRequestTopicPartition{{Partition: n, Records: records}}},
	}}
}

func wanted(n int32, offset int64) kmsg.FetchRequestTopicPartition {
	p := kmsg.NewFetchRequestTopicPartition()
	p.Partition, p.FetchOffset, p.PartitionMaxBytes = n, offset, 1<<20
	return p
}

func fetchFrom(t topic, n int32, offset int64) *kmsg.FetchRequest {
	req := kmsg.NewPtrFetchRequest()
	req.Topics = []kmsg.FetchRequestTopic{{Topic: t.name, TopicID: t.id, Partitions: []kmsg.FetchRequestTopicPartition{wanted(n, offset)}}}
	return req
}

func listing(t topic, n int32, timestamp int64) *kmsg.ListOffsetsRequest {
	return &kmsg.ListOffsetsRequest{ReplicaID: -1, TimeoutMillis: timeout, Topics: []kmsg.ListOffsetsRequestTopic{
		{Topic: t.name, Partitions: []kmsg.ListOffsetsRequestTopicPartition{{Partition: n, CurrentLeaderEpoch: -1, Timestamp: timestamp}}},
	}}
}

func epochEnd(t topic, n, current, epoch int32) *kmsg.OffsetForLeaderEpochRequest {
	return &kmsg.OffsetForLeaderEpochRequest{ReplicaID: -1, Topics: []kmsg.OffsetForLeaderEpochRequestTopic{
		{Topic: t.name, Partitions: []kmsg.OffsetForLeaderEpochRequestTopicPartition{{Partition: n, CurrentLeaderEpoch: current, LeaderEpoch: epoch}}},
	}}
}

func recordDeletion(t topic, n int32, offset int64) *kmsg.DeleteRecordsRequest {
	return &kmsg.DeleteRecordsRequest{TimeoutMillis: timeout, Topics: []kmsg.DeleteRecordsRequestTopic{
		{Topic: t.name, Partitions: []kmsg.DeleteRecordsRequestTopicPartition{{Partition: n, Offset: offset}}},
	}}
}

func producersOf(t topic, partitions ...int32) *kmsg.DescribeProducersRequest {
	return &kmsg.DescribeProducersRequest{Topics: []kmsg.DescribeProducersRequestTopic{{Topic: t.name, Partitions: partitions}}}
}

// end is read without a comparison, so that a difference in one case does not spread.
func (s *session) end(t topic, n int32) int64 {
	return peek(s, listing(t, n, -1)).Topics[0].Partitions[0].Offset
}

func oddBatches(s *session) {
	t := s.create("t", 2, "max.message.bytes=5000")
	try := func(label string, t topic, records []byte) {
		start := s.end(t, 0)
		ask(s, label, produceTo(t, 0, records))
		ask(s, label, fetchFrom(t, 0, start))
	}
	at := func(timestamps ...int64) []byte {
		var records []record.Record
		for _, timestamp := range timestamps {
			records = append(records, record.Record{Timestamp: timestamp})
		}
		return build(plain, records...)
	}
	try("a leader epoch", t, s.batch(record.BuilderOptions{LeaderEpoch: 7}, 2))
	try("no timestamp", t, at(-1))
	try("times near 1970", t, at(1, 0))
	try("a time before 1970", t, at(-284_000_000_000, s.past(), -2))
	try("a time in the future", t, at(s.past(), started+1000*hour))
	try("a wrong max timestamp", t, patched(s.batch(plain, 3), maxTimestampAt, oneOf[int64](s, -1, 5, started-1)))
	try("empty records", t, []byte{})
	try("two batches", t, slices.Concat(s.batch(plain, 1), s.batch(plain, 1)))
	try("half a batch", t, s.batch(plain, 1)[:40])
	damaged := s.batch(plain, 1)
	damaged[crcAt]++
	try("a wrong checksum", t, damaged)
	try("a wrong count", t, patched(s.batch(plain, 2), countAt, int32(3)))
	try("a wrong last offset", t, patched(s.batch(plain, 2), lastOffsetDeltaAt, int32(5)))
	try("a control batch", t, patched(s.batch(plain, 1), attributesAt, int16(0x20)))
	try("a large batch", t, build(plain, record.Record{Timestamp: s.past(), Value: make([]byte, 5000)}))
	stamped := record.BuilderOptions{TimestampType: record.LogAppendTime, LogAppendTime: 9}
	try("an append time", t, build(stamped, record.Record{Timestamp: 5}, record.Record{Timestamp: 9}))

	t = s.create("u", 1)
	try("a base offset", t, s.batch(record.BuilderOptions{BaseOffset: 5}, 2))
	t = s.create("stamped", 1, "message.timestamp.type=LogAppendTime")
	try("a topic with append times", t, s.batch(record.BuilderOptions{Codec: oneOf(s, record.None, record.Gzip)}, 2))
	try("an append time for a topic with append times", t, s.batch(stamped, 1))
	t = s.create("replicas", 1, "min.insync.replicas=2")
	try("min.insync.replicas", t, s.batch(plain, 1))
	codec := oneOf(s, "gzip", "snappy", "lz4", "uncompressed")
	t = s.create("recompressed", 1, "compression.type="+codec)
	try("a topic with a codec", t, s.batch(record.BuilderOptions{Codec: oneOf(s, record.None, record.Gzip, record.LZ4)}, 3))
	t = s.create("compacted", 1, "cleanup.policy=compact")
	try("a missing key", t, build(plain, record.Record{Timestamp: 1, Key: []byte{}}, record.Record{Timestamp: 1}))
	try("zstd", t, build(record.BuilderOptions{Codec: record.Zstd}, record.Record{Timestamp: 1, Key: []byte("k")}))
	ask(s, "a compacted topic", recordDeletion(t, 0, 0))

	keyed := func() []byte { return build(plain, record.Record{Timestamp: 1, Key: []byte("k")}) }
	ask(s, "an unknown topic", produceTo(s.missing(), 0, keyed()))
	ask(s, "an unknown partition", produceTo(t, oneOf[int32](s, -1, 1), keyed()))
	ask(s, "no topics", &kmsg.ProduceRequest{Acks: 1})
	for label, acks := range []int16{1, 2, 0} {
		req := produceTo(t, 0, keyed())
		if req.Acks = acks; acks != 0 {
			ask(s, []string{"acks=1", "acks=2"}[label], req)
			continue
		}
		req.Version = s.version(kmsg.Produce)
		s.conn.send(req)
		ask(s, "after acks=0", listing(t, 0, -1))
	}
}

func oddReads(s *session) {
	t := s.create("t", 2)
	for range 3 {
		peek(s, produceTo(t, 0, s.batch(plain, 2)))
	}
	fetch := func(label string, edit func(*kmsg.FetchRequest, *kmsg.FetchRequestTopicPartition)) {
		req := fetchFrom(t, 0, 1)
		edit(req, &req.Topics[0].Partitions[0])
		ask(s, label, req)
	}
	type request = kmsg.FetchRequest
	type partition = kmsg.FetchRequestTopicPartition
	fetch("no topics", func(r *request, _ *partition) { r.Topics = nil })
	fetch("no partitions", func(r *request, _ *partition) { r.Topics[0].Partitions = nil })
	fetch("a partition twice", func(r *request, p *partition) { r.Topics[0].Partitions = []partition{*p, wanted(0, 4)} })
	fetch("a short wait", func(r *request, _ *partition) { r.MinBytes, r.MaxWaitMillis = math.MaxInt32, 1 })
	fetch("negative limits", func(r *request, _ *partition) { r.MinBytes, r.MaxWaitMillis = -1, -1 })
	fetch("a rack", func(r *request, _ *partition) { r.Rack = "r" })
	fetch("a newer leader epoch", func(_ *request, p *partition) { p.CurrentLeaderEpoch = 1 })
	fetch("a last fetched epoch", func(_ *request, p *partition) { p.LastFetchedEpoch = 0 })
	fetch("a last fetched epoch past the end", func(_ *request, p *partition) { p.LastFetchedEpoch, p.FetchOffset = 0, 9 })
	fetch("a newer last fetched epoch", func(_ *request, p *partition) { p.LastFetchedEpoch = 3 })
	fetch("the debugging replica", func(r *request, _ *partition) { r.ReplicaID = -2 })
	for _, gone := range []struct {
		topic
		n int32
	}{{s.missing(), 0}, {t, 2}, {t, -1}} {
		const label = "an unknown partition"
		ask(s, label, fetchFrom(gone.topic, gone.n, 0))
		ask(s, label, listing(gone.topic, gone.n, -1))
		ask(s, label, epochEnd(gone.topic, gone.n, -1, 0))
		ask(s, label, recordDeletion(gone.topic, gone.n, 0))
		ask(s, label, producersOf(gone.topic, gone.n))
	}
	ask(s, "an illegal name", producersOf(topic{name: "a b"}, 0))
	ask(s, "a partition twice", producersOf(t, 0, 0))
	for n := range int32(2) {
		for timestamp := int64(-7); timestamp <= 0; timestamp++ {
			ask(s, "special times", listing(t, n, timestamp))
		}
		for _, epoch := range []int32{-1, 0, 1} {
			ask(s, "epochs", epochEnd(t, n, oneOf[int32](s, -1, 0, 1), epoch))
		}
	}
	twice := listing(t, 0, -1)
	twice.Topics[0].Partitions = slices.Repeat(twice.Topics[0].Partitions, 2)
	ask(s, "a partition twice", twice)
	newer := listing(t, 0, -1)
	newer.Topics[0].Partitions[0].CurrentLeaderEpoch = 1
	ask(s, "a newer leader epoch", newer)
	replica := epochEnd(t, 0, -1, 0)
	replica.ReplicaID = oneOf[int32](s, -2, 0, 5)
	ask(s, "a replica", replica)
}

// randomLog writes, reads and deletes in two partitions.
func randomLog(s *session) {
	t := s.create("t", 2)
	var ends [2]int64
	for range 60 {
		n := s.Int32N(2)
		offset := s.Int64N(ends[n]+4) - 2
		switch s.IntN(8) {
		case 0, 1:
			count := 1 + s.IntN(4)
			codec := oneOf(s, record.None, record.Gzip, record.Snappy, record.LZ4)
			ask(s, "random", produceTo(t, n, s.batch(record.BuilderOptions{Codec: codec}, count)))
			ends[n] += int64(count)
		case 2, 3, 4:
			req := fetchFrom(t, n, offset)
			req.IsolationLevel, req.MaxBytes = int8(s.IntN(2)), oneOf[int32](s, 0, 1, 500, math.MaxInt32)
			req.Topics[0].Partitions[0].PartitionMaxBytes = oneOf[int32](s, 0, 1, 200, math.MaxInt32)
			if req.MaxBytes != 500 { // Kafka counts the part of a batch that it sends, too
				req.Topics[0].Partitions = append(req.Topics[0].Partitions, wanted(1-n, s.Int64N(ends[1-n]+1)))
			}
			ask(s, "random", req)
		case 5, 6:
			req := listing(t, n, oneOf(s, -1, -2, s.past(), s.past(), math.MaxInt64))
			req.IsolationLevel = int8(s.IntN(2))
			ask(s, "random", req)
		case 7:
			ask(s, "random", recordDeletion(t, n, offset))
			ask(s, "random", epochEnd(t, n, -1, 0))
		}
	}
}

func fetchSessions(s *session) {
	s.since(kmsg.Fetch, 7)
	t := s.create("t", 2)
	var id int32
	fetch := func(label string, epoch int32, forget []int32, partitions ...kmsg.FetchRequestTopicPartition) int32 {
		req := fetchFrom(t, 0, 0)
		req.SessionID, req.SessionEpoch, req.Topics[0].Partitions = id, epoch, partitions
		if partitions == nil {
			req.Topics = nil
		}
		if forget != nil {
			req.ForgottenTopics = []kmsg.FetchRequestForgottenTopic{{Topic: t.name, TopicID: t.id, Partitions: forget}}
		}
		return ask(s, label, req).SessionID
	}
	fetch("a session without partitions", 0, nil)
	id = fetch("a new session", 0, nil, wanted(0, 0), wanted(1, 0))
	fetch("nothing new", 1, nil)
	peek(s, produceTo(t, 1, s.batch(plain, 2)))
	fetch("new records", 2, nil)
	fetch("a new offset", 3, nil, wanted(1, 2))
	fetch("a wrong epoch", 9, nil)
	peek(s, produceTo(t, 0, s.batch(plain, 1)))
	fetch("a forgotten partition", 4, []int32{0, 5})
	fetch("an unknown partition", 5, nil, wanted(7, 0))
	fetch("the same error again", 6, nil)
	fetch("the end of the session", -1, nil, wanted(0, 0))
	fetch("an ended session", 7, nil)
	id = fetch("a second session", 0, nil, wanted(0, 1))
	fetch("the last partition is forgotten", 1, []int32{0})
	fetch("an emptied session", 2, nil)
	id = fetch("a third session", 0, nil, wanted(0, 1))
	s.conn = s.dial(s.addr)
	fetch("a session on another connection", 1, nil)
}

func sequences(s *session) {
	t := s.create("t", 3)
	r := ask(s, "idempotent", &kmsg.InitProducerIDRequest{TransactionTimeoutMillis: oneOf[int32](s, -1, 0, math.MaxInt32), ProducerID: -1, ProducerEpoch: -1})
	p := producer{id: r.ProducerID}
	ask(s, "idempotent again", &kmsg.InitProducerIDRequest{ProducerID: p.id, ProducerEpoch: 3})
	ask(s, "an empty log and a late sequence", produceTo(t, 1, s.batch(from(p, math.MaxInt32-1), 2)))
	ask(s, "a sequence that wraps", produceTo(t, 1, s.batch(from(p, 0), 1)))
	ask(s, "a negative sequence", produceTo(t, 1, patched(s.batch(from(p, 0), 1), baseSequenceAt, int32(-1))))
	var next int32
	for range 30 {
		sender, sequence := p, max(0, next+oneOf[int32](s, 0, 0, 0, 0, 2, -2, -4, -12, -next))
		sender.epoch = max(0, p.epoch+oneOf[int16](s, 0, 0, 0, 0, 0, 1, -1))
		if next == 0 {
			sender, sequence = p, 0
		}
		ask(s, "sequences", produceTo(t, 0, s.batch(from(sender, sequence), 2)))
		if sender.epoch == p.epoch && sequence == next || sender.epoch > p.epoch && sequence == 0 {
			p, next = sender, sequence+2
		}
	}
	ask(s, "idempotent", producersOf(t, 0, 1, 2))
	ask(s, "idempotent", fetchFrom(t, 0, 0))
	ask(s, "a negative epoch", produceTo(t, 2, patched(s.batch(from(p, 0), 1), producerEpochAt, int16(-1))))

	p.epoch++
	ask(s, "a topic that is not there yet", produceTo(topic{s.name("late"), s.missing().id}, 0, s.batch(from(p, 0), 1)))
	ask(s, "a batch that overtakes a refused one", produceTo(s.create("late", 1), 0, s.batch(from(p, 1), 1)))
}
