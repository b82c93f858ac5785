//go:build unix

package cli

import (
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog/cmd/logtool/internal/interrupt"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/server/access"
)

func TestSIGHUPReloadsAndDoesNotStopTheServer(t *testing.T) {
	file := filepath.Join(t.TempDir(), "users.json")
	users, err := access.Create(file)
	require.NoError(t, err)
	require.NoError(t, users.Update(func(p *access.Policy) error { p.SetAdmin(access.Anonymous, true); return nil }))
	ctx, release := interrupt.WithSignals(t.Context())
	defer release()
	s := startLoggingServer(ctx, t, t.TempDir(), "--users", file)

	require.NoError(t, syscall.Kill(os.Getpid(), syscall.SIGHUP))
	s.await(t, "SIGHUP: the users and certificates are up to date")
	testkit.WriteFile(t, file, []byte("{"))
	require.NoError(t, syscall.Kill(os.Getpid(), syscall.SIGHUP))
	s.await(t, "SIGHUP: some files could not be reloaded")
	require.Contains(t, s.log(), "keeping the old users")
	require.NoError(t, syscall.Kill(os.Getpid(), syscall.SIGTERM))
	s.await(t, "msg=stopped")
	require.Contains(t, s.log(), `msg=stopping reason="ended by signal: terminated"`)
	require.Zero(t, s.stop())
}
