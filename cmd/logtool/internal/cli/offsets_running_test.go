package cli

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog/consumer"
	"github.com/seglog/seglog/internal/broker/testbroker"
	"github.com/seglog/seglog/offsetslog"
	"github.com/seglog/seglog/server/servertest"
)

func TestTheGroupOfARunningQueueIsNotReset(t *testing.T) {
	t.Parallel()
	b := servertest.New(t, servertest.WithTopic("jobs", 1), servertest.WithTopic("other", 1))
	url := "kafka://" + b.Addr()
	appendLines(t, url+"/jobs", "job")
	succeeds(t, "offsets", "set", url, "mailer", "jobs", "0", "--offset", "0")
	runJob := func() (stop func()) {
		ctx, cancel := context.WithCancel(t.Context())
		ran, ended := make(chan struct{}, 1), make(chan error, 1)
		go func() {
			ended <- consumer.Queue{Topic: "jobs", Group: "mailer"}.Run(ctx, b.Dir(), b.Server().Groups(), func(context.Context, consumer.Job) error {
				ran <- struct{}{}
				return nil
			})
		}()
		<-ran
		return func() {
			cancel()
			require.NoError(t, <-ended)
		}
	}
	stop := runJob()
	reset := []string{"offsets", "reset", url, "--group", "mailer", "--to-earliest"}
	for _, args := range [][]string{
		reset, append(reset, "--yes"),
		{"offsets", "set", url, "mailer", "jobs", "0", "--offset", "0"},
		{"offsets", "delete", url, "mailer", "--yes"},
		{"offsets", "delete", url, "mailer", "jobs", "--yes"},
		{"cat", url + "/jobs", "--group", "mailer"},
	} {
		got := run(t, args...)
		require.Equal(t, 1, got.status, "%v: %v", args, got)
		require.Contains(t, got.stderr, "stop its consumers first", args)
	}
	require.ErrorIs(t, testbroker.ForgetGroup(b.Server(), "mailer"), offsetslog.ErrAssigned)
	stop()
	succeeds(t, append(reset, "--yes")...)
	runJob()()
}

func TestCatDoesNotUndoAResetOfItsGroup(t *testing.T) {
	t.Parallel()
	url := "kafka://" + servertest.New(t, servertest.WithTopic("jobs", 1)).Addr()
	appendLines(t, url+"/jobs", "a", "b", "c")
	succeeds(t, "offsets", "set", url, "audit", "jobs", "0", "--offset", "2")
	f := held(t, url+"/jobs", "--group", "audit", "-n", "1")
	succeeds(t, "offsets", "reset", url, "--group", "audit", "--to-earliest", "--yes")
	require.Empty(t, f.next())
	require.Equal(t, 1, <-f.status)
	require.Contains(t, f.stderr.String(), "the offset of jobs-0 was set to 0 meanwhile")
	require.Equal(t, "a\nb\nc\n", succeeds(t, "cat", url+"/jobs", "--group", "audit"))
}
