package serve_test

import (
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/seglog/seglog/server/servertest"
)

func TestOrders(t *testing.T) {
	addr := servertest.Start(t, servertest.WithTopic("orders", 3))

	client, err := kgo.NewClient(kgo.SeedBrokers(addr), kgo.ConsumeTopics("orders"))
	require.NoError(t, err)
	defer client.Close()

	sent := client.ProduceSync(t.Context(), &kgo.Record{Topic: "orders", Value: []byte("created")})
	require.NoError(t, sent.FirstErr())
	require.Equal(t, "created", string(client.PollFetches(t.Context()).Records()[0].Value))
}

func TestAProducerOutlastsFaults(t *testing.T) {
	broker := servertest.New(t, servertest.WithTopic("orders", 1))
	c := at(t, broker.Addr())
	broker.FailProduces(3, servertest.NotEnoughReplicas)
	c.produce("orders", 1, "0")
	require.Equal(t, 4, broker.Requests(kmsg.Produce))
	broker.LoseAcks(1)
	c.produce("orders", 1, "1")
	broker.Restart()
	c.produce("orders", 1, "2")
	c.expect("orders", numbers(0, 3))
}
