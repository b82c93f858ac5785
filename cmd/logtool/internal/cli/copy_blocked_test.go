package cli

import (
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/internal/cluster/kafka"
	"github.com/seglog/seglog/internal/cluster/mirror"
	"github.com/seglog/seglog/internal/testkit/effort"
	"github.com/seglog/seglog/server/servertest"
)

const usualID = "seglog-copy-default"

// outage answers as Kafka does after orders-1 has lost its leader during a transaction of usualID.
type outage struct {
	from, to side
	// leaderless means that orders-1 has no leader, and blocked that it lacks the transaction's marker.
	leaderless, blocked atomic.Bool
	described           atomic.Int64
}

func newOutage(t *testing.T) *outage {
	o := &outage{from: newSide(t, servertest.WithTopic("orders", 2)), to: newSide(t)}
	o.fill()
	succeeds(t, "copy", o.from.path(), o.to.url)
	o.fill()
	return o
}

func (o *outage) fill() {
	o.from.fill("orders", 0, 5, 100)
	o.from.fill("orders", 1, 5, 100)
}

func (o *outage) set(on bool) {
	o.leaderless.Store(on)
	o.blocked.Store(on)
}

func (o *outage) copied(n int32) int { return len(committedIn(o.to.t, o.to.log("orders", n), 0)) }

func (o *outage) lastOwner() (value string) {
	for _, r := range committedIn(o.to.t, o.to.log(mirror.StateTopic, 0), 0) {
		if string(r.Key) == "default" {
			value = string(r.Value)
		}
	}
	return value
}

func (o *outage) answer(_ int, req kmsg.Request, pass func() kmsg.Response) kmsg.Response {
	if init, ok := req.(*kmsg.InitProducerIDRequest); ok && o.blocked.Load() && *init.TransactionalID == usualID {
		return &kmsg.InitProducerIDResponse{Version: init.Version, ErrorCode: kerr.ConcurrentTransactions.Code}
	}
	resp := pass()
	if meta, ok := resp.(*kmsg.MetadataResponse); ok && o.leaderless.Load() {
		for _, topic := range meta.Topics {
			if *topic.Topic == "orders" {
				topic.Partitions[1].Leader = -1
			}
		}
	}
	if described, ok := resp.(*kmsg.DescribeTransactionsResponse); ok && o.blocked.Load() && described.TransactionStates[0].TransactionalID == usualID {
		described.TransactionStates[0].State = "PrepareAbort"
		described.TransactionStates[0].Topics = []kmsg.DescribeTransactionsResponseTransactionStateTopic{{Topic: "orders", Partitions: []int32{1}}}
		o.described.Add(1)
	}
	return resp
}

func TestAPartitionThatLosesItsLeaderInATransactionHoldsUpNoOther(t *testing.T) {
	effort.Slow(t)
	t.Parallel()
	o := newOutage(t)
	var lost atomic.Bool
	target := newService(t, o.to, 1, func(broker int, req kmsg.Request, pass func() kmsg.Response) kmsg.Response {
		resp := o.answer(broker, req, pass)
		if stored, ok := resp.(*kmsg.ProduceResponse); ok && stored.Topics[0].Topic == "orders" {
			for i, p := range stored.Topics[0].Partitions {
				if p.Partition == 1 && !lost.Swap(true) {
					stored.Topics[0].Partitions[i].ErrorCode = kerr.NotLeaderForPartition.Code
					o.set(true)
				}
			}
		}
		return resp
	})
	running := startCopy(t, o.from.path(), target, "--follow")
	eventually(t, "the other partition is copied", func() bool { return o.copied(0) == 10 })
	require.Equal(t, 5, o.copied(1))
	require.Regexp(t, `"version":2,.*"ids":2`, o.lastOwner())

	// The leader is back, but does not have the marker yet.
	end, described := o.to.log("orders", 1).Offsets().End, o.described.Load()
	o.leaderless.Store(false)
	eventually(t, "the copy has tried the partition twice", func() bool { return o.described.Load() >= described+2 })
	require.Equal(t, end, o.to.log("orders", 1).Offsets().End)

	o.blocked.Store(false)
	eventually(t, "the partition is copied", func() bool { return o.copied(1) == 10 })
	running.stop()
	require.NotContains(t, running.text(), "refuses")
	succeeds(t, "copy", o.from.path(), target)
	o.from.requireCopied(o.to.log)
	require.Regexp(t, `"version":1,.*"ids":1`, o.lastOwner())
}

// The later run cannot fence the earlier one, which goes on with the same producer once the leader is back.
// --force turns off the other check that would stop it, the one for its own records without a position.
func TestARunWithABlockedIDCommitsNothingAfterAnotherHasTakenOver(t *testing.T) {
	effort.Slow(t)
	t.Parallel()
	o := newOutage(t)
	paused, resume := make(chan struct{}), make(chan struct{})
	pause, release := sync.OnceFunc(func() { close(paused) }), sync.OnceFunc(func() { close(resume) })
	defer release()
	earlier := startCopy(t, o.from.path(), newService(t, o.to, 1, func(_ int, req kmsg.Request, pass func() kmsg.Response) kmsg.Response {
		if add, ok := req.(*kmsg.AddPartitionsToTxnRequest); ok && len(add.Topics) > 1 {
			pause()
			<-resume
		}
		return pass()
	}), "--force", "orders")
	<-paused
	o.set(true)
	later := startCopy(t, o.from.path(), newService(t, o.to, 1, o.answer), "--follow")
	eventually(t, "the later run has copied the other partition", func() bool { return o.copied(0) == 10 })

	release()
	require.Equal(t, app.StatusFailed, earlier.awaitExit(), earlier.text())
	require.Contains(t, earlier.text(), mirror.ErrFenced.Error())
	o.set(false)
	eventually(t, "the later run has copied everything", func() bool { return o.copied(1) == 10 })
	later.stop()
	o.from.requireCopied(o.to.log)
}

