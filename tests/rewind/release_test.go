package rewind_test

import (
	"archive/zip"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/embedded"
	"github.com/seglog/seglog/internal/files/layout"
)

// Version 0.5.0 wrote the fixture. A transaction appended "first" to debit-0, and its commit marker and five records
// went to a second segment. The group billing committed offset 7. The directory was copied while it was open, the
// copy lost that segment, and logtool repair --yes ran.
func TestAPendingRewindOfAnEarlierReleaseIsApplied(t *testing.T) {
	fixture, err := zip.OpenReader("testdata/repaired-0.5.0.zip")
	require.NoError(t, err)
	defer fixture.Close()
	path := t.TempDir()
	require.NoError(t, os.CopyFS(path, fixture))
	require.FileExists(t, filepath.Join(path, layout.RewoundName))

	node, err := embedded.Open(path)
	require.NoError(t, err)
	defer node.Close()
	w := &world{T: t, node: node}
	require.EqualValues(t, 1, w.offset("billing"))
	require.Equal(t, []string{"first"}, w.committed(w.log(debit)))
	require.Equal(t, seglog.EpochEnd{EndOffset: 1}, w.log(debit).EndOffsetForEpoch(0))
	require.NoFileExists(t, filepath.Join(path, layout.RewoundName))
}
