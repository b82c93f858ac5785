package exactlyonce

import (
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/interop"
)

const partitions = 4

// startServer allows short sessions, so that groups soon forget killed members.
func startServer(t *testing.T, topics ...string) (*interop.Server, *kgo.Client) {
	config := filepath.Join(t.TempDir(), "server.properties")
	require.NoError(t, os.WriteFile(config, []byte("group.min.session.timeout.ms=500\n"), 0o644))
	s := interop.StartServer(t, "", "--config", config)
	client := connect(t, s.Addr)
	createTopics(t, client, partitions, topics...)
	return s, client
}

func clientOptions(addr string, more ...kgo.Opt) []kgo.Opt {
	return append([]kgo.Opt{
		kgo.SeedBrokers(addr), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerLinger(0),
		kgo.MetadataMinAge(20 * time.Millisecond), kgo.RequestRetries(3000), kgo.UnknownTopicRetries(-1),
		kgo.RetryTimeout(time.Minute), kgo.RetryBackoffFn(func(int) time.Duration { return 20 * time.Millisecond }),
	}, more...)
}

func connect(t *testing.T, addr string, opts ...kgo.Opt) *kgo.Client {
	client, err := kgo.NewClient(clientOptions(addr, opts...)...)
	require.NoError(t, err)
	t.Cleanup(client.Close)
	return client
}

func createTopics(t *testing.T, client *kgo.Client, n int32, topics ...string) {
	made, err := kadm.NewClient(client).CreateTopics(t.Context(), n, 1, nil, topics...)
	require.NoError(t, err)
	require.NoError(t, made.Error())
}

// committed is the sum of a group's offsets in a topic.
func committed(t *testing.T, client *kgo.Client, group, topic string) (sum int) {
	offsets, err := kadm.NewClient(client).FetchOffsets(t.Context(), group)
	require.NoError(t, err)
	for _, o := range offsets[topic] {
		sum += int(max(o.At, 0))
	}
	return sum
}

// stored reads a topic from the files, one partition after the other.
func stored(t *testing.T, path, topic string, isolation seglog.Isolation) (values []string) {
	dir, err := seglog.OpenDir(path, seglog.DirOptions{ReadOnly: true})
	require.NoError(t, err)
	defer dir.Close()
	for _, p := range dir.Partitions() {
		if p.Topic != topic {
			continue
		}
		log, err := dir.Partition(topic, p.Partition)
		require.NoError(t, err)
		for r, err := range log.Records(t.Context(), 0, &seglog.IterOptions{Isolation: isolation}) {
			require.NoError(t, err)
			values = append(values, string(r.Value))
		}
	}
	return values
}

// copyDir leaves out the offset and time indexes, which are large and get rebuilt, and the server's socket.
func copyDir(t *testing.T, from string) string {
	to := t.TempDir()
	require.NoError(t, fs.WalkDir(os.DirFS(from), ".", func(name string, e fs.DirEntry, err error) error {
		switch {
		case err != nil || e.Type() == fs.ModeSocket || strings.HasSuffix(name, ".index") || strings.HasSuffix(name, ".timeindex"):
			return err
		case e.IsDir():
			return os.MkdirAll(filepath.Join(to, name), 0o755)
		}
		b, err := os.ReadFile(filepath.Join(from, name))
		if err != nil {
			return err
		}
		return os.WriteFile(filepath.Join(to, name), b, 0o644)
	}))
	return to
}

func awaitOutput(p *interop.Process, text string) {
	p.Await("it prints "+text, func() bool { return strings.Contains(p.Output(), text) })
}
