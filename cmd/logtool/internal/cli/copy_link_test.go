package cli

import (
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit/effort"
	"github.com/seglog/seglog/server/servertest"
)

// fill appends batches of one random value to a partition.
func (s side) fill(topic string, n int32, batches, size int) {
	random := rand.NewChaCha8([32]byte{byte(n), byte(s.log(topic, n).Offsets().End)})
	for range batches {
		value := make([]byte, size)
		random.Read(value)
		_, err := s.log(topic, n).Append([]seglog.Record{{Timestamp: 1e12, Value: value}}, nil)
		require.NoError(s.t, err)
	}
}

// requireCopied compares each partition of the source's topics with the log that `copied` returns.
func (s side) requireCopied(copied func(topic string, n int32) *seglog.Log) {
	for _, p := range s.Dir().Partitions() {
		if p.Topic[0] != '_' {
			want, got := committedIn(s.t, s.log(p.Topic, p.Partition), seglog.FromStart), committedIn(s.t, copied(p.Topic, p.Partition), seglog.FromStart)
			require.Len(s.t, got, len(want), "%s-%d", p.Topic, p.Partition)
			require.True(s.t, slices.EqualFunc(want, got, func(a, b seglog.Record) bool { return slices.Equal(a.Value, b.Value) }), "%s-%d", p.Topic, p.Partition)
		}
	}
}

func logsIn(t *testing.T, dir string) func(string, int32) *seglog.Log {
	return func(topic string, n int32) *seglog.Log {
		return readOnly(t, filepath.Join(dir, fmt.Sprint(topic, "-", n)))
	}
}

// counted returns a URL of a broker that counts its requests.
func counted(t *testing.T, s side, requests *atomic.Int64) string {
	return newService(t, s, 1, func(_ int, _ kmsg.Request, pass func() kmsg.Response) kmsg.Response {
		requests.Add(1)
		return pass()
	})
}

// On a long link, each request that waits for the one before it costs a round trip.
func TestACopyNeedsFewerRequestsThanItHasTopics(t *testing.T) {
	effort.Slow(t)
	const topics = 80
	from, to, dir := newSide(t), newSide(t), t.TempDir()
	for n := range topics {
		from.CreateTopic(fmt.Sprint("t", n), 2)
	}
	var reads, writes atomic.Int64
	source, target := counted(t, from, &reads), counted(t, to, &writes)
	for range 2 { // the second round checks the last record of each partition
		for n := range 2 * topics {
			from.fill(fmt.Sprint("t", n/2), int32(n%2), 2, 100)
		}
		for _, into := range []string{target, dir} {
			succeeds(t, "copy", source, into)
			require.Less(t, reads.Swap(0), int64(topics))
			require.Less(t, writes.Swap(0), int64(topics))
		}
	}
	from.requireCopied(to.log)
	from.requireCopied(logsIn(t, dir))
}

// The batches are of all sizes: some exceed what a round asks of a partition, and together they exceed its budget.
func TestACopyFromAClusterStarvesNoPartition(t *testing.T) {
	effort.Slow(t)
	from, to, dir := newSide(t, servertest.WithTopic("orders", 6, "max.message.bytes=4000000", "segment.bytes=4000000")), newSide(t), t.TempDir()
	for range 2 {
		for n, size := range []int{10, 3_000_000, 900_000, 70_000, 1_500_000, 1000} {
			from.fill("orders", int32(n), min(3_000_000/size, 300), size)
		}
		succeeds(t, "copy", from.url, to.url)
		succeeds(t, "copy", from.url, dir)
	}
	from.requireCopied(to.log)
	from.requireCopied(logsIn(t, dir))
}

// The first round has room for one such batch, and is less than half full with it.
func TestTheRoundsOfACopyGrowWhateverTheSizeOfItsBatches(t *testing.T) {
	const batches = 100
	from, to := twoSides(t)
	from.fill("orders", 0, batches, 30_000)
	var requests atomic.Int64
	succeeds(t, "copy", counted(t, from, &requests), to.url)
	require.Less(t, requests.Load(), int64(batches))
	from.requireCopied(to.log)
}

// The rounds of 64 KiB, 512 KiB and 4 MiB share a transaction, unless they take more than two seconds.
func TestABacklogIsCommittedInFewTransactions(t *testing.T) {
	from, to := twoSides(t)
	from.fill("orders", 0, 200, 30_000)
	var commits atomic.Int64
	url := newService(t, to, 1, func(_ int, req kmsg.Request, pass func() kmsg.Response) kmsg.Response {
		resp := pass()
		if ended, ok := resp.(*kmsg.EndTxnResponse); ok && ended.ErrorCode == 0 {
			commits.Add(1)
		}
		return resp
	})
	began := time.Now()
	succeeds(t, "copy", from.path(), url)
	// The first two transactions store the owner of the copy and the first position.
	require.LessOrEqual(t, commits.Load(), 3+int64(time.Since(began)/(2*time.Second)))
	from.requireCopied(to.log)
}

