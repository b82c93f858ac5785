package serve_test

import (
	"encoding/binary"
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog/interop"
)

// TestStreamsWordCount runs the demo that comes with Kafka. Its second run has no local
// state, and restores the counts from the changelog.
func TestStreamsWordCount(t *testing.T) {
	t.Parallel()
	const input, output = "streams-plaintext-input", "streams-wordcount-output"
	s := interop.StartServer(t, "")
	c := at(t, s.Addr)
	c.create(input, 2)
	c.create(output, 1, "cleanup.policy=compact")
	for round := 1; round <= 2; round++ {
		c.produce(input, 2, "to be or", "not to be")
		settings := writeFile(t, "bootstrap.servers="+s.Addr, "state.dir="+t.TempDir(), "commit.interval.ms=100", "group.instance.id=one")
		app := interop.StartJava(t, "org.apache.kafka.streams.examples.wordcount.WordCountDemo", settings)
		app.Await("two lines and six words are committed", func() bool { return c.committed("streams-wordcount") == 8*round })
		app.Stop()
		counts := map[string]int{}
		for _, r := range c.consume(output, c.size(output)) {
			counts[string(r.Key)] = int(binary.BigEndian.Uint64(r.Value))
		}
		require.Equal(t, map[string]int{"to": 2 * round, "be": 2 * round, "or": round, "not": round}, counts)
	}
	s.Stop()
}

// TestConnect copies a file through a topic with a distributed worker, which keeps its
// own state in compacted topics and joins a group of the type "connect". It keeps its default of three
// replicas for those topics, which a single Kafka broker refuses.
func TestConnect(t *testing.T) {
	t.Parallel()
	s := interop.StartServer(t, "", "--set", "seglog.accept.any.replication.factor=true", "--set", "min.insync.replicas=2")
	settings := []string{
		"bootstrap.servers=" + s.Addr, "group.id=workers", "listeners=http://127.0.0.1:0", "plugin.discovery=service_load",
		"key.converter=org.apache.kafka.connect.storage.StringConverter", "value.converter=org.apache.kafka.connect.storage.StringConverter",
		"offset.flush.interval.ms=100",
	}
	for _, kind := range []string{"config", "offset", "status"} {
		settings = append(settings, kind+".storage.topic=connect-"+kind)
	}
	cmd := interop.JavaCommand(t, interop.Classpath(t), "org.apache.kafka.connect.cli.ConnectDistributed", writeFile(t, settings...))
	cmd.Args = slices.Insert(cmd.Args, 1, "-Dinterop.level=INFO")
	worker := interop.StartProcess(t, cmd)
	worker.Await("Connect starts", func() bool { return strings.Contains(worker.Output(), "Kafka Connect started") })
	url := regexp.MustCompile(`Advertised URI: (http://127.0.0.1:[1-9]\d*)`).FindStringSubmatch(worker.Output())
	require.NotNil(t, url)

	source, sink := writeFile(t, numbers(0, 1000)...), writeFile(t, "copy")
	for class, file := range map[string]string{"FileStreamSource": source, "FileStreamSink": sink} {
		body := fmt.Sprintf(`{"connector.class":%q,"file":%q,"topic":"lines","topics":"lines"}`, class, file)
		worker.Await("Connect takes the "+class, func() bool { return put(t, url[1]+"/connectors/"+class+"/config", body) })
	}
	c := at(t, s.Addr)
	worker.Await("both ends store their positions", func() bool { return c.committed("connect-FileStreamSink") == 1000 && c.size("connect-offset") > 0 })
	require.Equal(t, "copy\n"+readFile(t, source), readFile(t, sink))
	require.Equal(t, "compact", c.setting("connect-config", "cleanup.policy"))
	worker.Stop()
	s.Stop()
	require.Len(t, regexp.MustCompile(`keeping one copy.* topic=connect-\w+ replicas=3`).FindAllString(s.Output(), -1), 1)
}

// put reports success. Connect refuses changes during a rebalance.
func put(t *testing.T, url, body string) bool {
	req, err := http.NewRequestWithContext(limited(t), http.MethodPut, url, strings.NewReader(body))
	require.NoError(t, err)
	req.Header.Set("Content-Type", "application/json")
	resp, err := http.DefaultClient.Do(req)
	require.NoError(t, err)
	defer resp.Body.Close()
	return resp.StatusCode < 300
}
