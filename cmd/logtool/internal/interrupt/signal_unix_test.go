//go:build unix

package interrupt

import (
	"context"
	"os/signal"
	"syscall"
	"testing"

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
