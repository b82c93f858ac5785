//go:build measure

package serve_test

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/interop"
)

var copyRounds = flag.Int("copy.rounds", 3, "rounds of the measurement beside MirrorMaker 2")

const benchRecords, benchPartitions, benchValue = 2_000_000, 6, 200

var highWaterMark = regexp.MustCompile(`VmHWM:\s*(\d+) kB`)

// copyRun is one measurement.
type copyRun struct{ perSecond, peakMiB float64 }

// measureCopy times a process until done. MirrorMaker takes many seconds to start, so if began is not nil,
// the time and the records count only from the first records in the target.
func measureCopy(t *testing.T, cmd *exec.Cmd, began func() int, done func() bool) copyRun {
	from, left := time.Now(), benchRecords
	p := interop.StartProcess(t, cmd)
	defer p.Kill()
	if began != nil {
		p.Await("the first records arrive", func() bool { left = benchRecords - began(); return left < benchRecords })
		from = time.Now()
	}
	p.Await("all records arrive", done)
	took := time.Since(from)
	peak := highWaterMark.FindStringSubmatch(readFile(t, fmt.Sprintf("/proc/%d/status", p.Pid())))
	kiB, err := strconv.ParseFloat(peak[1], 64)
	require.NoError(t, err)
	t.Logf("%s: %d records in %v, %.0f MiB", filepath.Base(cmd.Path), left, took, kiB/1024)
	return copyRun{float64(left) / took.Seconds(), kiB / 1024}
}

// fillForCopy writes random values in batches of 16 KB, the default of Kafka's producer.
func fillForCopy(t *testing.T, path, topic string, partitions int) {
	dir, err := seglog.OpenDir(path, seglog.DirOptions{Log: seglog.Options{Sync: seglog.SyncNever}})
	require.NoError(t, err)
	random, batch := rand.NewChaCha8([32]byte{}), make([]seglog.Record, 80)
	for i := range batch {
		batch[i].Value = make([]byte, benchValue)
	}
	for n := range benchRecords / len(batch) {
		log, err := dir.EnsurePartition(topic, int32(n%partitions))
		require.NoError(t, err)
		for _, r := range batch {
			random.Read(r.Value)
		}
		_, err = log.Append(batch, nil)
		require.NoError(t, err)
	}
	require.NoError(t, dir.Close())
}

// TestCopyBesideMirrorMaker is described in bench/others.md#copying.
func TestCopyBesideMirrorMaker(t *testing.T) {
	require.Positive(t, *copyRounds)
	broker := interop.StartKafka(t, interop.BrokerOptions{})
	kafka, url := at(t, broker.Addr), "kafka://"+broker.Addr
	// The options of connect-mirror-maker.sh, with the optimizing compiler that the other tests turn off.
	mirror := func(from, to, topic string) *exec.Cmd {
		return exec.Command("java", "-Xms256M", "-Xmx2G", "-XX:+UseG1GC", "-XX:MaxGCPauseMillis=20", "-XX:InitiatingHeapOccupancyPercent=35",
			"-Dlog4j2.configurationFile="+interop.Path("java", "log4j2.properties"), "-cp", interop.Classpath(t),
			mirrorMaker, mirrorSettings(t, from, to, "topics = "+topic, "tasks.max = 2"), "--clusters", "new")
	}
	rows := []string{"to Kafka | `logtool copy` from a directory", "to Kafka | `logtool copy` from the server", "to Kafka | MirrorMaker 2 from the server",
		"from Kafka | `logtool copy` to a directory", "from Kafka | MirrorMaker 2 to the server"}
	runs := make([][]copyRun, len(rows))
	for round := range *copyRounds {
		topic, data, back := fmt.Sprint("bench", round), t.TempDir(), t.TempDir()
		fillForCopy(t, data, topic, benchPartitions)
		source, target := interop.StartServer(t, data), interop.StartServer(t, "", "--sync", "never")
		size := func(c cluster) func() int { return func() int { return c.size(topic) } }
		full := func(c cluster) func() bool {
			return func() bool { return c.size(topic) >= benchRecords && !c.inTransaction(topic) }
		}
		drop := func() {
			_, err := kafka.admin.DeleteTopic(limited(t), topic)
			require.NoError(t, err)
			interop.Await(t, "the topic is gone", func() bool { return kafka.size(topic) == 0 })
		}
		for i, from := range []string{data, "kafka://" + source.Addr} {
			runs[i] = append(runs[i], measureCopy(t, logtool(t, "copy", from, url, "--follow", "--name", fmt.Sprint(topic, "-", i)), nil, full(kafka)))
			drop()
		}
		runs[2] = append(runs[2], measureCopy(t, mirror(source.Addr, broker.Addr, topic), size(kafka), full(kafka)))
		runs[3] = append(runs[3], measureCopy(t, logtool(t, "copy", url, back, "--follow", "--topic", topic), nil, func() bool { return endsIn(back, topic) == benchRecords }))
		served := at(t, target.Addr)
		runs[4] = append(runs[4], measureCopy(t, mirror(broker.Addr, target.Addr, topic), size(served), full(served)))
		drop()
		source.Stop()
		target.Kill()
		for _, path := range []string{data, back, target.LogDir} {
			require.NoError(t, os.RemoveAll(path))
		}
	}
	for i, row := range rows {
		median := func(of func(copyRun) float64) float64 {
			var all []float64
			for _, r := range runs[i] {
				all = append(all, of(r))
			}
			slices.Sort(all)
			return all[len(all)/2]
		}
		fmt.Printf("| %s | %.0f records/s | %.0f MiB |\n", row, median(func(r copyRun) float64 { return r.perSecond }), median(func(r copyRun) float64 { return r.peakMiB }))
	}
}

// endsIn is the sum of the log ends of a topic's partitions that can be opened.
func endsIn(path, topic string) (sum int64) {
	for n := range benchPartitions {
		if log, err := seglog.Open(filepath.Join(path, fmt.Sprint(topic, "-", n)), seglog.Options{ReadOnly: true}); err == nil {
			sum += log.Offsets().End
			log.Close()
		}
	}
	return sum
}
