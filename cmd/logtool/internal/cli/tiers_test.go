package cli

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/stores"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/store/tier"
	"github.com/seglog/seglog/internal/vfs"
)

func (d tieredDir) orders() (log, model string) {
	return filepath.Join(d.data, "orders-0"), filepath.Join(d.model, "orders-0")
}

func TestWithItsStoreATieredLogReadsLikeALocalOne(t *testing.T) {
	d := newTieredDir(t, "")
	log, model := d.orders()
	requireSameReads(t, model, log, "--remote", d.url)
	require.Equal(t, output(t, "cat", d.model), output(t, "cat", d.data, "--remote", d.url))
	require.Equal(t, output(t, "verify", d.model), output(t, "verify", d.data, "--remote", d.url))
	copied := filepath.Join(t.TempDir(), "copy")
	output(t, "recover", log, "--output-dir", copied, "--remote", d.url)
	require.Equal(t, catJSON(t, model), catJSON(t, copied))

	r := run(t, "cat", log, "--remote", storeAt(t, t.TempDir()).String())
	require.Equal(t, 3, r.status)
	require.Contains(t, r.stderr, "the segments were tiered to")
	require.Equal(t, 2, run(t, "version", "--remote", d.url).status)
}

func TestWithoutItsStoreNoCommandTakesALogForComplete(t *testing.T) {
	d := newTieredDir(t, "")
	log, model := d.orders()
	local, copied := fmt.Sprint(d.tiers.LocalStart), filepath.Join(t.TempDir(), "copy")
	for _, args := range [][]string{
		{"cat", log}, {"cat", d.data}, {"cat", log, "--reverse"}, {"cat", log, "--from", fmt.Sprint("@", firstTime)}, {"dump", log}, {"dump", log, "--kafka"},
		{"dump", filepath.Join(log, layout.TimeIndexName(0))}, {"verify", filepath.Join(log, layout.LogName(0))}, {"lookup", log, "--offset", "0"},
		{"recover", log, "--output-dir", copied}, {"trim", log, "--before", fmt.Sprint("@", firstTime+5000), "--yes"},
	} {
		r := run(t, args...)
		require.Equal(t, 1, r.status, "%v: %s", args, r.stderr)
		require.Contains(t, r.stderr, d.url, "%v", args)
		require.Contains(t, r.stderr, "--remote", "%v", args)
	}
	require.NoDirExists(t, copied)
	reset := []string{"offsets", "reset", d.data, "--group", "g", "--topic", "orders", "--to-datetime", fmt.Sprint(firstTime + 5000), "--yes"}
	r := run(t, reset...)
	require.Equal(t, 1, r.status)
	require.Contains(t, r.stderr, "--remote")
	output(t, append(reset, "--remote", d.url)...)
	require.EqualValues(t, 5, objectsIn(t, "offsets", "list", d.data)[0]["offset"])
	for _, command := range []string{"cat", "dump"} {
		require.Equal(t, output(t, command, model, "--from", local), output(t, command, log, "--from", local))
	}
	output(t, "recover", log, "--output-dir", copied, "--from", local)
	require.Equal(t, output(t, "cat", model, "--from", local), output(t, "cat", copied))
	for _, command := range []string{"producers", "transactions"} {
		require.Equal(t, output(t, command, model), output(t, command, log))
	}

	requireSameKeys(t, objectsIn(t, "ls", model), objectsIn(t, "ls", log), "base_offset", "next_offset", "size", "last_time")
	require.Equal(t, d.tiers.OffloadedSegments, strings.Count(output(t, "ls", log), " remote\n"))
	for _, file := range objectsIn(t, "ls", log, "--all") {
		if name, _ := file["name"].(string); strings.HasPrefix(name, layout.TiersName) || name == layout.OffloadedName {
			require.Equal(t, "state", file["class"], name)
		}
	}
	for _, args := range [][]string{{"ls", d.data, "--topic", "orders"}, {"stat", log}, {"stat", d.data}, {"top", d.data, "--topic", "orders"}} {
		require.EqualValues(t, d.tiers.OffloadedBytes, objectsIn(t, args...)[0]["offloaded_size"], "%v", args)
	}
	require.EqualValues(t, d.tiers.OffloadedSegments, objectsIn(t, "stat", log, "--scan")[0]["uncounted_segments"])
	require.Len(t, objectsIn(t, "dump", filepath.Join(log, layout.TiersName)), 1+d.tiers.RemoteSegments)
	checked := objectsIn(t, "verify", log)
	require.Len(t, checked, 2)
	require.Equal(t, "offloaded", checked[0]["kind"])
	require.Equal(t, false, checked[1]["complete"])
	require.Contains(t, output(t, "verify", d.data), "no local records are missing")
	require.Contains(t, output(t, "report", d.data, "--html", "-"), "--remote reads them")
	require.NotContains(t, output(t, "report", d.data, "--html", "-", "--remote", d.url), "--remote reads them")
	require.Contains(t, output(t, "bench", log, "--time", "1ms", "--sample", "9", "--only", "get-hot,time-hot,scan,remote-get-cold"), "remote-get-cold was skipped")
}

