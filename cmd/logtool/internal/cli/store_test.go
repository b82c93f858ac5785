package cli

import (
	"encoding/binary"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/cmd/logtool/internal/stores"
	"github.com/seglog/seglog/internal/testkit/effort"
	"github.com/seglog/seglog/internal/testkit/s3test"
	"github.com/seglog/seglog/record"
)

// tieredDir is a log directory that has shipped to a store. Its topic orders has offloaded segments, and
// plain is not tiered. The directory `model` has the same batches, all on its disk.
type tieredDir struct {
	data, model, url string
	tiers            seglog.Tiers
	end              int64
}

// firstTime is the timestamp of offset 0 in a tieredDir, twelve hours before the clock of runIn.
const firstTime int64 = 1788264000_000

func newTieredDir(t *testing.T, url string) tieredDir {
	d := tieredDir{data: filepath.Join(t.TempDir(), "data"), model: filepath.Join(t.TempDir(), "data"), url: url}
	if url == "" {
		d.url = storeAt(t, filepath.Join(t.TempDir(), "store-1")).String() // named like a partition
	}
	store, err := stores.Open(t.Context(), d.url)
	require.NoError(t, err)
	opts := seglog.DirOptions{Log: seglog.Options{Sync: seglog.SyncNever, SegmentBytes: 16 << 10, RetentionTime: -1}}
	model, err := seglog.OpenDir(d.model, opts)
	require.NoError(t, err)
	opts.Remote.Store = store
	dir, err := seglog.OpenDir(d.data, opts)
	require.NoError(t, err)
	require.NoError(t, dir.StoreTopicSettings("orders", map[string]string{"remote.storage.enable": "true", "retention.ms": "-1", "local.retention.bytes": "20000"}))
	for _, topic := range []string{"plain", "orders"} {
		l, err := dir.CreatePartition(topic, 0, nil)
		require.NoError(t, err)
		twin, err := model.CreatePartition(topic, 0, nil)
		require.NoError(t, err)
		for i := range 165 { // it ends in an open transaction
			appendStep(t, l, i)
			if appendStep(t, twin, i); i > 152 {
				require.NoError(t, dir.Ship(t.Context())) // the active segment gets many extents
			}
		}
		require.NoError(t, l.Offload(t.Context()))
		d.tiers, d.end = l.Tiers(), l.Offsets().End
	}
	require.NoError(t, dir.Close())
	require.NoError(t, model.Close())
	require.Greater(t, d.tiers.OffloadedSegments, 2)
	require.Greater(t, d.tiers.RemoteSegments, d.tiers.OffloadedSegments)
	return d
}

// appendStep appends a batch or a marker. Every second transaction is aborted.
func appendStep(t *testing.T, l *seglog.Log, i int) {
	end := l.Offsets().End
	var opts seglog.AppendOptions
	if i%50 == 49 {
		// EndTransaction would give the marker the current time.
		marker := record.EndTxnMarker{Type: []record.ControlType{record.Abort, record.Commit}[i/50%2]}
		b, err := record.AppendEndTxnMarker(nil, record.EndTxnBatch{Timestamp: firstTime + 1000*end, ProducerID: 7, Marker: marker})
		require.NoError(t, err)
		binary.BigEndian.PutUint64(b, uint64(end))
		_, err = l.AppendReplicated(b, nil)
		require.NoError(t, err)
		return
	} else if i%5 == 0 {
		opts.Producer = &seglog.Producer{ID: 7, Sequence: int32(i / 5 * 2), Transactional: true}
	}
	var batch []record.Record
	for offset := end; offset < end+2; offset++ {
		batch = append(batch, record.Record{Timestamp: firstTime + 1000*offset, Key: fmt.Append(nil, offset%9), Value: fmt.Appendf(nil, "%0250d", offset)})
	}
	_, err := l.AppendContext(t.Context(), batch, &opts)
	require.NoError(t, err)
}

func output(t *testing.T, args ...string) string {
	t.Helper()
	r := run(t, args...)
	require.Zero(t, r.status, "%v: %s%s", args, r.stdout, r.stderr)
	return r.stdout
}

// objectsIn runs a command with -o json, and returns the objects that it prints.
func objectsIn(t *testing.T, args ...string) (all []map[string]any) {
	t.Helper()
	for line := range strings.Lines(output(t, append(args, "-o", "json")...)) {
		all = append(all, nil)
		require.NoError(t, json.Unmarshal([]byte(line), &all[len(all)-1]))
	}
	require.NotEmpty(t, all)
	return all
}

