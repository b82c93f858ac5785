//go:build unix

package recovery_test

import (
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
)

// A named pipe in place of a segment file must not block Open or Verify.
func TestANamedPipeInPlaceOfAFileIsReportedAndIgnored(t *testing.T) {
	golden := testkit.Kafka("4.3.1", "segments-0")
	for _, name := range []string{"00000000000000000022.timeindex", "00000000000000000022.index", "00000000000000000022.log"} {
		dir := testkit.CopyDir(t, golden, filepath.Join(t.TempDir(), "segments-0"))
		require.NoError(t, unix.Unlink(filepath.Join(dir, name)))
		require.NoError(t, unix.Mkfifo(filepath.Join(dir, name), 0o644))
		r, err := seglog.Verify(t.Context(), dir, seglog.VerifyOptions{})
		require.NoError(t, err)
		named := false
		for _, p := range r.Problems {
			named = named || p.File == name && p.Severity == seglog.Warning && p.Detail == "not a regular file: ignored"
		}
		require.True(t, named, "%v", r.Problems)

		l := testkit.OpenLog(t, dir, seglog.Options{ReadOnly: true})
		_ = testkit.Segments(t, l)
		if filepath.Ext(name) != ".log" {
			require.Len(t, testkit.ReadAll(t, l, 0), 71)
		}
		testkit.CloseLog(t, l)
	}
}
