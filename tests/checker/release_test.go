package checker

import (
	"archive/zip"
	"encoding/json"
	"flag"
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/seglog/seglog/internal/testkit/effort"
)

var fixtureOut = flag.String("checker.fixture", "", "write a release fixture to this `file`, with the program of -checker.logtool")

// A release fixture is a ZIP file. data/ is the directory of a stopped server, store/ is its store,
// target/ is the cluster that it forwarded to, and served.json lists what the release served.
const fixtures = "../release/testdata/*.zip"

// served describes the records, offsets and settings that the server has.
func (w *world) served() map[string]string {
	found := map[string]string{
		"topics":     w.run("topics list", w.server.url()),
		"offsets":    w.run("offsets export", w.server.url()),
		"users":      w.run("users list", w.path("users.json")),
		"group":      w.setting(kmsg.ConfigResourceTypeGroupConfig, "workers", "share.delivery.count.limit"),
		"broker":     w.setting(kmsg.ConfigResourceTypeBroker, "", "message.max.bytes"),
		"of scratch": w.run("cat", w.server.url()+"/"+scratch),
	}
	for _, r := range w.cat(w.server.url(), topics...) {
		found[r.partition.String()] += fmt.Sprint(r.offset, "=", r.id, " ")
	}
	return found
}

func (w *world) setting(kind kmsg.ConfigResourceType, resource, name string) string {
	client := w.connect()
	defer client.Close()
	request := kmsg.DescribeConfigsRequest{Resources: []kmsg.DescribeConfigsRequestResource{{ResourceType: kind, ResourceName: resource, ConfigNames: []string{name}}}}
	answer, err := request.RequestWith(w.running, client)
	w.must(err)
	w.must(kerr.ErrorForCode(answer.Resources[0].ErrorCode))
	require.Len(w.t, answer.Resources[0].Configs, 1)
	return *answer.Resources[0].Configs[0].Value
}

// writeFixture stores what the program under test leaves after some work.
func writeFixture(t *testing.T) {
	w := runSchedule(t, 1, actionsMatching("^(change offsets|re-create a topic|alter a topic|pause)$"))
	require.Empty(t, w.found, w.report())
	w.running = t.Context()
	w.guard(func() {
		w.startTarget()
		w.start()
		w.changeUsers()
		w.alterSettings(kmsg.ConfigResourceTypeBroker, "", map[string]string{"message.max.bytes": "777777"})
		w.alterSettings(kmsg.ConfigResourceTypeTopic, compacted, map[string]string{"min.compaction.lag.ms": "9000000000000000"})
		w.stop()
		w.start()
		served, err := json.MarshalIndent(w.served(), "", " ")
		w.must(err)
		w.stop()
		w.target.end(syscall.SIGTERM)

		out := t.TempDir()
		w.must(os.WriteFile(filepath.Join(out, "served.json"), served, 0o644))
		w.must(os.CopyFS(filepath.Join(out, "data"), os.DirFS(w.server.dir)))
		w.must(os.CopyFS(filepath.Join(out, "target"), os.DirFS(w.target.dir)))
		for _, key := range w.store.keys("") {
			name := filepath.Join(out, "store", key)
			w.must(os.MkdirAll(filepath.Dir(name), 0o755))
			w.must(os.WriteFile(name, w.store.request(http.MethodGet, key, nil), 0o644))
		}
		file, err := os.Create(*fixtureOut)
		w.must(err)
		archive := zip.NewWriter(file)
		w.must(archive.AddFS(os.DirFS(out)))
		w.must(archive.Close())
		w.must(file.Close())
	})
	require.Empty(t, w.found, w.report())
}

func TestDirectoriesAndStoresOfReleasesOpenWithAllData(t *testing.T) {
	if *fixtureOut != "" {
		writeFixture(t)
		return
	}
	names, err := filepath.Glob(fixtures)
	require.NoError(t, err)
	require.NotEmpty(t, names)
	sources := []string{"directory", "store", "standby"}
	for i, name := range names {
		for _, from := range effort.Size([]string{sources[i%len(sources)]}, sources) {
			t.Run(filepath.Base(name)+"/"+from, func(t *testing.T) {
				t.Parallel()
				w := newWorld(t, 1)
				w.guard(func() { w.upgrade(name, from) })
				require.Empty(t, w.found, w.report())
			})
		}
	}
}

// upgrade serves a fixture, appends to it, and then restores it from the store that both versions have written.
// `from` says who serves it: its directory, a restore of its store, or a standby that has taken over.
func (w *world) upgrade(fixture, from string) {
	archive, err := zip.OpenReader(fixture)
	w.must(err)
	defer archive.Close()
	w.must(os.CopyFS(w.root, archive))
	var want map[string]string
	data, err := fs.ReadFile(archive, "served.json")
	w.must(err)
	w.must(json.Unmarshal(data, &want))
	for _, f := range archive.File {
		if key, found := strings.CutPrefix(f.Name, "store/"); found && !f.FileInfo().IsDir() {
			data, err := fs.ReadFile(archive, f.Name)
			w.must(err)
			w.store.request(http.MethodPut, key, data)
		}
	}
	w.run("verify", storeURL)
	if from == "store" {
		w.must(os.RemoveAll(w.server.dir))
	}
	w.omitRetention = true
	w.startTarget()
	if from == "standby" {
		dir := w.server.dir
		w.sync, w.cluster = "remote", newCluster(w, time.Hour) // only a stop causes a takeover
		w.server.dir = dir
		writer, _ := w.cluster.roles()
		w.cluster.stop(writer, "TERM")
		w.cluster.writer(writer)
		w.cluster.finish()
	} else {
		w.start()
	}
	require.Equal(w.t, want, w.served())

	// The forwarder continues at the position that the release has stored in the target.
	w.pipe("new\n", "append", w.server.url()+"/plain/0")
	ids := func(url string) (ids []string) {
		for _, r := range w.cat(url, plain) {
			ids = append(ids, r.id)
		}
		return ids
	}
	var forwarded []string
	w.await("the new record is forwarded", func() bool {
		forwarded = ids(w.target.url())
		return slices.Contains(forwarded, "new")
	})
	require.ElementsMatch(w.t, ids(w.server.url()), forwarded)

	want = w.served()
	w.stop()
	w.must(os.RemoveAll(w.server.dir))
	w.start()
	require.Equal(w.t, want, w.served())
}
