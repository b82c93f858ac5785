package cli

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/server/servertest"
)

// forgetful is a broker with the partition orders-0 that leaves the outcome of some batches open. It then remembers as
// little as Kafka does after a restart: only the producer's last batch, and not even that one if it is a day old.
type forgetful struct {
	side
	lostFrom, lostTo int  // the produce requests, counted from 1, that are stored but answered with a timeout
	unreadable       bool // the user may not read
	// before may answer a request in place of the broker.
	before func(req kmsg.Request, pass func() kmsg.Response) kmsg.Response

	mu       sync.Mutex
	produces int
	next     int32 // the sequence number after those that are stored
	last     int32 // the first one of the last batch
}

const twoDays = 48 * time.Hour

func newForgetful(t *testing.T, lostFrom, lostTo int) *forgetful {
	return &forgetful{side: newSide(t, servertest.WithTopic("orders", 1)), lostFrom: lostFrom, lostTo: lostTo}
}

func failProduce(req *kmsg.ProduceRequest, code *kerr.Error) kmsg.Response {
	resp := req.ResponseKind().(*kmsg.ProduceResponse)
	resp.Topics = []kmsg.ProduceResponseTopic{{Topic: "orders", Partitions: []kmsg.ProduceResponseTopicPartition{{ErrorCode: code.Code}}}}
	return resp
}

func (f *forgetful) answer(_ int, req kmsg.Request, pass func() kmsg.Response) kmsg.Response {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.before != nil {
		if resp := f.before(req, pass); resp != nil {
			return resp
		}
	}
	switch req := req.(type) {
	case *kmsg.InitProducerIDRequest:
		time.Sleep(100 * time.Millisecond) // lets the other batches queue up behind the first
	case *kmsg.FetchRequest:
		if f.unreadable {
			resp := pass().(*kmsg.FetchResponse)
			resp.Topics[0].Partitions[0] = kmsg.FetchResponseTopicPartition{ErrorCode: kerr.TopicAuthorizationFailed.Code}
			return resp
		}
	case *kmsg.ProduceRequest:
		f.produces++
		b, err := record.Parse(req.Topics[0].Partitions[0].Records)
		assert.NoError(f.t, err)
		switch {
		case b.BaseSequence() == f.next:
			f.last, f.next = f.next, f.next+b.Count()
		case b.BaseSequence() < f.next && time.Since(time.UnixMilli(b.MaxTimestamp())) > 24*time.Hour:
			f.t.Errorf("Kafka would store the batch with the sequence number %d again", b.BaseSequence())
		case b.BaseSequence() != f.last:
			return failProduce(req, kerr.OutOfOrderSequenceNumber)
		}
		if f.lostFrom <= f.produces && f.produces <= f.lostTo {
			pass()
			return failProduce(req, kerr.RequestTimedOut)
		}
	}
	return pass()
}

// append sends the numbers below 100 in batches of ten, with timestamps of the given age.
func (f *forgetful) append(age time.Duration) result {
	var input strings.Builder
	for n := range 100 {
		fmt.Fprintf(&input, "{\"time\":%q,\"value\":\"%d\"}\n", time.Now().Add(-age).UTC().Format(time.RFC3339), n)
	}
	return runWithInput(f.t, input.String(), "append", newService(f.t, f.side, 1, f.answer)+"/orders", "--input", "json", "--batch", "10")
}

// requireOwn requires that the records without a key are the numbers below n.
func (f *forgetful) requireOwn(n int) {
	var got, want []string
	for _, r := range f.records() {
		if r.Key == nil {
			got = append(got, string(r.Value))
		}
	}
	for i := range n {
		want = append(want, fmt.Sprint(i))
	}
	require.Equal(f.t, want, got)
}

func TestAppendCompletesAfterLostAnswersOfABrokerThatForgets(t *testing.T) {
	t.Parallel()
	for _, lost := range [][2]int{{1, 1}, {2, 6}, {3, 4}, {2, 9}} {
		for _, c := range []struct {
			age        time.Duration
			unreadable bool
		}{{twoDays, false}, {0, false}, {0, true}} {
			t.Run(fmt.Sprint(lost, c), func(t *testing.T) {
				f := newForgetful(t, lost[0], lost[1])
				f.unreadable = c.unreadable
				f.add(0, 3)
				got := f.append(c.age)
				require.Zero(t, got.status, got.stderr)
				require.Equal(t, "appended 100 records at offsets [3, 103)\n", got.stdout)
				f.requireOwn(100)
			})
		}
	}
}

