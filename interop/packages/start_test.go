// Package packages_test measures the Python, Node and JVM packages beside Kafka. packages/check tests them.
package packages_test

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog/interop"
)

func run(b *testing.B, dir string, command ...string) []byte {
	cmd := exec.CommandContext(b.Context(), command[0], command[1:]...)
	var stderr bytes.Buffer
	cmd.Dir, cmd.Stderr = dir, &stderr
	out, err := cmd.Output()
	require.NoError(b, err, "%v\n%s%s", command, out, &stderr)
	return out
}

// install builds this machine's packages, and installs them with the clients in a new directory.
func install(b *testing.B) (project string) {
	project = b.TempDir()
	for _, dir := range []string{"../../packages/python/tests", "../../packages/node/tests"} {
		require.NoError(b, os.CopyFS(project, os.DirFS(dir)))
	}
	run(b, interop.Path(".."), "make", "packages", "DIST="+project)
	wheels, _ := filepath.Glob(filepath.Join(project, "wheels", "*"))
	tarballs, _ := filepath.Glob(filepath.Join(project, "npm", "*"))
	run(b, project, "python3", "-m", "venv", "venv")
	run(b, project, append([]string{"venv/bin/pip", "install", "-r", "requirements.txt"}, wheels...)...)
	run(b, project, append([]string{"npm", "install", "--no-audit", "--ignore-scripts"}, tarballs...)...)
	return project
}

// BenchmarkFirstRecord reports the median time from the call that starts a broker until a client has
// produced a record and read it back. Each round runs every client in a new process.
func BenchmarkFirstRecord(b *testing.B) {
	project := install(b)
	interop.Classpath(b)
	clients := map[string][]string{
		"confluent": {"venv/bin/python", "first_record.py", "confluent"},
		"aiokafka":  {"venv/bin/python", "first_record.py", "aiokafka"},
		"kafkajs":   {"node", "first_record.mjs"},
	}
	times := map[string][]float64{}
	// measure returns the two times that a client prints, in milliseconds.
	measure := func(command ...string) (ready, first float64) {
		fields := bytes.Fields(run(b, project, command...))
		require.Len(b, fields, 2)
		ready, err := strconv.ParseFloat(string(fields[0]), 64)
		require.NoError(b, err)
		first, err = strconv.ParseFloat(string(fields[1]), 64)
		require.NoError(b, err)
		return ready, first
	}
	note := func(name string, ready, first float64) {
		times[name+"-ready-ms"] = append(times[name+"-ready-ms"], ready)
		times[name+"-first-ms"] = append(times[name+"-first-ms"], first)
	}
	for b.Loop() {
		for name, command := range clients {
			ready, first := measure(command...)
			note(name, ready, first)
		}
		began := time.Now()
		kafka := interop.StartKafka(b, interop.BrokerOptions{})
		ready := time.Since(began).Seconds() * 1000
		_, first := measure(append(clients["confluent"], kafka.Addr)...)
		note("Kafka", ready, ready+first)
		kafka.Kill()
	}
	for unit, all := range times {
		slices.Sort(all)
		b.ReportMetric(all[len(all)/2], unit)
		b.Logf("%s: %.0f to %.0f", unit, all[0], all[len(all)-1])
	}
	b.ReportMetric(0, "ns/op")
}
