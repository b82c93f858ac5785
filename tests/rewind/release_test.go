package rewind_test

import (
	"archive/zip"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/embedded"
	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/offsetslog"
	"github.com/seglog/seglog/segment"
)

// unpack returns a new directory with the files of a fixture.
func unpack(t *testing.T, name string) string {
	fixture, err := zip.OpenReader(filepath.Join("testdata", name))
	require.NoError(t, err)
	defer fixture.Close()
	path := t.TempDir()
	require.NoError(t, os.CopyFS(path, fixture))
	return path
}

// Version 0.5.0 wrote the fixture. A transaction appended "first" to debit-0, and its commit marker and five records
// went to a second segment. The group billing committed offset 7. The directory was copied while it was open, the
// copy lost that segment, and logtool repair --yes ran.
func TestAPendingRewindOfAnEarlierReleaseIsApplied(t *testing.T) {
	path := unpack(t, "repaired-0.5.0.zip")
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
	path := unpack(t, "killed-0.6.0.zip")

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

// Version 0.7.0 wrote this fixture. It has the formats of that version which a stopped server does not leave.
const interrupted = "interrupted-0.7.0.zip"

// In data, debit-0 got one batch with "a", "b" and "c", and a committed transaction. credit-0 got "x", "y" and "z",
// and older/credit-0 is a copy with only "x". The group billing committed offset 3 of both, and the group reader a
// revision of debit-0. The program compacted the topic balances, and deleted 70 partitions. It was killed in
// TruncateTo(2) of debit-0, when the record of the truncation had just got its name.
func TestAnInterruptedTruncationOfAnEarlierReleaseIsCompleted(t *testing.T) {
	path := filepath.Join(unpack(t, interrupted), "data")
	record := filepath.Join(path, "debit-0", layout.TailName)
	require.FileExists(t, record)

	node, err := embedded.Open(path)
	require.NoError(t, err)
	defer node.Close()
	w := &world{T: t, node: node}
	require.Equal(t, []string{"a", "b"}, w.committed(w.log(debit)))
	require.NoFileExists(t, record)
	require.EqualValues(t, 2, w.offset("billing"))
	require.Equal(t, seglog.CleanupCompact, node.Dir().TopicOptions("balances").CleanupPolicy)

	offsets, err := node.Groups().Fetch(t.Context(), offsetslog.FetchRequest{Group: "reader"})
	require.NoError(t, err)
	reader, err := seglog.Open(filepath.Join(path, "debit-0"), seglog.Options{ReadOnly: true})
	require.NoError(t, err)
	defer reader.Close()
	replaced, recreated := reader.ReplacedSince(offsets[0].Revision)
	require.EqualValues(t, 2, replaced)
	require.False(t, recreated)
}

// Only the header seglog.seen.v1 shows that credit-0 has reached the committed offset.
func TestACommitOfAnEarlierReleaseShowsThatAnOlderCopyWasPutBack(t *testing.T) {
	root := unpack(t, interrupted)
	path := filepath.Join(root, "data")
	require.NoError(t, os.RemoveAll(filepath.Join(path, "credit-0")))
	require.NoError(t, os.Rename(filepath.Join(root, "older", "credit-0"), filepath.Join(path, "credit-0")))
	require.NoError(t, os.Remove(filepath.Join(path, layout.RecoveryPointName)))

	node, err := embedded.Open(path)
	require.NoError(t, err)
	defer node.Close()
	w := &world{T: t, node: node}
	require.Equal(t, []string{"x"}, w.committed(w.log(credit)))
	offsets, err := node.Groups().Fetch(t.Context(), offsetslog.FetchRequest{Group: "billing", Partitions: []offsetslog.TopicPartition{credit}})
	require.NoError(t, err)
	require.Equal(t, []int64{1, 3}, []int64{offsets[0].Offset, offsets[0].RewoundFrom})
}

func TestTheStateOfSingleLogsOfAnEarlierReleaseIsKnown(t *testing.T) {
	root := unpack(t, interrupted)
	open := func(t *testing.T, name string) *seglog.Log {
		l, err := seglog.Open(filepath.Join(root, name), seglog.AppOptions())
		require.NoError(t, err)
		t.Cleanup(func() { require.NoError(t, l.Close()) })
		return l
	}

	// The log copied "x" in epoch 2, and appended "y". After a kill each, it appended "z" and "w" in automatic epochs.
	// It was killed in SetLeaderEpoch(3), before it had rewritten those two batches.
	t.Run("relabeling", func(t *testing.T) {
		l := open(t, "relabeling")
		require.NoError(t, l.SetLeaderEpoch(3))
		require.Equal(t, seglog.EpochEnd{Epoch: 2, EndOffset: 4}, l.EndOffsetForEpoch(2))
		var epochs []int32
		for b, err := range l.Batches(t.Context(), 0, nil) {
			require.NoError(t, err)
			epochs = append(epochs, b.LeaderEpoch())
		}
		require.Equal(t, []int32{2, 2, 2, 2}, epochs)
	})

	// The log was killed in a truncation of all records, when it had no segment.
	t.Run("emptying", func(t *testing.T) {
		stats, err := open(t, "emptying").Stats()
		require.NoError(t, err)
		require.False(t, stats.Recovery.Rewound)
	})

	// The log appended "a" and "b", truncated "b", appended "c", and wrote the directory backup.
	t.Run("compacted", func(t *testing.T) {
		_, err := seglog.Restore(t.Context(), filepath.Join(root, "backup"), filepath.Join(root, "restored"), nil)
		require.NoError(t, err)
		for _, name := range []string{"compacted", "restored"} {
			state, err := checkpoint.ReadState(vfs.OS, filepath.Join(root, name, layout.SeglogStateName))
			require.NoError(t, err)
			want := checkpoint.Compaction{Policy: checkpoint.PolicyCompact, MinLag: time.Hour.Milliseconds(), DeleteRetention: 2 * time.Hour.Milliseconds()}
			require.Equal(t, want, state.Compaction, name)
			require.EqualValues(t, 2, state.Marks.ZeroEnd, name)
			require.Equal(t, []string{"a", "c"}, (&world{T: t}).committed(open(t, name)), name)
		}
	})

	// A segment.File wrote two records, and the directory was compacted.
	t.Run("segments", func(t *testing.T) {
		f, err := segment.CreateFile(filepath.Join(root, "segments"), 2, nil)
		require.NoError(t, err)
		require.NoError(t, f.Close())
	})
}
