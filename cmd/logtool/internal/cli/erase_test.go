package cli

import (
	"bytes"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/cmd/logtool/internal/app"
)

const keyToErase, valueToErase = "customer-to-forget", "value-to-forget"

// filesWithErased searches all files below dir for the key and the value.
func filesWithErased(t *testing.T, dir string) (found []string) {
	require.NoError(t, filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err == nil && e.Type().IsRegular() {
			content, _ := os.ReadFile(path) // a server may have removed the file
			if bytes.Contains(content, []byte(keyToErase)) || bytes.Contains(content, []byte(valueToErase)) {
				found = append(found, path)
			}
		}
		return nil
	}))
	return found
}

// appendToErase appends four records, of which the second and the last have keyToErase. Each is synced alone.
func appendToErase(t *testing.T, partition string) {
	for _, line := range []string{"a:one", keyToErase + ":" + valueToErase, "b:two", keyToErase + ":" + valueToErase} {
		got := runIn(t, app.Env{Stdin: strings.NewReader(line + "\n")}, "append", partition, "--key-delim", ":")
		require.Zero(t, got.status, got.stderr)
	}
}

func TestEraseAsksOnATerminal(t *testing.T) {
	data := t.TempDir()
	succeeds(t, "topics", "create", data, "t")
	appendToErase(t, filepath.Join(data, "t-0"))
	answer := func(text string) result {
		return runIn(t, app.Env{StdinTerminal: true, Stdin: strings.NewReader(text)}, "erase", filepath.Join(data, "t"), "--key", keyToErase)
	}
	refused := answer("n\n")
	require.Equal(t, app.StatusFailed, refused.status)
	require.Contains(t, refused.stderr, "erase from t-0: 2 records in 1 segment, at offsets 1, 3? [y/N]")
	require.NotEmpty(t, filesWithErased(t, data))
	require.Zero(t, answer("y\n").status)
	require.Empty(t, filesWithErased(t, data))
}

func TestEraseGoesThroughARunningServer(t *testing.T) {
	if staysLocked(t) {
		return
	}
	data, url := t.TempDir(), urlOfStore(t, t.TempDir())
	succeeds(t, "topics", "create", data, "t", "--partitions", "2")
	succeeds(t, "topics", "create", data, "load")
	target := startServing(t, t.TempDir())
	s := startServing(t, data, "--journal", "--remote", url, "--remote-interval", "1h", "--forward", "kafka://"+target.addr, "--forward-topic", "t")
	load := startLoad(t, s.addr, "load")
	appendToErase(t, filepath.Join(data, "t-0"))
	appendToErase(t, filepath.Join(data, "t-1"))
	require.Zero(t, runIn(t, app.Env{Stdin: strings.NewReader(":of the empty key\n")}, "append", filepath.Join(data, "t-1"), "--key-delim", ":").status)
	require.Contains(t, strings.Join(filesWithErased(t, data), " "), ".journal")
	require.Contains(t, succeeds(t, "erase", filepath.Join(data, "t"), "--key", keyToErase, "--dry-run"), "would erase 4 records in 2 partitions")

	out := succeeds(t, "erase", filepath.Join(data, "t"), "--key", keyToErase, "--key-hex", "0x", "--yes")
	require.Contains(t, out, "erased 5 records in 2 partitions")
	require.Contains(t, out, "earlier restore points in "+url+", until 2")
	require.Contains(t, out, "kafka://"+target.addr+", to which the server forwards")
	require.Empty(t, filesWithErased(t, data))
	require.Equal(t, "one\ntwo\n", succeeds(t, "cat", "kafka://"+s.addr+"/t/1"))
	restored := t.TempDir()
	succeeds(t, "restore", url, restored)
	require.Empty(t, filesWithErased(t, restored))
	load.advances(t, 10)
	load.stop()

	internal, err := filepath.Glob(filepath.Join(data, "__consumer_offsets-*"))
	require.NoError(t, err)
	refused := run(t, "erase", internal[0], "--key", keyToErase, "--yes")
	require.Equal(t, app.StatusFailed, refused.status)
	require.Contains(t, refused.stderr, "is an internal topic")
	require.Regexp(t, `erased records.*records=2 offsets="1, 3"`, s.text())
	require.NotContains(t, s.text()+out+refused.stderr, keyToErase)
}

func TestEraseShipsTheChangeOfAStoppedDirectory(t *testing.T) {
	for _, sync := range []string{"always", "remote"} {
		data, url := t.TempDir(), urlOfStore(t, t.TempDir())
		partition := filepath.Join(data, "t-0")
		succeeds(t, "topics", "create", data, "t")
		appendToErase(t, partition)
		require.Zero(t, startServing(t, data, "--remote", url, "--sync", sync).stop())
		erase := []string{"erase", partition, "--key", keyToErase, "--yes"}
		for _, flags := range [][]string{nil, {"--remote", urlOfStore(t, t.TempDir())}} {
			refused := run(t, append(erase, flags...)...)
			require.Equal(t, app.StatusFailed, refused.status)
			require.Contains(t, refused.stderr, "try: --remote "+url)
		}

		require.Contains(t, succeeds(t, append(erase, "--remote", url)...), "earlier restore points in "+url+", until 2")
		require.Empty(t, filesWithErased(t, data))
		restored := t.TempDir()
		succeeds(t, "restore", url, restored)
		require.Empty(t, filesWithErased(t, restored))
		require.Equal(t, "one\ntwo\n", succeeds(t, "cat", filepath.Join(restored, "t-0")))
		s := startServing(t, data, "--remote", url, "--sync", sync)
		require.Zero(t, s.produce("three"))
		require.Zero(t, s.stop())
	}
}

