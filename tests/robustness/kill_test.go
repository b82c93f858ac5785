package robustness_test

import (
	"bufio"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
)

// This is the child process of the test below. It appends until it is killed, and prints each acknowledged
// offset.
func TestChildThatAppendsUntilKilled(t *testing.T) {
	dir := os.Getenv("SEGLOG_TEST_KILL")
	if dir == "" {
		return // not a child
	}
	opts := seglog.Options{SegmentBytes: 8000, IndexIntervalBytes: 500, AheadBytes: -1}
	if os.Getenv("SEGLOG_TEST_AHEAD") != "" { // unsynced writes through mmap must survive a kill too
		opts.AheadBytes, opts.Sync = 4096, seglog.SyncNever
	}
	l, err := seglog.Open(dir, opts)
	if err != nil {
		fmt.Println("open", err)
		os.Exit(1)
	}
	out := bufio.NewWriter(os.Stdout)
	for next := l.Offsets().End; ; next++ {
		_, err := l.Append([]seglog.Record{{Value: valueOf(next)}}, nil)
		if err != nil {
			fmt.Println("append", err)
			os.Exit(1)
		}
		fmt.Fprintln(out, next)
		out.Flush()
	}
}

func valueOf(offset int64) []byte {
	return fmt.Appendf(nil, "value of %d %0*d", offset, offset*13%400, 0)
}

// Kills a real child process. Every record that it reported as appended must be in the log.
func TestKillingTheWriterLosesNothingAcknowledged(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "orders-0")
	acknowledged := int64(-1)
	for round := range *testkit.KillRounds {
		child := exec.Command(os.Args[0], "-test.run=^TestChildThatAppendsUntilKilled$", "-test.count=1")
		child.Env = append(os.Environ(), "SEGLOG_TEST_KILL="+dir)
		if round%2 > 0 {
			child.Env = append(child.Env, "SEGLOG_TEST_AHEAD=yes")
		}
		pipe, err := child.StdoutPipe()
		require.NoError(t, err)
		require.NoError(t, child.Start())
		// The short timer starts at the first append, because on a slow system it would expire during
		// startup.
		kill, before := time.AfterFunc(5*time.Minute, func() { child.Process.Kill() }), acknowledged
		for lines := bufio.NewScanner(pipe); lines.Scan(); {
			offset, err := strconv.ParseInt(lines.Text(), 10, 64)
			require.NoError(t, err, "the child says %q", lines.Text())
			if acknowledged == before {
				kill.Reset(rand.N(50 * time.Millisecond))
			}
			acknowledged = offset
		}
		child.Wait() // killed
		require.False(t, kill.Stop(), "round %d: the child ended by itself", round)
		require.Greater(t, acknowledged, before, "round %d: the child appended nothing", round)

		l, err := seglog.Open(dir, seglog.Options{SegmentBytes: 8000})
		require.NoError(t, err, "round %d", round)
		next := int64(0)
		for r, err := range l.Records(t.Context(), 0, nil) {
			require.NoError(t, err, "round %d", round)
			require.Equal(t, next, r.Offset)
			require.Equal(t, valueOf(next), r.Value)
			next++
		}
		require.Greater(t, next, acknowledged, "round %d", round)
		require.NoError(t, l.Close())
	}
	t.Logf("%d rounds, %d records acknowledged", *testkit.KillRounds, acknowledged+1)
}
