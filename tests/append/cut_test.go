package append_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
)

// Every log starts with write calls instead of mmap. It must also detect truncation, so that it acknowledges no
// record after a hole.
func TestExternalTruncationFailsWriterWithoutMmap(t *testing.T) {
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
			require.Equal(t, 2*size+3, testkit.FileSize(t, file), "the file is not extended")

			l = testkit.OpenLog(t, l.Dir(), testkit.Quick)
			require.EqualValues(t, 2, l.Offsets().End)
			testkit.AppendEach(t, l, testkit.Many(5, 10)...)
			testkit.CloseLog(t, l)
			testkit.RequireSound(t, l.Dir())
		})
	}
}
