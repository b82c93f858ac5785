package specimen

import (
	"crypto/sha256"
	"encoding/hex"
	"os"
	"path/filepath"
	"testing"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/stretchr/testify/require"
)

func (v Log) ForgetState() {
	v.Remove(layout.SeglogStateName)
	v.Remove(layout.SeglogStateCopyName)
	v.Remove(layout.ManifestName)
}

func (v Log) RemoveSegment(base int64, kinds ...layout.Kind) {
	for _, kind := range kinds {
		v.Remove(layout.SegmentFileName(kind, base, layout.Live))
	}
}

// Shadow copies the files of the segment at `base` to the base offset `as`, which should lie within
// another segment.
func (v Log) Shadow(base, as int64) {
	for _, kind := range []layout.Kind{layout.Log, layout.OffsetIndex, layout.TimeIndex} {
		v.Write(layout.SegmentFileName(kind, as, layout.Live), v.Read(layout.SegmentFileName(kind, base, layout.Live)))
	}
}

// Recovered runs seglog.Recover on v and returns the new log. It requires that v is left unchanged.
func (v Log) Recovered(o seglog.RecoverOptions) (Log, seglog.RecoverReport) {
	v.T.Helper()
	before := Contents(v.T, v.Dir, "*")
	dir := filepath.Join(v.T.TempDir(), "new", filepath.Base(v.Dir))
	r, err := seglog.Recover(v.T.Context(), v.Dir, dir, o)
	require.NoError(v.T, err)
	require.Equal(v.T, before, Contents(v.T, v.Dir, "*"), "the source was written to")
	out := Log{v.T, dir}
	report := NoDamage(v.T, dir)
	require.Equal(v.T, report.Batches, r.Batches)
	require.Equal(v.T, report.Records, r.Records)
	require.Equal(v.T, report.Bytes, r.Bytes)
	require.Equal(v.T, report.Segments, r.Segments)
	require.Equal(v.T, report.ReadableBelow, r.End)
	l, err := seglog.Open(dir, seglog.Options{})
	require.NoError(v.T, err)
	s, err := l.Stats()
	require.NoError(v.T, err)
	require.True(v.T, s.Recovery.Clean, "the new log was closed")
	require.Equal(v.T, [2]int64{r.Start, r.End}, [2]int64{s.Start, s.End})
	require.NoError(v.T, l.Close())
	return out, r
}

// Contents returns the content of each file in dir whose name matches pattern. It omits the lock file,
// and zeroes the write counter in state files.
func Contents(t testing.TB, dir, pattern string) map[string]string {
	t.Helper()
	paths, err := filepath.Glob(filepath.Join(dir, pattern))
	require.NoError(t, err)
	files := map[string]string{}
	for _, path := range paths {
		if filepath.Base(path) == layout.LockFileName {
			continue
		}
		data, err := os.ReadFile(path)
		require.NoError(t, err)
		if s, err := checkpoint.ParseState(data); err == nil {
			s.Sequence = 0
			data = checkpoint.AppendState(nil, s)
		}
		files[filepath.Base(path)] = string(data)
	}
	return files
}

// NoDamage runs seglog.Verify on dir and returns the report. It fails the test if there is damage.
func NoDamage(t testing.TB, dir string) seglog.VerifyReport {
	t.Helper()
	r, err := seglog.Verify(t.Context(), dir, seglog.VerifyOptions{})
	require.NoError(t, err)
	require.Zero(t, r.Damage, "%v", Lines(r))
	return r
}

// Repaired repairs v, and compares the result with that of a dry run.
func (v Log) Repaired() seglog.RepairReport {
	v.T.Helper()
	before := Contents(v.T, v.Dir, "*")
	planned, err := seglog.Repair(v.T.Context(), v.Dir, seglog.RepairOptions{IndexIntervalBytes: 1})
	require.NoError(v.T, err)
	require.False(v.T, planned.Applied)
	require.Equal(v.T, before, Contents(v.T, v.Dir, "*"), "a dry run changes nothing")
	done, err := seglog.Repair(v.T.Context(), v.Dir, seglog.RepairOptions{IndexIntervalBytes: 1, Apply: true})
	require.NoError(v.T, err)
	require.Equal(v.T, planned.Needed(), done.Applied)
	planned.Applied = done.Applied
	require.Equal(v.T, planned, done)
	for _, d := range done.Removed {
		if d.SavedAs == "" {
			require.Equal(v.T, "zero_tail", d.Kind)
			continue
		}
		saved := v.Read(d.SavedAs)
		require.Equal(v.T, before[d.File][d.Position:d.Position+d.Length], string(saved))
		sum := sha256.Sum256(saved)
		require.Equal(v.T, hex.EncodeToString(sum[:]), d.SHA256)
	}
	after := Contents(v.T, v.Dir, "*")
	again, err := seglog.Repair(v.T.Context(), v.Dir, seglog.RepairOptions{IndexIntervalBytes: 1, Apply: true})
	require.NoError(v.T, err)
	require.False(v.T, again.Needed(), "%+v", again)
	require.Equal(v.T, after, Contents(v.T, v.Dir, "*"), "a second time there is nothing to do")
	return done
}
