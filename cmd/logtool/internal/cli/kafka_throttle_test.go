package cli

import (
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/internal/testkit/effort"
	"github.com/seglog/seglog/server/servertest"
)

// The pause is longer than shortTimeout, and than the deadline of twice that time which franz-go gives a Produce
// request.
const shortTimeout, longPauseMillis = "--timeout=2s", 4500

func TestAPauseBetweenBatchesInFlightIsNoTimeout(t *testing.T) {
	t.Parallel()
	from, to := newSide(t, servertest.WithTopic("orders", 1, "max.message.bytes=5000")), newSide(t)
	from.fill("orders", 0, 10, 3000)
	var writes atomic.Int64
	got := run(t, "copy", from.path(), shortTimeout, newService(t, to, 1, func(_ int, _ kmsg.Request, pass func() kmsg.Response) kmsg.Response {
		resp := pass()
		if stored, ok := resp.(*kmsg.ProduceResponse); ok && stored.Topics[0].Topic == "orders" && writes.Add(1) == 1 {
			stored.ThrottleMillis = longPauseMillis
		}
		return resp
	}))
	require.Zero(t, got.status, got.stderr)
	require.Equal(t, "logtool: the copy is throttled by a quota of the target, and continues at the rate that it allows\n", got.stderr)
	require.EqualValues(t, 10, writes.Load(), "no batch is sent again")
	from.requireCopied(to.log)
}

func TestAPauseForNewPartitionsIsNoTimeout(t *testing.T) {
	t.Parallel()
	var refused atomic.Bool
	to := newSide(t)
	succeeds(t, "topics", "create", shortTimeout, newService(t, to, 1, func(_ int, req kmsg.Request, pass func() kmsg.Response) kmsg.Response {
		if create, ok := req.(*kmsg.CreateTopicsRequest); ok && !refused.Swap(true) {
			refusal := kmsg.CreateTopicsResponseTopic{Topic: "orders", ErrorCode: kerr.ThrottlingQuotaExceeded.Code}
			return &kmsg.CreateTopicsResponse{Version: create.Version, ThrottleMillis: longPauseMillis, Topics: []kmsg.CreateTopicsResponseTopic{refusal}}
		}
		return pass()
	})+"/orders")
	require.NotNil(t, to.log("orders", 0))
}

// throttlingFetches returns a URL at which the first fetches get a pause in place of records.
func throttlingFetches(t *testing.T, fetches int64, millis int32) string {
	s := newSide(t, servertest.WithTopic("orders", 1))
	s.add(0, 3)
	var seen atomic.Int64
	return newService(t, s, 1, func(_ int, req kmsg.Request, pass func() kmsg.Response) kmsg.Response {
		if fetch, ok := req.(*kmsg.FetchRequest); ok && seen.Add(1) <= fetches {
			return &kmsg.FetchResponse{Version: fetch.Version, ThrottleMillis: millis}
		}
		return pass()
	}) + "/orders"
}

func TestAPauseForAFetchIsNoTimeout(t *testing.T) {
	t.Parallel()
	require.Equal(t, 3, strings.Count(succeeds(t, "cat", throttlingFetches(t, 1, longPauseMillis), shortTimeout), "\n"))
}

func TestABatchThatAQuotaNeverAdmitsIsAnError(t *testing.T) {
	effort.Slow(t)
	t.Parallel()
	for _, pauseMillis := range []int32{1, 500} { // with short pauses, the timeout comes before the last attempt
		got := run(t, "cat", throttlingFetches(t, 35, pauseMillis), shortTimeout) // the client must stop after 30
		require.Equal(t, app.StatusFailed, got.status)
		require.Contains(t, got.stderr, "consumer_byte_rate")
	}
}

func TestAnInterruptDuringAPauseLeavesNoTransactionOpen(t *testing.T) {
	t.Parallel()
	from, to := twoSides(t)
	from.add(0, 3)
	running := startCopy(t, from.path(), newService(t, to, 1, func(_ int, _ kmsg.Request, pass func() kmsg.Response) kmsg.Response {
		resp := pass()
		if stored, ok := resp.(*kmsg.ProduceResponse); ok && stored.Topics[0].Topic == "orders" {
			stored.ThrottleMillis = longPauseMillis
		}
		return resp
	}))
	eventually(t, "the copy is throttled", func() bool { return strings.Contains(running.text(), "throttled") })
	running.stop()
	require.Empty(t, to.openIn("orders"))
}
