package cli

import (
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/internal/testkit"
)

// This file tests that a command deletes only what was meant, and says what it has left.

func TestAGlobOfTheShellCompactsNoEventLog(t *testing.T) {
	singles := t.TempDir()
	for topic, opts := range map[string]seglog.Options{"history": seglog.AppOptions(), "state": {CleanupPolicy: seglog.CleanupCompact}} {
		log := testkit.OpenLog(t, filepath.Join(singles, topic+"-0"), opts)
		appendOldRecords(t, log)
		require.NoError(t, log.Close())
	}
	for _, data := range []string{programsDirectory(t), singles} {
		paths, err := filepath.Glob(filepath.Join(data, "*"))
		require.NoError(t, err)
		args := append([]string{"compact"}, paths...)
		got := run(t, args...)
		require.Equal(t, 1, got.status, got.stderr)
		require.Contains(t, got.stderr, "try: --force history,")
		require.Equal(t, []int{100, 100}, []int{countRecords(t, data, "history"), countRecords(t, data, "state")})
		succeeds(t, append(args, "--force", "history")...)
		require.Equal(t, []int{10, 10}, []int{countRecords(t, data, "history"), countRecords(t, data, "state")})
	}
}

func TestAGlobOfTheShellCompactsNoOnlyLog(t *testing.T) {
	for name, write := range map[string]func(data string){
		"history": func(data string) {
			log := testkit.OpenLog(t, filepath.Join(data, "history"), seglog.Options{})
			appendOldRecords(t, log)
			require.NoError(t, log.Close())
		},
		"topic": func(data string) {
			d := testkit.OpenDir(t, data, seglog.DirOptions{})
			appendOldRecords(t, testkit.Create(t, d, "topic", 0))
			require.NoError(t, d.Close())
		},
		"appended": func(data string) {
			appends(t, "k:old\nk:new", filepath.Join(data, "appended-0"), "--create", "--key-delim", ":")
		},
	} {
		data := t.TempDir()
		write(data)
		paths, err := filepath.Glob(filepath.Join(data, name+"*"))
		require.NoError(t, err)
		require.Len(t, paths, 1)
		before := succeeds(t, "cat", paths[0])
		got := run(t, "compact", paths[0], "--active")
		require.Equal(t, 1, got.status, got.stderr)
		require.Contains(t, got.stderr, "try: --force "+name+",")
		require.Equal(t, before, succeeds(t, "cat", paths[0]))
		succeeds(t, "compact", paths[0], "--active", "--force", name)
		require.Less(t, len(succeeds(t, "cat", paths[0])), len(before))
	}
}

func TestAnAlterDeletesNothingByALimitThatItDoesNotName(t *testing.T) {
	const old, recent = `{"key":"k","value":"v","time":"2026-08-01T00:00:00Z"}`, `{"key":"k","value":"v"}`
	for name, c := range map[string]struct {
		server, create, alter, record, says string
		status                              int
	}{
		"the default policy":       {"", "cleanup.policy=compact", "--unset cleanup.policy", old, "retention.ms=604800000", 1},
		"a policy that deletes":    {"", "cleanup.policy=compact", "--set cleanup.policy=compact,delete", old, "retention.ms=604800000", 1},
		"the default time":         {"", "retention.ms=-1", "--unset retention.ms", old, "in place of --unset retention.ms", 1},
		"the server's time":        {"log.retention.hours=48", "retention.ms=-1", "--unset retention.ms", old, "retention.ms=172800000", 1},
		"a dormant size":           {"", "cleanup.policy=compact retention.bytes=1", "--set cleanup.policy=delete --set retention.ms=-1", recent, "retention.bytes=1,", 1},
		"a default of compaction":  {"log.cleanup.policy=compact", "cleanup.policy=delete", "--unset cleanup.policy", recent, "only the last record", 1},
		"a named limit":            {"", "cleanup.policy=compact", "--unset cleanup.policy --set retention.ms=9999999999999", old, "", 0},
		"a server without a limit": {"log.retention.hours=-1", "cleanup.policy=compact retention.ms=5", "--unset cleanup.policy --unset retention.ms", old, "", 0},
		"recent records":           {"", "cleanup.policy=compact", "--unset cleanup.policy", recent, "from now on", 0},
	} {
		t.Run(name, func(t *testing.T) {
			args := []string{t.TempDir()}
			if c.server != "" {
				args = append(args, "--set", c.server)
			}
			s := startServing(t, args...)
			url := "kafka://" + s.addr
			for _, topic := range []string{"served", "held", "stopped"} {
				succeeds(t, append([]string{"topics", "create", url, topic}, strings.Fields(strings.ReplaceAll(" "+c.create, " ", " --set "))...)...)
				appends(t, c.record, url+"/"+topic, "--input", "json")
			}
			check := func(where, topic string) {
				before := succeeds(t, "topics", "describe", where, topic)
				alter := append([]string{"topics", "alter", where, topic}, strings.Fields(c.alter)...)
				got := run(t, alter...)
				require.Equal(t, c.status, got.status, "%s: %s", topic, got.stderr)
				require.Contains(t, got.stderr, c.says, topic)
				require.Equal(t, c.says == "", got.stderr == "", got.stderr)
				if c.status != 0 {
					require.Equal(t, before, succeeds(t, "topics", "describe", where, topic))
					succeeds(t, append(alter, "--force", topic)...)
				}
			}
			check(url, "served")
			if !staysLocked(t) {
				check(args[0], "held")
			}
			require.Zero(t, s.stop())
			check(args[0], "stopped")
		})
	}
}