func TestTopCountsWhatLocalRetentionFrees(t *testing.T) {
	d := newTieredDir(t, "")
	settings := func(set map[string]string) map[string]any {
		dir, err := seglog.OpenDir(d.data, seglog.DirOptions{ManualMaintenance: true, Remote: seglog.RemoteOptions{Store: storeAt(t, t.TempDir()), NoShipping: true}})
		require.NoError(t, err)
		set["remote.storage.enable"], set["retention.ms"] = "true", "-1"
		require.NoError(t, dir.StoreTopicSettings("orders", set))
		require.NoError(t, dir.Close())
		return objectsIn(t, "top", d.data, "--topic", "orders")[0]
	}
	model := objectsIn(t, "top", d.model, "--topic", "orders")[0]
	use := settings(map[string]string{"local.retention.ms": "86400000"})
	require.EqualValues(t, model["size"], use["size"].(float64)+use["offloaded_size"].(float64))
	require.Equal(t, model["last_hour"], use["last_hour"])
	require.EqualValues(t, 0, use["due_now"])
	require.Equal(t, use["size"], use["due_in_24h"])
	require.EqualValues(t, 0, settings(map[string]string{"local.retention.ms": "172800000"})["due_in_24h"])
}

func TestChangesWithoutTheStoreKeepTheRemoteSegments(t *testing.T) {
	d := newTieredDir(t, "")
	log, model := d.orders()
	for _, path := range []string{log, model} {
		dir := filepath.Dir(path)
		r := runIn(t, app.Env{Stdin: strings.NewReader("new\n")}, "append", path)
		require.Zero(t, r.status, r.stderr)
		output(t, "transactions", path, "--abort", "7", "--yes")
		output(t, "reindex", path)
		output(t, "repair", path, "--yes")
		output(t, "pack", path, "--active")
		output(t, "offsets", "set", dir, "g", "orders", "0", "--offset", "3")
		output(t, "trim", path, "--before", "71", "--yes")
	}
	for _, args := range [][]string{{"compact", log, "--force", "orders"}, {"compact", d.data, "--topic", "orders", "--force", "orders"}, {"trim", log, "--free", "1", "--yes"}} {
		require.Equal(t, 1, run(t, args...).status, "%v", args)
	}
	requireSameKeys(t, objectsIn(t, "offsets", "list", d.model), objectsIn(t, "offsets", "list", d.data), "offset", "lag")
	want := output(t, "cat", model)
	require.Equal(t, want, output(t, "cat", log, "--remote", d.url))
	output(t, "verify", d.data, "--remote", d.url)

	// The next writer ships the changes.
	store, err := stores.Open(t.Context(), d.url)
	require.NoError(t, err)
	dir, err := seglog.OpenDir(d.data, seglog.DirOptions{Log: seglog.Options{RetentionTime: -1}, Remote: seglog.RemoteOptions{Store: store}})
	require.NoError(t, err)
	require.NoError(t, dir.Close())
	require.Equal(t, want, output(t, "cat", d.url+"/orders-0"))
	output(t, "verify", d.url+"/orders-0")
}

