package server_test

import (
	"math"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/server"
)

// transactor is a producer with the transactional id "x". It writes to t-0 and the group "g".
type transactor struct {
	*client
	id    int64
	epoch int16
}

func (c *client) initTransactions(version int16, id int64, epoch int16, timeout int32) *kmsg.InitProducerIDResponse {
	return ask(c, &kmsg.InitProducerIDRequest{
		Version: version, TransactionalID: kmsg.StringPtr("x"), TransactionTimeoutMillis: timeout, ProducerID: id, ProducerEpoch: epoch,
	})
}

func (c *client) transactor() transactor {
	r := c.initTransactions(0, -1, -1, 900_000)
	is(c.t, 0, r.ErrorCode)
	return transactor{c, r.ProducerID, r.ProducerEpoch}
}

func (p transactor) add(version int16, partitions ...int32) (codes []int16) {
	for _, r := range ask(p.client, &kmsg.AddPartitionsToTxnRequest{
		Version: version, TransactionalID: "x", ProducerID: p.id, ProducerEpoch: p.epoch,
		Topics: []kmsg.AddPartitionsToTxnRequestTopic{{Topic: "t", Partitions: partitions}},
	}).Topics[0].Partitions {
		codes = append(codes, r.ErrorCode)
	}
	return codes
}

func (p transactor) addGroup(version int16) int16 {
	return ask(p.client, &kmsg.AddOffsetsToTxnRequest{Version: version, TransactionalID: "x", ProducerID: p.id, ProducerEpoch: p.epoch, Group: "g"}).ErrorCode
}

func (p transactor) batch(sequence int32) []byte {
	who := record.BuilderOptions{Producer: &record.Producer{ID: p.id, Epoch: p.epoch, BaseSequence: sequence}, Transactional: true}
	return batchOf(who, record.Record{Value: []byte("v"), Timestamp: time.Now().UnixMilli()})
}

func (p transactor) append(version int16, sequence int32) int16 {
	req := produceRequest("t", 0, p.batch(sequence))
	req.Version, req.TransactionID = version, kmsg.StringPtr("x")
	return ask(p.client, req).Topics[0].Partitions[0].ErrorCode
}

func (p transactor) sendOffset(version int16, offset int64) int16 {
	return ask(p.client, &kmsg.TxnOffsetCommitRequest{
		Version: version, TransactionalID: "x", ProducerID: p.id, ProducerEpoch: p.epoch, Group: "g", Generation: -1,
		Topics: []kmsg.TxnOffsetCommitRequestTopic{{Topic: "t", TopicID: p.topic("t").TopicID, Partitions: []kmsg.TxnOffsetCommitRequestTopicPartition{{Offset: offset}}}},
	}).Topics[0].Partitions[0].ErrorCode
}

func (p transactor) end(version int16, commit bool) *kmsg.EndTxnResponse {
	return ask(p.client, &kmsg.EndTxnRequest{Version: version, TransactionalID: "x", ProducerID: p.id, ProducerEpoch: p.epoch, Commit: commit})
}

func TestTransactionVersionIsAnnouncedWithItsRequests(t *testing.T) {
	_, c := start(t)
	for version, supported := range map[int16]int{3: 1, 4: 4} {
		r := ask(c, &kmsg.ApiVersionsRequest{Version: version})
		require.Len(t, r.SupportedFeatures, supported)
		require.Contains(t, r.FinalizedFeatures, kmsg.ApiVersionsResponseFinalizedFeature{Name: "transaction.version", MinVersionLevel: 2, MaxVersionLevel: 2})
		for _, k := range r.ApiKeys {
			require.GreaterOrEqual(t, k.MaxVersion, map[kmsg.Key]int16{kmsg.Produce: 12, kmsg.EndTxn: 5, kmsg.TxnOffsetCommit: 5}[kmsg.Key(k.ApiKey)])
		}
	}
}

