package interop

import (
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog/internal/testkit/level"
)

// A Server is a process of "logtool serve". It can be stopped or killed, and started
// again with the same address and files.
type Server struct {
	*Process
	Addr, LogDir string

	tb    testing.TB
	flags []string
}

var buildServer = sync.OnceValues(func() (string, error) {
	path := Path("target", "logtool.exe")
	return path, run("go", "-C", Path(".."), "build", "-o", path, "./cmd/logtool")
})

// LogtoolPath builds logtool once for all tests, and returns where it is.
func LogtoolPath(tb testing.TB) string {
	tb.Helper()
	path, err := buildServer()
	require.NoError(tb, err)
	return path
}

// StartServer serves dir, or an empty directory if dir is "".
func StartServer(tb testing.TB, dir string, flags ...string) *Server {
	tb.Helper()
	s := &Server{tb: tb, Addr: "127.0.0.1:0", LogDir: cmp.Or(dir, tb.TempDir()), flags: flags}
	s.Start()
	return s
}

var servingLine = regexp.MustCompile(`(?m)^serving .* on ([\d.:]+).*\n`)

// Start starts the server again after Stop or Kill, and waits until it serves.
func (s *Server) Start() {
	s.tb.Helper()
	if s.Process != nil {
		s.quiet = !strings.Contains(s.Output(), "level=")
	}
	args := append([]string{"serve", s.LogDir, "--listen", s.Addr}, s.flags...)
	Await(s.tb, "the port is free", func() bool { // a client's socket can have it for a moment
		s.Process = StartProcess(s.tb, exec.Command(LogtoolPath(s.tb), args...))
		Await(s.tb, "the server starts", func() bool { return s.Exited() || servingLine.MatchString(s.Output()) })
		return !strings.Contains(s.Output(), "address already in use")
	})
	require.False(s.tb, s.Exited(), "the server did not start")
	s.Addr = servingLine.FindStringSubmatch(s.Output())[1]
}

// Stop stops the server. It must end cleanly, and must have logged no error.
func (s *Server) Stop() {
	s.tb.Helper()
	require.Zero(s.tb, s.Process.Stop())
	require.Empty(s.tb, regexp.MustCompile(`.*(level=ERROR|malformed|is not served).*`).FindAllString(s.Output(), 5))
}

// StartFranzSuite runs franz-go's own tests against addr. The flags are those of a test
// binary, such as -test.run.
func StartFranzSuite(tb testing.TB, addr string, records int, flags ...string) *Process {
	tb.Helper()
	env := []string{"KGO_SEEDS=" + addr, "KGO_TEST_RF=1", "KGO_LOG_LEVEL=none", fmt.Sprint("KGO_TEST_RECORDS=", records)}
	return StartSuite(tb, "github.com/twmb/franz-go/pkg/kgo", env, flags...)
}

// StartSuite runs the tests of a package that this module depends on, with additional environment variables.
func StartSuite(tb testing.TB, pkg string, env []string, flags ...string) *Process {
	tb.Helper()
	program := filepath.Join(programDir(tb), filepath.Base(pkg)+".exe")
	require.NoError(tb, run("go", "-C", Path(), "test", "-c", "-vet=off", "-o", program, pkg))
	source, err := exec.Command("go", "-C", Path(), "list", "-f", "{{.Dir}}", pkg).Output()
	require.NoError(tb, err)
	cmd := exec.Command(program, append([]string{"-test.v", "-test.timeout=10m", "-test.parallel=6"}, flags...)...)
	cmd.Dir, cmd.Env = strings.TrimSpace(string(source)), append(os.Environ(), env...)
	return StartProcess(tb, cmd)
}

// Size returns the argument `long` with SEGLOG_TESTS=long, and `short` otherwise.
func Size(short, long int) int {
	if level.AtLeast(level.Long) {
		return long
	}
	return short
}
