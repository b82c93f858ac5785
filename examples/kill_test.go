package examples

import (
	"bufio"
	"bytes"
	"context"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog/internal/testkit/effort"
)

var kills = flag.Int("kills", 3, "how often each program is killed")

// interruptedWrite is the warning of a start after a kill inside a write.
var interruptedWrite = regexp.MustCompile(`.* WARN opened .*: incomplete batch"\n`)

// program is an example, built, and the directory that it works in.
type program struct {
	t           *testing.T
	binary, dir string
}

func build(t *testing.T, name string) program {
	effort.Slow(t)
	t.Parallel()
	source, err := os.ReadFile(filepath.Join(name, "main.go"))
	require.NoError(t, err)
	require.Less(t, bytes.Count(source, []byte("\n")), 150)
	p := program{t, filepath.Join(t.TempDir(), "program.exe"), t.TempDir()}
	if built := os.Getenv("SEGLOG_EXAMPLES"); built != "" { // an emulated system has no compiler
		p.binary = filepath.Join(built, name+".exe")
		return p
	}
	effort.DependOn(t, "..")
	out, err := exec.Command("go", "build", "-ldflags=-s -w", "-o", p.binary, "./"+name).CombinedOutput()
	require.NoError(t, err, string(out))
	return p
}

// finish runs the program to the end of its input.
func (p program) finish(input string, args ...string) string {
	cmd := exec.Command(p.binary, args...)
	cmd.Dir, cmd.Stdin = p.dir, strings.NewReader(input)
	out, err := cmd.CombinedOutput()
	require.NoError(p.t, err, string(out))
	return string(out)
}

// kill feeds the program lines without end, if input is not nil, and kills it when enough
// returns true. enough sees every line of output, also those written after that.
func (p program) kill(input func(i int) string, enough func(n int, line string) bool) (lines int) {
	ctx, kill := context.WithTimeout(p.t.Context(), 2*time.Minute)
	defer kill()
	var stderr bytes.Buffer
	cmd := exec.CommandContext(ctx, p.binary)
	cmd.Dir, cmd.Stderr = p.dir, &stderr
	in, _ := cmd.StdinPipe()
	out, _ := cmd.StdoutPipe()
	require.NoError(p.t, cmd.Start())
	fed := make(chan struct{})
	go func() {
		defer close(fed)
		for i := 0; input != nil; i++ {
			if _, err := fmt.Fprintln(in, input(i)); err != nil {
				return
			}
		}
	}()
	for s := bufio.NewScanner(out); s.Scan(); lines++ {
		if enough(lines, s.Text()) {
			kill()
		}
	}
	require.Error(p.t, cmd.Wait())
	<-fed
	require.Empty(p.t, interruptedWrite.ReplaceAllString(stderr.String(), ""))
	require.ErrorIs(p.t, ctx.Err(), context.Canceled)
	return lines
}

// moment is after how many lines of output a round ends.
func moment(round int) int { return (60 + round*37) % 101 }

func (p program) logBytes(dir string) (n int64) {
	files, _ := filepath.Glob(filepath.Join(p.dir, dir, "*.log"))
	require.NotEmpty(p.t, files)
	for _, f := range files {
		info, err := os.Stat(f)
		require.NoError(p.t, err)
		n += info.Size()
	}
	return n
}

func TestEventStoreSurvivesKills(t *testing.T) {
	p, balance := build(t, "eventstore"), 0
	require.Equal(t, "ada 100\nada 70\nada 70 refused\n", p.finish("ada 100\nada -30\nada -90\n"))
	require.Equal(t, "eve 5\neve forgotten, events erased: 1\neve 0\n", p.finish("eve 5\neve forget\neve 0\n"))
	for round := range *kills {
		acked := balance + p.kill(func(int) string { return "bob 1" }, func(n int, _ string) bool { return n >= moment(round) })
		_, err := fmt.Sscanf(p.finish("ada 0\nbob 0\n"), "ada 70\nbob %d", &balance)
		require.NoError(t, err)
		require.Contains(t, []int{acked, acked + 1}, balance)
	}
}

