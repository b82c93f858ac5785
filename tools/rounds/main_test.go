//go:build unix

package main

import (
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestMain(m *testing.M) {
	if os.Getenv("RUN_MAIN") != "" {
		main()
		return
	}
	os.Exit(m.Run())
}

// repository has the real scripts of .ci and a table of small jobs. These share files with the test in $SHARED.
type repository struct {
	*testing.T
	dir, shared string
}

func newRepository(t *testing.T, jobs ...string) repository {
	r := repository{t, t.TempDir(), t.TempDir()}
	require.NoError(t, os.CopyFS(filepath.Join(r.dir, ".ci"), os.DirFS("../../.ci")))
	r.git("init")
	r.commit(jobs...)
	return r
}

func (r repository) git(args ...string) {
	identity := []string{"-c", "user.name=test", "-c", "user.email=test@example.com", "-c", "commit.gpgsign=false"}
	_, err := output(r.dir, "git", append(identity, args...)...)
	require.NoError(r, err)
}

func (r repository) commit(jobs ...string) {
	require.NoError(r, os.WriteFile(filepath.Join(r.dir, ".ci/jobs"), []byte(strings.Join(jobs, "\n")+"\n"), 0o644))
	r.git("add", ".")
	r.git("commit", "-m", "jobs")
}

func (r repository) command(args ...string) *exec.Cmd {
	cmd := exec.Command(os.Args[0], append(args, "--dir", r.shared)...)
	cmd.Dir = r.dir
	cmd.Env = append(cmd.Environ(), "RUN_MAIN=1", "SHARED="+r.shared)
	return cmd
}

// long checks the exit status and the jobs that were started, in order. It returns the output.
func (r repository) long(status int, started string, args ...string) string {
	r.Helper()
	cmd := r.command(args...)
	out, _ := cmd.CombinedOutput()
	require.Equal(r, status, cmd.ProcessState.ExitCode(), "%s", out)
	var names []string
	for _, m := range regexp.MustCompile(`(\S+): started`).FindAllSubmatch(out, -1) {
		names = append(names, string(m[1]))
	}
	require.Equal(r, started, strings.Join(names, " "), "%s", out)
	return string(out)
}

func (r repository) words(file string) []string {
	text, err := os.ReadFile(filepath.Join(r.shared, file))
	require.NoError(r, err)
	return strings.Fields(string(text))
}

func TestAKilledRoundContinuesOnItsCommit(t *testing.T) {
	r := newRepository(t,
		`a gate quick 1 1 true`,
		`b long long 1 1 if [ -p $SHARED/fifo ]; then { sleep 60; echo survived; } >$SHARED/fifo; fi`,
		`c long long 1 1 true`)
	path := filepath.Join(r.shared, "fifo")
	require.NoError(t, syscall.Mkfifo(path, 0o600))
	cmd := r.command()
	require.NoError(t, cmd.Start())
	fifo, err := os.Open(path) // waits until b runs
	require.NoError(t, err)
	defer fifo.Close()

	require.NoError(t, cmd.Process.Kill())
	require.Error(t, cmd.Wait())
	text, err := io.ReadAll(fifo)
	require.NoError(t, err)
	require.Empty(t, text, "the job must end with the runner")
	require.NoError(t, os.Remove(path))

	r.commit(`c long long 1 1 false`)
	require.Contains(t, r.long(0, "", "--status"), "2 of 3 jobs left")
	require.Contains(t, r.long(0, "b c"), "round 1 is complete")
}

func TestConcurrentCallsRunEachJobOnceInTheirOwnCheckouts(t *testing.T) {
	r := newRepository(t,
		`a long long 1 1 basename "$PWD" >>$SHARED/checkouts; cat $SHARED/fifo`,
		`b long long 1 1 basename "$PWD" >>$SHARED/checkouts`)
	path := filepath.Join(r.shared, "fifo")
	require.NoError(t, syscall.Mkfifo(path, 0o600))
	first := r.command()
	require.NoError(t, first.Start())
	fifo, err := os.OpenFile(path, os.O_WRONLY, 0) // waits until a runs
	require.NoError(t, err)
	defer fifo.Close()

	require.Contains(t, r.long(0, "b"), "a: running in another call")
	require.NoError(t, fifo.Close())
	require.NoError(t, first.Wait())
	require.Equal(t, []string{"round-checkout", "round-checkout-2"}, r.words("checkouts"))
	require.Contains(t, r.long(0, "", "--status"), "round 1 is complete")
}

func TestEachRoundHasANewSeedAndStartsWithTheOldestPass(t *testing.T) {
	r := newRepository(t,
		`a long long 1 15 echo $SEGLOG_SEED >>$SHARED/seeds`,
		`b long long 1 1 echo $SEGLOG_SEED >>$SHARED/seeds`,
		`c short slow 1 1 false`)
	r.long(0, "b", "--for", "10m")
	r.long(0, "a")
	r.long(0, "b a", "--for", "10m") // the measured time has replaced the estimate
	seeds := r.words("seeds")
	require.Equal(t, []string{seeds[0], seeds[0], seeds[2], seeds[2]}, seeds)
	require.NotEqual(t, seeds[0], seeds[2])
}

func TestAFailedJobRunsFirstAndIsFlakyIfItPassesWithoutAFix(t *testing.T) {
	r := newRepository(t,
		`a long long 1 1 true`,
		`b long long 1 1 [ -e $SHARED/seed ] || { echo $SEGLOG_SEED >$SHARED/seed; false; }`)
	out := r.long(1, "b", "b")
	require.Contains(t, out, "SEGLOG_SEED="+r.words("seed")[0]+" .ci/run b")
	require.Contains(t, r.long(1, "b a"), "b: flaky")
	r.long(1, "")

	r.commit(`a long long 1 1 true`, `b long long 1 1 true`)
	require.Contains(t, r.long(0, "b", "--commit", "HEAD"), "round 1 is complete")
	r.long(0, "a", "a", "b")
}

func TestThePartsOfAJobCoverAllOfIt(t *testing.T) {
	r := newRepository(t, `a long long 3 1 seq 7 | part >>$SHARED/lines`, `ab long long 1 1 false`)
	r.long(0, "a-1 a-2 a-3", "a")
	require.ElementsMatch(t, strings.Fields("1 2 3 4 5 6 7"), r.words("lines"))
	require.Contains(t, r.long(1, "", "typo"), "no job typo")
}
