package cli

import (
	"context"
	"fmt"
	"io"
	"regexp"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/interrupt"
	"github.com/seglog/seglog/server"
	"github.com/seglog/seglog/server/servertest"
)

// withFaults returns a broker with the topic orders. `fault` gets the number of each produce request, from 1 on.
func withFaults(t *testing.T, partitions int32, fault func(n int64) server.Fault, settings ...string) side {
	var seen atomic.Int64
	return newSide(t, servertest.WithTopic("orders", partitions, settings...), servertest.WithOptions(func(o *server.Options, _ *seglog.DirOptions) {
		o.Faults = func(kind kmsg.Key) server.Fault {
			if kind != kmsg.Produce {
				return server.Fault{}
			}
			return fault(seen.Add(1))
		}
	}))
}

// goingSilent returns a broker with the topic orders that carries out every request, but answers none from the
// produce request after the n-th on. It calls `silent` for each of those.
func goingSilent(t *testing.T, partitions int32, n int64, silent func()) side {
	var produces atomic.Int64
	return newSide(t, servertest.WithTopic("orders", partitions), servertest.WithOptions(func(o *server.Options, _ *seglog.DirOptions) {
		o.Faults = func(kind kmsg.Key) server.Fault {
			if kind == kmsg.Produce {
				produces.Add(1)
			}
			if produces.Load() <= n {
				return server.Fault{}
			}
			silent()
			return server.Fault{DropResponse: true}
		}
	}))
}

func appendInTens(t *testing.T, input, url string, flags ...string) result {
	return runWithInput(t, input, append([]string{"append", url + "/orders", "--key-delim", ":", "--batch", "10"}, flags...)...)
}

// requirePrefixes checks that each partition has the first of its lines, and that the report of append tells how many.
func (s side) requirePrefixes(input string, partitions int32, got result) (stored int) {
	want := make([][]string, partitions)
	for line := range strings.Lines(input) {
		key, _, _ := strings.Cut(line, ":")
		n := seglog.PartitionFor([]byte(key), partitions)
		want[n] = append(want[n], line)
	}
	number := func(pattern, text string) (n int) {
		if m := regexp.MustCompile(pattern).FindStringSubmatch(text); m != nil {
			n, _ = strconv.Atoi(m[1])
		}
		return n
	}
	for n := range partitions {
		records := committedIn(s.t, s.log("orders", n), 0)
		for i, r := range records {
			require.Equal(s.t, want[n][i], fmt.Sprintf("%s:%s\n", r.Key, r.Value))
		}
		reported := number(fmt.Sprintf(`appended (\d+) records? (?:to orders-%d )?at offsets \[0, `, n), got.stdout)
		uncertain := number(fmt.Sprintf(`orders-%d: .* with (\d+) records, may or may not`, n), got.stderr)
		if regexp.MustCompile(fmt.Sprintf(`orders-%d: .* the last batch may or may not`, n)).MatchString(got.stderr) {
			uncertain = 10
		}
		require.GreaterOrEqual(s.t, len(records), reported, "%+v", got)
		require.LessOrEqual(s.t, len(records), reported+uncertain, "%+v", got)
		stored += len(records)
	}
	return stored
}

func TestAppendGrowsItsBatchesWithinTheLimitsOfTheTopic(t *testing.T) {
	var input strings.Builder
	for n := range 20_000 {
		fmt.Fprintf(&input, "k:value %d\n", n)
	}
	for name, c := range map[string]struct {
		flags, settings []string
		hidden, grows   bool
	}{
		"by default":       {grows: true},
		"with --batch":     {flags: []string{"--batch", "100"}},
		"a limit":          {settings: []string{"max.message.bytes=8000"}, grows: true},
		"an unknown limit": {settings: []string{"max.message.bytes=8000"}, hidden: true},
	} {
		s := newSide(t, servertest.WithTopic("orders", 1, c.settings...))
		url := newService(t, s, 1, func(_ int, req kmsg.Request, pass func() kmsg.Response) kmsg.Response {
			resp := pass()
			if settings, ok := resp.(*kmsg.DescribeConfigsResponse); ok && c.hidden {
				settings.Resources[0].ErrorCode = kerr.TopicAuthorizationFailed.Code
			} else if _, first := req.(*kmsg.InitProducerIDRequest); first {
				time.Sleep(100 * time.Millisecond) // the input has to wait
			}
			return resp
		})
		got := runWithInput(t, input.String(), append([]string{"append", url + "/orders", "--key-delim", ":"}, c.flags...)...)
		require.Zero(t, got.status, "%s: %s", name, got.stderr)
		got.stdout = strings.ReplaceAll(got.stdout, "20,000", "20000")
		require.Equal(t, 20_000, s.requirePrefixes(input.String(), 1, got), name)
		var most int32
		for b, err := range s.log("orders", 0).Batches(t.Context(), 0, nil) {
			require.NoError(t, err)
			most = max(most, b.Count())
		}
		require.Equal(t, c.grows, most > 100, name)
	}
}

