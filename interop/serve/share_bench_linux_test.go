//go:build measure

package serve_test

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/seglog/seglog/interop"
)

var (
	shareRounds  = flag.Int("share.rounds", 3, "rounds of the measurement of share groups")
	shareRecords = flag.Int("share.records", 2_000_000, "records in the measurement of share groups")
)

const sharePartitions, firstRecords = 4, 5

// measured is a broker in the measurement of share groups.
type measured struct {
	cluster
	name   string
	pid    int
	groups int
}

func (m *measured) fill() {
	m.create("jobs", sharePartitions)
	client, random := m.connect(kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.ProducerBatchMaxBytes(16<<10), kgo.MaxBufferedRecords(50_000)), rand.NewChaCha8([32]byte{})
	for n := range *shareRecords {
		r := &kgo.Record{Topic: "jobs", Partition: int32(n / 1000 % sharePartitions), Value: make([]byte, 100)}
		random.Read(r.Value)
		client.Produce(m.t.Context(), r, func(_ *kgo.Record, err error) { assert.NoError(m.t, err) })
	}
	require.NoError(m.t, client.Flush(limited(m.t)))
}

func (m *measured) newGroup() string {
	m.groups++
	group := fmt.Sprint("group", m.groups)
	m.alterGroup(group, "share.auto.offset.reset=earliest")
	interop.Await(m.t, "the setting applies", func() bool {
		return m.settingOf(kmsg.ConfigResourceTypeGroupConfig, group, "share.auto.offset.reset") == "earliest"
	})
	return group
}

func (m *measured) number(text string) float64 {
	n, err := strconv.ParseFloat(strings.TrimSpace(text), 64)
	require.NoError(m.t, err)
	return n
}

func (m *measured) cpuSeconds() float64 {
	_, stat, _ := strings.Cut(readFile(m.t, fmt.Sprintf("/proc/%d/stat", m.pid)), ") ")
	fields := strings.Fields(stat)
	return (m.number(fields[11]) + m.number(fields[12])) / 100
}

// consumeAll returns the records for each second of the broker's CPU, and for each second of the tool's run.
func (m *measured) consumeAll(consumers int) (perCPU, perSecond float64) {
	group, before := m.newGroup(), m.cpuSeconds()
	res := interop.RunJava(m.t, "", toolsPackage+"ShareConsumerPerformance", "--bootstrap-server", m.addr, "--topic", "jobs", "--group", group,
		"--threads", fmt.Sprint(consumers), "--num-records", fmt.Sprint(*shareRecords), "--timeout", "60000", "--hide-header")
	used := m.cpuSeconds() - before
	fields := strings.Split(regexp.MustCompile(`(?m)^\d{4}-.*, .*$`).FindString(res.Stdout), ", ")
	require.Len(m.t, fields, 7, res.Stdout+res.Stderr)
	require.EqualValues(m.t, *shareRecords, m.number(fields[5]), res.Stdout)
	require.Zero(m.t, m.shareLag(group, sharePartitions), "all records are acknowledged")
	m.t.Logf("%s, %d consumers: %.2f s of CPU, %s ms", m.name, consumers, used, fields[6])
	return float64(*shareRecords) / used, float64(*shareRecords) / m.number(fields[6]) * 1000
}

// firstRecord returns the milliseconds from subscribing in a new group to its first record.
func (m *measured) firstRecord() (java, franz float64) {
	var ofJava, ofFranz []float64
	args := []string{m.addr, "jobs"}
	for range 1 + firstRecords {
		args = append(args, m.newGroup())
	}
	res := interop.RunJava(m.t, "", "testdata/FirstRecord.java", args...)
	for _, match := range regexp.MustCompile(`after (\d+) us`).FindAllStringSubmatch(res.Stdout, -1) {
		ofJava = append(ofJava, m.number(match[1])/1000)
	}
	require.Len(m.t, ofJava, 1+firstRecords, res.Stdout+res.Stderr)
	for range firstRecords {
		group, began := m.newGroup(), time.Now()
		member := m.connect(kgo.ShareGroup(group), kgo.ConsumeTopics("jobs"))
		require.NotEmpty(m.t, member.PollFetches(limited(m.t)).Records())
		ofFranz = append(ofFranz, time.Since(began).Seconds()*1000)
		member.Close()
	}
	m.t.Logf("%s: first record with Java %.0f ms, with franz-go %.0f ms", m.name, ofJava, ofFranz)
	return middle(ofJava[1:]), middle(ofFranz) // the first consumer loads the classes
}

func middle(values []float64) float64 { return slices.Sorted(slices.Values(values))[len(values)/2] }

// TestShareGroupsBesideKafka is described in bench/others.md#share-groups.
func TestShareGroupsBesideKafka(t *testing.T) {
	interop.Classpath(t)
	// The options of kafka-server-start.sh, with the optimizing compiler that the other tests turn off.
	t.Setenv("_JAVA_OPTIONS", "-Xmx1G -XX:TieredStopAtLevel=4 -XX:-UseSerialGC -XX:+UseG1GC -XX:MaxGCPauseMillis=20 -XX:InitiatingHeapOccupancyPercent=35")
	kafka := interop.StartKafka(t, interop.BrokerOptions{Config: map[string]string{
		"num.network.threads": "3", "num.io.threads": "8", "log.retention.check.interval.ms": "300000", "log.cleaner.backoff.ms": "15000",
	}})
	brokers := []*measured{{cluster: at(t, kafka.Addr), name: "Kafka", pid: kafka.Pid()}}
	for _, sync := range []string{"always", "never"} {
		s := interop.StartServer(t, "", "--sync", sync)
		brokers = append(brokers, &measured{cluster: at(t, s.Addr), name: "seglog `--sync " + sync + "`", pid: s.Pid()})
	}
	for _, m := range brokers {
		m.fill()
	}
	for run := 0; run**shareRecords < 10_000_000; run++ { // Kafka's CPU time per record falls until then
		brokers[0].consumeAll([]int{16, 1}[run%2])
	}
	figures := make([][4][]float64, len(brokers))
	for range *shareRounds {
		for i, m := range brokers {
			for j, consumers := range []int{1, 16} {
				perCPU, perSecond := m.consumeAll(consumers)
				figures[i][j], figures[i][2+j] = append(figures[i][j], perCPU), append(figures[i][2+j], perSecond)
			}
		}
	}
	for i, m := range brokers {
		java, franz := m.firstRecord()
		memory := regexp.MustCompile(`RssAnon:\s*(\d+) kB`).FindStringSubmatch(readFile(t, fmt.Sprintf("/proc/%d/status", m.pid)))
		f := figures[i]
		fmt.Printf("| %s | %.0f | %.0f | %.0f | %.0f | %.0f | %.0f | %.0f |\n", m.name, middle(f[0]), middle(f[1]), middle(f[2]), middle(f[3]), java, franz, m.number(memory[1])/1024)
	}
}
