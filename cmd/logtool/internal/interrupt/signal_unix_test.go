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

func TestFirstSignalEndsTheContext(t *testing.T) {
	for _, sent := range []syscall.Signal{syscall.SIGINT, syscall.SIGTERM} {
		t.Run(sent.String(), func(t *testing.T) {
			limited, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			ctx, stop := WithSignals(limited)
			defer stop()
			require.NoError(t, ctx.Err())

			require.NoError(t, syscall.Kill(syscall.Getpid(), sent))
			<-ctx.Done()
			require.Equal(t, Error{Signal: sent}, context.Cause(ctx))
			require.ErrorIs(t, context.Cause(ctx), context.Canceled)
		})
	}
}
