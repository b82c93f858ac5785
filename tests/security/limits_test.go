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

// limited runs a test on a turned clock, with Kafka's keys and a listener that is open to all.
func limited(t *testing.T, settings string, test func(*testing.T, *broker, *pipes)) {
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
	limited(t, "max.connections=3 max.connections.per.ip=2", func(t *testing.T, b *broker, l *pipes) {
		first := l.dial()
		require.True(t, l.dial().served())
		require.False(t, l.dial().served())
		require.Contains(t, b.logged(), "max.connections.per.ip")
		l.peer = "127.0.0.2"
		require.True(t, l.dial().served())
		for range 300 {
			require.False(t, l.dial().served())
		}
		is(t, 99, strings.Count(b.logged(), "(max.connections)"))
		first.Close()
		pass(time.Minute)
		require.True(t, l.dial().served())
		require.False(t, l.dial().served())
		require.Contains(t, b.logged(), "skipped_lines=201")
	})
}

func TestLimitsOfTopicsGroupsAndTransactions(t *testing.T) {
	const settings = "seglog.max.topics=2 seglog.max.partitions=3 seglog.max.groups=2 group.max.size=1 seglog.max.transactional.ids=1"
	limited(t, settings, func(t *testing.T, b *broker, l *pipes) {
		c := l.dial()
		is(t, []int16{44, 0, 44}, []int16{c.create("a", 3), c.create("a", 1), c.create("b", 1)})
		is(t, 44, ask(c, &kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: kmsg.StringPtr("b")}}}).Topics[0].ErrorCode)
		extend := func(n int32) int16 {
			return ask(c, &kmsg.CreatePartitionsRequest{Topics: []kmsg.CreatePartitionsRequestTopic{{Topic: "a", Count: n}}}).Topics[0].ErrorCode
		}
		is(t, []int16{44, 0}, []int16{extend(3), extend(2)})
		is(t, []int16{0, 81}, []int16{c.join("a"), c.join("a")})
		is(t, []int16{0, 81, 81, 0}, []int16{c.commit("b"), c.commit("c"), c.join("c"), c.commit("b")})
		is(t, []int16{0, 44, 0}, []int16{c.begin("a"), c.begin("b"), c.begin("a")})
		is(t, 10, c.produce(2<<20))
		logged := b.logged()
		require.Regexp(t, `(?s)seglog.max.partitions.*seglog.max.topics.*group.max.size.*2 groups \(seglog.max.groups.*seglog.max.transactional.ids`, logged)
		require.Regexp(t, `kind=Produce peer=.* user=ANONYMOUS reason="the-topic-0: .*max.message.bytes`, logged)
		require.NotContains(t, logged, "Options.", "an operator knows the settings, not the Go options")
	})
}

func TestLimitOfProducers(t *testing.T) {
	limited(t, "seglog.max.producers=2", func(t *testing.T, b *broker, l *pipes) {
		send := func(id int64, sequence int32) kmsg.ProduceResponseTopicPartition {
			req := produce(0)
			req.Topics[0].Partitions[0].Records = batch(record.BuilderOptions{Producer: &record.Producer{ID: id, BaseSequence: sequence}}, nil)
			return ask(l.dial(), req).Topics[0].Partitions[0]
		}
		is(t, []int16{0, 0, 44}, []int16{send(1, 0).ErrorCode, send(2, 0).ErrorCode, send(3, 0).ErrorCode})
		pass(14 * time.Minute)
		require.Contains(t, *send(3, 0).ErrorMessage, "seglog.max.producers")
		is(t, 2, send(2, 1).BaseOffset)
		pass(time.Minute) // producer 1 is idle now
		is(t, []int16{0, 44}, []int16{send(3, 0).ErrorCode, send(4, 0).ErrorCode})
		is(t, 2, send(2, 1).BaseOffset) // still known as a duplicate
		is(t, 0, l.dial().produce(1))
		is(t, 5, b.end())
	})
}

func TestRequestsInFlight(t *testing.T) {
	limited(t, "seglog.max.in.flight=4", func(t *testing.T, b *broker, l *pipes) {
		c, req := l.dial(), produce(1)
		req.Acks = -1
		go c.Write(slices.Repeat(frame(req), 20))
		pass(time.Second)
		is(t, 4, b.end())
		for range 20 {
			_, err := c.receive(req)
			require.NoError(t, err)
		}
	})
}

// trickle sends a byte a second, and returns for how long the server took them.
func (c *client) trickle(b []byte) (seconds int) {
	for ; seconds < len(b); seconds++ {
		if _, err := c.Write(b[seconds : seconds+1]); err != nil {
			break
		}
		pass(time.Second)
	}
	return seconds
}

