// Package mappedtest holds helpers for tests of memory-mapped files. It also contains the tests that
// apply to both the offset index and the time index.
package mappedtest

import (
	"encoding/hex"
	"errors"
	"io/fs"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"github.com/seglog/seglog/internal/vfs"
	"github.com/stretchr/testify/require"
)

// childEnv is the environment variable that marks a process started by InChild.
const childEnv = "SEGLOG_TEST_CHILD"

// InChild runs the function `rest` in a child process, because an uncaught memory fault would kill the
// whole test binary.
func InChild(t *testing.T, rest func(t *testing.T)) {
	t.Helper()
	if os.Getenv(childEnv) != "" {
		rest(t)
		return
	}
	name := "^" + strings.ReplaceAll(regexp.QuoteMeta(t.Name()), "/", "$/^") + "$"
	child := exec.Command(os.Args[0], "-test.run", name, "-test.v", "-test.timeout", "1m")
	// A process under the race detector sleeps for a second before it ends.
	child.Env = append(os.Environ(), childEnv+"=1", "GORACE=atexit_sleep_ms=0")
	output, err := child.CombinedOutput()
	require.NoError(t, err, "%s", output)
	require.Contains(t, string(output), "--- PASS: "+t.Name())
}

// Unhex decodes an annotated hex dump. Each line has the form "label: hex digits # comment".
func Unhex(t testing.TB, text string) []byte {
	t.Helper()
	var digits strings.Builder
	for line := range strings.Lines(text) {
		line, _, _ = strings.Cut(line, "#")
		_, field, _ := strings.Cut(line, ":")
		digits.WriteString(strings.ReplaceAll(strings.TrimSpace(field), " ", ""))
	}
	b, err := hex.DecodeString(digits.String())
	require.NoError(t, err)
	return b
}

var ErrNoSpace = errors.New("no space left on device")

// FullFS is a disk without space left.
type FullFS struct{ vfs.FS }

type fullFile struct{ vfs.File }

func (f FullFS) OpenFile(name string, flag int, perm fs.FileMode) (vfs.File, error) {
	file, err := f.FS.OpenFile(name, flag, perm)
	if err != nil {
		return nil, err
	}
	return fullFile{file}, nil
}

func (fullFile) Preallocate(int64) error { return ErrNoSpace }

func (fullFile) WriteAt([]byte, int64) (int, error) { return 0, ErrNoSpace }
