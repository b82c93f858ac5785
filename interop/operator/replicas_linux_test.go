package operator

import (
	"fmt"
	"maps"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"
)

// The steps are those of docs/operate/kafka-directory.md. The second node has two log directories.
func TestAChangeSurvivesIfItIsCopiedToAllReplicas(t *testing.T) {
	t.Parallel()
	one := newNode(t, map[string]string{"offsets.topic.replication.factor": "2"})
	two := newNode(t, one.config)
	maps.Copy(two.config, map[string]string{"process.roles": "broker", "node.id": "2", "listeners": "PLAINTEXT://" + two.addr,
		"log.dirs": two.data + "," + two.data + "2"})
	startBoth := func(topics ...string) {
		two.launch()
		one.start(topics...)
		require.True(t, two.serves(topics...))
	}
	one.format()
	two.format()
	startBoth()
	one.create("orders", 1, 2)
	one.produce("orders", kgo.StringRecord("a"), kgo.StringRecord("b"))
	one.commit("billing", "orders", 2)
	two.process.Stop() // so that the changed replica is not the one that leads afterwards
	one.process.Stop()

	require.Contains(t, two.shell("logtool verify server.properties"), "the broker will start")
	changes := []string{
		"logtool offsets delete server.properties billing --yes",
		"logtool offsets set server.properties billing orders 0 --offset start",
		"echo c | logtool append data*/orders-0 --metadata-dir data",
		"echo audit,orders,0,3 | logtool offsets import server.properties - --yes",
		"logtool offsets reset server.properties --group billing --shift-by 1 --yes",
	}
	for _, line := range changes {
		two.refused(line, "has other replicas, on node 1")
		two.shell(line + " --all-replicas-stopped")
	}
	for _, partition := range []string{"orders-0", "__consumer_offsets-0"} {
		two.shell(fmt.Sprintf("rm -r %s/%s; cp -a data*/%[2]s %[1]s", one.data, partition))
	}

	startBoth("orders")
	one.produce("orders", kgo.StringRecord("d"))
	two.process.Await("the replica has caught up", func() bool {
		values, _ := two.try("logtool cat server.properties --topic orders")
		return values == "a\nb\nc\nd\n"
	})
	require.Equal(t, "a\nb\nc\nd\n", one.shell("logtool cat data/orders"))
	one.process.Await("the new offsets", func() bool { return one.committed("billing", "orders") == 1 && one.committed("audit", "orders") == 3 })
}
