package main

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"log"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

func findTools(root string) {
	for _, name := range []string{"kcat", "grep"} {
		if _, err := exec.LookPath(name); err != nil {
			log.Panicf("install %s: %v", name, err)
		}
	}
	if *logtoolPath == "" {
		*logtoolPath = filepath.Join(root, "logtool")
		run(exec.Command("go", "build", "-o", *logtoolPath, "github.com/seglog/seglog/cmd/logtool"))
	}
}

func logtool(args ...string) *exec.Cmd { return exec.Command(*logtoolPath, args...) }

func run(cmd *exec.Cmd) {
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	if err := cmd.Run(); err != nil {
		panic(fmt.Errorf("%s: %w: %.2000s", cmd, err, &stderr))
	}
}

// lineCounter counts the lines that are written to it.
type lineCounter int

func (c *lineCounter) Write(b []byte) (int, error) {
	*c += lineCounter(bytes.Count(b, []byte{'\n'}))
	return len(b), nil
}

func countLines(cmd *exec.Cmd) int {
	var lines lineCounter
	cmd.Stdout = &lines
	run(cmd)
	return int(lines)
}

// prints measures a command whose output goes to the null device. It must have `lines` lines, and at most 100 more
// for each MiB of the input, which leaves room for headings.
func (t *trial) prints(lines int, cmd *exec.Cmd) {
	if !t.checking {
		t.measure(func() { run(cmd) })
		return
	}
	got := countLines(cmd)
	expect(got >= lines && got <= lines+100+t.n/5000, fmt.Sprintf("%d lines from %s, got %d", lines, cmd, got))
}

// says measures a command whose output must contain a text.
func (t *trial) says(text string, cmd *exec.Cmd) {
	var out strings.Builder
	cmd.Stdout = &out
	t.measure(func() { run(cmd) })
	expect(strings.Contains(out.String(), text), fmt.Sprintf("%q from %s, got %.2000s", text, cmd, &out))
}

// leaves measures a command after which `path` must hold n records.
func (t *trial) leaves(n int, path string, cmd *exec.Cmd) {
	t.measure(func() { run(cmd) })
	t.holds(n, path)
}

func (t *trial) holds(n int, path string) {
	if t.checking {
		expectCount(countLines(logtool("cat", path, "--format", `%o\n`)), n)
	}
}

// feed makes a file the standard input of cmd.
func (t *trial) feed(path string, cmd *exec.Cmd) *exec.Cmd {
	f := must(os.Open(path))
	t.atEnd(func() { f.Close() })
	cmd.Stdin = f
	return cmd
}

// A broker is a running "logtool serve" on free ports of loopback.
type broker struct {
	address, console string
	stop             func()
}

func startBroker(dir string, args ...string) *broker {
	cmd := logtool(append([]string{"serve", dir, "--listen", "127.0.0.1:0", "--console", "127.0.0.1:0", "--stop-with-stdin"}, args...)...)
	stdin, stdout := must(cmd.StdinPipe()), must(cmd.StdoutPipe())
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	check(cmd.Start())
	b := &broker{stop: func() {
		check(stdin.Close())
		must(io.Copy(io.Discard, stdout))
		if err := cmd.Wait(); err != nil {
			panic(fmt.Errorf("%s: %w: %.2000s", cmd, err, &stderr))
		}
	}}
	for lines := bufio.NewScanner(stdout); b.console == "" && lines.Scan(); {
		last := lines.Text()[strings.LastIndexByte(lines.Text(), ' ')+1:]
		if strings.HasPrefix(lines.Text(), "serving ") {
			b.address = last
		} else if strings.HasPrefix(lines.Text(), "console ") {
			b.console = last
		}
	}
	if b.address == "" || b.console == "" {
		b.stop()
		panic("logtool serve has not printed its addresses")
	}
	return b
}

// emptyBroker starts a broker for this trial.
func (t *trial) emptyBroker(args ...string) *broker {
	b := startBroker(t.path("broker"), args...)
	t.atEnd(b.stop)
	return b
}

func (b *broker) url(topic string) string {
	return strings.TrimSuffix("kafka://"+b.address+"/"+topic, "/")
}

func (b *broker) kcat(args ...string) *exec.Cmd {
	return exec.Command("kcat", append([]string{"-b", b.address}, args...)...)
}
