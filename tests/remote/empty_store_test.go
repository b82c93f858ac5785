package remote_test

import (
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/remote"
)

func TestAnEmptyDirectoryNeedsAUsedOrInitializedStore(t *testing.T) {
	for name, open := range map[string]func(string, remote.Store) error{
		"TakeOver":    func(path string, store remote.Store) error { return appendOne(t.Context(), path, store) },
		"OpenStandby": func(path string, store remote.Store) error { return writeInTurn(t.Context(), path, store) },
	} {
		t.Run(name, func(t *testing.T) {
			home, withUsers := t.TempDir(), t.TempDir()
			store, err := remote.NewDirectory(filepath.Join(home, "store"), nil)
			require.NoError(t, err)
			require.NoError(t, os.WriteFile(filepath.Join(withUsers, "users.json"), nil, 0o600))
			for range 2 {
				for _, path := range []string{filepath.Join(home, "missing"), t.TempDir(), withUsers} {
					require.ErrorIs(t, open(path, store), seglog.ErrNoPoint)
				}
			}
			left, err := os.ReadDir(home)
			require.NoError(t, err)
			require.Empty(t, left, "a refusal creates nothing")

			require.NoError(t, seglog.InitStore(t.Context(), store))
			require.NoError(t, seglog.InitStore(t.Context(), store))
			require.NoError(t, open(t.TempDir(), store))
			require.ErrorIs(t, seglog.InitStore(t.Context(), store), fs.ErrExist)
			require.NoError(t, open(t.TempDir(), store))
			report, err := seglog.VerifyBackup(t.Context(), store, seglog.VerifyBackupOptions{})
			require.NoError(t, err)
			require.Empty(t, report.Damage)

			used := t.TempDir()
			dir, err := seglog.OpenDir(used, seglog.AppDirOptions())
			require.NoError(t, err)
			_, err = dir.EnsurePartition("orders", 0)
			require.NoError(t, err)
			require.NoError(t, dir.Close())
			other, err := remote.NewDirectory(t.TempDir(), nil)
			require.NoError(t, err)
			require.NoError(t, open(used, other), "a directory with logs may begin its first backup")
		})
	}
}
