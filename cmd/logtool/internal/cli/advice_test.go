package cli

import (
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/testkit"
)

// This file runs the commands that errors advise, as they are printed.

// shellArgument matches a word of a shell. A comma or a semicolon at its end belongs to the sentence.
const shellArgument = `(?:'[^']*'|\\'|[^\s',;]|[,;][^\s'])+`

// advised returns the arguments of the first command in text that matches a pattern, in which ARG is any word.
func advised(t *testing.T, text, pattern string) (args []string) {
	t.Helper()
	command := regexp.MustCompile(strings.ReplaceAll(pattern, "ARG", shellArgument)).FindString(text)
	require.NotEmpty(t, command, "no %q in: %s", pattern, text)
	for _, word := range regexp.MustCompile(shellArgument).FindAllString(command, -1) {
		args = append(args, strings.NewReplacer(`\'`, "'", "'", "").Replace(word))
	}
	return args[1:]
}

// adviceCase is a stopped server's directory, whose name needs quotes. Its topic t has two partitions, each with
// the record "one" in a sealed segment, and "two" in the active one.
type adviceCase struct {
	*testing.T
	data, partition, segment string
}

func newAdviceCase(t *testing.T) adviceCase {
	data := filepath.Join(t.TempDir(), "it's my,data")
	succeeds(t, "topics", "create", data, "t", "--partitions", "2")
	d := testkit.OpenDir(t, data, seglog.DirOptions{ManualMaintenance: true, TransientSettings: true})
	for n := range int32(2) {
		l := testkit.Partition(t, d, "t", n)
		testkit.Put(t, l, "k", "one")
		testkit.Roll(t, l)
		testkit.Put(t, l, "k", "two")
	}
	require.NoError(t, d.Close())
	partition := filepath.Join(data, "t-0")
	return adviceCase{t, data, partition, testkit.SegmentFile(partition, 0, ".log")}
}

// says runs a command, in which DATA, LOG and SEGMENT stand for the paths, and returns its messages.
func (c adviceCase) says(command string) string {
	args := strings.Fields(command)
	for i, arg := range args {
		args[i] = strings.NewReplacer("DATA", c.data, "LOG", c.partition, "SEGMENT", c.segment, "STORE", urlOfStore(c.T, c.TempDir())).Replace(arg)
	}
	switch args[0] {
	case "serve":
		return unquoted(serveOnce(c.T, append(args[1:], "--listen", "127.0.0.1:0")...).stderr)
	case "OpenDir":
		d, err := seglog.OpenDir(c.data, seglog.DirOptions{ManualMaintenance: true, TransientSettings: true})
		if err == nil {
			_, err = d.Partition("t", 0)
			require.NoError(c, d.Close())
		}
		require.Error(c, err)
		return err.Error()
	}
	got := runWithInput(c.T, "three\n", args...)
	return got.stderr + got.stdout
}

// unquoted undoes the quoting of the values in a server's log.
func unquoted(log string) string {
	return regexp.MustCompile(`="(?:[^"\\]|\\.)*"`).ReplaceAllStringFunc(log, func(value string) string {
		text, _ := strconv.Unquote(value[1:])
		return "=" + text
	})
}

func TestAdvisedCommandsWorkAsPrinted(t *testing.T) {
	if runtime.GOOS == "windows" {
		t.Skip("the advice is quoted for a POSIX shell")
	}
	remove := func(names ...string) func(adviceCase) {
		return func(c adviceCase) {
			for _, name := range names {
				require.NoError(c, os.RemoveAll(filepath.Join(c.data, name)))
			}
		}
	}
	faults := map[string]func(adviceCase){
		"none":  func(adviceCase) {},
		"batch": func(c adviceCase) { damageFirstRecord(c.T, c.partition) },
		"tail": func(c adviceCase) {
			testkit.Edit(c.T, testkit.SegmentFile(c.partition, 1, ".log"), func(b []byte) []byte { return b[:len(b)-3] })
		},
		"index": func(c adviceCase) {
			testkit.WriteFile(c.T, testkit.SegmentFile(c.partition, 0, ".index"), []byte("no entries"))
		},
		"segment":   remove("t-0/" + layout.LogName(0)),
		"partition": remove("t-0"),
		"emptied": func(c adviceCase) {
			remove("t-0")(c)
			require.NoError(c, os.Mkdir(c.partition, 0o755))
		},
		"server's file": remove(layout.ServerStateName),
		"rewinds": func(c adviceCase) {
			testkit.WriteFile(c.T, filepath.Join(c.data, layout.RewoundName), []byte("damaged\n"))
		},
	}
	const repair, verify = `logtool repair ARG --yes`, `logtool verify ARG`
	for _, row := range []struct {
		fault, command, advice string
		status                 int
		heals                  bool // afterwards verify passes, and a server takes a record
	}{
		{"none", "cat DATA --topic absent", `logtool ls ARG`, 0, false},
		{"none", "topics describe DATA absent", `logtool topics list ARG`, 0, false},
		{"none", "append DATA/new-0", `logtool append ARG --create`, 0, true},
		{"none", "cat LOG/00000000000000000000.timeindex", `logtool dump ARG`, 0, false},
		{"none", "reindex LOG --only 7", `logtool ls ARG`, 0, false},
		{"none", "backup LOG STORE", `logtool backup ARG ARG`, 0, false},
		{"none", "trim DATA --free 1GB --yes", `logtool top ARG`, 0, false},
		{"none", "transactions describe DATA absent", `logtool transactions list ARG`, 0, false},
		{"batch", "dump LOG", verify, 3, false},
		{"batch", "stat LOG --scan", verify, 3, false},
		{"batch", "reindex LOG", verify, 3, false},
		{"batch", "backup DATA STORE", verify, 3, false},
		{"batch", "verify SEGMENT", `logtool dump ARG`, 3, false},
		{"batch", "verify LOG", `logtool recover ARG --output-dir ARG`, 3, false},
		{"batch", "verify DATA", repair, 0, true},
		{"batch", "repair LOG", repair, 0, true},
		{"batch", "repair DATA", repair, 0, true},
		{"tail", "append LOG", `logtool repair ARG`, 3, false},
		{"tail", "append LOG", repair, 0, true},
		{"tail", "verify DATA", repair, 0, true},
		{"index", "verify LOG", `logtool reindex ARG`, 0, true},
		{"index", "verify DATA", `logtool reindex ARG`, 0, true},
		{"segment", "OpenDir", repair, 0, true},
		{"segment", "verify DATA", repair, 0, true},
		{"partition", "OpenDir", repair, 0, true},
		{"partition", "ls DATA", `logtool repair ARG`, 3, false},
		{"partition", "repair DATA", `logtool repair ARG`, 3, false},
		{"partition", "repair LOG", repair, 0, true},
		{"partition", "serve DATA", repair, 0, true},
		{"emptied", "OpenDir", repair, 0, true},
		{"emptied", "repair LOG", repair, 0, true},
		{"server's file", "serve DATA", repair, 0, false},
		{"server's file", "verify DATA", repair, 0, false},
		{"rewinds", "verify DATA", repair, 0, true},
	} {
		t.Run(row.fault+", "+row.command, func(t *testing.T) {
			c := newAdviceCase(t)
			faults[row.fault](c)
			args := advised(t, c.says(row.command), row.advice)
			got := run(t, args...)
			require.Equal(t, row.status, got.status, "%q: %s", args, got.stderr)
			if row.heals {
				succeeds(t, "verify", c.data)
				s := startServing(t, c.data)
				require.Zero(t, s.produce("new"))
				require.Zero(t, s.stop())
				require.NotContains(t, s.text(), "lacks the directories")
			}
		})
	}
}

