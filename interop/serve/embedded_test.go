package serve_test

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/consumer"
	"github.com/seglog/seglog/interop"
	"github.com/seglog/seglog/server"
	"github.com/seglog/seglog/server/servertest"
)

// Package consumer shares a group with franz-go's members of KIP-848, while records arrive.
// Together they must read every record once.
func TestPackageConsumerInAMixedGroup(t *testing.T) {
	t.Parallel()
	b := servertest.New(t, servertest.WithTopic("orders", 18), servertest.WithOptions(func(o *server.Options, _ *seglog.DirOptions) {
		o.Groups.ConsumerHeartbeatInterval = 100 * time.Millisecond
	}))
	g := &mixedGroup{cluster: at(t, b.Addr()), broker: b}
	first := g.start(g.embedded)
	g.works("classic", 18)
	remote := g.start(g.remote)
	g.works("consumer", 9, 9)
	second := g.start(g.embedded)
	g.works("consumer", 6, 6, 6)
	var crowd []func()
	for i := range 15 { // so large a group puts off its assignments
		crowd = append(crowd, g.start([]func(context.Context){g.embedded, g.remote}[i%2]))
	}
	g.works("consumer", slices.Repeat([]int{1}, 18)...)
	for _, stop := range crowd {
		stop()
	}
	first()
	g.works("consumer", 9, 9)
	remote()
	g.works("classic", 18)
	second()
	require.Equal(t, slices.Sorted(slices.Values(numbers(0, g.sent))), slices.Sorted(slices.Values(g.read)))
}

type mixedGroup struct {
	cluster
	broker *servertest.Broker
	sent   int

	mu   sync.Mutex
	read []string
}

func (g *mixedGroup) start(member func(context.Context)) (stop func()) {
	ctx, cancel := context.WithCancel(g.t.Context())
	var running sync.WaitGroup
	running.Go(func() { member(ctx) })
	g.t.Cleanup(running.Wait)
	return func() { cancel(); running.Wait() }
}

func (g *mixedGroup) works(groupType string, shares ...int) {
	interop.Await(g.t, fmt.Sprint("a ", groupType, " group has shares of ", shares), func() bool {
		list := ask[*kmsg.ListGroupsResponse](g.cluster, &kmsg.ListGroupsRequest{TypesFilter: []string{groupType}, StatesFilter: []string{"Stable"}})
		settled := len(list.Groups) == 1 && slices.Equal(g.shares("orders"), shares)
		g.produce("orders", 18, numbers(g.sent, g.sent+18)...)
		g.sent += 18
		return settled
	})
	interop.Await(g.t, "the records are committed", func() bool { return g.committed("orders") == g.sent })
}

func (g *mixedGroup) saw(value []byte) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.read = append(g.read, string(value))
}

func (g *mixedGroup) embedded(ctx context.Context) {
	c, err := consumer.New(g.broker.Dir(), consumer.Options{Group: "orders", Coordinator: g.broker.Server().Groups(),
		OffsetReset: consumer.Earliest, HeartbeatInterval: 50 * time.Millisecond, AutoCommitInterval: 200 * time.Millisecond})
	if !assert.NoError(g.t, err) {
		return
	}
	assert.NoError(g.t, c.Subscribe("orders"))
	for r, err := range c.Records(ctx) {
		if err != nil {
			assert.ErrorIs(g.t, err, context.Canceled)
			break
		}
		g.saw(r.Value)
	}
	assert.NoError(g.t, c.Close())
}

func (g *mixedGroup) remote(ctx context.Context) {
	client := connect(g.t, g.addr, kgo.ConsumerGroup("orders"), kgo.ConsumeTopics("orders"), kgo.ServerSideBalancer(), kgo.DisableAutoCommit(), kgo.BlockRebalanceOnPoll())
	defer client.Close()
	for ctx.Err() == nil {
		client.PollFetches(ctx).EachRecord(func(r *kgo.Record) { g.saw(r.Value) })
		assert.NoError(g.t, client.CommitUncommittedOffsets(context.Background()))
		client.AllowRebalance()
	}
}