func TestAppendFindsItsBatchesAmongThoseOfOtherWriters(t *testing.T) {
	f := newForgetful(t, 2, 6)
	f.before = func(req kmsg.Request, _ func() kmsg.Response) kmsg.Response {
		if _, ok := req.(*kmsg.ProduceRequest); ok {
			other := &seglog.AppendOptions{Producer: &seglog.Producer{ID: int64(1e9 + f.produces), Sequence: f.next}}
			_, err := f.log("orders", 0).Append([]seglog.Record{{Key: []byte("other"), Value: make([]byte, 50_000)}}, other)
			assert.NoError(t, err)
		}
		return nil
	}
	f.add(0, 1)
	got := f.append(twoDays)
	require.Zero(t, got.status, got.stderr)
	f.requireOwn(100)
}

// Consumers do not see the batches that the leader has, until the replicas have them too.
func TestAppendWaitsForTheReplicasBeforeItSearchesTheLog(t *testing.T) {
	f, hidden := newForgetful(t, 2, 6), 0
	f.before = func(req kmsg.Request, pass func() kmsg.Response) kmsg.Response {
		if list, ok := req.(*kmsg.ListOffsetsRequest); !ok || f.produces == 0 || hidden == 2 || list.Topics[0].Partitions[0].Timestamp != seglog.LatestTimestamp {
			return nil
		}
		hidden++
		resp := pass().(*kmsg.ListOffsetsResponse)
		resp.Topics[0].Partitions[0].Offset = 10
		return resp
	}
	got := f.append(twoDays)
	require.Zero(t, got.status, got.stderr)
	require.Equal(t, 2, hidden)
	f.requireOwn(100)
}

func TestAppendNeedsNoRightToReadIfTheLogHasNotGrown(t *testing.T) {
	f := newForgetful(t, 0, 0)
	f.unreadable = true
	f.before = func(req kmsg.Request, _ func() kmsg.Response) kmsg.Response {
		if produce, ok := req.(*kmsg.ProduceRequest); ok && f.produces == 3 {
			f.produces++
			return failProduce(produce, kerr.NotLeaderForPartition)
		}
		return nil
	}
	got := f.append(twoDays)
	require.Zero(t, got.status, got.stderr)
	f.requireOwn(100)
}

func TestAppendNamesTheOldRecordsThatItCannotFind(t *testing.T) {
	for cause, change := range map[string]func(*forgetful, *seglog.Log) error{
		"TOPIC_AUTHORIZATION_FAILED": func(f *forgetful, _ *seglog.Log) error {
			f.unreadable = true
			return nil
		},
		"the offsets from 10 to 19 are deleted": func(_ *forgetful, log *seglog.Log) error { return log.DeleteBefore(20) },
		"the broker has lost records":           func(_ *forgetful, log *seglog.Log) error { return log.ForceTruncateTo(0) },
	} {
		f := newForgetful(t, 2, 6)
		f.before = func(req kmsg.Request, _ func() kmsg.Response) kmsg.Response {
			if _, ok := req.(*kmsg.MetadataRequest); ok && f.produces > 1 {
				assert.NoError(t, change(f, f.log("orders", 0)))
			}
			return nil
		}
		got := f.append(twoDays)
		require.Equal(t, app.StatusFailed, got.status)
		require.Equal(t, "appended 10 records at offsets [0, 10)\n", got.stdout)
		require.Contains(t, got.stderr, cause)
		sent := 10 * f.produces
		require.Contains(t, got.stderr, fmt.Sprintf("with %d records, may or may not be stored: this partition's records from input line 11 to %d\n", sent-10, sent))
	}
}

func TestAppendFailsIfABatchHasOvertakenAnother(t *testing.T) {
	f := newForgetful(t, 0, 0)
	f.before = func(req kmsg.Request, pass func() kmsg.Response) kmsg.Response {
		produce, ok := req.(*kmsg.ProduceRequest)
		if !ok || f.produces == 0 {
			return nil
		}
		if f.produces++; f.produces == 3 { // which a broker stores if it has just forgotten the producer
			b, _ := record.Parse(produce.Topics[0].Partitions[0].Records)
			b.SetBaseOffset(10)
			_, err := f.log("orders", 0).AppendReplicated(b.Bytes(), nil)
			assert.NoError(t, err)
		}
		return failProduce(produce, kerr.NotLeaderForPartition)
	}
	got := f.append(twoDays)
	require.Equal(t, app.StatusFailed, got.status)
	require.Regexp(t, "has stored a batch without the one before it, at offset 10; .* from input line 11 to", got.stderr)
	require.Len(t, f.records(), 20)
}

func TestAppendNamesEachOfManyPartitionsWithRecordsInDoubt(t *testing.T) {
	t.Parallel()
	var input strings.Builder
	for n := range 5000 {
		fmt.Fprintf(&input, "k%d:%d\n", n, n)
	}
	s := goingSilent(t, 24, 6, func() {})
	got := appendInTens(t, input.String(), s.url, "--timeout", "2s")
	require.Equal(t, app.StatusFailed, got.status)
	require.Greater(t, strings.Count(got.stderr, "may or may not be stored"), 15, got.stderr)
	s.requirePrefixes(input.String(), 24, got)
}
