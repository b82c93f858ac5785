package segment_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog/internal/vfs/crashfs"
	"github.com/seglog/seglog/internal/vfs/faultfs"
	"github.com/seglog/seglog/segment"
)

func TestSeekReadsHeaderAfterLargeBatchOnce(t *testing.T) {
	fsys := faultfs.New(crashfs.New(crashfs.Options{}))
	s, err := segment.Create(".", 0, options(segment.Options{FS: fsys}))
	require.NoError(t, err)
	defer s.Retire()
	const records = 10_000 // per batch
	for first := int64(0); first < 5*records; first += records {
		require.NoError(t, s.Append(set(t, 1, span(first, first+records-1)...)))
	}
	reads := map[int64]int{} // by position
	fsys.Do(faultfs.Op(faultfs.Read).Name("*.log"), func(c faultfs.Call) error {
		reads[c.Off]++
		return nil
	})
	require.NoError(t, s.Acquire())
	defer s.Release()
	var c segment.Scanner
	require.NoError(t, s.SeekOffset(&c, 3*records))
	require.Equal(t, 1, reads[c.Position()])
	batch, err := c.Checked()
	require.NoError(t, err)
	require.EqualValues(t, 4*records-1, batch.LastOffset())
}
