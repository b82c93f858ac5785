//go:build unix

package app

import (
	"context"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog/cmd/logtool/internal/interrupt"
)

func TestFirstSignalEndsTheContext(t *testing.T) {
	for _, signal := range []syscall.Signal{syscall.SIGINT, syscall.SIGTERM} {
		t.Run(signal.String(), func(t *testing.T) {
			limited, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			ctx, stop := interrupt.WithSignals(limited)
			defer stop()
			require.NoError(t, Interrupted(ctx))

			require.NoError(t, syscall.Kill(syscall.Getpid(), signal))
			<-ctx.Done()
			require.Equal(t, interrupt.Error{Signal: signal}, Interrupted(ctx))
			require.ErrorIs(t, Interrupted(ctx), context.Canceled)
		})
	}
}