// One request fails in each run: a fetch in the source, or a write in the target. The later ones come while
// the step has uncommitted records.
func TestRecordsArriveOnceWhicheverRoundFails(t *testing.T) {
	effort.Slow(t)
	from := newSide(t, servertest.WithTopic("orders", 2))
	from.fill("orders", 0, 40, 30_000)
	from.fill("orders", 1, 40, 30_000)
	for failing := range int64(4) {
		var fetches atomic.Int64
		source := newService(t, from, 1, func(_ int, req kmsg.Request, pass func() kmsg.Response) kmsg.Response {
			resp := pass()
			// Two in a row, because the copy repeats a failed prefetch as a fetch of one partition.
			if fetched, ok := resp.(*kmsg.FetchResponse); ok && slices.Contains([]int64{1, 2}, fetches.Add(1)-failing) {
				for i := range fetched.Topics[0].Partitions {
					p := &fetched.Topics[0].Partitions[i]
					p.ErrorCode, p.RecordBatches = kerr.OffsetOutOfRange.Code, nil
				}
			}
			return resp
		})
		dir, to := t.TempDir(), newSide(t)
		for _, into := range []string{dir, to.url} {
			succeeds(t, "copy", source, into)
			require.Greater(t, fetches.Swap(0), failing, "no fetch has failed")
		}
		from.requireCopied(logsIn(t, dir))
		from.requireCopied(to.log)
	}
	for failing := range int64(3) {
		var writes atomic.Int64
		to := newSide(t)
		target := newService(t, to, 1, func(_ int, req kmsg.Request, pass func() kmsg.Response) kmsg.Response {
			resp := pass()
			if stored, ok := resp.(*kmsg.ProduceResponse); ok && stored.Topics[0].Topic == "orders" && writes.Add(1) == failing+1 {
				stored.Topics[0].Partitions[0].ErrorCode = kerr.TransactionAbortable.Code
			}
			return resp
		})
		got := run(t, "copy", from.path(), target)
		require.Zero(t, got.status, got.stderr)
		require.Greater(t, writes.Load(), failing+1)
		from.requireCopied(to.log)
	}
}

func TestBatchesInFlightArriveOnceAndInOrderWhicheverFails(t *testing.T) {
	effort.Slow(t)
	from := newSide(t, servertest.WithTopic("orders", 2, "max.message.bytes=5000"))
	from.fill("orders", 0, 40, 3000)
	from.fill("orders", 1, 23, 3000)
	for failing := range int64(8) {
		for _, stored := range []bool{false, true} {
			to := newSide(t)
			var seen atomic.Int64
			url := newService(t, to, 1, func(_ int, req kmsg.Request, pass func() kmsg.Response) kmsg.Response {
				produce, ok := req.(*kmsg.ProduceRequest)
				if !ok || produce.Topics[0].Topic != "orders" || seen.Add(1) != failing+1 {
					return pass()
				}
				if stored {
					pass()
				}
				refusal := kmsg.ProduceResponseTopic{Topic: "orders"}
				for _, p := range produce.Topics[0].Partitions {
					refusal.Partitions = append(refusal.Partitions, kmsg.ProduceResponseTopicPartition{Partition: p.Partition, ErrorCode: kerr.RequestTimedOut.Code})
				}
				return &kmsg.ProduceResponse{Version: produce.Version, Topics: []kmsg.ProduceResponseTopic{refusal}}
			})
			got := run(t, "copy", from.path(), url)
			require.Zero(t, got.status, got.stderr)
			require.Greater(t, seen.Load(), failing+1)
			from.requireCopied(to.log)
		}
	}
}

func TestAPartitionWithoutALeaderHoldsUpNoOther(t *testing.T) {
	effort.Slow(t)
	for _, where := range []string{"source", "target"} {
		t.Run(where, func(t *testing.T) {
			t.Parallel()
			from, to := newSide(t, servertest.WithTopic("orders", 3)), newSide(t, servertest.WithTopic("orders", 3))
			for n := range int32(3) {
				from.fill("orders", n, 5, 100)
			}
			var elected atomic.Bool
			withoutLeader := func(_ int, _ kmsg.Request, pass func() kmsg.Response) kmsg.Response {
				resp := pass()
				if meta, ok := resp.(*kmsg.MetadataResponse); ok && !elected.Load() {
					for _, topic := range meta.Topics {
						if *topic.Topic == "orders" {
							topic.Partitions[1].Leader = -1
						}
					}
				}
				return resp
			}
			source, target := from.url, to.url
			if where == "source" {
				source = newService(t, from, 1, withoutLeader)
			} else {
				target = newService(t, to, 1, withoutLeader)
			}
			running := startCopy(t, source, target)
			eventually(t, "the other partitions are copied", func() bool {
				return len(committedIn(t, to.log("orders", 0), 0)) == 5 && len(committedIn(t, to.log("orders", 2), 0)) == 5
			})
			want := map[string]string{"source": "orders-1: the partition has no leader", "target": "orders-1: in the target: the partition has no leader"}[where]
			eventually(t, "the copy names the partition", func() bool { return strings.Contains(running.text(), want) })
			require.Zero(t, to.log("orders", 1).Offsets().End)

			elected.Store(true)
			require.Zero(t, running.awaitExit(), running.text())
			from.requireCopied(to.log)
		})
	}
}
