package append_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
)

// A log that is written to by calls, as each is at first, notices it as one that is mapped does:
// nothing is acknowledged behind a hole.
func TestAFileThatIsCutUnderAQuietWriterIsAnError(t *testing.T) {
	for name, ahead := range map[string]int64{"default": 0, "without mappings": -1} {
		t.Run(name, func(t *testing.T) {
			opts := testkit.Quick
			opts.AheadBytes = ahead
			l := testkit.OpenLog(t, t.TempDir(), opts)
			testkit.AppendEach(t, l, testkit.Many(5, 10)...)
			file := filepath.Join(l.Dir(), "00000000000000000000.log")
			size := testkit.Stats(t, l).Size / 5
			require.NoError(t, os.Truncate(file, 2*size+3))
			_, err := l.Append(testkit.Many(1, 10), nil)
			require.ErrorIs(t, err, seglog.ErrFailed)
			require.ErrorIs(t, testkit.Stats(t, l).Failed, seglog.ErrCorrupt)
			l.Close()
			require.Equal(t, 2*size+3, testkit.FileSize(t, file), "it is not made longer")

			l = testkit.OpenLog(t, l.Dir(), testkit.Quick)
			require.EqualValues(t, 2, l.Offsets().End)
			testkit.AppendEach(t, l, testkit.Many(5, 10)...)
			testkit.CloseLog(t, l)
			testkit.RequireSound(t, l.Dir())
		})
	}
}