func requireSameKeys(t *testing.T, want, got []map[string]any, keys ...string) {
	t.Helper()
	require.Len(t, got, len(want))
	for i := range want {
		for _, key := range keys {
			require.Contains(t, want[i], key)
			require.Equal(t, want[i][key], got[i][key], "%s of object %d", key, i)
		}
	}
}

// requireSameReads compares what the reading commands print for a partition with what they print for its
// model. The argument `log` is a path or a URL, and the flags that it needs.
func requireSameReads(t *testing.T, model string, log ...string) {
	at := fmt.Sprint(firstTime + 100_500)
	with := func(args []string, path ...string) []string { return append(args[:len(args):len(args)], path...) }
	for _, args := range [][]string{
		{"cat", "-o", "json"}, {"cat", "--uncommitted"}, {"cat", "--uncommitted", "--reverse", "--format", `%o %p %a\n`}, {"cat", "--from", "@" + at, "-n", "3"},
		{"cat", "--key", "4", "--last"}, {"dump", "--records"}, {"dump", "--from", "101", "--to", "310"}, {"verify"},
	} {
		require.Equal(t, output(t, with(args, model)...), output(t, with(args, log...)...), "%v", args)
	}
	same := func(args []string, keys ...string) {
		requireSameKeys(t, objectsIn(t, with(args, model)...), objectsIn(t, with(args, log...)...), keys...)
	}
	same([]string{"ls"}, "base_offset", "next_offset", "size", "state")
	same([]string{"stat", "--scan"}, "start_offset", "end_offset", "records", "batches", "first_time", "last_time", "cleaned_to", "scan")
	for _, args := range [][]string{{"lookup", "--offset", "0"}, {"lookup", "--offset", "200"}, {"lookup", "--offset", "-1"}, {"lookup", "--time", at}} {
		found := func(path ...string) any {
			steps := objectsIn(t, with(args, path...)...)[0]["steps"].([]any)
			return steps[len(steps)-1]
		}
		require.Equal(t, found(model), found(log...), "%v", args)
	}
	first := append([]string{log[0] + "/00000000000000000000.log"}, log[1:]...)
	for _, command := range []string{"cat", "dump", "verify"} {
		require.Equal(t, output(t, command, filepath.Join(model, "00000000000000000000.log")), output(t, with([]string{command}, first...)...))
	}
}

func TestAStoreReadsLikeItsDirectory(t *testing.T) {
	d := newTieredDir(t, "")
	before := output(t, "verify", d.url)
	require.Contains(t, before, " points ", "the URL of the whole store still checks the history")
	for _, name := range []string{"orders-0", "plain-0"} {
		requireSameReads(t, filepath.Join(d.model, name), d.url+"/"+name)
	}
	requireSameKeys(t, objectsIn(t, "ls", d.model), objectsIn(t, "ls", d.url), "topic", "start_offset", "end_offset", "segments", "size", "cleaned_to")
	requireSameKeys(t, objectsIn(t, "stat", d.model), objectsIn(t, "stat", d.url), "partitions", "segments", "offsets", "size")
	require.Equal(t, output(t, "cat", d.model), output(t, "cat", d.url+"/orders-0", d.url+"/plain-0"))
	require.Equal(t, output(t, "cat", d.model), output(t, "cat", d.url+"/plain-0", d.url))
	require.Equal(t, before, output(t, "verify", d.url))

	for args, want := range map[[2]string]result{
		{"ls", d.url + "/orders-1"}:   {stderr: "has no partition orders-1", status: 4},
		{"ls", d.url + "x"}:           {stderr: "holds neither a backup nor", status: 4},
		{"top", d.url}:                {stderr: "needs a local path", status: 2},
		{"ls", "s3://key:secret@b/p"}: {stderr: "must not contain credentials", status: 2},
	} {
		r := run(t, args[:]...)
		require.Equal(t, want.status, r.status, r.stderr)
		require.Contains(t, r.stderr, want.stderr)
		require.NotContains(t, r.stderr, "secret@")
	}
	require.Equal(t, 2, run(t, "cat", "--follow", d.url+"/orders-0").status)
}

