package interop

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/testkit/level"
	"github.com/seglog/seglog/internal/vfs"
)

const durableEndName = "09223372036854775806.snapshot.deleted"

// expectedComplaints matches what Kafka logs when it removes the zeros of a killed log, and at any reassignment.
var expectedComplaints = regexp.MustCompile(`.*(Found record size 0 smaller .*killed-0|killed-0.* Corruption found in segment|to exist, but it was missing).*`)

// Kafka starts on a directory with each shape of log, a second broker takes over all partitions, and seglog opens the
// directories of both.
func TestKafkaReplicatesEachShapeOfLog(t *testing.T) {
	level.Require(t, level.Long)
	t.Parallel()
	s := &shapes{t: t, tool: BuildLogtool(t), path: filepath.Join(t.TempDir(), "data"), topics: map[string]*topicModel{}}
	s.clock = time.Now().Add(-time.Minute).UnixMilli()
	require.NoError(t, os.Mkdir(s.path, 0o700))
	commit := s.writeAsAProgram()
	s.loseAndTrim()
	s.addErasedWithGaps()
	s.addCopies()
	s.addKilledFiles()

	addrs := freeAddresses(t, 3)
	first := s.newBroker(s.path, addrs[0])
	client := first.NewClient()
	server := &Server{tb: t, Addr: first.Addr, LogDir: s.path, flags: []string{"--journal"}}
	server.Start()
	s.produce(client, "killed")
	teller := client.ProduceIdempotent("open", kgo.TransactionalID("teller"), kgo.TransactionTimeout(15*time.Minute))
	began := s.model("open").end
	teller.Begin()
	teller.Batch(s.next("open", '.'))
	server.Kill()
	require.DirExists(t, filepath.Join(s.path, layout.JournalDirName))

	res := s.tool.Run(s.path, "handover", ".", "--yes", "--listen", first.Addr, "--controller", addrs[1], "--inter-broker", addrs[2],
		"--set", "log.cleaner.backoff.ms=100", "--set", "log.cleaner.dedupe.buffer.size=4194304",
		"--set", "log.initial.task.delay.ms=100", "--set", "log.retention.check.interval.ms=500")
	require.Zero(t, res.Exit, res.Stderr)
	require.Contains(t, res.Stderr, "keyless-0 has 2 records without a key")
	require.Contains(t, res.Stderr, "erased-end-0: Kafka's retention deletes offsets 3 to 5 early")
	require.Contains(t, res.Stderr, "records and tombstones that these groups have not consumed")
	require.NoError(t, os.WriteFile(first.properties, []byte(res.Stdout), 0o600))
	s.requireOpens(s.path, true)

	first.Start()
	s.awaitCleaner(first)
	s.requireOffsets(first, client)
	s.produce(client, "killed")
	first.Stop()
	s.requireOpens(s.path, false)

	// Kafka gets the files of a killed server, without a hand-over.
	server.flags = nil
	server.Start()
	s.produceAborted(client, "killed")
	for p := client.Produce("killed"); len(s.model("killed").records) < 30; {
		p.Batch(s.next("killed", 'L'))
	}
	server.Kill()
	requireZeros(t, filepath.Join(s.path, "killed-0"))
	require.FileExists(t, filepath.Join(s.path, "killed-0", durableEndName))
	first.Start()
	require.NoFileExists(t, filepath.Join(s.path, "killed-0", durableEndName))
	s.requireOffsets(first, client)
	s.produceAborted(client, "killed")

	second := s.join(first, res.Stdout)
	replicate(second, client)
	s.requireOffsets(second, client)
	byJava := client.ConsumeWithJava(s.names()...) // it waits until its position is the log end
	for topic, m := range s.topics {
		requireRecords(t, m.records, byJava[topic], topic)
	}
	requireRecords(t, s.model("open").committed()[:3], client.ConsumeCommitted("open", 0), "open")
	teller.End(kgo.TryCommit)
	s.model("open").endTransaction(began, true)
	s.awaitMarker(client, "open")
	for topic, m := range s.topics {
		s.produce(client, topic)
		requireRecords(t, m.records, client.Consume(topic, m.start), topic)
		requireRecords(t, m.committed(), client.ConsumeCommitted(topic, m.start), topic)
	}
	s.requireOffsets(second, client)
	fetched := client.fetchOffset("readers", "settings")
	require.Equal(t, []any{commit.Offset, commit.Metadata}, []any{fetched.At, fetched.Metadata})
	require.NotZero(t, commit.Revision, "Kafka has skipped a field that only seglog has")
	require.NotEmpty(t, client.Consume("_seglog_copy", 0))
	second.Stop()
	// A replica has no record of why offsets are missing between two of its segments.
	for _, topic := range []string{"lost-middle", "lost-marker", "copied-range"} {
		res := s.tool.Run(second.LogDir, "repair", topic+"-0", "--yes")
		require.Zero(t, res.Exit, res.Stdout+res.Stderr)
	}
	s.requireOpens(second.LogDir, false)

	s.diverge(second, client)
	second.Kill()
	first.Kill()
	s.requireOpens(second.LogDir, false)
	for _, b := range []*Broker{first, second} {
		output, err := os.ReadFile(b.output)
		require.NoError(t, err)
		require.NoError(t, os.WriteFile(b.output, expectedComplaints.ReplaceAll(output, nil), 0o600))
		requireNoComplaint(t, b, 0)
	}
}

