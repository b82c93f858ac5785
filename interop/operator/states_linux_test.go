package operator

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/testkit/brokerdir"
	"github.com/seglog/seglog/interop"
)

func unpacked(t *testing.T, state string) *node {
	n := newNode(t, nil)
	require.NoError(t, brokerdir.Unpack(state, n.data))
	n.own()
	return n
}

// mend runs the commands that verify prints.
func (n *node) mend() {
	output, _ := n.try("logtool verify data")
	for line := range strings.Lines(output) {
		if fix, ok := strings.CutPrefix(line, "try: "); ok {
			n.shell(strings.ReplaceAll(fix, "CLUSTER_ID", clusterID))
		}
	}
	require.Contains(n.t, n.shell("logtool verify data"), "the broker will start")
}

func TestABrokerServesWhatLogtoolHasMended(t *testing.T) {
	t.Parallel()
	for state, want := range map[string][]int64{
		brokerdir.Clean:                      testkit.Span(0, 39),
		"meta-properties-missing":            testkit.Span(0, 39),
		"middle-segment-lost":                slices.Concat(testkit.Span(0, 9), testkit.Span(20, 39)),
		"last-segment-lost-after-clean-stop": testkit.Span(0, 29),
		"last-batch-cut-after-clean-stop":    testkit.Span(0, 34),
		"last-batch-flipped-byte":            testkit.Span(0, 34),
	} {
		t.Run(state, func(t *testing.T) {
			t.Parallel()
			n := unpacked(t, state)
			output, status := n.try("logtool verify data")
			require.Equal(t, state != brokerdir.Clean, status == 3, output)
			n.shell("truncate -s -1 data/payments-0/*.log") // the abort marker
			n.mend()
			n.shell(`logtool reindex data; logtool offsets reset data --group billing --topic events --to-offset 7 --yes
				logtool trim data --free 1 --yes; echo x | logtool append data/mixed-times`)

			n.start("events", "mixed-times", "payments")
			require.Equal(t, map[string][]int64{"events": want, "mixed-times": {6}}, n.consume("events", "mixed-times"))
			require.EqualValues(t, 7, n.committed("billing", "events"))
			n.produce("payments", kgo.StringRecord("after"))
			reader := n.client(kgo.FetchIsolationLevel(kgo.ReadCommitted()),
				kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{"payments": {0: kgo.NewOffset().At(1)}}))
			var committed []*kgo.Record
			n.process.Await("a committed record", func() bool {
				committed = reader.PollFetches(t.Context()).Records()
				return len(committed) > 0
			})
			require.Equal(t, "after", string(committed[0].Value))
			next := kgo.StringRecord("new")
			n.produce("events", next)
			require.EqualValues(t, 40, next.Offset, "no offset is given out twice")
		})
	}
}

// No answer is written down here: the broker gives it.
func TestVerifyKnowsWhetherTheBrokerStarts(t *testing.T) {
	t.Parallel()
	cases := [][2]string{
		{"no meta.properties", "rm meta.properties"},
		{"a foreign directory", "mkdir lost+found"},

		{"an empty meta.properties", ": > meta.properties"},
		{"another node", "sed -i s/node.id=1/node.id=2/ meta.properties"},
		{"a copy of a partition", "cp -a events-0 events-0.bak"},
		{"a hidden directory", "mkdir .snapshots"},
		{"a foreign file", "echo x > notes.txt; echo x > events-0/notes.txt"},
		{"a foreign log", "echo x > events-0/dump.log"},
		{"a foreign index", "echo x > events-0/old.index"},
		{"recovery checkpoint", "echo x > recovery-point-offset-checkpoint"},
		{"start checkpoint", "echo x > log-start-offset-checkpoint"},
		{"replication checkpoint", "echo x > replication-offset-checkpoint"},
		{"cleaner checkpoint", "echo x > cleaner-offset-checkpoint"},
		{"no checkpoints", "rm *-checkpoint"},
		{"leader epochs", "echo x > events-0/leader-epoch-checkpoint"},
		{"partition.metadata", "echo x > events-0/partition.metadata"},
		{"no partition.metadata", "rm events-0/partition.metadata"},
		{"no partition", "rm -r events-0"},
		{"no indexes", "rm events-0/*index"},
		{"a producer snapshot", "echo x > events-0/00000000000000000040.snapshot"},
		{"quorum-state", "echo x > __cluster_metadata-0/quorum-state"},
		{"bootstrap.checkpoint", "truncate -s 200 bootstrap.checkpoint"},
		{"no bootstrap.checkpoint", "rm bootstrap.checkpoint"},
		{"no quorum-state", "rm __cluster_metadata-0/quorum-state"},
		{"trimmed metadata", "cd __cluster_metadata-0; rm 0*; touch 00000000000000000072.log; chmod 666 *.log"},
		{"a lock of the tool's user", "touch .lock"},
		{"a segment of the tool's user", "chown $(id -u) events-0/*30.log"},
	}
	for _, c := range cases[:interop.Size(2, len(cases))] {
		t.Run(c[0], func(t *testing.T) {
			t.Parallel()
			n := unpacked(t, brokerdir.Clean)
			n.shell("cd data; " + c[1])
			verdict, _ := n.try("logtool verify data")
			n.launch()
			want := "the broker will not start"
			if n.serves("events", "payments") && n.staysUp() {
				want = "the broker will start"
			}
			require.Contains(t, verdict, want)
		})
	}
}

func TestVerifyKnowsWhetherTheBrokerCanRecoverItsIndexes(t *testing.T) {
	t.Parallel()
	for name, change := range map[string]string{"clean": "true", "crashed": "rm data/.kafka_cleanshutdown"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			n := unpacked(t, brokerdir.Clean)
			require.NoError(t, brokerdir.Apply(n.data, brokerdir.SetTopic("events", "segment.ms", "3600000")))
			n.shell("cp -p data/.kafka_cleanshutdown .; seq 20 | logtool append data/events-0 --batch 1; mv .kafka_cleanshutdown data")
			require.NoError(t, brokerdir.Apply(n.data, brokerdir.SetTopic("events", "index.interval.bytes", "1"), brokerdir.SetTopic("events", "segment.index.bytes", "48")))
			n.refused("logtool reindex data/payments-0", "the broker would not start afterwards")
			n.shell(change)
			verdict, _ := n.try("logtool verify data")
			n.launch()
			starts := n.serves("events", "payments") && n.staysUp()
			require.Equal(t, name == "clean", starts)
			require.Equal(t, starts, strings.Contains(verdict, "the broker will start"), verdict)
		})
	}
}

// staysUp gives the cleaner, which starts last, time to read its checkpoint. Nothing tells
// when it has.
func (n *node) staysUp() bool {
	time.Sleep(3 * time.Second) // nothing signals that a broker is not going to stop
	return !n.process.Exited()
}
