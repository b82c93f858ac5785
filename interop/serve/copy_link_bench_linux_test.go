//go:build measure

package serve_test

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/forward"
	"github.com/seglog/seglog/interop"
)

const linkRoundTrip = 80 * time.Millisecond

func medianOf(all []float64) float64 { return slices.Sorted(slices.Values(all))[len(all)/2] }

// farKafka starts a broker whose clients come through a link.
func farKafka(t *testing.T) *interop.LongLink {
	link := interop.StartLongLink(t)
	interop.StartKafka(t, interop.BrokerOptions{Link: link})
	link.SetRoundTrip(linkRoundTrip)
	return link
}

// timedCopy runs logtool copy to its end. The time includes its start, and the creation of the topics.
func timedCopy(t *testing.T, args ...string) copyRun {
	return timedCopyWith(t, interop.LogtoolPath(t), args...)
}

func timedCopyWith(t *testing.T, program string, args ...string) copyRun {
	began, kiB := time.Now(), 0.0
	p := interop.StartProcess(t, exec.Command(program, append([]string{"copy"}, args...)...))
	// The peak in the exit status would include the memory of this process, from before the exec.
	for tick := time.Tick(10 * time.Millisecond); !p.Exited(); <-tick {
		status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", p.Pid())) // the process may just have ended
		if m := highWaterMark.FindSubmatch(status); m != nil {
			kiB, _ = strconv.ParseFloat(string(m[1]), 64)
		}
	}
	require.Zero(t, p.Wait(), p.Output())
	require.Contains(t, p.Output(), "copied 2,000,000 records")
	return copyRun{benchRecords / time.Since(began).Seconds(), kiB / 1024}
}

// rateOf runs a tool of Kafka, and returns the rate that it reports. That leaves out the start of the JVM.
func rateOf(t *testing.T, pattern, class string, args ...string) copyRun {
	out, err := exec.Command("java", slices.Concat([]string{"-Xmx512m", "-Dlog4j2.configurationFile=" + interop.Path("java", "log4j2.properties"),
		"-cp", interop.Classpath(t), "org.apache.kafka.tools." + class}, args)...).CombinedOutput()
	m := regexp.MustCompile(pattern).FindSubmatch(out)
	require.True(t, err == nil && m != nil, "%v: %s", err, out)
	rate, err := strconv.ParseFloat(string(m[1]), 64)
	require.NoError(t, err)
	return copyRun{perSecond: rate}
}

// TestCopyOverALongLink is described in bench/others.md#copying.
func TestCopyOverALongLink(t *testing.T) {
	link := farKafka(t)
	kafka, url := at(t, link.Addr), "kafka://"+link.Addr
	rows := []string{"`logtool copy` to Kafka", "Kafka's producer", "`logtool copy` from Kafka", "Kafka's consumer"}
	for _, partitions := range []int{200, 1} {
		runs := make([][]copyRun, len(rows))
		for round := range *copyRounds {
			topic, data, back := fmt.Sprint("link-", partitions, "-", round), t.TempDir(), t.TempDir()
			fillForCopy(t, data, topic, partitions)
			runs[0] = append(runs[0], timedCopy(t, data, url, "--name", topic))
			runs[2] = append(runs[2], timedCopy(t, url, back, "--topic", topic))
			// The last column is the rate without the time to join the group.
			runs[3] = append(runs[3], rateOf(t, `, ([0-9.]+)\s*$`, "ConsumerPerformance",
				"--bootstrap-server", link.Addr, "--topic", topic, "--num-records", strconv.Itoa(min(benchRecords, 400_000*partitions)), "--timeout", "60000"))
			// Kafka's clients are slow with one partition, so they get fewer records there.
			runs[1] = append(runs[1], rateOf(t, `sent, ([0-9.]+) records/sec.*50th`, "ProducerPerformance",
				"--bootstrap-server", link.Addr, "--topic", topic, "--num-records", strconv.Itoa(min(benchRecords, 20_000*partitions)),
				"--record-size", strconv.Itoa(benchValue), "--throughput", "-1"))
			_, err := kafka.admin.DeleteTopic(limited(t), topic)
			require.NoError(t, err)
			require.NoError(t, errors.Join(os.RemoveAll(data), os.RemoveAll(back)))
		}
		for i, row := range rows {
			var rates, peaks []float64
			for _, r := range runs[i] {
				rates, peaks = append(rates, r.perSecond), append(peaks, r.peakMiB)
			}
			fmt.Printf("| %d | %s | %.0f records/s | %.0f MiB |\n", partitions, row, medianOf(rates), medianOf(peaks))
		}
	}
}