func TestSlowClientsAreCutOff(t *testing.T) {
	limited(t, "", func(t *testing.T, b *broker, l *pipes) {
		const header = 11 // seconds from its first byte to its last
		is(t, header+60, l.dial().trickle(frame(produce(1000))))
		is(t, 10, b.pipes(sasl).dial().trickle(frame(&kmsg.ApiVersionsRequest{})))

		chatty := b.pipes(sasl).dial()
		for second := range 11 {
			_, err := chatty.try(&kmsg.ApiVersionsRequest{})
			is(t, second < 10, err == nil)
			pass(time.Second)
		}
		require.Contains(t, b.logged(), "seglog.login.timeout.ms")

		deaf, silent := l.dial(), l.dial()
		is(t, 0, deaf.produce(500_000))
		pass(time.Second) // consumers see the record after its sync
		deaf.Write(frame(fetch(0)))
		pass(59 * time.Second)
		require.Positive(t, b.RequestMemory())
		pass(time.Second)
		require.Zero(t, b.RequestMemory())
		require.False(t, deaf.served())
		pass(9 * time.Minute)
		require.False(t, silent.served())
	})
}

func TestRequestsShareTheirMemory(t *testing.T) {
	const budget, large = 2_000_000, 900_000
	limited(t, "queued.max.request.bytes=2000000", func(t *testing.T, b *broker, l *pipes) {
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
		is(t, 20, b.end())

		for range 20 { // claims take nothing from the others
			l.dial().Write(whole[:100])
		}
		is(t, 0, l.dial().produce(large))

		for range 20 {
			go l.dial().Write(whole[:large])
		}
		synctest.Wait()
		require.Less(t, b.RequestMemory(), int64(budget+large))
		is(t, 0, l.dial().produce(100))
		pass(5 * time.Second)
		require.Contains(t, b.logged(), "queued.max.request.bytes")
		pass(time.Minute)
		is(t, 0, l.dial().produce(large))
	})
}

func TestFetchesShrinkWhileClientsDoNotRead(t *testing.T) {
	limited(t, "queued.max.request.bytes=8000000", func(t *testing.T, b *broker, l *pipes) {
		require.NoError(t, b.CreateTopic("wide", 100, nil))
		req, write := fetch(0), produce(20_000) // 2 MB, in pieces that the server copies
		req.Topics[0].Topic, write.Topics[0].Topic, write.Acks = "wide", "wide", -1
		req.Topics[0].Partitions = slices.Repeat(req.Topics[0].Partitions, 100)
		for n := range int32(100) {
			req.Topics[0].Partitions[n].Partition, write.Topics[0].Partitions[0].Partition = n, n
			is(t, 0, ask(l.dial(), write).Topics[0].Partitions[0].ErrorCode)
		}
		for range 30 {
			l.dial().Write(frame(req))
			synctest.Wait()
		}
		require.Less(t, b.RequestMemory(), int64(12_000_000))
		require.NotEmpty(t, ask(l.dial(), req).Topics[0].Partitions[0].RecordBatches)
	})
}

func TestASessionWithoutRoomIsForgotten(t *testing.T) {
	limited(t, "queued.max.request.bytes=1000000", func(t *testing.T, _ *broker, l *pipes) {
		for partitions, want := range map[int32]int16{500: 0, 5000: 70} {
			c, req := l.dial(), fetch(0)
			for n := range partitions {
				req.Topics[0].Partitions = append(req.Topics[0].Partitions, kmsg.FetchRequestTopicPartition{Partition: n})
			}
			req.SessionEpoch = 0
			id := ask(c, req).SessionID
			req.SessionID, req.SessionEpoch = id, 1
			is(t, want, ask(c, req).ErrorCode)
		}
	})
}

func TestQuotas(t *testing.T) {
	limited(t, "", func(t *testing.T, b *broker, l *pipes) {
		b.change(func(p *access.Policy) { p.Quotas[access.Everybody] = access.Quota{Produce: 100_000, Fetch: 50_000} })
		is(t, 0, ask(l.dial(), produce(90_000)).ThrottleMillis)
		require.InDelta(t, 900, ask(l.dial(), produce(100_000)).ThrottleMillis, 5)
		is(t, 0, ask(b.pipes(sasl).dial().as("admin"), produce(90_000)).ThrottleMillis)

		began := time.Now()
		for range 10 { // ignores the throttle time, and connects anew
			is(t, 0, l.dial().produce(100_000))
		}
		require.InDelta(t, 9.9, time.Since(began).Seconds(), 0.1)

		began = time.Now()
		for offset := range int64(10) {
			require.Positive(t, ask(l.dial(), fetch(3+offset)).ThrottleMillis)
		}
		require.InDelta(t, 17, time.Since(began).Seconds(), 0.1)

		b.change(func(p *access.Policy) { p.Quotas[access.Anonymous] = access.Quota{Produce: 1} })
		is(t, 0, l.dial().produce(1000))
		_, err := l.dial().try(produce(1))
		require.Error(t, err, "no request is held for 1,000 seconds")
		b.change(func(p *access.Policy) { clear(p.Quotas) })
		is(t, 0, ask(l.dial(), produce(900_000)).ThrottleMillis)
	})
}
