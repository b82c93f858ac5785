package tuning

import (
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog/internal/testkit"
)

// TestMain plays a server if the first argument asks for that. It prints the timer slack of a
// second thread, its process id and its arguments.
func TestMain(m *testing.M) {
	if len(os.Args) < 2 || os.Args[1] != "serve" {
		os.Exit(m.Run())
	}
	early := make(chan struct{})
	slack := make(chan int)
	go func() {
		runtime.LockOSThread()
		early <- struct{}{} // this thread is older than the call, as the monitor thread is
		<-early
		slack <- testkit.TimerSlack()
	}()
	<-early
	Process()
	close(early)
	fmt.Printf("%d %d %q", <-slack, os.Getpid(), os.Args[1:])
}

func TestProcessGivesSlackToOlderThreads(t *testing.T) {
	program, err := os.Executable()
	require.NoError(t, err)
	usual, raised := testkit.TimerSlack(), 1_000_000
	if runtime.GOOS != "linux" { // there the program just runs on
		raised = usual
	}
	if launcher := os.Getenv("SEGLOG_EMULATED"); launcher != "" { // an emulator is a loader, too
		program, raised = launcher, usual
	}
	for name, row := range map[string]struct {
		env, calledAs string
		want          int
	}{
		"by default":               {"", program, raised},
		"with an empty marker":     {"SEGLOG_RESTARTED=", program, raised},
		"not with GOMAXPROCS":      {"GOMAXPROCS=2", program, usual},
		"not as another program":   {"", "/bin/sh", usual},
		"not under a strange name": {"", "no-such-program", usual},
	} {
		t.Run(name, func(t *testing.T) {
			cmd := exec.CommandContext(t.Context(), program, "serve", "a b", "")
			cmd.Args[0], cmd.Env = row.calledAs, append([]string{}, strings.Fields(row.env)...)
			out, err := cmd.Output()
			require.NoError(t, err)
			require.Equal(t, fmt.Sprintf(`%d %d ["serve" "a b" ""]`, row.want, cmd.Process.Pid), string(out))
		})
	}
}
