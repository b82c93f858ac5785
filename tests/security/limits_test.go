package security_test

import (
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/server"
	"github.com/seglog/seglog/server/access"
)

// runWithSettings runs a test on the synctest clock, with the given broker properties and a listener
// that needs no login.
func runWithSettings(t *testing.T, settings string, test func(*testing.T, *broker, *pipes)) {
	props := map[string]string{}
	for _, setting := range strings.Fields(settings) {
		key, value, _ := strings.Cut(setting, "=")
		props[key] = value
	}
	config, err := server.ConfigFromProperties(props)
	require.NoError(t, err)
	require.Empty(t, config.Ignored)
	synctest.Test(t, func(t *testing.T) {
		b := start(t, config.Server)
		b.trustAnonymous()
		test(t, b, b.pipes(server.ListenerOptions{}))
	})
}

func TestLimitsOfConnections(t *testing.T) {
	runWithSettings(t, "max.connections=3 max.connections.per.ip=2", func(t *testing.T, b *broker, l *pipes) {
		first := l.dial()
		require.True(t, l.dial().served())
		require.False(t, l.dial().served())
		require.Contains(t, b.logged(), "max.connections.per.ip")
		l.peer = "127.0.0.2"
		require.True(t, l.dial().served())
		for range 300 {
			require.False(t, l.dial().served())
		}
		requireEqual(t, 99, strings.Count(b.logged(), "(max.connections)"))
		first.Close()
		advanceClock(time.Minute)
		require.True(t, l.dial().served())
		require.False(t, l.dial().served())
		require.Contains(t, b.logged(), "skipped_lines=201")
	})
}

func TestLimitsOfTopicsGroupsAndTransactions(t *testing.T) {
	const settings = "seglog.max.topics=2 seglog.max.partitions=3 seglog.max.groups=2 group.max.size=1 seglog.max.transactional.ids=1"
	runWithSettings(t, settings, func(t *testing.T, b *broker, l *pipes) {
		c := l.dial()
		requireEqual(t, []int16{44, 0, 44}, []int16{c.create("a", 3), c.create("a", 1), c.create("b", 1)})
		requireEqual(t, 44, ask(c, &kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: kmsg.StringPtr("b")}}}).Topics[0].ErrorCode)
		extend := func(n int32) int16 {
			return ask(c, &kmsg.CreatePartitionsRequest{Topics: []kmsg.CreatePartitionsRequestTopic{{Topic: "a", Count: n}}}).Topics[0].ErrorCode
		}
		requireEqual(t, []int16{44, 0}, []int16{extend(3), extend(2)})
		requireEqual(t, []int16{0, 81}, []int16{c.join("a"), c.join("a")})
		requireEqual(t, []int16{0, 81, 81, 0}, []int16{c.commit("b"), c.commit("c"), c.join("c"), c.commit("b")})
		requireEqual(t, []int16{0, 44, 0}, []int16{c.begin("a"), c.begin("b"), c.begin("a")})
		requireEqual(t, 10, c.produce(2<<20))
		logged := b.logged()
		require.Regexp(t, `(?s)seglog.max.partitions.*seglog.max.topics.*group.max.size.*2 groups \(seglog.max.groups.*seglog.max.transactional.ids`, logged)
		require.Regexp(t, `kind=Produce peer=.* user=ANONYMOUS reason="the-topic-0: .*max.message.bytes`, logged)
		require.NotContains(t, logged, "Options.", "an operator knows the settings, not the Go options")
	})
}

func TestLimitOfProducers(t *testing.T) {
	runWithSettings(t, "seglog.max.producers=2", func(t *testing.T, b *broker, l *pipes) {
		send := func(id int64, sequence int32) kmsg.ProduceResponseTopicPartition {
			req := produce(0)
			req.Topics[0].Partitions[0].Records = batch(record.BuilderOptions{Producer: &record.Producer{ID: id, BaseSequence: sequence}}, nil)
			return ask(l.dial(), req).Topics[0].Partitions[0]
		}
		requireEqual(t, []int16{0, 0, 44}, []int16{send(1, 0).ErrorCode, send(2, 0).ErrorCode, send(3, 0).ErrorCode})
		advanceClock(14 * time.Minute)
		require.Contains(t, *send(3, 0).ErrorMessage, "seglog.max.producers")
		requireEqual(t, 2, send(2, 1).BaseOffset)
		advanceClock(time.Minute) // producer 1 is idle now
		requireEqual(t, []int16{0, 44}, []int16{send(3, 0).ErrorCode, send(4, 0).ErrorCode})
		requireEqual(t, 2, send(2, 1).BaseOffset) // still known as a duplicate
		requireEqual(t, 0, l.dial().produce(1))
		requireEqual(t, 5, b.end())
	})
}

func TestInFlightRequestsAreLimited(t *testing.T) {
	runWithSettings(t, "seglog.max.in.flight=4", func(t *testing.T, b *broker, l *pipes) {
		c, req := l.dial(), produce(1)
		req.Acks = -1
		go c.Write(slices.Repeat(frame(req), 20))
		advanceClock(time.Second)
		requireEqual(t, 4, b.end())
		for range 20 {
			_, err := c.receive(req)
			require.NoError(t, err)
		}
	})
}

// trickle sends one byte per second, and returns for how many seconds the server accepted them.
func (c *client) trickle(b []byte) (seconds int) {
	for ; seconds < len(b); seconds++ {
		if _, err := c.Write(b[seconds : seconds+1]); err != nil {
			break
		}
		advanceClock(time.Second)
	}
	return seconds
}

