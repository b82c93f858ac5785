package cli

import (
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/files/deletions"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/files/topicfile"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/testkit/effort"
	"github.com/seglog/seglog/remote"
	"github.com/seglog/seglog/server"
)

// startAndAppend starts a server on the directory, and appends to its partition.
func startAndAppend(t *testing.T, data, storePath string) error {
	store, err := remote.NewDirectory(storePath, nil)
	require.NoError(t, err)
	opts := seglog.DirOptions{ManualMaintenance: true, Log: testkit.Quick, Remote: seglog.RemoteOptions{Store: store}}
	d, err := seglog.OpenDir(data, opts)
	if err != nil {
		return err
	}
	defer d.Close()
	s, err := server.New(d, server.Options{})
	if err != nil {
		return err
	}
	defer s.Shutdown(t.Context())
	l, err := d.EnsurePartition("orders", 0)
	if err == nil {
		_, err = l.Append(testkit.Recent(1), &seglog.AppendOptions{Producer: &seglog.Producer{ID: l.Offsets().End}})
	}
	return err
}

func TestVerifyFailsOnEveryFileThatAStartRefuses(t *testing.T) {
	t.Parallel()
	original := t.TempDir()
	require.NoError(t, startAndAppend(t, filepath.Join(original, "data"), filepath.Join(original, "store")))
	// These exist only at times.
	files := []string{
		layout.RewoundName, layout.EpochFloorName, layout.ProducerIDsName, layout.ServerSettingsName, topicfile.Name,
		deletions.FileName, layout.ScrubStateName, layout.SyncedName, layout.MetaPropertiesName, layout.PositionName, layout.RestoringName,
		"orders-0/" + layout.RewoundName, "orders-0/" + layout.TailName, "orders-0/" + layout.TiersName, "orders-0/" + layout.PartitionMetadataName,
	}
	require.NoError(t, fs.WalkDir(os.DirFS(filepath.Join(original, "data")), ".", func(name string, e fs.DirEntry, err error) error {
		if err == nil && !e.IsDir() {
			files = append(files, name)
		}
		return err
	}))
	for _, name := range files {
		for _, content := range effort.Quick([]string{"damaged\n"}, []string{"damaged\n", "", "{}", strings.Repeat("\x00", 600)}) {
			root := t.TempDir()
			require.NoError(t, os.CopyFS(root, os.DirFS(original)))
			data := filepath.Join(root, "data")
			testkit.WriteFile(t, filepath.Join(data, name), []byte(content))
			got := run(t, "verify", data)
			if got.status == 0 {
				assert.NoError(t, startAndAppend(t, data, filepath.Join(root, "store")), "verify passes %s with %.10q", name, content)
			}
		}
	}
}

func TestVerifyNamesABackupBeforeARepairThatGivesUpRecords(t *testing.T) {
	data := withOrders(t, seglog.DirOptions{}, 1)
	partition, url := filepath.Join(data, "orders-0"), urlOfStore(t, t.TempDir())
	appendLines(t, partition, "second")
	require.Zero(t, run(t, "backup", data, url).status)
	testkit.Edit(t, testkit.SegmentFile(partition, 0, ".log"), func(b []byte) []byte {
		b[70]++ // in the first record
		return b
	})
	for _, args := range [][]string{{"verify", data}, {"repair", partition}} {
		require.Regexp(t, `(?s)first, if there is a backup: logtool repair \S+orders-0'? --remote URL --yes .*\ntry: `, run(t, args...).stderr, args)
	}
	require.Regexp(t, `"fix_from_backup":"logtool repair \S+ --remote URL --yes"`, run(t, "verify", data, "-o", "json").stdout)
	repaired := run(t, "repair", partition, "--remote", url, "--yes")
	require.Zero(t, repaired.status, repaired.stderr)
	require.Contains(t, run(t, "cat", partition).stdout, "record 0")
}