func TestKVStateSurvivesKills(t *testing.T) {
	p := build(t, "kvstate")
	p.finish("set kept for ever\nset gone soon\ndel gone\n")
	for round := range *kills {
		value := func(i int) string { return fmt.Sprintf("%d.%02000d", round, i) }
		acked := p.kill(func(i int) string { return "set k " + value(i) }, func(n int, _ string) bool { return n >= moment(round) })
		got := strings.Split(p.finish("get k\nget kept\nget gone\nlist k\nset other 1\n"), "\n")
		require.Contains(t, []string{value(acked - 1), value(acked)}, got[0])
		require.Equal(t, []string{"for ever", "(none)", "k kept"}, got[1:4])
	}
	require.Less(t, p.logBytes("kvstate-data/state-0"), int64(80<<10), "overwritten values are gone")
}

func TestCDCBufferSurvivesKills(t *testing.T) {
	p, acked := build(t, "cdcbuffer"), map[int]string{}
	for round := range *kills {
		change := func(i int) string { return fmt.Sprintf("%d.%02000d", round, i) }
		p.kill(change, func(n int, line string) bool {
			var offset int
			_, err := fmt.Sscanf(line, "buffered %d", &offset)
			require.NoError(t, err)
			require.Empty(t, acked[offset])
			acked[offset] = change(n)
			return n >= moment(round)
		})
	}
	p.finish("last\n") // an append removes what a kill has kept from being removed
	data, err := os.ReadFile(filepath.Join(p.dir, "sink.txt"))
	require.NoError(t, err)
	sink := strings.Fields(string(data))
	require.LessOrEqual(t, len(sink), len(acked)+*kills+1)
	for offset, change := range acked {
		require.Equal(t, change, sink[offset])
	}
	require.LessOrEqual(t, p.logBytes("changes-0"), int64(128<<10))
}

func TestWorkQueueSurvivesKills(t *testing.T) {
	p, open, seen := build(t, "workqueue"), map[string]bool{}, map[string]bool{}
	kinds := []string{"mail", "flaky", "bad"}
	outcomes := map[byte]string{'m': "done %s: attempt 1", 'f': "done %s: attempt 2", 'b': "dead %s: it never works"}
	note := func(line string) {
		if job, ok := strings.CutPrefix(line, "queued "); !ok {
			seen[line] = true
			delete(open, line)
		} else if want := fmt.Sprintf(outcomes[job[0]], job); !seen[want] {
			open[want] = true
		}
	}
	for round := range *kills {
		before := len(seen)
		p.kill(func(i int) string {
			time.Sleep(time.Millisecond) // or the backlog grows faster than the workers go
			return fmt.Sprintf("%s %d.%d", kinds[i%3], round, i)
		}, func(_ int, line string) bool {
			note(line)
			return len(seen)-before > moment(round)
		})
	}
	if len(open) > 0 {
		p.kill(nil, func(_ int, line string) bool {
			note(line)
			return len(open) == 0
		})
	}
	require.Empty(t, open)
}

func TestTheWriteAheadLogAndTheQueueSurviveKills(t *testing.T) {
	p, lastJob, lastSum := build(t, "wal"), -1, 0
	follow := func(line string) {
		var start, job, sum int
		if _, err := fmt.Sscanf(line, "replayed from offset %d: the sum is %d", &start, &sum); err == nil {
			require.GreaterOrEqual(t, sum, lastSum, "a change was lost")
			return
		}
		_, err := fmt.Sscanf(line, "job %d: sum %d", &job, &sum)
		require.NoError(t, err, line)
		if job != lastJob { // the last job may run again
			require.Equal(t, lastJob+1, job)
			require.Greater(t, sum, lastSum)
		}
		lastJob, lastSum = job, sum
	}
	for round := range *kills {
		p.kill(func(int) string { return "1" }, func(n int, line string) bool {
			follow(line)
			return n >= moment(round)
		})
	}
	for line := range strings.Lines(p.finish("1\n")) {
		follow(line)
	}
}