func TestTheStoreOfASingleLogIsThatLog(t *testing.T) {
	store, model := storeAt(t, t.TempDir()), t.TempDir()
	opts := seglog.Options{Sync: seglog.SyncNever, SegmentBytes: 16 << 10, RetentionTime: -1}
	twin, err := seglog.Open(model, opts)
	require.NoError(t, err)
	opts.Tiered, opts.LocalRetentionBytes, opts.Remote.Store = true, 1, store
	l, err := seglog.Open(t.TempDir(), opts)
	require.NoError(t, err)
	for _, l := range []*seglog.Log{l, twin} {
		for i := range 100 {
			appendStep(t, l, i)
		}
		require.NoError(t, l.DeleteBefore(71)) // inside a segment
	}
	require.NoError(t, l.Offload(t.Context()))
	require.NoError(t, l.Close())
	require.NoError(t, twin.Close())
	require.Equal(t, catJSON(t, model), catJSON(t, store.String()))
	require.Equal(t, output(t, "dump", model), output(t, "dump", store.String()))
}

func TestCommandsDownloadOnlyWhatTheyNeed(t *testing.T) {
	mock := s3test.NewMock(t)
	var mu sync.Mutex
	var reads []string // of segments, as "key position bytes"
	s3test.Serve(t, func(w http.ResponseWriter, r *http.Request) {
		if _, key, ok := strings.Cut(r.URL.Path, "/prefix/"); ok && r.Method == http.MethodGet && strings.HasPrefix(key, "segments/") {
			var from, to int
			fmt.Sscanf(r.Header.Get("Range"), "bytes=%d-%d", &from, &to)
			mu.Lock()
			reads = append(reads, fmt.Sprint(key, " ", from, " ", to+1-from))
			mu.Unlock()
		}
		mock.ServeHTTP(w, r)
	}).Setenv(t)
	d := newTieredDir(t, "s3://"+s3test.Bucket+"/prefix")
	readsOf := func(args ...string) ([]map[string]any, []string) {
		mu.Lock()
		reads = nil
		mu.Unlock()
		objects := objectsIn(t, args...)
		mu.Lock()
		defer mu.Unlock()
		return objects, reads
	}
	for _, args := range [][]string{
		{"ls", d.url}, {"stat", d.url}, {"ls", d.url + "/orders-0"}, {"stat", d.url + "/orders-0"}, {"ls", d.url + "/plain-0"}, {"stat", d.url + "/plain-0"},
		{"ls", d.data, "--remote", d.url}, {"top", d.data, "--remote", d.url}, {"verify", d.data},
	} {
		_, made := readsOf(args...)
		require.Empty(t, made, "%v", args)
	}
	// The record is outside of transactions, so no marker is needed.
	for want, args := range map[int][]string{
		2: {"lookup", d.url + "/orders-0?path-style=true", "--time", fmt.Sprint(firstTime + 102_000)},
		1: {"lookup", d.url + "/plain-0", "--offset", "102"},
	} {
		objects, made := readsOf(args...)
		var shown []string
		for _, step := range objects[0]["steps"].([]any) {
			if s := step.(map[string]any); s["step"] == "request" {
				shown = append(shown, fmt.Sprint(s["object"], " ", s["position"], " ", s["bytes"]))
			}
		}
		require.Equal(t, made, shown)
		require.Len(t, shown, want)
	}
	for _, r := range objectsIn(t, "bench", d.url+"/orders-0", "--time", "1ms")[0]["results"].([]any) {
		result := r.(map[string]any)
		each := map[bool]float64{true: 2, false: 1}[strings.HasSuffix(result["work"].(string), "-cold")]
		require.Equal(t, each*result["operations"].(float64), result["requests"], result["work"])
	}
}

func TestDamageInAStoreNamesItsObject(t *testing.T) {
	dir := t.TempDir()
	d := newTieredDir(t, storeAt(t, dir).String())
	for _, name := range []string{"orders", "plain"} {
		objects, err := filepath.Glob(filepath.Join(dir, "segments", name+"-*", "0", "00000000000000000000-*.log"))
		require.NoError(t, err)
		require.Len(t, objects, 1)
		data, err := os.ReadFile(objects[0])
		require.NoError(t, err)
		data[100] ^= 1
		require.NoError(t, os.WriteFile(objects[0], data, 0o644))
		for _, missing := range []bool{false, true} {
			for _, command := range []string{"cat", "dump", "verify"} {
				r := run(t, command, d.url+"/"+name+"-0")
				require.Equal(t, 3, r.status, "%s %s: %s", command, name, r.stderr)
				require.NotContains(t, r.stderr, "logtool recover")
				if missing || command == "cat" {
					require.Contains(t, r.stderr, filepath.Base(objects[0]), "%s %s", command, name)
				}
			}
			require.NoError(t, os.RemoveAll(objects[0]))
		}
	}
	r := run(t, "verify", d.data, "--remote", d.url)
	require.Equal(t, 3, r.status)
	require.Contains(t, r.stdout, "records are missing or damaged in orders-0")
}