func TestEraseKeepsTheTiersOfAStoppedDirectory(t *testing.T) {
	d := newTieredDir(t, "")
	log, model := d.orders()
	refused := run(t, "erase", log, "--offset", "1", "--remote", d.url, "--yes")
	require.Equal(t, app.StatusFailed, refused.status)
	require.Contains(t, refused.stderr, "only in the remote store")
	local := fmt.Sprint(d.tiers.LocalStart)
	require.Contains(t, succeeds(t, "erase", log, "--offset", local, "--remote", d.url, "--yes"), "erased 1 record")
	succeeds(t, "erase", model, "--offset", local, "--yes")
	require.Equal(t, output(t, "cat", d.model), output(t, "cat", d.data, "--remote", d.url))
	succeeds(t, "verify", d.data, "--remote", d.url)
}

func TestEraseRemovesTheJournalOfAKilledWriter(t *testing.T) {
	running, data := t.TempDir(), t.TempDir()
	d, err := seglog.OpenDir(running, seglog.DirOptions{Journal: true, ManualMaintenance: true})
	require.NoError(t, err)
	defer d.Close()
	l, err := d.CreatePartition("t", 0, nil)
	require.NoError(t, err)
	for _, key := range []string{"first", keyToErase, "last"} {
		_, err := l.Append([]seglog.Record{{Key: []byte(key), Value: []byte(key)}}, nil)
		require.NoError(t, err)
	}
	require.NoError(t, os.CopyFS(data, os.DirFS(running)))
	require.Len(t, filesWithErased(t, data), 2)
	succeeds(t, "erase", filepath.Join(data, "t-0"), "--key", keyToErase, "--yes")
	require.Empty(t, filesWithErased(t, data))
	require.Equal(t, "first\nlast\n", succeeds(t, "cat", filepath.Join(data, "t-0")))
}

func TestEraseRemovesADeletedTopicThatWaitsForItsRemoval(t *testing.T) {
	if staysLocked(t) {
		return
	}
	data := t.TempDir()
	succeeds(t, "topics", "create", data, "kept")
	succeeds(t, "topics", "create", data, "gone")
	appendToErase(t, filepath.Join(data, "gone-0"))
	s := startServing(t, data)
	succeeds(t, "topics", "delete", "kafka://"+s.addr+"/gone", "--yes")
	require.NotEmpty(t, filesWithErased(t, data))
	stopped := t.TempDir()
	succeeds(t, "topics", "create", stopped, "kept")
	deleted, err := filepath.Glob(filepath.Join(data, "gone-0.*-delete"))
	require.NoError(t, err)
	require.NoError(t, os.CopyFS(filepath.Join(stopped, filepath.Base(deleted[0])), os.DirFS(deleted[0])))

	for _, dir := range []string{data, stopped} {
		succeeds(t, "erase", dir, "--topic", "*", "--key", keyToErase, "--yes")
		require.Empty(t, filesWithErased(t, dir))
	}
}

func TestEraseInARestoredCopyNamesItsStore(t *testing.T) {
	data, restored, url := t.TempDir(), t.TempDir(), urlOfStore(t, t.TempDir())
	succeeds(t, "topics", "create", data, "t")
	appendToErase(t, filepath.Join(data, "t-0"))
	succeeds(t, "backup", data, url)
	succeeds(t, "restore", url, restored)
	out := succeeds(t, "erase", filepath.Join(restored, "t"), "--key", keyToErase, "--yes")
	require.Contains(t, out, "the store from which this directory was restored, also its latest point")
	require.Empty(t, filesWithErased(t, restored))
}

func TestEraseRefusesAStoppedDirectoryThatAStandbyMayReplace(t *testing.T) {
	data, url := t.TempDir(), urlOfStore(t, t.TempDir())
	partition := filepath.Join(data, "t-0")
	succeeds(t, "topics", "create", data, "t")
	appendToErase(t, partition)
	require.Zero(t, startServing(t, standbyArgs(data, url)...).stop())

	refused := run(t, "erase", partition, "--key", keyToErase, "--remote", url, "--yes")
	require.Equal(t, app.StatusFailed, refused.status)
	require.Contains(t, refused.stderr, "a standby may take over")
	require.Contains(t, refused.stderr, "start its server")
	require.Equal(t, "one\n"+valueToErase+"\ntwo\n"+valueToErase+"\n", succeeds(t, "cat", partition))
}

func TestEraseShowsItsProgressOnATerminal(t *testing.T) {
	data := t.TempDir()
	partition := filepath.Join(data, "t-0")
	succeeds(t, "topics", "create", data, "t")
	appendToErase(t, partition)
	var stderr bytes.Buffer
	terminal := app.Env{Stderr: &stderr, StderrTerminal: true, Now: tickingClock(time.Second)}
	require.Zero(t, runIn(t, terminal, "erase", partition, "--key", keyToErase, "--yes").status)
	require.Regexp(t, `searching .*t-0 +\d+% of`, stderr.String())
	require.Regexp(t, `erasing from .*t-0 +\d+% of`, stderr.String())
	require.NotContains(t, stderr.String(), keyToErase)
}
