package cli

import (
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/cluster/mirror"
	"github.com/seglog/seglog/internal/testkit"
)

// loseMarker removes the marker of the copy's last transaction from partition 0 of a topic.
func (s side) loseMarker(topic string) {
	log := s.log(topic, 0)
	assert.NoError(s.t, testkit.TruncateUnnoticed(s.Dir(), log, log.Offsets().End-1))
}

func TestCopyWritesACommitMarkerThatTheTargetHasLost(t *testing.T) {
	from, to := twoSides(t)
	from.add(0, 3)
	succeeds(t, "copy", from.path(), to.url)
	to.loseMarker("orders")
	require.Empty(t, to.values())
	succeeds(t, "copy", from.path(), to.url)
	require.Equal(t, "0 1 2", to.values())

	// The next marker is lost while the copy runs.
	running := startCopy(t, from.path(), to.url, "--follow")
	from.add(3, 6)
	eventually(t, "the records are copied", func() bool { return to.values() == "0 1 2 3 4 5" })
	to.loseMarker("orders")
	from.add(6, 7)
	eventually(t, "all records are committed", func() bool { return to.values() == "0 1 2 3 4 5 6" })
	running.stop()
}

func TestCopyWritesAnAbortMarkerThatTheTargetHasLost(t *testing.T) {
	from, to := twoSides(t)
	from.add(0, 3)
	succeeds(t, "copy", from.path(), to.url)
	from.add(3, 6)
	stops(t, "the target refuses a record", from.path(), newService(t, to, 1, func(_ int, _ kmsg.Request, pass func() kmsg.Response) kmsg.Response {
		resp := pass()
		if stored, ok := resp.(*kmsg.ProduceResponse); ok && stored.Topics[0].Topic == "orders" {
			stored.Topics[0].Partitions[0].ErrorCode = kerr.InvalidRecord.Code
		}
		return resp
	}))
	to.loseMarker("orders")
	succeeds(t, "copy", from.path(), to.url)
	require.Equal(t, "0 1 2 3 4 5", to.values())
}

func TestCopyReportsCommittedRecordsThatTheTargetHasAborted(t *testing.T) {
	from, to := twoSides(t)
	from.add(0, 3)
	succeeds(t, "copy", from.path(), to.url)
	to.loseMarker("orders")
	open, err := to.log("orders", 0).Transactions()
	require.NoError(t, err)
	succeeds(t, "transactions", to.url+"/orders/0", "--abort", fmt.Sprint(open[0].ProducerID), "--yes")
	from.add(3, 6)
	stops(t, "the target has aborted the copied records below offset 3", from.path(), to.url)
	succeeds(t, "copy", from.path(), to.url, "--force", "orders")
	require.Equal(t, "0 1 2 3 4 5", to.values())
}

// losingMarker returns a URL at which a topic loses the marker of the first transaction that has records of orders.
// The function `change`, if not nil, may change each response.
func (s side) losingMarker(topic string, change func(kmsg.Response)) string {
	var sent, lost atomic.Bool
	return newService(s.t, s, 1, func(_ int, req kmsg.Request, pass func() kmsg.Response) kmsg.Response {
		resp := pass()
		if produce, ok := req.(*kmsg.ProduceRequest); ok && produce.Topics[0].Topic == "orders" {
			sent.Store(true)
		}
		if _, ok := req.(*kmsg.EndTxnRequest); ok && sent.Load() && !lost.Swap(true) {
			s.loseMarker(topic)
		}
		if change != nil {
			change(resp)
		}
		return resp
	})
}

func (s side) openIn(topic string) []seglog.Transaction {
	open, err := s.log(topic, 0).Transactions()
	require.NoError(s.t, err)
	return open
}

// abortNewest aborts the newest open transaction in partition 0 of a topic, as an operator would.
func (s side) abortNewest(topic string) {
	newest := slices.MaxFunc(s.openIn(topic), func(a, b seglog.Transaction) int { return int(a.FirstOffset - b.FirstOffset) })
	succeeds(s.t, "transactions", s.url+"/"+topic+"/0", "--abort", fmt.Sprint(newest.ProducerID), "--yes")
}

// beginOther makes another producer begin a transaction in orders-0, with the value "other".
func (s side) beginOther() (commit func()) {
	client, err := kgo.NewClient(kgo.SeedBrokers(s.Addr()), kgo.TransactionalID("other"))
	require.NoError(s.t, err)
	s.t.Cleanup(client.Close)
	require.NoError(s.t, client.BeginTransaction())
	require.NoError(s.t, client.ProduceSync(s.t.Context(), &kgo.Record{Topic: "orders", Value: []byte("other")}).FirstErr())
	return func() { require.NoError(s.t, client.EndTransaction(s.t.Context(), kgo.TryCommit)) }
}