func TestSlowClientsAreDisconnected(t *testing.T) {
	runWithSettings(t, "", func(t *testing.T, b *broker, l *pipes) {
		const header = 11 // seconds from its first byte to its last
		requireEqual(t, header+60, l.dial().trickle(frame(produce(1000))))
		requireEqual(t, 10, b.pipes(sasl).dial().trickle(frame(&kmsg.ApiVersionsRequest{})))

		chatty := b.pipes(sasl).dial()
		for second := range 11 {
			_, err := chatty.try(&kmsg.ApiVersionsRequest{})
			requireEqual(t, second < 10, err == nil)
			advanceClock(time.Second)
		}
		require.Contains(t, b.logged(), "seglog.login.timeout.ms")

		deaf, silent := l.dial(), l.dial()
		requireEqual(t, 0, deaf.produce(500_000))
		advanceClock(time.Second) // consumers see the record after its sync
		deaf.Write(frame(fetch(0)))
		advanceClock(59 * time.Second)
		require.Positive(t, b.RequestMemory())
		advanceClock(time.Second)
		require.Zero(t, b.RequestMemory())
		require.False(t, deaf.served())
		advanceClock(9 * time.Minute)
		require.False(t, silent.served())
	})
}

func TestRequestsShareOneMemoryLimit(t *testing.T) {
	const budget, large = 2_000_000, 900_000
	runWithSettings(t, "queued.max.request.bytes=2000000", func(t *testing.T, b *broker, l *pipes) {
		req := produce(large)
		whole := frame(req)
		var all sync.WaitGroup
		for range 20 { // half-read requests must not wait for each other
			all.Go(func() {
				c := l.dial()
				for part := range slices.Chunk(whole, large/4) {
					c.Write(part)
					time.Sleep(time.Millisecond) // the server reads each part alone
					assert.Less(t, b.RequestMemory(), int64(budget+large))
				}
				_, err := c.receive(req)
				assert.NoError(t, err)
			})
		}
		all.Wait()
		requireEqual(t, 20, b.end())

		for range 20 { // a size prefix alone reserves no memory
			l.dial().Write(whole[:100])
		}
		requireEqual(t, 0, l.dial().produce(large))

		for range 20 {
			go l.dial().Write(whole[:large])
		}
		synctest.Wait()
		require.Less(t, b.RequestMemory(), int64(budget+large))
		requireEqual(t, 0, l.dial().produce(100))
		advanceClock(5 * time.Second)
		require.Contains(t, b.logged(), "queued.max.request.bytes")
		advanceClock(time.Minute)
		requireEqual(t, 0, l.dial().produce(large))
	})
}

func TestFetchesShrinkWhileClientsDoNotRead(t *testing.T) {
	runWithSettings(t, "queued.max.request.bytes=8000000", func(t *testing.T, b *broker, l *pipes) {
		require.NoError(t, b.CreateTopic("wide", 100, nil))
		req, write := fetch(0), produce(20_000) // 2 MB, in pieces that the server copies
		req.Topics[0].Topic, write.Topics[0].Topic, write.Acks = "wide", "wide", -1
		req.Topics[0].Partitions = slices.Repeat(req.Topics[0].Partitions, 100)
		for n := range int32(100) {
			req.Topics[0].Partitions[n].Partition, write.Topics[0].Partitions[0].Partition = n, n
			requireEqual(t, 0, ask(l.dial(), write).Topics[0].Partitions[0].ErrorCode)
		}
		for range 30 {
			l.dial().Write(frame(req))
			synctest.Wait()
		}
		require.Less(t, b.RequestMemory(), int64(12_000_000))
		require.NotEmpty(t, ask(l.dial(), req).Topics[0].Partitions[0].RecordBatches)
	})
}

func TestFetchSessionOverTheMemoryLimitIsDropped(t *testing.T) {
	runWithSettings(t, "queued.max.request.bytes=1000000", func(t *testing.T, _ *broker, l *pipes) {
		for partitions, want := range map[int32]int16{500: 0, 5000: 70} {
			c, req := l.dial(), fetch(0)
			for n := range partitions {
				req.Topics[0].Partitions = append(req.Topics[0].Partitions, kmsg.FetchRequestTopicPartition{Partition: n})
			}
			req.SessionEpoch = 0
			id := ask(c, req).SessionID
			req.SessionID, req.SessionEpoch = id, 1
			requireEqual(t, want, ask(c, req).ErrorCode)
		}
	})
}

func TestQuotas(t *testing.T) {
	runWithSettings(t, "", func(t *testing.T, b *broker, l *pipes) {
		b.change(func(p *access.Policy) { p.Quotas[access.Everybody] = access.Quota{Produce: 100_000, Fetch: 50_000} })
		requireEqual(t, 0, ask(l.dial(), produce(90_000)).ThrottleMillis)
		require.InDelta(t, 900, ask(l.dial(), produce(100_000)).ThrottleMillis, 5)
		requireEqual(t, 0, ask(b.pipes(sasl).dial().as("admin"), produce(90_000)).ThrottleMillis)

		began := time.Now()
		for range 10 { // ignores the throttle time, and reconnects
			requireEqual(t, 0, l.dial().produce(100_000))
		}
		require.InDelta(t, 9.9, time.Since(began).Seconds(), 0.1)

		began = time.Now()
		for offset := range int64(10) {
			require.Positive(t, ask(l.dial(), fetch(3+offset)).ThrottleMillis)
		}
		require.InDelta(t, 17, time.Since(began).Seconds(), 0.1)

		b.change(func(p *access.Policy) { p.Quotas[access.Anonymous] = access.Quota{Produce: 1} })
		requireEqual(t, 0, l.dial().produce(1000))
		_, err := l.dial().try(produce(1))
		require.Error(t, err, "no request is held for 1,000 seconds")
		b.change(func(p *access.Policy) { clear(p.Quotas) })
		requireEqual(t, 0, ask(l.dial(), produce(900_000)).ThrottleMillis)
	})
}
