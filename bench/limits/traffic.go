package main

import (
	"errors"
	"io"
	"math"
	"net"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/server"
	"github.com/seglog/seglog/server/access"
)

// These rows are about the server's timeouts, budgets and quotas.

// together measures n clients that connect and work at the same time.
func (t *trial) together(b *broker, n int, client func(net.Conn)) {
	t.measure(func() {
		var all sync.WaitGroup
		for range n {
			c := b.dial()
			all.Go(func() { client(c) })
		}
		all.Wait()
	})
}

const timeout = 20 * time.Millisecond

func slowLogins(t *trial, n int) {
	o := server.Options{Limits: server.Limits{LoginTimeout: timeout}, Security: server.Security{Users: access.InMemory()}}
	t.timeOut(n, o, nil, "seglog.login.timeout.ms")
}

// An idle connection is an ordinary end, so it gets no warning.
func idleConnections(t *trial, n int) { t.timeOut(n, server.Options{IdleTimeout: timeout}, nil, "") }

func slowTransfers(t *trial, n int) {
	t.timeOut(n, server.Options{Limits: server.Limits{TransferTimeout: timeout}}, framed(produce(1000, nil))[:500], "seglog.transfer.timeout.ms")
}

func (t *trial) timeOut(n int, o server.Options, sent []byte, limit string) {
	b := t.serve(o)
	defer b.stop()
	t.together(b, n, func(c net.Conn) {
		must(c.Write(sent))
		_, err := io.ReadAll(c)
		expect(!errors.Is(err, os.ErrDeadlineExceeded), "the server hangs up")
	})
	if limit != "" {
		b.closes(b.conns[0], limit)
	}
}

func (t *trial) serveTopic(o server.Options) *broker {
	b := t.serve(o)
	check(b.CreateTopic("t", 1, nil))
	return b
}

func produce(bytes int, p *record.Producer) *kmsg.ProduceRequest {
	var b record.Builder
	b.Reset(record.BuilderOptions{Producer: p})
	check(b.Append(record.Record{Value: make([]byte, bytes), Timestamp: time.Now().UnixMilli()}))
	return &kmsg.ProduceRequest{Version: 9, Acks: -1, Topics: []kmsg.ProduceRequestTopic{
		{Topic: "t", Partitions: []kmsg.ProduceRequestTopicPartition{{Records: must(b.Build())}}},
	}}
}

func produced(r kmsg.Response) error {
	return codeError(r.(*kmsg.ProduceResponse).Topics[0].Partitions[0].ErrorCode)
}

func fetch(partitions int32, offset int64) *kmsg.FetchRequest {
	r, p := kmsg.NewPtrFetchRequest(), kmsg.NewFetchRequestTopicPartition()
	r.Version, r.Topics = 12, []kmsg.FetchRequestTopic{{Topic: "t"}}
	p.FetchOffset, p.PartitionMaxBytes = offset, math.MaxInt32
	for p.Partition = range partitions {
		r.Topics[0].Partitions = append(r.Topics[0].Partitions, p)
	}
	return r
}

func idempotentProducers(t *trial, n int) {
	b := t.serveTopic(server.Options{Limits: server.Limits{Producers: n}})
	defer b.stop()
	c, p := b.dial(), &record.Producer{}
	t.fill(n, "code 44", func(string) error {
		p.ID++
		return produced(ask(c, produce(1, p)))
	})
}

func inFlight(t *trial, n int) {
	b := t.serveTopic(server.Options{Limits: server.Limits{InFlight: 4}})
	defer b.stop()
	c, r := b.dial(), produce(100, nil)
	all := slices.Repeat(framed(r), n)
	t.measure(func() {
		go c.Write(all)
		for range n {
			check(produced(receive(c, r)))
		}
	})
}

func requestMemory(t *trial, n int) {
	const size, budget = 100_000, 1_000_000
	var running atomic.Pointer[broker]
	b := t.serveTopic(server.Options{Limits: server.Limits{RequestMemory: budget}, Faults: func(kmsg.Key) server.Fault {
		expect(running.Load().RequestMemory() <= budget+2*size, "only one request overdraws the budget")
		return server.Fault{Delay: time.Millisecond} // so that requests pile up
	}})
	defer b.stop()
	running.Store(b)
	r := produce(size, nil)
	request := framed(r)
	t.together(b, n, func(c net.Conn) {
		must(c.Write(request))
		check(produced(receive(c, r)))
	})
}

func fetchSessions(t *trial, n int) {
	b := t.serveTopic(server.Options{Limits: server.Limits{RequestMemory: 400_000}})
	defer b.stop()
	codes := map[int16]int{}
	t.measure(func() {
		for range n {
			c, r := b.dial(), fetch(200, 0)
			r.SessionEpoch = 0
			r.SessionID = ask(c, r).(*kmsg.FetchResponse).SessionID
			r.SessionEpoch = 1
			codes[ask(c, r).(*kmsg.FetchResponse).ErrorCode]++
		}
	})
	expect(codes[0] > 0 && codes[70] > 0 && len(codes) == 2, "sessions, and then FETCH_SESSION_ID_NOT_FOUND")
}

func fetchSize(t *trial, n int) {
	const size = 100_000
	b := t.serveTopic(server.Options{MaxFetchBytes: 2.5 * size})
	defer b.stop()
	c, r := b.dial(), produce(size, nil)
	for range n {
		check(produced(ask(c, r)))
	}
	t.measure(func() {
		for offset := int64(0); offset < int64(n); offset += 2 {
			got := ask(c, fetch(1, offset)).(*kmsg.FetchResponse).Topics[0].Partitions[0].RecordBatches
			expect(len(got)/size == 2, "two batches")
		}
	})
}

func quota(t *trial, n int) {
	const rate = 500_000
	users := access.InMemory()
	check(users.Update(func(p *access.Policy) error {
		p.SetAdmin(access.Anonymous, true)
		p.Quotas[access.Everybody] = access.Quota{Produce: rate}
		return nil
	}))
	b := t.serveTopic(server.Options{Security: server.Security{Users: users}})
	defer b.stop()
	c, burst, r := b.dial(), produce(rate+1000, nil), produce(1000, nil)
	t.measure(func() {
		expect(ask(c, burst).(*kmsg.ProduceResponse).ThrottleMillis > 0, "a throttle time after a second's bytes")
		for range n {
			check(produced(ask(c, r)))
		}
	})
}