// newBroker returns a broker whose file of properties is not yet written.
func (s *shapes) newBroker(logDir, addr string) *Broker {
	home := s.t.TempDir()
	b := &Broker{
		tb: s.t, classpath: Classpath(s.t), Addr: addr, LogDir: logDir,
		properties: filepath.Join(home, "server.properties"), output: filepath.Join(home, "kafka.out"),
	}
	s.t.Cleanup(b.Kill)
	return b
}

// join starts node 2, which is no controller, with the properties of the first node. It begins a segment at nearly each
// batch, so the gaps lie between its segments.
func (s *shapes) join(first *Broker, properties string) *Broker {
	addrs := freeAddresses(s.t, 2)
	b := s.newBroker(s.t.TempDir(), addrs[0])
	properties += fmt.Sprintf("process.roles=broker\nnode.id=2\nlog.roll.ms=5\nreplica.fetch.max.bytes=1\nlog.dirs=%s\nlisteners=%s\nadvertised.listeners=%[2]s\n",
		filepath.ToSlash(b.LogDir), "CLIENT://"+addrs[0]+",BROKER://"+addrs[1])
	require.NoError(s.t, os.WriteFile(b.properties, []byte(properties), 0o600))
	identity, err := checkpoint.ReadMetaProperties(vfs.OS, filepath.Join(first.LogDir, layout.MetaPropertiesName))
	require.NoError(s.t, err)
	res := RunJava(s.t, "", "kafka.tools.StorageTool", "format", "--config", b.properties, "--cluster-id="+identity.ClusterID, "--no-initial-controllers")
	require.Zero(s.t, res.Exit, res.Stdout+res.Stderr)
	b.Start()
	return b
}

// replicate moves each partition to node 2. Those that diverge later stay on node 1, and node 2 follows them.
func replicate(broker *Broker, client *Client) {
	broker.await("replicate all partitions", patience, func(ctx context.Context) bool {
		metadata, err := client.admin.Metadata(ctx)
		var moves kadm.AlterPartitionAssignmentsReq
		metadata.Topics.EachPartition(func(p kadm.PartitionDetail) {
			want := []int32{2}
			if strings.HasPrefix(p.Topic, "diverged") {
				want = []int32{1, 2}
			}
			if !slices.Equal(p.Replicas, want) || len(p.ISR) != len(want) || p.Leader != want[0] {
				moves.Assign(p.Topic, p.Partition, want)
			}
		})
		if len(moves) > 0 {
			_, _ = client.admin.AlterPartitionAssignments(ctx, moves) // it fails until the controller knows the broker
		}
		return err == nil && len(metadata.Topics) > 0 && len(moves) == 0
	})
}

// produce appends a record through a client, which must get the model's offset.
func (s *shapes) produce(client *Client, topic string) {
	p := client.ProduceIdempotent(topic)
	defer p.Close()
	p.Batch(s.next(topic, '.'))
	_, end := client.Offsets(topic)
	require.Equal(s.t, s.model(topic).end, end, topic)
}

func (s *shapes) produceAborted(client *Client, topic string) {
	began := s.model(topic).end
	p := client.ProduceIdempotent(topic, kgo.TransactionalID("program"))
	defer p.Close()
	p.Begin()
	p.Batch(s.next(topic, '.'))
	p.End(kgo.TryAbort)
	s.model(topic).endTransaction(began, false)
	s.awaitMarker(client, topic)
}

