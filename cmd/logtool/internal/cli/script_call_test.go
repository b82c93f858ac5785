package cli

import (
	"context"
	"os"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rogpeppe/go-internal/testscript"
	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/internal/testkit/effort"
	"github.com/seglog/seglog/internal/vfs"
)

// scriptDir returns the folder of the scripts. Starting 800 processes takes longer than their work, so
// a plain run on Linux uses copies of the scripts that call the tool in-process. With SEGLOG_TESTS=full, and on
// other systems, each line starts a process.
func scriptDir(t *testing.T) string {
	const dir = "testdata/script"
	if effort.Size(false, true) || *update || runtime.GOOS != "linux" {
		return dir
	}
	entries, err := os.ReadDir(dir)
	require.NoError(t, err)
	copies := t.TempDir()
	for _, e := range entries {
		script, err := os.ReadFile(filepath.Join(dir, e.Name()))
		require.NoError(t, err)
		var text []byte
		needsInput := false // only exec receives the input of the stdin command
		for line := range strings.Lines(string(script)) {
			switch {
			case strings.Contains(line, "exec "):
				if !needsInput && !strings.HasSuffix(line, "&\n") {
					line = strings.Replace(line, "exec logtool", "call", 1)
				}
				needsInput = false
			case strings.Contains(line, "stdin "):
				needsInput = true
			}
			text = append(text, line...)
		}
		require.NoError(t, os.WriteFile(filepath.Join(copies, e.Name()), text, 0o644))
	}
	return copies
}

// workingDir guards the process's working directory, because scripts run in parallel.
var workingDir sync.Mutex

// call ARGS: "exec logtool ARGS" without a process.
func scriptCall(ts *testscript.TestScript, fails bool, args []string) {
	workingDir.Lock()
	defer workingDir.Unlock()
	before, err := os.Getwd()
	ts.Check(err)
	ts.Check(os.Chdir(ts.MkAbs(".")))
	defer os.Chdir(before)

	env := app.Env{Stdin: strings.NewReader(""), Stdout: ts.Stdout(), Stderr: ts.Stderr(), Getenv: ts.Getenv, Now: time.Now, FS: vfs.OS}
	status := Run(context.Background(), withScriptClock(env), append([]string{}, args...))
	ts.Check(os.WriteFile(ts.Getenv(statusFile), []byte(strconv.Itoa(status)), 0o666))
	if fails != (status != 0) {
		ts.Fatalf("unexpected exit status %d", status)
	}
}
