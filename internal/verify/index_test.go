package verify_test

import (
	"encoding/binary"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/testkit/specimen"
	"github.com/seglog/seglog/record"
)

func TestAnIndexEntryPastTheEndAfterACrashIsAWarningAlsoAfterAGap(t *testing.T) {
	l := testkit.OpenLog(t, t.TempDir(), seglog.Options{IndexIntervalBytes: 1000, SegmentIndexBytes: 4096})
	for range 30 {
		_, err := l.Append([]seglog.Record{{Value: make([]byte, 100)}}, nil)
		require.NoError(t, err)
	}
	crashed := t.TempDir()
	require.NoError(t, os.CopyFS(crashed, os.DirFS(l.Dir())))

	// The crash has kept the index, but only the batches before its first entry: those at offsets 0 and 2.
	path := filepath.Join(crashed, specimen.FirstLog)
	data, err := os.ReadFile(path)
	require.NoError(t, err)
	first, err := record.Summarize(data)
	require.NoError(t, err)
	binary.BigEndian.PutUint64(data[first.Size:], 2)
	require.NoError(t, os.WriteFile(path, data[:2*first.Size], 0o600))

	r, err := seglog.Verify(t.Context(), crashed, seglog.VerifyOptions{})
	require.NoError(t, err)
	i := slices.IndexFunc(r.Problems, func(p seglog.Problem) bool { return p.Kind == "index_position" })
	require.GreaterOrEqual(t, i, 0, "%s", specimen.Lines(r))
	require.Equal(t, seglog.Warning, r.Problems[i].Severity, "%s", r.Problems[i])
}

func TestAnIndexOfOneZeroEntryAfterACrashIsPadding(t *testing.T) {
	l := testkit.OpenLog(t, t.TempDir(), seglog.Options{SegmentIndexBytes: 4096})
	_, err := l.AppendReplicated(testkit.BatchAt(t, record.BuilderOptions{BaseOffset: 3}, seglog.Record{Offset: 3}), nil)
	require.NoError(t, err)
	crashed := t.TempDir()
	require.NoError(t, os.CopyFS(crashed, os.DirFS(l.Dir())))
	require.NoError(t, os.WriteFile(filepath.Join(crashed, "00000000000000000000.index"), make([]byte, 8), 0o600))
	require.FileExists(t, filepath.Join(crashed, specimen.FirstLog))

	r, err := seglog.Verify(t.Context(), crashed, seglog.VerifyOptions{})
	require.NoError(t, err)
	require.Zero(t, r.Damage, "%s", specimen.Lines(r))
	require.EqualValues(t, 1, r.Records)
}

// A power cut can keep an entry from before a truncation, which then points into a later batch.
func TestAnIndexEntryInsideABatchAfterACrashIsAWarningAlsoAfterAGap(t *testing.T) {
	l := testkit.OpenLog(t, t.TempDir(), seglog.Options{SegmentIndexBytes: 4096})
	for _, offset := range []int64{0, 3} {
		_, err := l.AppendReplicated(testkit.BatchAt(t, record.BuilderOptions{BaseOffset: offset}, seglog.Record{Offset: offset}), nil)
		require.NoError(t, err)
	}
	crashed := t.TempDir()
	require.NoError(t, os.CopyFS(crashed, os.DirFS(l.Dir())))
	entry := []byte{0, 0, 0, 1, 0, 0, 0, 10} // offset 1 at position 10
	require.NoError(t, os.WriteFile(filepath.Join(crashed, "00000000000000000000.index"), entry, 0o600))

	r, err := seglog.Verify(t.Context(), crashed, seglog.VerifyOptions{})
	require.NoError(t, err)
	require.Zero(t, r.Damage, "%s", specimen.Lines(r))
	require.True(t, slices.ContainsFunc(r.Problems, func(p seglog.Problem) bool { return p.Kind == "index_position" }))
}

// No checksum covers a base offset, so without the durable end only the index shows that the last batch has a wrong one.
func TestAnIndexEntryBelowItsBatchStaysDamageAfterACrash(t *testing.T) {
	l := testkit.OpenLog(t, t.TempDir(), seglog.Options{IndexIntervalBytes: 1, SegmentIndexBytes: 4096})
	testkit.Plain(t, l, 1)
	testkit.Plain(t, l, 1)
	crashed := t.TempDir()
	require.NoError(t, os.CopyFS(crashed, os.DirFS(l.Dir())))
	require.NoError(t, os.Remove(filepath.Join(crashed, layout.DurableEndName)))
	path := filepath.Join(crashed, specimen.FirstLog)
	data, err := os.ReadFile(path)
	require.NoError(t, err)
	first, err := record.Summarize(data)
	require.NoError(t, err)
	binary.BigEndian.PutUint64(data[first.Size:], 5)
	require.NoError(t, os.WriteFile(path, data, 0o600))
	entry := binary.BigEndian.AppendUint32([]byte{0, 0, 0, 1}, uint32(first.Size)) // offset 1 at the second batch
	require.NoError(t, os.WriteFile(filepath.Join(crashed, "00000000000000000000.index"), entry, 0o600))

	r, err := seglog.Verify(t.Context(), crashed, seglog.VerifyOptions{})
	require.NoError(t, err)
	isDamage := func(p seglog.Problem) bool { return p.Kind == "index_position" && p.Severity == seglog.Damage }
	require.True(t, slices.ContainsFunc(r.Problems, isDamage), "%s", specimen.Lines(r))
}
