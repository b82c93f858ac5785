//go:build measure

package serve_test

import (
	"encoding/binary"
	"fmt"
	"html"
	"io"
	"net/http"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/interop"
)

// fillForConsole writes 2,000 topics of ten records, and the topic "large" with 10 GB in one partition.
func fillForConsole(t *testing.T) string {
	opts := seglog.DirOptions{Log: seglog.Options{Sync: seglog.SyncNever, RetentionTime: -1}}
	dir, err := seglog.OpenDir(t.TempDir(), opts)
	require.NoError(t, err)
	records := make([]seglog.Record, 100)
	for i := range records {
		records[i] = seglog.Record{Key: fmt.Append(nil, "customer-", i), Value: fmt.Appendf(nil, `{"order":%d,"note":%200q}`, i, "tea")}
	}
	for i := range 2000 {
		log, err := dir.EnsurePartition(fmt.Sprintf("topic-%04d", i), 0)
		require.NoError(t, err)
		_, err = log.Append(records[:10], nil)
		require.NoError(t, err)
	}
	large, err := dir.EnsurePartition("large", 0)
	require.NoError(t, err)
	for size := int64(0); size < 10e9; size, _ = large.Size() {
		for range 100 {
			_, err := large.Append(records, nil)
			require.NoError(t, err)
		}
	}
	fillWithAvro(t, dir)
	require.NoError(t, dir.Close())
	out, err := exec.Command(interop.LogtoolPath(t), "offsets", "set", dir.Path(), "billing", "large", "0", "--offset", "20000050").CombinedOutput()
	require.NoError(t, err, "%s", out)
	return dir.Path()
}

// fillWithAvro writes 1,000 schemas to _schemas, and to the topic "avro" 4,000,000 records with the last two.
func fillWithAvro(t *testing.T, dir *seglog.Dir) {
	schemas, err := dir.EnsurePartition("_schemas", 0)
	require.NoError(t, err)
	const schema = `{"type":"record","name":"Order","fields":[{"name":"order","type":"long"},{"name":"state","type":["null","string"]},{"name":"note","type":"string"}]}`
	for id := 1; id <= 1000; id++ {
		testkit.Put(t, schemas, fmt.Sprintf(`{"keytype":"SCHEMA","subject":"s%d","version":1,"magic":1}`, id), fmt.Sprintf(`{"id":%d,"schema":%q}`, id, schema))
	}
	records := make([]seglog.Record, 100)
	for i := range records {
		value := binary.AppendVarint(binary.BigEndian.AppendUint32([]byte{0}, uint32(999+i%2)), int64(i))
		value = fmt.Appendf(binary.AppendVarint(append(value, "\x02\x08paid"...), 200), "%200s", "tea")
		records[i] = seglog.Record{Key: fmt.Append(nil, "customer-", i), Value: value}
	}
	log, err := dir.EnsurePartition("avro", 0)
	require.NoError(t, err)
	for range 40_000 {
		_, err := log.Append(records, nil)
		require.NoError(t, err)
	}
}

func procNumber(t *testing.T, p *interop.Process, file, pattern string) (sum int) {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/%s", p.Pid(), file))
	require.NoError(t, err)
	for _, field := range regexp.MustCompile(pattern).FindStringSubmatch(string(text))[1:] {
		n, _ := strconv.Atoi(field)
		sum += n
	}
	return sum
}

// idleMillis returns the CPU time of five seconds without a request.
func idleMillis(t *testing.T, p *interop.Process) int {
	const userAndSystem = `\)(?: \S+){11} (\d+) (\d+)`
	before := procNumber(t, p, "stat", userAndSystem)
	time.Sleep(5 * time.Second) // this is the measurement
	return 10 * (procNumber(t, p, "stat", userAndSystem) - before)
}

// TestConsolePages is described in bench/others.md#console. It needs 12 GB of disk.
func TestConsolePages(t *testing.T) {
	dir := fillForConsole(t)
	plain := interop.StartServer(t, dir)
	t.Logf("serve without a console: %d ms of CPU in 5 idle seconds", idleMillis(t, plain.Process))
	plain.Stop()

	server := interop.StartServer(t, dir, "--console", "127.0.0.1:0")
	t.Logf("serve --console: %d ms of CPU in 5 idle seconds", idleMillis(t, server.Process))
	measureConsole(t, "serve --console", server.Process)
	server.Stop()
	reader := interop.StartProcess(t, exec.Command(interop.LogtoolPath(t), "console", dir, "--listen", "127.0.0.1:0"))
	measureConsole(t, "console DIR", reader)
	t.Logf("console DIR: %d ms of CPU in 5 idle seconds after all requests", idleMillis(t, reader))
}

func measureConsole(t *testing.T, name string, p *interop.Process) {
	url, began := consoleOf(t, p), time.Now()
	records := exactFigure(t, url+"/topics/large", "Records")
	t.Logf("%s: the first count of %d records takes %v", name, records, time.Since(began).Round(100*time.Millisecond))
	exactFigure(t, url+"/topics/avro", "Records")
	require.Contains(t, consolePage(t, url+"/topics/avro"), ">decoded<")
	for _, page := range []string{"/topics", "/topics?page=40", "/topics/large", "/topics/large?go=20000000", "/groups/billing", "/storage",
		"/storage/large/0?find=20000000", "/storage/large/0/0", "/topics/avro", "/topics/avro/0/2000000"} {
		var times []time.Duration
		for range 12 {
			began := time.Now()
			consolePage(t, url+page)
			times = append(times, time.Since(began))
		}
		t.Logf("%s: %s takes %v", name, page, slices.Sorted(slices.Values(times[1:]))[5].Round(100*time.Microsecond))
	}
	for _, search := range []string{"/topics/large?search=absent", "/topics/avro?search=absent", "/topics/avro?search=%22order%22:+-1"} {
		measureWork(t, name+": "+search, p, func() {
			for next := []string{"", search}; next != nil; {
				page := consolePage(t, url+html.UnescapeString(next[1]))
				if next = regexp.MustCompile(`data-continue="([^"]*)"`).FindStringSubmatch(page); next == nil && !strings.Contains(page, "No record matches.") {
					t.Error("the search has not reached the start")
				}
			}
		})
	}
	measureWork(t, name+": the export of avro", p, func() {
		resp, err := http.Get(url + "/topics/avro?export=on")
		if assert.NoError(t, err) {
			defer resp.Body.Close()
			n, err := io.Copy(io.Discard, resp.Body)
			assert.NoError(t, err)
			t.Logf("it has %d MB", n/1e6)
		}
	})
}

func measureWork(t *testing.T, name string, p *interop.Process, work func()) {
	anonymous := func() int { return procNumber(t, p, "status", `RssAnon:\s+(\d+)`) >> 10 }
	before, peak, done := anonymous(), 0, make(chan struct{})
	began := time.Now()
	go func() {
		defer close(done)
		work()
	}()
	for tick := time.Tick(5 * time.Millisecond); ; {
		select {
		case <-tick:
			peak = max(peak, anonymous())
		case <-done:
			t.Logf("%s takes %v, and %d MiB more memory", name, time.Since(began).Round(100*time.Millisecond), peak-before)
			return
		}
	}
}
