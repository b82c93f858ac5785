package operator

import (
	"bytes"
	"cmp"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/interop"
)

var benchDir = flag.String("bench.dir", "", "keep the broker's directories here, and use them again")

// BenchmarkLogtool measures bench/others.md#logtool-on-a-brokers-directory. It needs GNU time.
func BenchmarkLogtool(b *testing.B) {
	root := cmp.Or(*benchDir, b.TempDir())
	for _, mib := range []int{512, 2048} {
		dir := filepath.Join(root, fmt.Sprint(mib))
		if _, err := os.Stat(dir); err != nil {
			writeWithBroker(b, dir, mib)
		}
		data, tool := filepath.Join(dir, "data"), interop.LogtoolPath(b)
		logs, err := filepath.Glob(filepath.Join(data, "topic*", "*.log"))
		require.NoError(b, err)
		dump := []string{"java", "-Xmx256M", "-cp", interop.Classpath(b), "org.apache.kafka.tools.DumpLogSegments", "--files", strings.Join(logs, ",")}
		for _, c := range []struct {
			name string
			args []string
		}{
			{"verify", []string{tool, "verify", data}},
			{"stat", []string{tool, "stat", data, "--scan"}},
			{"report", []string{tool, "report", data, "--html", filepath.Join(dir, "report.html")}},
			{"cat", []string{tool, "cat", data, "--key", "user-4711"}},
			{"top", []string{tool, "top", data}},
			{"kafka-batches", dump},
			{"kafka-records", slices.Concat(dump, []string{"--deep-iteration", "--skip-record-metadata"})},
		} {
			b.Run(fmt.Sprintf("%dMiB/%s", mib, c.name), func(b *testing.B) { measure(b, c.args) })
		}
	}
}

// measure starts the command through time, since a direct child would inherit this
// process's peak of memory.
func measure(b *testing.B, args []string) {
	for b.Loop() {
		var stderr bytes.Buffer
		cmd := exec.Command("time", append([]string{"-f", "%M"}, args...)...)
		cmd.Stderr = &stderr
		require.NoError(b, cmd.Run(), "%s", &stderr)
		words := strings.Fields(stderr.String())
		kib, err := strconv.ParseFloat(words[len(words)-1], 64)
		require.NoError(b, err)
		b.ReportMetric(kib/1024, "peak-MiB")
	}
}

// writeWithBroker fills 10 topics of 20 partitions, two for each codec, with records of about
// 1 KiB. Half of the keys are unique, and the rest are skewed.
func writeWithBroker(b *testing.B, dir string, mib int) {
	require.NoError(b, os.MkdirAll(dir, 0o755))
	broker := interop.StartKafka(b, interop.BrokerOptions{Dir: dir, Config: map[string]string{"log.segment.bytes": "4194304"}})
	defer broker.Stop()
	random := rand.New(rand.NewPCG(1, 2))
	users := rand.NewZipf(random, 1.1, 1, 1e6)
	codecs := []kgo.CompressionCodec{kgo.NoCompression(), kgo.Lz4Compression(), kgo.ZstdCompression(), kgo.SnappyCompression(), kgo.GzipCompression().WithLevel(1)}
	for i := range 10 {
		topic, at := fmt.Sprint("topic", i), time.Now().Add(-24*time.Hour)
		client, err := kgo.NewClient(kgo.SeedBrokers(broker.Addr), kgo.DefaultProduceTopic(topic), kgo.ProducerBatchCompression(codecs[i%5]),
			kgo.ProducerBatchMaxBytes(64<<10), kgo.MetadataMinAge(50*time.Millisecond), kgo.UnknownTopicRetries(-1))
		require.NoError(b, err)
		_, err = kadm.NewClient(client).CreateTopic(b.Context(), 20, 1, nil, topic)
		require.NoError(b, err)
		for storedBytes(b, broker.LogDir) < int64(i+1)*int64(mib)<<20/10 {
			records := make([]*kgo.Record, 5000)
			for n := range records {
				at = at.Add(time.Duration(random.IntN(300)) * time.Millisecond)
				r := &kgo.Record{Key: fmt.Append(nil, "user-", []uint64{users.Uint64(), random.Uint64()}[n%2]), Timestamp: at}
				for len(r.Value) < 1000 {
					r.Value = strconv.AppendUint(append(r.Value, `","id":"`...), random.Uint64(), 36)
				}
				records[n] = r
			}
			require.NoError(b, client.ProduceSync(b.Context(), records...).FirstErr())
		}
		client.Close()
	}
}

func storedBytes(b *testing.B, dir string) (n int64) {
	logs, err := filepath.Glob(filepath.Join(dir, "topic*", "*.log"))
	require.NoError(b, err)
	for _, path := range logs {
		n += testkit.FileSize(b, path)
	}
	return n
}