func TestTheServerLogsWhatRetentionDeletes(t *testing.T) {
	data := t.TempDir()
	succeeds(t, "topics", "create", data, "t", "--set", "retention.ms=1000")
	appends(t, `{"value":"v","time":"2020-01-01T00:00:00Z"}`, filepath.Join(data, "t-0"), "--input", "json")
	s := startLoggingServer(t.Context(), t, data, "--set", "log.initial.task.delay.ms=0", "--set", "log.retention.check.interval.ms=10")
	s.await(t, `msg="removed segments"`)
	require.Regexp(t, `removed segments" log=\S+t-0"? segments=1 bytes=\d+ start=1`, s.log())
	require.NotContains(t, s.log(), "msg=opened")
}

// moveBehindLink replaces path with a symbolic link, and returns its target.
func moveBehindLink(t *testing.T, path string) string {
	elsewhere, err := filepath.EvalSymlinks(t.TempDir())
	require.NoError(t, err)
	target := filepath.Join(elsewhere, filepath.Base(path))
	require.NoError(t, os.Rename(path, target))
	if err := os.Symlink(target, path); err != nil {
		t.Skip("no symbolic links: ", err)
	}
	return target
}

func TestADeletionNamesTheTargetsOfSymbolicLinks(t *testing.T) {
	stoppedAndServed(t, func(t *testing.T, start func(string) func() string) {
		data := programsDirectory(t)
		segment := func(topic string) string { return testkit.SegmentFile(filepath.Join(data, topic+"-0"), 0, ".log") }
		kept := map[string]string{"history": moveBehindLink(t, segment("history")), "state": moveBehindLink(t, segment("state"))}
		kept["altered"] = moveBehindLink(t, filepath.Join(data, "altered-0"))
		start(data)
		for _, mode := range []string{"--dry-run", "--yes"} {
			out := succeeds(t, "trim", data, "--topic", "history", "--before", "end", mode)
			require.Contains(t, out, "its records stay in "+kept["history"])
			require.Contains(t, out, " 0 B in 0 segments")
			for _, topic := range []string{"state", "altered"} {
				require.Contains(t, succeeds(t, "topics", "delete", data, topic, mode), "records stay in "+kept[topic])
			}
		}
		require.FileExists(t, kept["history"])
	})
}

func TestACommaInADirectorysNameMakesNoList(t *testing.T) {
	t.Chdir(t.TempDir())
	for _, data := range []string{"old,new", "new"} {
		succeeds(t, "topics", "create", data, "t")
		appends(t, data+"\n", data+"/t-0")
	}
	for _, path := range []string{"old,new/t", "old,new/t-*", "old,n*/t-0"} {
		require.Equal(t, "old,new\n", succeeds(t, "cat", path), path)
	}
	require.Contains(t, run(t, "compact", "old,new/t*").stderr, "skipped t:")
	succeeds(t, "trim", "old,new/t", "--before", "end", "--yes")
	require.Empty(t, succeeds(t, "cat", "old,new/t-0"))
	require.Equal(t, "new\n", succeeds(t, "cat", "new/t,new/t-0"))
}

// afterPause is an input that calls a function before its first read.
type afterPause struct {
	io.Reader
	meanwhile func()
}

func (r *afterPause) Read(p []byte) (int, error) {
	if f := r.meanwhile; f != nil {
		r.meanwhile = nil
		f()
	}
	return r.Reader.Read(p)
}

func TestAPromptThatWasLeftOpenDeletesNoNewerTopic(t *testing.T) {
	for _, where := range []string{t.TempDir(), "kafka://" + startServing(t, t.TempDir()).addr} {
		succeeds(t, "topics", "create", where, "t")
		answer := &afterPause{strings.NewReader("y\n"), func() {
			run(t, "topics", "delete", where, "t", "--yes")
			run(t, "topics", "create", where, "t")
		}}
		got := runIn(t, app.Env{Stdin: answer, StdinTerminal: true}, "topics", "delete", where, "t")
		require.Contains(t, got.stderr, "nothing was deleted")
		got = runIn(t, app.Env{Stdin: strings.NewReader("y\n"), StdinTerminal: true}, "topics", "delete", where, "t")
		require.Zero(t, got.status, got.stderr)
	}
}
