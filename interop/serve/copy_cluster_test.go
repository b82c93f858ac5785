package serve_test

import (
	"context"
	"encoding/base64"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/seglog/seglog/interop"
)

func startThreeBrokers(t *testing.T) (first *interop.Broker) {
	config := map[string]string{
		"default.replication.factor": "3", "min.insync.replicas": "2", "offsets.topic.replication.factor": "3",
		"transaction.state.log.replication.factor": "3", "transaction.state.log.min.isr": "2", "broker.session.timeout.ms": "60000",
		"listener.name.sasl_plaintext.sasl.enabled.mechanisms": "OAUTHBEARER",
		// Without a handler, Kafka accepts unsigned tokens that have not expired.
		"listener.name.sasl_plaintext.oauthbearer.sasl.jaas.config": `org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required unsecuredLoginStringClaim_sub="broker";`,
	}
	for id := 1; id <= 3; id++ {
		config["node.id"] = strconv.Itoa(id)
		b := interop.StartKafka(t, interop.BrokerOptions{Config: maps.Clone(config), SASL: true, Join: first})
		if first == nil {
			first = b
		}
	}
	return first
}

// moveLeaders gives the partitions of some topics other leaders, until ctx ends. It counts the elections.
func moveLeaders(ctx context.Context, admin *kadm.Client, elected *atomic.Int64) {
	for random := rand.New(rand.NewPCG(1, 2)); ctx.Err() == nil; {
		topics, _ := admin.ListTopicsWithInternal(ctx) // the caller checks that leaders have moved
		var moves kadm.AlterPartitionAssignmentsReq
		var moved kadm.TopicsSet
		topics.EachPartition(func(p kadm.PartitionDetail) {
			if len(p.Replicas) == 3 && (p.Topic[0] == '_' || random.IntN(4) == 0) {
				moves.Assign(p.Topic, p.Partition, append(p.Replicas[1:], p.Replicas[0]))
				moved.Add(p.Topic, p.Partition)
			}
		})
		_, _ = admin.AlterPartitionAssignments(ctx, moves)
		results, _ := admin.ElectLeaders(ctx, kadm.ElectPreferredReplica, moved)
		for _, topic := range results {
			for _, p := range topic {
				if p.Err == nil {
					elected.Add(1)
				}
			}
		}
		select {
		case <-ctx.Done():
		case <-time.After(2 * time.Second): // the time between two rounds of moves
		}
	}
}

// The copy logs in with OAUTHBEARER.
func TestOneCopyFillsThreeBrokersWhileLeadersMove(t *testing.T) {
	const topics, records = 100, 20
	broker, source := startThreeBrokers(t), interop.StartServer(t, "")
	from, to := at(t, source.Addr), at(t, broker.Addr)
	var names, want []string
	for n := range topics {
		names, want = append(names, fmt.Sprint("topic-", n)), append(want, numbers(n*records, (n+1)*records)...)
		from.create(names[n], 2)
		from.produce(names[n], 2, want[n*records:]...)
	}
	from.expect(names[0], want[:records], kgo.ConsumerGroup("billing"))
	source.Stop()

	tokenFile := filepath.Join(t.TempDir(), "token")
	login := writeFile(t, "security.protocol=SASL_PLAINTEXT", "sasl.mechanism=OAUTHBEARER", "sasl.oauthbearer.token.endpoint.url=file://"+tokenFile)
	copyWith := func(expiry time.Time) (string, error) {
		require.NoError(t, os.WriteFile(tokenFile, []byte(unsignedToken(expiry)+"\n"), 0o600))
		out, err := logtool(t, "copy", source.LogDir, "kafka://"+broker.SASLAddr, "--client-config", login, "--timeout", "2m").CombinedOutput()
		return string(out), err
	}
	out, err := copyWith(time.Now().Add(-time.Hour))
	require.Error(t, err)
	require.Contains(t, out, "the broker refused the token")

	ctx, stop := context.WithCancel(t.Context())
	var moving sync.WaitGroup
	var elected atomic.Int64
	moving.Go(func() { moveLeaders(ctx, to.admin, &elected) })
	out, err = copyWith(time.Now().Add(time.Hour))
	stop()
	moving.Wait()
	require.NoError(t, err, out)
	require.NotContains(t, out, "warning")
	require.Greater(t, elected.Load(), int64(10))

	var got []string
	reader := to.connect(kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.ConsumeTopics(names...))
	for ctx := limited(t); len(got) < len(want); {
		fetches := reader.PollFetches(ctx)
		require.NoError(t, fetches.Err(), "after %d records", len(got))
		fetches.EachRecord(func(r *kgo.Record) { got = append(got, string(r.Value)) })
	}
	require.ElementsMatch(t, want, got)
	for n := range int32(2) {
		require.Empty(t, to.committedTexts(names[0], n, to.offsetOf("billing", names[0], n)))
	}
}

func unsignedToken(expiry time.Time) string {
	encode := func(text string) string { return base64.RawURLEncoding.EncodeToString([]byte(text)) }
	return encode(`{"alg":"none"}`) + "." + encode(fmt.Sprintf(`{"sub":"copy","iat":%d,"exp":%d}`, expiry.Unix()-7200, expiry.Unix())) + "."
}