func TestTrimmingToTheLocalStartGivesUpAStore(t *testing.T) {
	d := newTieredDir(t, "")
	log, model := d.orders()
	require.NoError(t, os.WriteFile(filepath.Join(d.data, layout.CleanShutdownName), []byte(`{"version":0,"brokerEpoch":1}`), 0o644))
	require.NoError(t, os.WriteFile(filepath.Join(d.data, layout.MetaPropertiesName), []byte("version=1\nnode.id=1\ncluster.id=AAAAAAAAAAAAAAAAAAAAAQ\n"), 0o644))
	r := run(t, "verify", d.data)
	require.Contains(t, r.stdout, "the broker will not start")
	require.Contains(t, r.stderr, "logtool restore")
	require.NotContains(t, r.stderr, "mv ", "without the marker a broker would serve a part of the log")

	local := fmt.Sprint(d.tiers.LocalStart)
	require.Equal(t, d.tiers.OffloadedSegments, strings.Count(output(t, "trim", log, "--before", local, "--yes"), ", offloaded)"))
	require.NoFileExists(t, filepath.Join(log, layout.OffloadedName))
	require.Equal(t, output(t, "cat", model, "--from", local), output(t, "cat", log))
	dir, err := seglog.OpenDir(d.data, seglog.DirOptions{ManualMaintenance: true})
	require.NoError(t, err)
	_, err = dir.Partition("orders", 0)
	require.NoError(t, err)
	require.NoError(t, dir.Close())
}

func TestVerifyFindsWhatBreaksTheTiers(t *testing.T) {
	d := newTieredDir(t, "")
	log, _ := d.orders()
	for name, c := range map[string]struct {
		kind   string
		breaks func(dir string) error
	}{
		"a damaged list": {"tiers_bad", func(dir string) error { return os.Truncate(filepath.Join(dir, layout.TiersName), 300) }},
		"a lost list":    {"tiers_bad", func(dir string) error { return os.Remove(filepath.Join(dir, layout.TiersName)) }},
		"an outdated list": {"missing_start", func(dir string) error {
			list, err := tier.ReadList(vfs.OS, dir)
			return errors.Join(err, tier.WriteList(vfs.OS, dir, list.Below(d.tiers.LocalStart-1)))
		}},
	} {
		dir := filepath.Join(t.TempDir(), "orders-0")
		require.NoError(t, os.CopyFS(dir, os.DirFS(log)))
		require.NoError(t, c.breaks(dir))
		r := run(t, "verify", dir, "-o", "json")
		require.Equal(t, 3, r.status, name)
		require.Contains(t, r.stdout, `"kind":"`+c.kind+`"`, name)
		require.Equal(t, 3, run(t, "verify", dir, "--remote", d.url).status, name)
		require.Equal(t, 3, run(t, "cat", dir, "--remote", d.url).status, name)

		if c.kind != "tiers_bad" {
			require.Contains(t, r.stderr, "logtool restore", name)
			continue
		}
		require.Contains(t, r.stderr, " --remote URL --yes", name)
		require.NoError(t, c.breaks(log))
		repaired := run(t, "repair", log, "--remote", d.url, "--yes")
		require.Zero(t, repaired.status, name+repaired.stdout+repaired.stderr)
		require.Contains(t, repaired.stdout, "no record is lost", name)
		require.Zero(t, run(t, "verify", log, "--remote", d.url).status, name)
		require.Equal(t, 3, run(t, "repair", dir, "--yes").status, name)
		require.FileExists(t, filepath.Join(dir, layout.OffloadedName))
		copied := filepath.Join(t.TempDir(), "copy")
		require.NotZero(t, run(t, "recover", dir, "--output-dir", copied).status, name)
		output(t, "recover", dir, "--output-dir", copied, "--from", fmt.Sprint(d.tiers.LocalStart))
	}
}
