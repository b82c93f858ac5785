package cli

import (
	"path/filepath"
	"runtime"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/vfs"
)

func TestEraseTellsAReaderOfARecordThatHadAlreadyLeftTheLog(t *testing.T) {
	for name, remove := range map[string]func(*seglog.Log){
		"DeleteBefore": func(l *seglog.Log) { testkit.DeleteBefore(t, l, 1) },
		"truncation":   func(l *seglog.Log) { require.NoError(t, l.TruncateFullyAndStartAt(0)) },
		"compaction": func(l *seglog.Log) {
			testkit.Put(t, l, "x", "")
			testkit.Compact(t, l, &seglog.CompactOptions{Active: true, DeleteRetention: -1})
		},
	} {
		partition := filepath.Join(t.TempDir(), "t-0")
		l := testkit.OpenLog(t, partition, seglog.Options{CleanupPolicy: seglog.CleanupCompact})
		testkit.Put(t, l, "x", "secret")
		testkit.Roll(t, l)
		testkit.Put(t, l, "a", "public")
		reader := readOnly(t, partition)
		_, err := reader.Get(0)
		require.NoError(t, err)
		remove(l)
		require.NoError(t, l.Close())
		left := testkit.FilesWith(t, vfs.OS, partition, "secret")
		if runtime.GOOS != "windows" { // without NTFS, a removed file stays while the reader has it open
			require.Empty(t, left, name)
		}

		erased := run(t, "erase", partition, "--key", "x", "--yes")
		if len(left) > 0 && erased.status != 0 {
			require.Contains(t, erased.stderr, left[0], name)
			continue
		}
		require.Zero(t, erased.status, erased.stderr)
		r, err := reader.Get(0)
		require.Error(t, err, name)
		require.Empty(t, r.Value, name)
		require.Empty(t, testkit.FilesWith(t, vfs.OS, partition, "secret"), name)
	}
}