// TestRatesBesideAnotherBuild compares the rates over a long link with those of -copy.logtool. The two programs run
// in pairs, in alternating order, so that other load on the machine affects both.
func TestRatesBesideAnotherBuild(t *testing.T) {
	link := farKafka(t)
	kafka, url := at(t, link.Addr), "kafka://"+link.Addr
	programs := [2]string{interop.LogtoolPath(t), chosenLogtool(t)}
	for _, partitions := range []int{200, 1} {
		topic, data := fmt.Sprint("paired-", partitions), t.TempDir()
		fillForCopy(t, data, topic, partitions)
		ratios := map[string][]float64{}
		for round := range *copyRounds + 1 {
			var to, from [2]float64
			for _, i := range []int{round % 2, 1 - round%2} {
				back := t.TempDir()
				to[i] = timedCopyWith(t, programs[i], data, url, "--name", fmt.Sprint(topic, "-", round, "-", i)).perSecond
				from[i] = timedCopyWith(t, programs[i], url, back, "--topic", topic).perSecond
				_, err := kafka.admin.DeleteTopic(limited(t), topic)
				require.NoError(t, errors.Join(err, os.RemoveAll(back)))
			}
			t.Logf("%d partitions, records/s of this build and the other: to Kafka %.0f, from Kafka %.0f", partitions, to, from)
			if round > 0 { // the first pair warms the broker up
				ratios["to"], ratios["from"] = append(ratios["to"], to[0]/to[1]), append(ratios["from"], from[0]/from[1])
			}
		}
		for _, direction := range []string{"to", "from"} {
			all := ratios[direction]
			fmt.Printf("%d partitions %s Kafka: %.2f times the other rate (%.2f to %.2f)\n", partitions, direction, medianOf(all), slices.Min(all), slices.Max(all))
		}
	}
}

// TestForwardingATrickleOverALongLink appends one record to each of 200 partitions every second, and prints how
// long a record takes until the forwarder has committed it.
func TestForwardingATrickleOverALongLink(t *testing.T) {
	const partitions, seconds = 200, 15
	link := farKafka(t)
	dir, err := seglog.OpenDir(t.TempDir(), seglog.DirOptions{Log: seglog.Options{Sync: seglog.SyncNever}})
	require.NoError(t, err)
	defer dir.Close()
	logs := make([]*seglog.Log, partitions)
	for n := range logs {
		logs[n], err = dir.EnsurePartition(fmt.Sprint("sensor-", n/10), int32(n%10))
		require.NoError(t, err)
	}
	add := func(n int) {
		_, err := logs[n%partitions].Append([]seglog.Record{{Value: make([]byte, benchValue)}}, nil)
		require.NoError(t, err)
	}
	for n := range partitions { // the first records also create the topics
		add(n)
	}
	f, err := forward.Start(dir, "kafka://"+link.Addr, forward.Options{})
	require.NoError(t, err)
	defer f.Stop()
	require.NoError(t, f.Flush(limited(t)))

	var appended [partitions][]time.Time // of the records that are not committed yet
	var lags []float64
	index := map[string]int{}
	for n := range partitions {
		index[fmt.Sprint("sensor-", n/10, "/", n%10)] = n
	}
	tick := time.NewTicker(time.Second / partitions)
	defer tick.Stop()
	for n := 0; len(lags) < partitions*seconds; n++ {
		<-tick.C
		if n < partitions*seconds {
			add(n)
			appended[n%partitions] = append(appended[n%partitions], time.Now())
		}
		for _, p := range f.Stats().Partitions {
			waiting := &appended[index[fmt.Sprint(p.Topic, "/", p.Partition)]]
			for ; int64(len(*waiting)) > p.End-p.Next; *waiting = (*waiting)[1:] {
				lags = append(lags, time.Since((*waiting)[0]).Seconds())
			}
		}
	}
	fmt.Printf("lag of %d records: median %.2f s, highest %.2f s\n", len(lags), medianOf(lags), slices.Max(lags))
}
