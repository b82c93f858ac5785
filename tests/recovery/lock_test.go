package recovery_test

import (
	"bufio"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/stretchr/testify/require"
)

// reportsLockHolder is true if the OS reports which process holds a lock.
const reportsLockHolder = runtime.GOOS == "linux"

func TestASecondWriterInTheSameProcessIsRefused(t *testing.T) {
	l := testkit.OpenLog(t, t.TempDir(), testkit.Quick)
	testkit.AppendEach(t, l, testkit.Many(3, 1)...)
	before := testkit.Traces(t, l.Dir())
	for range 2 {
		_, err := seglog.Open(l.Dir(), testkit.Quick)
		require.ErrorIs(t, err, seglog.ErrLocked)
		require.ErrorContains(t, err, l.Dir())
	}
	testkit.RequireUntouched(t, l.Dir(), before)

	ro := testkit.OpenLog(t, l.Dir(), seglog.Options{ReadOnly: true})
	require.Equal(t, testkit.Span(0, 2), testkit.OffsetsOf(testkit.ReadAll(t, ro, 0)))
	_, err := seglog.Open(l.Dir(), testkit.Quick)
	require.ErrorIs(t, err, seglog.ErrLocked, "a read-only open must not release the writer's lock")
	testkit.CloseLog(t, ro)
	testkit.AppendEach(t, l, testkit.One(9, "the first writer goes on"))

	l = testkit.Reopen(t, l, testkit.Quick)
	require.Len(t, testkit.ReadAll(t, l, 0), 4)
}

func TestAFailedOpenReleasesTheLock(t *testing.T) {
	broker := t.TempDir()
	dir := filepath.Join(broker, "orders-0")
	testkit.WriteLog(t, dir, 0, testkit.PlainBatch(t, 0, 14))
	testkit.WriteLog(t, dir, 10, testkit.PlainBatch(t, 10, 19))
	testkit.WriteFile(t, filepath.Join(broker, "recovery-point-offset-checkpoint"), []byte("0\n1\norders 0 0\n"))
	_, err := seglog.Open(dir, testkit.Quick)
	require.ErrorIs(t, err, seglog.ErrOverlap)
	require.NoError(t, os.Remove(testkit.SegmentFile(dir, 10, ".log")))
	l := testkit.OpenLog(t, dir, testkit.Quick)
	require.Equal(t, int64(15), l.Offsets().End)
}

// This is the child process of the tests below. It opens the log, prints the result and waits.
func TestChildThatHoldsALog(t *testing.T) {
	dir := os.Getenv("SEGLOG_TEST_HOLD")
	if dir == "" {
		return
	}
	l, err := seglog.Open(dir, seglog.Options{})
	if err != nil {
		fmt.Println("refused:", strings.ReplaceAll(err.Error(), "\n", " "))
		return
	}
	if _, err := l.Append(testkit.Many(3, 1), nil); err != nil {
		fmt.Println("failed:", err)
		return
	}
	fmt.Println("holding")
	bufio.NewReader(os.Stdin).ReadString('\n')
	if err := l.Close(); err != nil {
		fmt.Println("failed:", err)
	}
}

// startLockHolder starts a process that opens the log for writing, and returns it with its first line of
// output.
func startLockHolder(t *testing.T, dir string) (child *exec.Cmd, line string, release func()) {
	t.Helper()
	child = exec.Command(os.Args[0], "-test.run=^TestChildThatHoldsALog$", "-test.count=1")
	child.Env = append(os.Environ(), "SEGLOG_TEST_HOLD="+dir)
	in, err := child.StdinPipe()
	require.NoError(t, err)
	out, err := child.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, child.Start())
	t.Cleanup(func() {
		child.Process.Kill()
		child.Wait()
	})
	line, err = bufio.NewReader(out).ReadString('\n')
	require.NoError(t, err)
	return child, strings.TrimSpace(line), func() { fmt.Fprintln(in) }
}

func TestAWriterInAnotherProcessHoldsTheLockUntilItExits(t *testing.T) {
	for _, how := range []string{"closed", "killed"} {
		t.Run(how, func(t *testing.T) {
			dir := filepath.Join(t.TempDir(), "orders-0")
			child, line, release := startLockHolder(t, dir)
			require.Equal(t, "holding", line)

			_, err := seglog.Open(dir, testkit.Quick)
			require.ErrorIs(t, err, seglog.ErrLocked)
			if reportsLockHolder {
				require.ErrorContains(t, err, fmt.Sprint(child.Process.Pid))
			}
			ro := testkit.OpenLog(t, dir, seglog.Options{ReadOnly: true})
			require.Equal(t, testkit.Span(0, 2), testkit.OffsetsOf(testkit.ReadAll(t, ro, 0)))
			testkit.CloseLog(t, ro)

			if how == "killed" {
				require.NoError(t, child.Process.Kill())
			} else {
				release()
			}
			child.Wait()
			l := testkit.OpenLog(t, dir, testkit.Quick)
			require.Equal(t, how == "closed", testkit.Stats(t, l).Recovery.Clean)
			require.Equal(t, testkit.Span(0, 2), testkit.OffsetsOf(testkit.ReadAll(t, l, 0)))

			_, line, _ = startLockHolder(t, dir)
			require.Contains(t, line, "refused")
			if reportsLockHolder {
				require.Contains(t, line, fmt.Sprint(os.Getpid()))
			}
		})
	}
}

// A running broker's lock on its log directory covers every partition in it.
func TestALogOfARunningBrokerIsRefused(t *testing.T) {
	broker := t.TempDir()
	dir := filepath.Join(broker, "orders-0")
	testkit.WriteLog(t, dir, 0, testkit.PlainBatch(t, 0, 4))
	testkit.WriteFile(t, filepath.Join(broker, "meta.properties"), []byte("version=1\n"))
	lock, err := vfs.OS.Lock(filepath.Join(broker, ".lock"), vfs.Exclusive)
	require.NoError(t, err)
	before := testkit.Traces(t, dir)
	_, err = seglog.Open(dir, testkit.Quick)
	require.ErrorIs(t, err, seglog.ErrLocked)
	testkit.RequireUntouched(t, dir, before)
	ro := testkit.OpenLog(t, dir, seglog.Options{ReadOnly: true})
	require.Equal(t, testkit.Span(0, 4), testkit.OffsetsOf(testkit.ReadAll(t, ro, 0)))
	require.NoError(t, lock.Close())

	// Two logs of one broker's directory may be open side by side.
	other := filepath.Join(broker, "orders-1")
	testkit.WriteLog(t, other, 0, testkit.PlainBatch(t, 0, 4))
	_ = testkit.OpenLog(t, dir, testkit.Quick)
	_ = testkit.OpenLog(t, other, testkit.Quick)
}

// Once the lock file is gone, another writer may have opened the log.
func TestALogWithoutItsLockFileNeitherRollsNorTruncates(t *testing.T) {
	l := testkit.OpenLog(t, t.TempDir(), testkit.Quick)
	testkit.AppendEach(t, l, testkit.Many(3, 1)...)
	require.NoError(t, os.Rename(filepath.Join(l.Dir(), ".lock"), filepath.Join(l.Dir(), "gone"))) // Wine keeps a removed name while it is open
	before := testkit.Traces(t, l.Dir())
	_, err := l.Roll()
	require.ErrorIs(t, err, seglog.ErrMoved)
	require.ErrorIs(t, l.TruncateFullyAndStartAt(70), seglog.ErrMoved)
	testkit.RequireUntouched(t, l.Dir(), before)
}
