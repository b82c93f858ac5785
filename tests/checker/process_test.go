package checker

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/seglog/seglog/internal/testkit/s3test"
)

// server is a directory, and the "logtool serve" that runs on it.
type server struct {
	w       *world
	dir     string
	log     string // the file that has the stderr of all its starts
	proxy   *proxy
	process *os.Process   // nil while it is stopped
	exited  chan int      // gets the exit status
	gone    chan struct{} // closed when the process has ended
	metrics string
	program string          // "" for the world's logtool
	store   s3test.Endpoint // its own store endpoint, or ""
}

// oneThread saves a third of a short process's CPU time. It is set only for processes that support the
// checks.
const oneThread = "GOMAXPROCS=1"

var startLines = regexp.MustCompile(`(?s)serving \S+ on ([0-9.:]+).*metrics on (http://[0-9.:]+)`)

// launch starts the process.
func (s *server) launch(flags ...string) {
	w := s.w
	log, err := os.OpenFile(s.log, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o644)
	w.must(err)
	defer log.Close()
	out, err := os.Create(s.log + ".out")
	w.must(err)
	defer out.Close()
	cmd := exec.Command(cmp.Or(s.program, w.logtool), "serve", s.dir, "--listen", "127.0.0.1:0", "--advertise", s.proxy.addr(), "--metrics", "127.0.0.1:0",
		"--disk-reserve", "1MiB", "--stop-with-stdin")
	cmd.Args = append(cmd.Args, flags...)
	cmd.Env, cmd.Stdout, cmd.Stderr = cmp.Or(s.store, w.store.Endpoint).Environ(), out, log
	if s == w.target {
		cmd.Env = append(cmd.Env, oneThread)
	}
	_, err = cmd.StdinPipe() // it closes when this process ends
	w.must(err)
	w.must(cmd.Start())
	exited, gone := make(chan int, 1), make(chan struct{})
	s.process, s.exited, s.gone = cmd.Process, exited, gone
	go func() {
		_ = cmd.Wait()
		close(gone)
		exited <- cmd.ProcessState.ExitCode()
	}()
}

// printed returns the standard output of the last start.
func (s *server) printed() []byte {
	printed, _ := os.ReadFile(s.log + ".out")
	return printed
}

// tryStart returns false if the server exits before it serves.
func (s *server) tryStart(flags ...string) bool {
	s.launch(flags...)
	var match [][]byte
	s.w.await("the server starts", func() bool {
		match = startLines.FindSubmatch(s.printed())
		return match != nil || len(s.exited) > 0
	})
	if match == nil {
		s.process = nil
		return false
	}
	addr := string(match[1])
	s.metrics = string(match[2])
	s.proxy.backend.Store(&addr)
	s.w.pace.raise()
	return true
}

// end sends the signal, and returns the exit status.
func (s *server) end(signal syscall.Signal) (status int) {
	if s.process == nil {
		return 0
	}
	s.proxy.backend.Store(nil)
	if len(s.exited) > 0 {
		s.w.found.add(wrongBehavior, "the server has exited by itself")
	}
	_ = s.process.Signal(signal) // it fails if the process has ended
	s.w.await("the server stops", func() bool { return len(s.exited) > 0 })
	s.process = nil
	s.proxy.disconnect()
	return <-s.exited
}

func (s *server) kill() { s.end(syscall.SIGKILL) }

func (s *server) pause(d time.Duration) {
	script := fmt.Sprintf("kill -STOP %d && sleep %.2f && kill -CONT %[1]d", s.process.Pid, d.Seconds())
	s.w.must(exec.Command("sh", "-c", script).Run())
}

// url is the address for logtool and other clients.
func (s *server) url() string { return "kafka://" + s.proxy.addr() }

// unhealthy returns the reasons that /healthz gives, or "" if it answers 200.
func (s *server) unhealthy() string {
	answer, err := (&http.Client{Timeout: *patience}).Get(s.metrics + "/healthz")
	s.w.must(err)
	defer answer.Body.Close()
	body, err := io.ReadAll(answer.Body)
	s.w.must(err)
	if answer.StatusCode == http.StatusOK {
		return ""
	}
	return string(body)
}

// result is how a command of logtool has ended.
type result struct {
	status         int
	stdout, stderr string
}

// try runs logtool. command has the words that name the command.
func (w *world) try(stdin, command string, args ...any) result {
	ctx, cancel := context.WithTimeout(context.Background(), *patience)
	defer cancel()
	cmd := exec.CommandContext(ctx, w.logtool, strings.Fields(command)...)
	for _, arg := range args {
		cmd.Args = append(cmd.Args, fmt.Sprint(arg))
	}
	var stdout, stderr bytes.Buffer
	cmd.Env, cmd.Stdin, cmd.Stdout, cmd.Stderr = w.store.Environ(), strings.NewReader(stdin), &stdout, &stderr
	if slices.Contains(changesNothing, command) {
		cmd.Env = append(cmd.Env, oneThread)
	} else {
		w.pace.raise()
	}
	err := cmd.Run()
	if ctx.Err() != nil || cmd.ProcessState == nil {
		w.abandon(stuck, "%v: %v\n%s", cmd.Args[1:], err, &stderr)
	}
	if err == nil {
		w.ran[command] = true
	}
	return result{cmd.ProcessState.ExitCode(), stdout.String(), stderr.String()}
}

// pipe runs a command that must succeed, and returns its output.
func (w *world) pipe(stdin, command string, args ...any) string {
	r := w.try(stdin, command, args...)
	if r.status != 0 {
		w.abandon(wrongBehavior, "logtool %s %v: status %d\n%s%s", command, args, r.status, r.stderr, r.stdout[max(0, len(r.stdout)-1000):])
	}
	return r.stdout
}

func (w *world) run(command string, args ...any) string { return w.pipe("", command, args...) }