func TestAppendStoresEachRecordOnceWhicheverRequestIsRepeated(t *testing.T) {
	input := numberedLines(0, 400)
	for _, fault := range []server.Fault{{DropResponse: true}, {ErrorCode: servertest.NotLeaderOrFollower}} {
		for failing := range int64(7) {
			s := withFaults(t, 3, func(n int64) (none server.Fault) {
				if n == failing+1 {
					return fault
				}
				return none
			})
			got := appendInTens(t, input, s.url, "--codec", "lz4")
			require.Zero(t, got.status, got.stderr)
			require.Equal(t, 400, s.requirePrefixes(input, 3, got))
		}
	}
}

// A partition with records accepts any first sequence number of a new producer. The batches of partition 0 queue up
// while that of partition 1 is in flight.
func TestAppendSendsTheFirstBatchOfAPartitionAlone(t *testing.T) {
	s := newSide(t, servertest.WithTopic("orders", 2, "max.message.bytes=1000"))
	s.add(0, 1)
	var keys [2]string
	for _, key := range strings.Fields("a b c d e f g h") {
		keys[seglog.PartitionFor([]byte(key), 2)] = key + ":"
	}
	input := strings.Repeat(keys[1]+"v\n", 10) + keys[0] + strings.Repeat("x", 2000) + "\n" + strings.Repeat(keys[0]+"v\n", 40)
	got := appendInTens(t, input, s.url)
	require.Contains(t, got.stderr, "MESSAGE_TOO_LARGE")
	require.Equal(t, "appended 10 records to orders-1 at offsets [0, 10)\n", got.stdout)
	require.Len(t, s.records(), 1)
}

func TestAppendStoresNothingAfterARefusedBatch(t *testing.T) {
	for _, before := range []int{0, 10, 30, 70, 150} {
		s := newSide(t, servertest.WithTopic("orders", 1, "cleanup.policy=compact"))
		s.add(0, 1)
		got := appendInTens(t, numberedLines(0, before)+"no key\n"+numberedLines(0, 50)+"<null>\n", s.url)
		require.Equal(t, app.StatusFailed, got.status)
		require.Equal(t, 1, strings.Count(got.stderr, "INVALID_RECORD"), got.stderr)
		require.NotContains(t, got.stderr, "may not")
		require.NotContains(t, got.stderr, "line", "the bad line comes after the failure")
		require.Len(t, s.records(), 1+before)
		if want := fmt.Sprintf("appended %d records at offsets [1, %d)\n", before, before+1); before > 0 {
			require.Equal(t, want, got.stdout)
		} else {
			require.Equal(t, "appended no records\n", got.stdout)
		}
	}
}

func TestAppendCountsEachPartitionExactlyAfterARefusal(t *testing.T) {
	input := numberedLines(0, 1000)
	for failing := range int64(8) {
		s := withFaults(t, 3, func(n int64) (fault server.Fault) {
			if n == failing+1 {
				fault.ErrorCode = servertest.InvalidRecord
			}
			return fault
		})
		got := appendInTens(t, input, s.url)
		require.Equal(t, app.StatusFailed, got.status)
		require.NotContains(t, got.stderr, "may not")
		require.Less(t, s.requirePrefixes(input, 3, got), 1000)
	}
}

func TestAppendSaysWhatIsUncertainWhenABrokerStopsAnswering(t *testing.T) {
	input := numberedLines(0, 1000)
	s := goingSilent(t, 3, 8, func() {})
	got := appendInTens(t, input, s.url, "--timeout", "2s")
	require.Equal(t, app.StatusFailed, got.status)
	require.Contains(t, got.stderr, "may or may not be stored")
	require.Less(t, s.requirePrefixes(input, 3, got), 1000)
}

func TestAnInterruptedAppendSaysWhatIsUncertain(t *testing.T) {
	t.Parallel()
	for _, answers := range []bool{true, false} {
		ctx, cancel := context.WithCancelCause(t.Context())
		signal := func() { cancel(interrupt.Error{Signal: syscall.SIGINT}) }
		var s side
		if answers {
			s = withFaults(t, 3, func(n int64) (none server.Fault) {
				if n > 8 {
					signal()
				}
				return none
			})
		} else {
			s = goingSilent(t, 3, 8, signal)
		}
		input := numberedLines(0, 3000)
		var stdout, stderr strings.Builder
		env := app.System()
		env.Stdin, env.Stdout, env.Stderr = strings.NewReader(input), &stdout, &stderr
		require.Equal(t, 130, Run(ctx, env, []string{"append", s.url + "/orders", "--key-delim", ":", "--batch", "10"}))
		require.Less(t, s.requirePrefixes(input, 3, result{stdout: stdout.String(), stderr: stderr.String()}), 1500)
		if !answers {
			require.Regexp(t, "interrupted while waiting for the broker; .* may or may not be stored", stderr.String())
		}
	}
}

