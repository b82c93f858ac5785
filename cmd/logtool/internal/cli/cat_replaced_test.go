package cli

import (
	"bytes"
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/cmd/logtool/internal/app"
)

// slowOutput calls `meanwhile` during its first write.
type slowOutput struct {
	written   bytes.Buffer
	meanwhile func()
}

func (o *slowOutput) Write(b []byte) (int, error) {
	if o.written.Len() == 0 {
		o.meanwhile()
	}
	return o.written.Write(b)
}

// appendLarge appends n records of 16 KiB, and returns them as cat prints them.
func appendLarge(t *testing.T, to, prefix string, n int) string {
	var lines []string
	for i := range n {
		lines = append(lines, fmt.Sprintf("%s%016384d", prefix, i))
	}
	appendLines(t, to, lines...)
	return strings.Join(lines, "\n") + "\n"
}

func TestCatSkipsNothingIfABrokerIsRestoredDuringTheRead(t *testing.T) {
	for name, c := range map[string]struct {
		before, after, status int
		flags                 []string
		message               string
	}{
		"a longer log":              {300, 400, 1, nil, "the offsets from 1 on were replaced"},
		"a longer log, following":   {300, 400, 1, []string{"--follow"}, "the offsets from 1 on were replaced"},
		"a shorter log":             {300, 1, 4, nil, "OFFSET_OUT_OF_RANGE"},
		"after the last fetch":      {2, 3, 0, nil, ""},
		"the same end":              {2, 2, 0, nil, ""},
		"the last fetch, following": {2, 3, 1, []string{"--follow"}, "truncated to offset 1"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			data, restored, store := t.TempDir(), filepath.Join(t.TempDir(), "restored"), urlOfStore(t, t.TempDir())
			succeeds(t, "topics", "create", data, "orders")
			appendLines(t, filepath.Join(data, "orders-0"), "kept")
			succeeds(t, "backup", data, store)
			s := startServing(t, data)
			orders := "kafka://" + s.addr + "/orders"
			appendLarge(t, orders, "lost", c.before)

			var want string
			out := &slowOutput{meanwhile: func() {
				require.Zero(t, s.stop())
				succeeds(t, "restore", store, restored)
				startServing(t, restored, "--listen", s.addr)
				want = appendLarge(t, orders, "new", c.after)
			}}
			got := runIn(t, app.Env{Stdout: out}, append([]string{"cat", orders, "--group", "audit"}, c.flags...)...)
			require.Equal(t, c.status, got.status, got.stderr)
			require.Contains(t, got.stderr, c.message)
			require.False(t, strings.Contains(out.written.String(), "new"), "records of both logs are mixed")

			got = run(t, "cat", orders, "--group", "audit")
			require.Zero(t, got.status, got.stderr)
			require.True(t, got.stdout == want, "%d of %d records: %s", strings.Count(got.stdout, "\n"), c.after, got.stderr)
			require.Equal(t, result{}, run(t, "cat", orders, "--group", "audit"))
		})
	}
}

func TestCatSkipsNothingIfATopicIsCreatedAgainDuringTheRead(t *testing.T) {
	t.Parallel()
	broker := "kafka://" + startServing(t, t.TempDir(), "--topic", "orders").addr
	orders := broker + "/orders"
	want := appendLarge(t, orders, "old", 300)
	for _, flags := range [][]string{nil, {"--group", "audit"}, {"--group", "audit", "--follow"}} {
		out := &slowOutput{meanwhile: func() {
			succeeds(t, "topics", "delete", broker, "orders", "--yes")
			succeeds(t, "topics", "create", orders)
			want = appendLarge(t, orders, "new", 300)
		}}
		got := runIn(t, app.Env{Stdout: out}, append([]string{"cat", orders}, flags...)...)
		require.NotZero(t, got.status, flags)
		require.Contains(t, got.stderr, "the topic was deleted", flags)
	}
	require.True(t, succeeds(t, "cat", orders, "--group", "audit") == want)
}

func TestCatGoesOnAfterARestartDuringTheRead(t *testing.T) {
	t.Parallel()
	data := t.TempDir()
	s := startServing(t, data, "--topic", "orders")
	orders := "kafka://" + s.addr + "/orders"
	want := appendLarge(t, orders, "old", 300)
	out := &slowOutput{meanwhile: func() {
		require.Zero(t, s.stop())
		log, err := seglog.Open(filepath.Join(data, "orders-0"), seglog.Options{})
		require.NoError(t, err)
		require.NoError(t, log.SetLeaderEpoch(log.LeaderEpoch()+1))
		require.NoError(t, log.Close())
		startServing(t, data, "--listen", s.addr)
		appendLines(t, orders, "later")
	}}
	require.Equal(t, result{}, runIn(t, app.Env{Stdout: out}, "cat", orders, "--group", "audit"))
	require.True(t, out.written.String() == want)
	require.Equal(t, result{stdout: "later\n"}, run(t, "cat", orders, "--group", "audit"))
}
