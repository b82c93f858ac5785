//go:build linux

package standby_test

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"net/http"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/seglog/seglog/interop"
)

var (
	stored = flag.Int("stored", 0, "run the benchmark with this many megabytes in the log")
	rounds = flag.Int("rounds", 5, "how often the benchmark repeats each fault")
)

// A client sends the values 0, 1, 2 and so on to the topic of its name, one at a time, and pauses for 20 ms after
// each. Its arguments are the address and the topic. For each value it prints "acknowledged" or "failed", the
// value, and the time in milliseconds. The function returns that output.
type client func() string

// idempotent has the clients, and whether their defaults prevent duplicates.
var idempotent = map[string]bool{"java": true, "franz-go": true, "librdkafka": false, "kafkajs": false}

func (p *pair) startClients() map[string]client {
	t := p.t
	run := func(program []string, args ...string) client {
		return interop.StartProcess(t, exec.Command(program[0], slices.Concat(program[1:], args)...)).Output
	}
	clients := map[string]client{
		"java":       interop.StartJava(t, "SteadyProducer", p.addr, "java").Output,
		"librdkafka": run(interop.Python(t, "../serve/clients/requirements.txt"), "clients/steady.py", p.addr, "librdkafka"),
		"kafkajs":    run(interop.Node(t, "../serve/clients/package.json"), "clients/steady.js", p.addr, "kafkajs"),
		"franz-go":   p.startFranz(),
	}
	p.awaitAcknowledgements(clients)
	return clients
}

func (p *pair) connect(opts ...kgo.Opt) *kgo.Client {
	c, err := kgo.NewClient(append(opts, kgo.SeedBrokers(p.addr))...)
	require.NoError(p.t, err)
	p.t.Cleanup(c.Close)
	return c
}

func (p *pair) startFranz() client {
	var mu sync.Mutex
	var out strings.Builder
	c, ctx := p.connect(), p.t.Context()
	go func() {
		for n := 0; ctx.Err() == nil; n++ {
			result := "acknowledged"
			if c.ProduceSync(ctx, &kgo.Record{Topic: "franz-go", Value: fmt.Append(nil, n)}).FirstErr() != nil {
				result = "failed"
			}
			mu.Lock()
			fmt.Fprintln(&out, result, n, time.Now().UnixMilli())
			mu.Unlock()
			time.Sleep(20 * time.Millisecond) // limits the rate
		}
	}()
	return func() string {
		mu.Lock()
		defer mu.Unlock()
		return out.String()
	}
}

var acknowledgement = regexp.MustCompile(`(?m)^acknowledged (\d+) (\d+)\n`)

// acknowledged returns the acknowledged values, and the times of their answers.
func (c client) acknowledged() (values []string, times []time.Time) {
	for _, match := range acknowledgement.FindAllStringSubmatch(c(), -1) {
		ms, _ := strconv.ParseInt(match[2], 10, 64) // it has only digits
		values, times = append(values, match[1]), append(times, time.UnixMilli(ms))
	}
	return values, times
}

// awaitAcknowledgements waits until each client has a few more.
func (p *pair) awaitAcknowledgements(clients map[string]client) {
	for name, c := range clients {
		before := strings.Count(c(), "acknowledged ")
		interop.Await(p.t, name+" gets acknowledgements", func() bool { return strings.Count(c(), "acknowledged ") > before+3 })
	}
}

// outage returns the time from a fault to the end of the longest pause between acknowledgements after it. A
// stopping server still acknowledges some records.
func (c client) outage(fault time.Time) (outage time.Duration) {
	_, times := c.acknowledged()
	var longest time.Duration
	for i := 1; i < len(times); i++ {
		if pause := times[i].Sub(times[i-1]); times[i].After(fault) && pause > longest {
			longest, outage = pause, times[i].Sub(fault)
		}
	}
	return outage
}

var faults = []struct {
	name   string
	signal syscall.Signal
}{{"clean stop", syscall.SIGTERM}, {"kill", syscall.SIGKILL}, {"frozen", syscall.SIGSTOP}}