func TestACopyEndsOnlyWhenTheTargetShowsItsCommit(t *testing.T) {
	for _, topic := range []string{"orders", mirror.StateTopic} {
		t.Run(topic, func(t *testing.T) {
			t.Parallel()
			from, to := twoSides(t)
			from.add(0, 3)
			require.Contains(t, succeeds(t, "copy", from.path(), to.losingMarker(topic, nil)), "copied 3 records")
			require.Equal(t, "0 1 2", to.values())
			require.Empty(t, to.openIn(topic))
			require.Contains(t, succeeds(t, "copy", from.path(), to.url), "copied 0 records")
		})
	}
}

func TestAFollowingCopyWritesALostMarkerWithoutNewRecords(t *testing.T) {
	t.Parallel()
	from, to := twoSides(t)
	from.add(0, 3)
	var ended atomic.Int64
	startCopy(t, from.path(), to.losingMarker("orders", func(resp kmsg.Response) {
		if _, ok := resp.(*kmsg.EndTxnResponse); ok {
			ended.Add(1)
		}
	}), "--follow")
	// The first two transactions store the owner of the copy and the first position.
	eventually(t, "the records are readable", func() bool { return ended.Load() >= 3 && to.values() == "0 1 2" })
}

func TestAnOlderTransactionOfAnotherProducerHidesNoLostMarker(t *testing.T) {
	t.Parallel()
	from, to := twoSides(t)
	to.CreateTopic("orders", 1)
	commit := to.beginOther()
	from.add(0, 3)
	got := run(t, "copy", from.path(), to.losingMarker("orders", nil), "--merge")
	require.Zero(t, got.status, got.stderr)
	require.Contains(t, got.stderr, "orders-0: read_committed consumers of the target wait at offset 0 until another producer")
	require.Len(t, to.openIn("orders"), 1)
	commit()
	require.Equal(t, "other 0 1 2", to.values())
}

func TestAnOlderTransactionOfAnotherProducerHidesNoAbortedRecords(t *testing.T) {
	t.Parallel()
	from, to := twoSides(t)
	to.CreateTopic("orders", 1)
	to.beginOther()
	from.add(0, 3)
	succeeds(t, "copy", from.path(), to.url, "--merge")
	to.loseMarker("orders")
	to.abortNewest("orders")
	from.add(3, 6)
	stops(t, "the target has aborted the copied records below offset 4", from.path(), to.url, "--merge")
}

func TestACopyWaitsIfTheTargetDoesNotTellWhoseTransactionIsOpen(t *testing.T) {
	t.Parallel()
	from, to := twoSides(t)
	from.add(0, 3)
	succeeds(t, "copy", from.path(), to.url)
	commit := to.beginOther()
	from.add(3, 6)
	running := startCopy(t, from.path(), newService(t, to, 1, func(_ int, _ kmsg.Request, pass func() kmsg.Response) kmsg.Response {
		resp := pass()
		if described, ok := resp.(*kmsg.DescribeProducersResponse); ok {
			described.Topics[0].Partitions[0].ErrorCode, described.Topics[0].Partitions[0].ActiveProducers = kerr.UnsupportedVersion.Code, nil
		}
		return resp
	}))
	eventually(t, "the copy says why it waits", func() bool { return strings.Contains(running.text(), "the target does not tell whose it is") })
	require.EqualValues(t, 5, to.log("orders", 0).Offsets().End)
	commit()
	require.Zero(t, running.awaitExit(), running.text())
	require.Equal(t, "0 1 2 other 3 4 5", to.values())
}

func TestTheNextRunWritesAMarkerThatTheStateTopicHasLost(t *testing.T) {
	t.Parallel()
	from, to := twoSides(t)
	from.add(0, 3)
	succeeds(t, "copy", from.path(), to.url)
	to.loseMarker(mirror.StateTopic)
	from.add(3, 6)
	succeeds(t, "copy", from.path(), to.url)
	require.Equal(t, "0 1 2 3 4 5", to.values())
}

func TestAMergingCopyDoesNotRepeatRecordsWhosePositionWasAborted(t *testing.T) {
	t.Parallel()
	from, to := twoSides(t)
	to.CreateTopic("orders", 1)
	to.beginOther()()
	from.add(0, 3)
	succeeds(t, "copy", from.path(), to.url, "--merge")
	to.loseMarker(mirror.StateTopic)
	to.abortNewest(mirror.StateTopic)
	stops(t, "has lost their position", from.path(), to.url, "--merge")
	require.Equal(t, "other 0 1 2", to.values())
}

func TestCopyWritesTheLostMarkerOfASpareID(t *testing.T) {
	t.Parallel()
	o := newOutage(t)
	o.set(true)
	running := startCopy(t, o.from.path(), newService(t, o.to, 1, o.answer), "--follow")
	eventually(t, "the other partition is copied", func() bool { return o.copied(0) == 10 })
	running.stop()
	o.to.loseMarker("orders")
	succeeds(t, "copy", o.from.path(), o.to.url)
	require.Empty(t, o.to.openIn("orders"))
	o.from.requireCopied(o.to.log)
}