func TestTheAdviceForAHoleInATopicBringsThePartitionOnline(t *testing.T) {
	if runtime.GOOS == "windows" {
		t.Skip("the advice is quoted for a POSIX shell")
	}
	lost := newAdviceCase(t)
	require.NoError(t, os.RemoveAll(lost.partition))
	_, hole, _ := strings.Cut(lost.says("serve DATA"), "lacks the directories")
	succeeds(t, advised(t, hole, `logtool repair ARG --yes`)...)

	unused := adviceCase{T: t, data: filepath.Join(t.TempDir(), "it's my data")}
	d := testkit.OpenDir(t, unused.data, seglog.DirOptions{})
	testkit.Create(t, d, "t", 1)
	require.NoError(t, d.Close())
	require.NoError(t, os.Mkdir(advised(t, unused.says("serve DATA"), `mkdir ARG`)[0], 0o755))

	for data, offset := range map[string]string{lost.data: "2", unused.data: "0"} {
		s := startServing(t, data)
		require.Zero(t, s.produce("new"))
		require.Zero(t, s.stop())
		require.Equal(t, offset+" new\n", succeeds(t, "cat", filepath.Join(data, "t-0"), "--format", `%o %v\n`))
		succeeds(t, "verify", data)
	}
}

func TestTheAdviceAfterABadLineStoresEachLineOnce(t *testing.T) {
	for _, c := range []struct{ flags, input, advice, want string }{
		{"", "a\nb\n<null>\nc\n", "--input verbatim", "a\nb\n<null>\nc\n"},
		{"--input json", `{"value":"a"}` + "\n\nb\nc\n", "--input lines", "a\nb\nc\n"},
		{"--max-line 5", "a\nlonger than five\nc\n", "--max-line", "a\nlonger than five\nc\n"},
	} {
		args := append([]string{"append", filepath.Join(t.TempDir(), "t-0"), "--create"}, strings.Fields(c.flags)...)
		require.NotContains(t, runWithInput(t, c.input, append(args, "--dry-run")...).stderr, "tail -n")
		got := runWithInput(t, c.input, args...)
		require.Equal(t, app.StatusUsage, got.status)
		require.Contains(t, got.stderr, c.advice)
		from, err := strconv.Atoi(advised(t, got.stderr, `tail -n ARG`)[1])
		require.NoError(t, err)
		if c.advice == "--max-line" {
			c.advice += " 100"
		}
		rest := strings.Join(strings.SplitAfter(c.input, "\n")[from-1:], "")
		require.Zero(t, runWithInput(t, rest, append(args, strings.Fields(c.advice)...)...).status)
		require.Equal(t, c.want, succeeds(t, "cat", args[1], "--format", `%v\n`))
	}
}

func TestTheAdviceToFetchFromABackupLosesNoRecord(t *testing.T) {
	if runtime.GOOS == "windows" {
		t.Skip("the advice is quoted for a POSIX shell")
	}
	c, url := newAdviceCase(t), urlOfStore(t, t.TempDir())
	succeeds(t, "backup", c.data, url)
	require.NoError(t, os.Remove(c.segment))
	args := advised(t, c.says("OpenDir"), `logtool repair ARG --remote URL --yes`)
	args[3] = url
	succeeds(t, args...)
	require.Equal(t, "one\ntwo\n", succeeds(t, "cat", c.partition))
}