// The expected records are those that a Kafka broker has served from the segments that the plugin got.
func TestTheObjectsOfAivensPluginAreRead(t *testing.T) {
	effort.Slow(t)
	const testdata = "../../../../testdata/"
	expected := func(name string, end int) (all []string) {
		data, err := os.ReadFile(testdata + "kafka/4.3.1.expect/txn-0/" + name)
		require.NoError(t, err)
		for line := range strings.Lines(string(data)) {
			var r struct {
				Offset, Timestamp int64
				Value             []byte
			}
			if require.NoError(t, json.Unmarshal([]byte(line), &r)); r.Offset < int64(end) {
				all = append(all, fmt.Sprintf("%d %d %x\n", r.Offset, r.Timestamp, r.Value))
			}
		}
		return all
	}
	const format = `%o %T{unixms} %v{hex}\n`
	for _, c := range []struct {
		store       string
		end, stable int
	}{{"plain", 14, 7}, {"zstd", 41, 40}} {
		root := storeAt(t, testdata+"aiven/"+c.store).String()
		url, all := root+"/txn-0", expected("expect.jsonl", c.end)
		require.Equal(t, strings.Join(all, ""), output(t, "cat", url, "--uncommitted", "--format", format))
		r := run(t, "cat", url, "--format", format)
		require.Equal(t, strings.Join(expected("expect.committed.jsonl", c.stable), ""), r.stdout)
		require.Contains(t, r.stderr, fmt.Sprintf("hides the offsets from %d on; its marker may be on the brokers", c.stable))
		for _, line := range all {
			fields := strings.Fields(line)
			require.Equal(t, line, output(t, "cat", url, "--uncommitted", "--from", fields[0], "-n", "1", "--format", format))
			found := func(path string) string {
				return output(t, "cat", path, "--uncommitted", "--from", "@"+fields[1], "-n", "1", "--format", format)
			}
			require.Equal(t, found(testdata+"kafka/4.3.1/txn-0"), found(url))
		}
		for _, name := range []string{"03.log", "03.index", "03.timeindex", "03.txnindex", "11.snapshot"} {
			name = "/000000000000000000" + name
			require.Equal(t, output(t, "dump", testdata+"kafka/4.3.1/txn-0"+name), output(t, "dump", url+name))
		}
		require.EqualValues(t, c.end, objectsIn(t, "ls", root)[0]["end_offset"])
		require.Contains(t, output(t, "verify", root), strconv.Itoa(c.end)+" records\nno records are missing\nok\n")
	}
	// The segment at offset 14 has 740 bytes, and its compressed object has 500.
	require.Contains(t, output(t, "lookup", storeAt(t, testdata+"aiven/zstd").String()+"/txn-0", "--offset", "20"), "request  500 bytes at position 0")
	for _, command := range []string{"ls", "stat", "cat", "dump", "verify"} {
		r := run(t, command, storeAt(t, testdata+"aiven/encrypted").String()+"/txn-0")
		require.Equal(t, 1, r.status)
		require.Contains(t, r.stderr, "the segment is encrypted, and logtool cannot decrypt it")
	}
	r := run(t, "verify", storeAt(t, testdata+"aiven").String())
	require.Equal(t, 4, r.status)
	require.Contains(t, r.stderr, "have a longer prefix")

	damaged := t.TempDir()
	require.NoError(t, os.CopyFS(damaged, os.DirFS(testdata+"aiven/plain")))
	manifests, err := filepath.Glob(filepath.Join(damaged, "*", "0", "*.rsm-manifest"))
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(manifests[0], nil, 0o644))
	for _, command := range []string{"ls", "cat", "verify"} {
		for _, url := range []string{storeAt(t, damaged).String(), storeAt(t, damaged).String() + "/txn-0"} {
			r := run(t, command, url)
			require.Equal(t, 3, r.status, "%s %s", command, url)
			require.Contains(t, r.stdout+r.stderr, filepath.Base(manifests[0])+": invalid JSON")
			require.NotContains(t, r.stdout, "\nok\n")
		}
	}
}