func (s *shapes) awaitMarker(client *Client, topic string) {
	Await(s.t, "the marker arrives", func() bool { return client.list(topic, client.admin.ListCommittedOffsets).Offset == s.model(topic).end })
}

// awaitCleaner waits until Kafka has deleted the records without a key, and the tombstone that only a hold has kept.
func (s *shapes) awaitCleaner(broker *Broker) {
	broker.await("compact", clientTimeout, func(context.Context) bool {
		cleaned, _ := os.ReadFile(filepath.Join(broker.LogDir, layout.CleanerOffsetName))
		return strings.Contains(string(cleaned), "keyless 0 7") && strings.Contains(string(cleaned), "held 0 5")
	})
	s.model("keyless").remove(func(r Record) bool { return r.Key == nil })
	s.model("held").remove(func(r Record) bool { return r.Value == nil })
}

// requireOffsets compares the start, the end and the look-ups by time of each topic.
func (s *shapes) requireOffsets(broker *Broker, client *Client) {
	t := s.t
	t.Helper()
	broker.await("lead the partitions", clientTimeout, func(ctx context.Context) bool {
		ends, err := client.admin.ListEndOffsets(ctx, s.names()...)
		return err == nil && ends.Error() == nil
	})
	for topic, m := range s.topics {
		start, end := client.Offsets(topic)
		assert.Equal(t, []int64{m.start, m.end}, []int64{start, end}, topic)
		for _, got := range client.lookUp(topic, m.records) {
			if got.Timestamp == 0 && (topic == "erased-all" || topic == "gaps-only") {
				continue // see EraseClients.Emptied
			}
			want := firstSince(m.records, got.Timestamp)
			if early := want.Offset == -1 || got.Offset < want.Offset; !early || !m.markers[got.Offset] { // a marker has a time too
				assert.Equal(t, want, got, topic)
			}
		}
	}
}

// requireOpens verifies a directory that nobody uses, opens each log, and compares it with the model.
func (s *shapes) requireOpens(path string, readOnly bool) {
	t := s.t
	t.Helper()
	res := s.tool.Run(path, "verify", ".")
	assert.Zero(t, res.Exit, res.Stdout+res.Stderr)
	for topic, m := range s.topics {
		l, err := seglog.Open(filepath.Join(path, topic+"-0"), seglog.Options{ReadOnly: readOnly})
		if !assert.NoError(t, err) {
			continue
		}
		assert.Equal(t, []int64{m.start, m.end}, []int64{l.Offsets().Start, l.Offsets().End}, topic)
		stable, err := l.LastStableOffset()
		require.NoError(t, err)
		committed := slices.DeleteFunc(m.committed(), func(r Record) bool { return r.Offset >= stable })
		for isolation, want := range map[seglog.Isolation][]Record{seglog.ReadUncommitted: m.records, seglog.ReadCommitted: committed} {
			var got []Record
			for r, err := range l.Records(t.Context(), seglog.FromStart, &seglog.IterOptions{Isolation: isolation}) {
				require.NoError(t, err, topic)
				got = append(got, fromSeglog(r.Clone()))
			}
			requireRecords(t, want, got, topic)
		}
		require.NoError(t, l.Close())
	}
}

// diverge lets seglog append to the logs of a stopped follower, which Kafka then truncates and continues. So the durable
// end, the manifest and its checksums of indexes describe records that are gone.
func (s *shapes) diverge(follower *Broker, client *Client) {
	topics := []string{"diverged-killed", "diverged-closed"}
	for _, topic := range topics {
		partition := filepath.Join(follower.LogDir, topic+"-0")
		l, err := seglog.Open(partition, seglog.Options{})
		require.NoError(s.t, err)
		s.write(l, "undone", "t.. abort . | t. abort . | "+strings.Repeat("L ", 20))
		delete(s.topics, "undone")
		if topic == "diverged-killed" {
			kill(s.t, partition, l.Close)
			requireZeros(s.t, partition)
			require.FileExists(s.t, filepath.Join(partition, durableEndName))
		} else {
			require.NoError(s.t, l.Close())
		}
	}
	follower.Start()
	replicate(follower, client)
	for _, topic := range topics {
		s.produceAborted(client, topic)
	}
}
