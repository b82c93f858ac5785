//go:build unix

package interrupt

import (
	"context"
	"os/signal"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestTheEndOfTheTerminalEndsACommandUnlessStartedToOutliveIt(t *testing.T) {
	outlives := signal.Ignored(syscall.SIGHUP) // these tests, too, may run under nohup
	ctx, stop := WithSignals(t.Context())
	defer stop()
	require.NoError(t, syscall.Kill(syscall.Getpid(), syscall.SIGHUP))
	if outlives {
		require.NoError(t, ctx.Err())
		return
	}
	<-ctx.Done()
	require.Equal(t, Error{Signal: syscall.SIGHUP}, context.Cause(ctx))
}

func TestASignalThatIsSentTwiceDoesNotKillTheProcess(t *testing.T) {
	ctx, stop := WithSignals(t.Context())
	defer stop()
	require.NoError(t, syscall.Kill(syscall.Getpid(), syscall.SIGTERM))
	<-ctx.Done()
	require.NoError(t, syscall.Kill(syscall.Getpid(), syscall.SIGTERM))
	time.Sleep(200 * time.Millisecond) // the signal must arrive before stop, and nothing can wait for it
	require.Equal(t, Error{Signal: syscall.SIGTERM}, context.Cause(ctx))
}
