package cli

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/interrupt"
)

func TestInterruptedRunIsSilentAndExitsWithTheSignal(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "orders-0")
	writeLog(t, dir, 100)
	ctx, cancel := context.WithCancelCause(t.Context())
	cancel(interrupt.Error{Signal: syscall.SIGINT})
	var stdout, stderr bytes.Buffer
	env := app.System()
	env.Stdout, env.Stderr = &stdout, &stderr
	for _, args := range [][]string{{"dump", dir}, {"stat", dir}} {
		require.Equal(t, 130, Run(ctx, env, args), "%v", args)
	}
	require.Empty(t, stderr.String())
}

func TestAnInterruptHidesNoOtherFailure(t *testing.T) {
	signal, failed := interrupt.Error{Signal: syscall.SIGINT}, errors.New("sync failed")
	require.EqualError(t, besidesInterrupt(errors.Join(errors.Join(context.Canceled, signal), failed)), "sync failed")
	require.EqualError(t, besidesInterrupt(errors.Join(errors.Join(failed, signal))), "sync failed")
	require.NoError(t, besidesInterrupt(fmt.Errorf("read: %w", signal)))
	require.NoError(t, besidesInterrupt(fmt.Errorf("%w: %w", errors.New("the store is unavailable"), context.Canceled)))
}

func TestClosedPipeEndsQuietly(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "orders-0")
	writeLog(t, dir, 5000)
	r := runIn(t, app.Env{Stdout: brokenPipe{}}, "dump", dir, "--records")
	require.Zero(t, r.status)
	require.Empty(t, r.stderr)
}

func TestFailedWriteIsAnError(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "orders-0")
	writeLog(t, dir, 100)
	r := runIn(t, app.Env{Stdout: failingStdout{}}, "dump", dir)
	require.Equal(t, 1, r.status)
	require.Equal(t, "logtool: disk\n", r.stderr)
}

// failingStdout fails every write.
type failingStdout struct{}

func (failingStdout) Write([]byte) (int, error) { return 0, errors.New("disk") }