func TestFirstTransactionProtocol(t *testing.T) {
	b, c := start(t)
	is(t, 50, c.initTransactions(4, -1, -1, 900_001).ErrorCode)
	is(t, 42, c.initTransactions(4, 5, -1, 1000).ErrorCode)
	p := c.transactor()
	is(t, []int16{55, 3}, p.add(0, 0, 9))
	is(t, []int16{48, 120, 48, 120, 48}, []int16{p.append(10, 0), p.append(11, 0), p.sendOffset(3, 1), p.sendOffset(4, 1), p.end(4, false).ErrorCode})
	is(t, []int16{0, 0, 0, 0}, []int16{p.add(0, 0)[0], p.append(7, 0), p.addGroup(0), p.sendOffset(0, 1)})
	is(t, 53, c.produce("t", 0, p.batch(1)).ErrorCode)

	b.Restart()
	p.client = dial(t, b.Addr())
	is(t, -1, p.committed().Offset)
	is(t, 0, p.fetch(fetchRequest(0)).LastStableOffset)
	is(t, []int16{0, 0, 48}, []int16{p.end(0, true).ErrorCode, p.end(0, true).ErrorCode, p.end(0, false).ErrorCode})
	is(t, 48, p.append(7, 1)) // a late batch would hang
	is(t, 1, p.committed().Offset)
	is(t, 2, p.fetch(fetchRequest(0)).LastStableOffset)
}

func TestSecondTransactionProtocol(t *testing.T) {
	_, c := start(t)
	c.produce("t", 0, batch("first"))
	p := c.transactor()
	is(t, 48, p.end(5, true).ErrorCode)
	p.epoch = p.end(5, false).ProducerEpoch
	is(t, 1, p.epoch)
	is(t, []int16{45, 0, 0, 0}, []int16{p.append(12, 1), p.append(12, 0), p.sendOffset(5, 1), p.sendOffset(6, 2)})
	for range 2 {
		r := p.end(5, true)
		is(t, []any{int16(0), p.id, int16(2)}, []any{r.ErrorCode, r.ProducerID, r.ProducerEpoch})
	}
	is(t, []int16{48, 47}, []int16{p.end(5, false).ErrorCode, p.append(12, 1)})
	is(t, 2, c.committed().Offset)
}

func TestFencedProducerGetsTheCodeOfItsVersion(t *testing.T) {
	_, c := start(t)
	p := c.transactor()
	is(t, 0, p.append(12, 0))
	c.transactor()
	is(t, []int16{47, 47, 47, 47, 47, 47}, []int16{
		p.append(12, 1), p.sendOffset(5, 1), p.add(1, 0)[0], p.addGroup(1), p.end(1, true).ErrorCode, c.initTransactions(3, p.id, p.epoch, 1000).ErrorCode,
	})
	is(t, []int16{90, 90, 90, 90}, []int16{p.add(2, 0)[0], p.addGroup(2), p.end(5, false).ErrorCode, c.initTransactions(4, p.id, p.epoch, 1000).ErrorCode})
	p.id++
	is(t, 49, p.end(5, true).ErrorCode)
}

func TestListTransactionsFilters(t *testing.T) {
	_, c := start(t)
	p := c.transactor()
	p.add(3, 0, 1)
	list := func(duration int64, pattern string, producers []int64, states ...string) *kmsg.ListTransactionsResponse {
		return ask(c, &kmsg.ListTransactionsRequest{
			Version: 2, DurationFilterMillis: duration, TransactionalIDPattern: &pattern, ProducerIDFilters: producers, StateFilters: states,
		})
	}
	r := list(-1, "x|y", []int64{p.id}, "Ongoing", "Odd")
	is(t, []kmsg.ListTransactionsResponseTransactionState{{TransactionalID: "x", ProducerID: p.id, TransactionState: "Ongoing"}}, r.TransactionStates)
	is(t, []string{"Odd"}, r.UnknownStateFilters)
	for _, r := range []*kmsg.ListTransactionsResponse{list(math.MaxInt32, "", nil), list(-1, "y?", nil), list(-1, "", []int64{1}), list(-1, "", nil, "Empty")} {
		require.Empty(t, r.TransactionStates)
	}
	is(t, 128, list(-1, "(", nil).ErrorCode)
	described := ask(c, &kmsg.DescribeTransactionsRequest{TransactionalIDs: []string{"x", "y"}}).TransactionStates
	is(t, []int32{0, 1}, described[0].Topics[0].Partitions)
	is(t, 105, described[1].ErrorCode)
}

func TestSettingsOfTransactions(t *testing.T) {
	c, err := server.ConfigFromProperties(map[string]string{"transaction.max.timeout.ms": "2000", "transactional.id.expiration.ms": "3000"})
	require.NoError(t, err)
	is(t, []time.Duration{2 * time.Second, 2 * time.Second, 3 * time.Second},
		[]time.Duration{c.Server.Transactions.MaxTimeout, c.Dir.Log.TransactionMaxTimeout, c.Server.Transactions.IDExpiration})
}
