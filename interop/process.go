package interop

import (
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// patience bounds every wait for another process. It only matters when a test fails.
const patience = 3 * time.Minute

// A Process runs beside a test, and ends with it at the latest.
type Process struct {
	tb     testing.TB
	cmd    *exec.Cmd
	output string // path
	exited chan struct{}
	quiet  bool // its output would not explain a failure
}

// StartProcess starts cmd. If the test fails, it shows the end of the output.
func StartProcess(tb testing.TB, cmd *exec.Cmd) *Process {
	tb.Helper()
	p := &Process{tb: tb, cmd: cmd, output: filepath.Join(tb.TempDir(), "output"), exited: make(chan struct{})}
	out, err := os.Create(p.output)
	require.NoError(tb, err)
	defer out.Close()
	cmd.Stdout, cmd.Stderr = out, out
	if cmd.SysProcAttr == nil {
		cmd.SysProcAttr = endWithParent()
	}
	require.NoError(tb, cmd.Start())
	go func() {
		_ = cmd.Wait() // Wait has the status
		close(p.exited)
	}()
	tb.Cleanup(func() {
		p.Kill()
		if text := p.Output(); tb.Failed() && !p.quiet {
			tb.Logf("%s printed:\n%s", filepath.Base(cmd.Path), text[max(0, len(text)-4000):])
		}
	})
	return p
}

// StartJava starts a class of the Kafka under test, or of the folder java.
func StartJava(tb testing.TB, mainClass string, args ...string) *Process {
	tb.Helper()
	return StartProcess(tb, JavaCommand(tb, Classpath(tb), mainClass, args...))
}

// JavaCommand prepares a JVM whose temporary files, such as native libraries, go with the test.
func JavaCommand(tb testing.TB, classpath, mainClass string, args ...string) *exec.Cmd {
	cmd := exec.Command("java", "-Djava.io.tmpdir="+programDir(tb))
	cmd.Args = append(cmd.Args, javaArgs(classpath, "512m", mainClass, args...)...)
	return cmd
}

// programDir is a temporary folder whose files can be executed, which TMPDIR may forbid.
func programDir(tb testing.TB) string {
	require.NoError(tb, os.MkdirAll(Path("target"), 0o755))
	dir, err := os.MkdirTemp(Path("target"), "run")
	require.NoError(tb, err)
	tb.Cleanup(func() { os.RemoveAll(dir) })
	return dir
}

// BuildJava resolves the jars of another pom and compiles sources against them. The paths
// are relative to this module. It returns the class path.
func BuildJava(tb testing.TB, pom string, sources ...string) string {
	tb.Helper()
	return (&javaProject{pom: pom, sources: sources}).build(tb)
}

// Output is what the process has printed so far, on both streams.
func (p *Process) Output() string {
	b, err := os.ReadFile(p.output)
	require.NoError(p.tb, err)
	return string(b)
}

// Exited reports whether the process has ended.
func (p *Process) Exited() bool {
	select {
	case <-p.exited:
		return true
	default:
		return false
	}
}

// Await polls until done holds. It fails the test if the process ends first.
func (p *Process) Await(what string, done func() bool) {
	p.tb.Helper()
	Await(p.tb, what, func() bool {
		exited, ok := p.Exited(), done()
		require.True(p.tb, ok || !exited, "the process ended before: %s", what)
		return ok
	})
}

// Await polls until done holds.
func Await(tb testing.TB, what string, done func() bool) {
	tb.Helper()
	deadline := time.Now().Add(patience)
	for pause := time.Millisecond; !done(); pause = min(2*pause, pollInterval) {
		require.True(tb, time.Now().Before(deadline), "waited %v for: %s", patience, what)
		time.Sleep(pause)
	}
}

// Wait returns the exit status. The process needs a time limit of its own.
func (p *Process) Wait() int {
	<-p.exited
	return p.cmd.ProcessState.ExitCode()
}

// Stop sends SIGTERM and returns the exit status.
func (p *Process) Stop() int {
	p.tb.Helper()
	require.NoError(p.tb, p.cmd.Process.Signal(syscall.SIGTERM))
	Await(p.tb, "the process stops", p.Exited)
	return p.Wait()
}

// Kill sends SIGKILL and waits for the end.
func (p *Process) Kill() {
	_ = p.cmd.Process.Kill() // it may have ended
	<-p.exited
}

// Pid is the id of the process.
func (p *Process) Pid() int { return p.cmd.Process.Pid }
