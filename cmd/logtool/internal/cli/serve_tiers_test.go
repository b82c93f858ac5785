package cli

import (
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/typed"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/remote"
)

func TestServeAndRestoreWithOffloadedSegments(t *testing.T) {
	store, err := remote.NewDirectory(t.TempDir(), nil)
	require.NoError(t, err)
	url, path := store.String(), filepath.Join(t.TempDir(), "data")
	d := testkit.OpenDir(t, path, seglog.DirOptions{Remote: seglog.RemoteOptions{Store: store}})
	require.NoError(t, d.StoreTopicSettings("t", map[string]string{"remote.storage.enable": "true", "local.retention.bytes": "1"}))
	log := testkit.Create(t, d, "t", 0)
	testkit.Put(t, log, "k", "offloaded")
	testkit.Roll(t, log)
	testkit.Put(t, log, "k", "local")
	require.NoError(t, log.Offload(t.Context()))
	require.NoError(t, d.Close())

	whole, thin := filepath.Join(t.TempDir(), "whole"), filepath.Join(t.TempDir(), "thin")
	require.Zero(t, run(t, "restore", url, whole).status)
	require.Zero(t, run(t, "restore", url, thin, "--keep-remote").status)
	require.Equal(t, "offloaded\nlocal\n", run(t, "cat", filepath.Join(whole, "t-0")).stdout)
	require.Zero(t, startServing(t, whole).stop())
	for dir, effect := range map[string]string{path: "", thin: "; " + app.TakesOver} {
		require.NoFileExists(t, testkit.SegmentFile(filepath.Join(dir, "t-0"), 0, ".log"))
		refused := startServing(t, dir)
		require.Equal(t, app.StatusUsage, refused.stop(), refused.text())
		require.Contains(t, refused.text(), "try: the same command with --remote "+typed.ShellWord(url)+effect+"\n")
	}

	s := startServing(t, thin, "--remote", url, "--restore", "--set", "remote.log.index.file.cache.total.size.bytes=1")
	require.Zero(t, s.produce("more"))
	require.Zero(t, s.stop(), s.text())
	require.NoFileExists(t, testkit.SegmentFile(filepath.Join(thin, "t-0"), 0, ".log"))
	again := filepath.Join(t.TempDir(), "again")
	require.Zero(t, run(t, "restore", url, again).status)
	require.Equal(t, "offloaded\nlocal\nmore\n", run(t, "cat", filepath.Join(again, "t-0")).stdout)
}
