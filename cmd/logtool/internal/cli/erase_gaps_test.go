package cli

import (
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
)

// This file tests the commands on erased offsets that have no batch.

func TestVerifyAcceptsErasedSegmentsAmongOffloadedOnes(t *testing.T) {
	for _, keys := range []string{"axxbx", "xab", "xx"} {
		t.Run(keys, func(t *testing.T) {
			data, store := t.TempDir(), storeAt(t, t.TempDir())
			opts := seglog.DirOptions{ManualMaintenance: true, Remote: seglog.RemoteOptions{Store: store}}
			opts.Log = seglog.Options{Tiered: true, RetentionTime: seglog.KeepForever, LocalRetentionTime: time.Hour}
			dir, err := seglog.OpenDir(data, opts)
			require.NoError(t, err)
			defer dir.Close()
			l, err := dir.EnsurePartition("t", 0)
			require.NoError(t, err)
			add := func(keys string) {
				for _, key := range []byte(keys) {
					_, err := l.Append([]seglog.Record{{Key: []byte{key}, Timestamp: 1000}}, nil)
					require.NoError(t, err)
					testkit.Roll(t, l)
				}
			}
			add(keys)
			_, err = l.Erase(t.Context(), &seglog.EraseOptions{Keys: [][]byte{[]byte("x")}})
			require.NoError(t, err)
			add("cx")
			_, err = l.Erase(t.Context(), &seglog.EraseOptions{Keys: [][]byte{[]byte("x")}})
			require.NoError(t, err)
			require.NoError(t, l.Offload(t.Context()))
			require.Greater(t, l.Tiers().LocalStart, int64(len(keys)))
			require.NoError(t, dir.Close())

			partition := filepath.Join(data, "t-0")
			require.NotContains(t, succeeds(t, "verify", partition, "--remote", store.String()), "lost")
			require.NotContains(t, succeeds(t, "verify", store.String()+"/t-0"), "lost")
			copied := filepath.Join(t.TempDir(), "t-0")
			succeeds(t, "recover", partition, "--output-dir", copied, "--remote", store.String())
			require.Contains(t, keysIn(t, copied), "c|")
		})
	}
}

// copyOfErasedTail returns a directory and its copy. The topic t has the key "a", and then two erased offsets.
func copyOfErasedTail(t *testing.T) (data, copied string) {
	data, copied = t.TempDir(), t.TempDir()
	partition := topicWithKeys(t, data, "t", "a")
	appends(t, "x:1\nx:2\n", partition, "--key-delim", ":")
	succeeds(t, "erase", partition, "--key", "x", "--yes")
	succeeds(t, "copy", data, copied)
	return data, copied
}

func TestCopyToADirectoryPassesAnErasedTail(t *testing.T) {
	data, copied := copyOfErasedTail(t)
	source, target := filepath.Join(data, "t-0"), filepath.Join(copied, "t-0")
	require.EqualValues(t, 3, readOnly(t, target).Offsets().End)

	succeeds(t, "trim", source, "--before", "3", "--yes")
	appends(t, "b:3\n", source, "--key-delim", ":")
	succeeds(t, "copy", data, copied)
	require.Equal(t, "a|b|", keysIn(t, target))
}

func TestCopyToADirectoryNoticesATruncationInAnErasedTail(t *testing.T) {
	data, copied := t.TempDir(), t.TempDir()
	source := topicWithKeys(t, data, "t", "a")
	appends(t, "x:1\nx:2\n", source, "--key-delim", ":")
	succeeds(t, "copy", data, copied)
	for _, dir := range []string{data, copied} {
		succeeds(t, "erase", dir, "--topic", "t", "--key", "x", "--yes")
	}
	succeeds(t, "copy", data, copied)

	dir, err := seglog.OpenDir(data, seglog.AppDirOptions())
	require.NoError(t, err)
	require.NoError(t, testkit.Partition(t, dir, "t", 0).TruncateTo(1))
	require.NoError(t, dir.Close())
	appends(t, "b:1\nc:2\nd:3\n", source, "--key-delim", ":", "--batch", "1")
	got := run(t, "copy", data, copied)
	require.NotZero(t, got.status, "the copy has %s", keysIn(t, filepath.Join(copied, "t-0")))
	require.Contains(t, got.stderr, "diverged")
}
