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
	"github.com/seglog/seglog/offsetslog"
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

// Version 0.6.0 wrote the fixture. A program was killed three times, after it had appended "x", "y", and "z" with
// one more record. credit-0 was removed after the first kill. The group billing committed the end of debit-0, and
// offset 100 of credit-0. Another program then truncated the last record of debit-0.
func TestTheEpochsAndTruncationsOfAnEarlierReleaseAreKnown(t *testing.T) {
	fixture, err := zip.OpenReader("testdata/killed-0.6.0.zip")
	require.NoError(t, err)
	defer fixture.Close()
	path := t.TempDir()
	require.NoError(t, os.CopyFS(path, fixture))

	node, err := embedded.Open(path)
	require.NoError(t, err)
	defer node.Close()
	w := &world{T: t, node: node}
	require.Equal(t, []string{"y", "z"}, w.committed(w.log(credit)))
	offsets, err := node.Groups().Fetch(t.Context(), offsetslog.FetchRequest{Group: "billing", Partitions: []offsetslog.TopicPartition{debit, credit}})
	require.NoError(t, err)
	require.Equal(t, []int64{3, 100}, []int64{offsets[0].Offset, offsets[1].Offset})
	require.NoError(t, w.log(debit).SetLeaderEpoch(1))
	require.Equal(t, seglog.EpochEnd{EndOffset: 3}, w.log(debit).EndOffsetForEpoch(0))
	require.Equal(t, []string{"x", "y", "z"}, w.committed(w.log(debit)))
}