// takeOver sends the writer a signal, and returns each client's outage. The old writer then returns as a standby.
func (p *pair) takeOver(signal syscall.Signal, clients map[string]client) map[string]time.Duration {
	writer, standby := p.roles()
	fault := time.Now()
	require.NoError(p.t, syscall.Kill(writer.Pid(), signal))
	standby.Await("the standby serves", func() bool {
		status, _ := standby.get("/readyz")
		return status == http.StatusOK
	})
	p.t.Logf("%v: ready after %v", signal, time.Since(fault).Round(10*time.Millisecond))
	p.awaitAcknowledgements(clients)
	outages := map[string]time.Duration{}
	for name, c := range clients {
		outages[name] = c.outage(fault)
	}
	if signal == syscall.SIGSTOP {
		require.NoError(p.t, syscall.Kill(writer.Pid(), syscall.SIGCONT))
	} else {
		writer.Wait()
		writer.start()
	}
	p.roles()
	return outages
}

// requireKept reads the clients' topics through the proxy.
func (p *pair) requireKept(clients map[string]client) {
	for name, c := range clients {
		want, _ := c.acknowledged()
		ctx, cancel := context.WithTimeout(p.t.Context(), time.Minute)
		defer cancel()
		consumer, counts := p.connect(kgo.ConsumeTopics(name)), map[string]int{}
		for counts[want[len(want)-1]] == 0 {
			require.NoError(p.t, ctx.Err(), "%s lacks its last acknowledged record", name)
			consumer.PollFetches(ctx).EachRecord(func(r *kgo.Record) { counts[string(r.Value)]++ })
		}
		for _, value := range want {
			require.True(p.t, counts[value] == 1 || counts[value] > 1 && !idempotent[name], "%s has the value %s %d times", name, value, counts[value])
		}
	}
}

func topicFlags() (flags []string) {
	for name := range idempotent {
		flags = append(flags, "--topic", name)
	}
	return append(flags, "--topic", "load:4")
}

func TestClientsGoOnThroughTheProxyAfterEachFault(t *testing.T) {
	t.Parallel()
	p := startPair(t, interop.StartMinIO(t), append(topicFlags(), "--standby-timeout", "3s")...)
	clients := p.startClients()
	for _, f := range faults {
		t.Log(f.name, p.takeOver(f.signal, clients))
	}
	p.requireKept(clients)
}

// load appends megabytes of random records at a rate, or as fast as possible if the rate is 0.
func (p *pair) load(megabytes int, perSecond float64) {
	c := p.connect(kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.MaxBufferedBytes(32<<20))
	value, began := make([]byte, 10_000), time.Now()
	_, _ = rand.NewChaCha8([32]byte{}).Read(value) // it never fails
	var failed atomic.Int64
	for i := range megabytes * 100 {
		if perSecond > 0 {
			time.Sleep(time.Until(began.Add(time.Duration(float64(i) / 100 / perSecond * float64(time.Second))))) // limits the rate
		}
		c.Produce(p.t.Context(), &kgo.Record{Topic: "load", Key: fmt.Append(nil, i), Value: value}, func(_ *kgo.Record, err error) {
			if err != nil {
				failed.Add(1)
			}
		})
	}
	require.NoError(p.t, c.Flush(p.t.Context()))
	require.Zero(p.t, failed.Load())
}

// measureLoad prints the standby's lag and its downloads during a load.
func (p *pair) measureLoad(megabytes int, perSecond float64) {
	const downloaded = "seglog_standby_downloaded_bytes_total"
	_, standby := p.roles()
	before, began, done := standby.metric(downloaded), time.Now(), make(chan struct{})
	var lags []float64
	var sampling sync.WaitGroup
	sampling.Go(func() {
		for {
			lags = append(lags, standby.metric("seglog_standby_lag_seconds"))
			select {
			case <-done:
				return
			case <-time.After(100 * time.Millisecond):
			}
		}
	})
	p.load(megabytes, perSecond)
	close(done)
	sampling.Wait()
	rate := float64(megabytes) / time.Since(began).Seconds()
	time.Sleep(2 * time.Second) // twice the longest lag at a moderate rate, so that the count of downloads includes the last records
	p.roles()
	slices.Sort(lags)
	fmt.Printf("%d MB at %.0f MB/s: lag %.2f s, 99th percentile %.2f s, at most %.2f s; downloaded %.3f times the values\n",
		megabytes, rate, lags[len(lags)/2], lags[len(lags)*99/100], lags[len(lags)-1], (standby.metric(downloaded)-before)/float64(megabytes)/1e6)
}
