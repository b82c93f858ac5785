package cli

import (
	"bufio"
	"io"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/server/servertest"
)

// heldUntil returns a follower with a time in --to, which waits in its first write. Its clock has passed that time
// once pass has been called.
func heldUntil(t *testing.T, path string, until time.Time) (_ *follower, pass func()) {
	out, in := io.Pipe()
	f := &follower{t: t, output: out, lines: bufio.NewScanner(out), status: make(chan int, 1), stderr: &strings.Builder{}}
	var passed atomic.Bool
	env := app.System()
	env.Stdout, env.Stderr, env.Getenv = in, f.stderr, func(string) string { return "" }
	env.Now = func() time.Time {
		if passed.Load() {
			return until
		}
		return time.Now()
	}
	go func() {
		f.status <- Run(t.Context(), env, []string{"cat", path, "--follow", "--to", "@" + strconv.FormatInt(until.UnixMilli(), 10)})
		in.Close()
	}()
	_, err := out.Read(make([]byte, 1))
	require.NoError(t, err)
	return f, func() { passed.Store(true) }
}

func TestFollowingUpToATimePrintsAllThatArrivedBefore(t *testing.T) {
	t.Parallel()
	b := servertest.New(t, servertest.WithTopic("orders", 1))
	partition := func(n int32) *seglog.Log {
		log, err := b.Dir().Partition("orders", n)
		require.NoError(t, err)
		return log
	}
	in := func(id int64) *seglog.AppendOptions {
		return &seglog.AppendOptions{Producer: &seglog.Producer{ID: id, Transactional: true}}
	}
	until, url := time.Now().Add(time.Hour), "kafka://"+b.Addr()+"/orders"
	late := seglog.Record{Value: []byte("late"), Timestamp: until.UnixMilli()}
	appendValue(t, partition(0), "first")
	var followers []*follower
	var clocks []func()
	for _, path := range []string{filepath.Join(filepath.Dir(partition(0).Dir()), "orders"), url} {
		f, pass := heldUntil(t, path, until)
		followers, clocks = append(followers, f), append(clocks, pass)
	}
	appendValue(t, partition(0), "while it printed")
	mustAppend(t, partition(0), nil, late)
	mustAppend(t, partition(0), in(1), seglog.Record{Value: []byte("in a transaction")})
	succeeds(t, "topics", "alter", url, "--partitions", "2")
	appendValue(t, partition(1), "in a new partition")
	mustAppend(t, partition(1), in(2), late) // it stays open, and hides nothing of the range
	for i, f := range followers {
		clocks[i]()
		require.Equal(t, []string{"irst", "while it printed", "in a new partition"}, []string{f.next(), f.next(), f.next()})
	}
	_, err := partition(0).EndTransaction(seglog.Producer{ID: 1}, seglog.Commit, nil)
	require.NoError(t, err)
	for _, f := range followers {
		require.Equal(t, "in a transaction", f.next())
		require.False(t, f.lines.Scan(), f.lines.Text())
		require.Zero(t, <-f.status, f.stderr)
	}
}