// A run that was killed on a spare id has left a transaction open.
func TestTheNextRunAbortsTheTransactionOfASpareID(t *testing.T) {
	t.Parallel()
	o := newOutage(t)
	o.set(true)
	var sent atomic.Bool
	killed := startCopy(t, o.from.path(), newService(t, o.to, 1, func(broker int, req kmsg.Request, pass func() kmsg.Response) kmsg.Response {
		if produce, ok := req.(*kmsg.ProduceRequest); ok && produce.Topics[0].Topic == "orders" {
			sent.Store(true)
		}
		if end, ok := req.(*kmsg.EndTxnRequest); ok && sent.Load() {
			return &kmsg.EndTxnResponse{Version: end.Version, ErrorCode: kerr.TransactionalIDAuthorizationFailed.Code}
		}
		return o.answer(broker, req, pass)
	}))
	require.Equal(t, app.StatusFailed, killed.awaitExit(), killed.text())
	open := func() []seglog.Transaction {
		all, err := o.to.log("orders", 0).Transactions()
		require.NoError(t, err)
		return all
	}
	require.Len(t, open(), 1)

	o.set(false)
	succeeds(t, "copy", o.from.path(), o.to.url)
	require.Empty(t, open())
	o.from.requireCopied(o.to.log)
}

func TestACopyWaitsForTheLeaderIfItCannotUseASpareID(t *testing.T) {
	effort.Slow(t)
	t.Parallel()
	o := newOutage(t)
	o.set(true)
	var attempts, spares atomic.Int64
	running := startCopy(t, o.from.path(), newService(t, o.to, 1, func(broker int, req kmsg.Request, pass func() kmsg.Response) kmsg.Response {
		if init, ok := req.(*kmsg.InitProducerIDRequest); ok && *init.TransactionalID != usualID {
			spares.Add(1)
			attempts.Store(0)
			return &kmsg.InitProducerIDResponse{Version: init.Version, ErrorCode: kerr.TransactionalIDAuthorizationFailed.Code}
		} else if ok {
			attempts.Add(1)
		}
		return o.answer(broker, req, pass)
	}))
	// Ten attempts take longer than the second after which a copy turns to a spare id.
	eventually(t, "the copy keeps trying its usual id", func() bool { return attempts.Load() > 10 })
	require.Equal(t, 5, o.copied(0))
	o.set(false)
	require.Zero(t, running.awaitExit(), running.text())
	require.EqualValues(t, 1, spares.Load())
	require.Contains(t, running.text(), `may not use a spare id: the transactional id "seglog-copy-default/1"`)
	o.from.requireCopied(o.to.log)
}

// Release 0.3.0 wrote such a record.
func TestACopyUsesASpareIDAfterAnOwnerRecordThatCountsNoIDs(t *testing.T) {
	effort.Slow(t)
	t.Parallel()
	o := newOutage(t)
	_, err := o.to.log(mirror.StateTopic, 0).Append([]seglog.Record{{Key: []byte("default"), Value: []byte(`{"version":1,"run":"old"}`)}}, nil)
	require.NoError(t, err)
	o.set(true)
	running := startCopy(t, o.from.path(), newService(t, o.to, 1, o.answer), "--follow")
	eventually(t, "the partition with a leader is copied", func() bool { return o.copied(0) == 10 })
	require.Regexp(t, `"version":2,.*"ids":2`, o.lastOwner())
	o.set(false)
	eventually(t, "everything is copied", func() bool { return o.copied(1) == 10 })
	running.stop()
	o.from.requireCopied(o.to.log)
}

func TestCopyRecognizesTheRecordsOfItsSpareIDAfterItHasLostTheirPosition(t *testing.T) {
	t.Parallel()
	o := newOutage(t)
	state := o.to.log(mirror.StateTopic, 0)
	end := state.Offsets().End
	o.set(true)
	running := startCopy(t, o.from.path(), newService(t, o.to, 1, o.answer), "--follow")
	eventually(t, "the other partition is copied", func() bool { return o.copied(0) == 10 })
	running.stop()
	require.NoError(t, state.ForceTruncateTo(end))
	stops(t, "has lost their position", o.from.path(), o.to.url)
	require.Equal(t, 10, o.copied(0))
}

// The short interval makes the copy give up after 1.5 seconds.
func TestACopyThatGivesUpAPartitionDoesNotReportThatItContinues(t *testing.T) {
	t.Parallel()
	o := newOutage(t)
	o.leaderless.Store(true)
	cluster := func(url string) mirror.Cluster {
		parsed, err := kafka.ParseURL(url)
		require.NoError(t, err)
		return mirror.Cluster{URL: parsed, Options: kafka.Options{Timeout: time.Minute}}
	}
	var troubles []error
	opts := mirror.Options{Interval: 10 * time.Millisecond, Trouble: func(err error) { troubles = append(troubles, err) }}
	source, target := cluster(o.from.url).Source(nil), mirror.ToCluster(cluster(newService(t, o.to, 1, o.answer)), "", false)
	require.EqualError(t, mirror.New(source, target, opts).Run(t.Context()),
		"orders-1: in the target: the partition has no leader (LEADER_NOT_AVAILABLE); gave up after 1.5s, and the next run copies the rest")
	require.Len(t, troubles, 1)
	require.ErrorContains(t, troubles[0], "orders-1")
	require.Equal(t, 10, o.copied(0))
}