// A broker that has forgotten the producer stores the batches that follow a refused one.
func TestAppendSaysThatBatchesAfterARefusedOneMayBeStored(t *testing.T) {
	var seen atomic.Int64
	url := newService(t, newSide(t, servertest.WithTopic("orders", 1)), 1, func(_ int, req kmsg.Request, pass func() kmsg.Response) kmsg.Response {
		resp := pass()
		if produced, ok := resp.(*kmsg.ProduceResponse); ok && seen.Add(1) == 2 {
			produced.Topics[0].Partitions[0].ErrorCode = kerr.InvalidRecord.Code
		} else if _, first := req.(*kmsg.InitProducerIDRequest); first {
			time.Sleep(100 * time.Millisecond) // lets the other batches queue up behind the first
		}
		return resp
	})
	got := appendInTens(t, numberedLines(0, 100), url)
	require.Equal(t, "appended 10 records at offsets [0, 10)\n", got.stdout)
	require.Regexp(t, `the last \d batches, with \d0 records, may or may not be stored`, got.stderr)
}

func TestABadLineEndsAppendAfterABrokerHasTheEarlierOnes(t *testing.T) {
	s := newSide(t, servertest.WithTopic("orders", 3))
	input := numberedLines(0, 555)
	got := appendInTens(t, input+"<null>\nk:later\n", s.url)
	require.Equal(t, app.StatusUsage, got.status)
	require.Contains(t, got.stderr, "line 556:")
	require.Equal(t, 555, s.requirePrefixes(input, 3, got))
}

func TestAppendOutlastsARestartAndReportsARefusalWithoutMoreInput(t *testing.T) {
	s := newSide(t, servertest.WithTopic("orders", 3))
	stdin, input := io.Pipe()
	defer input.Close()
	done := make(chan result, 1)
	go func() {
		done <- runIn(t, app.Env{Stdin: stdin}, "append", s.url+"/orders", "--key-delim", ":", "--batch", "10")
	}()
	write := func(from, to int) {
		_, err := io.WriteString(input, numberedLines(from, to))
		require.NoError(t, err)
	}
	write(0, 500)
	s.Restart()
	write(500, 1003)
	eventually(t, "all records are stored", func() bool {
		return s.log("orders", 0).Offsets().End+s.log("orders", 1).Offsets().End+s.log("orders", 2).Offsets().End == 1003
	})
	s.FailProduces(100, servertest.InvalidRecord)
	write(1003, 1004)
	got := <-done
	require.Contains(t, got.stderr, "INVALID_RECORD")
	require.Equal(t, 1003, s.requirePrefixes(numberedLines(0, 1004), 3, got))
}

// trickle yields lines without end, and without a pause as long as that after which append sends a batch.
type trickle struct{ ctx context.Context }

func (r trickle) Read(p []byte) (int, error) {
	time.Sleep(10 * time.Millisecond) // the pace of the input is what is tested
	if r.ctx.Err() != nil {
		return 0, io.EOF
	}
	return copy(p, "line\n"), nil
}

func TestASteadyInputIsSentBeforeItsBatchIsFull(t *testing.T) {
	s := newSide(t, servertest.WithTopic("orders", 1))
	ctx, end := context.WithCancel(t.Context())
	done := make(chan result, 1)
	go func() {
		done <- runIn(t, app.Env{Stdin: trickle{ctx}}, "append", s.url+"/orders", "--batch", "1000000")
	}()
	eventually(t, "a record is stored", func() bool { return s.log("orders", 0).Offsets().End > 0 })
	end()
	require.Zero(t, (<-done).status)
}

// endlessLines counts the bytes that were read.
type endlessLines struct{ read atomic.Int64 }

func (e *endlessLines) Read(p []byte) (int, error) {
	n := copy(p, strings.Repeat("x", 999)+"\n")
	e.read.Add(int64(n))
	return n, nil
}

func TestAppendStopsReadingWhileABrokerDoesNotAcknowledge(t *testing.T) {
	s := withFaults(t, 3, func(int64) server.Fault { return server.Fault{ErrorCode: servertest.NotEnoughReplicas} })
	var in endlessLines
	got := runIn(t, app.Env{Stdin: &in}, "append", s.url+"/orders", "--timeout", "1s")
	require.Equal(t, "appended no records\n", got.stdout)
	require.Less(t, in.read.Load(), int64(1<<20))
}

func TestAppendSendsTheBatchesOfManyPartitionsInOneRequest(t *testing.T) {
	s := newSide(t, servertest.WithTopic("orders", 10))
	got := runWithInput(t, strings.Repeat("x\n", 1000), "append", s.url+"/orders", "--batch", "1")
	require.Equal(t, 10, strings.Count(got.stdout, "appended 100 records"), got.stderr)
	require.Less(t, s.Requests(kmsg.Produce), 500)
}
