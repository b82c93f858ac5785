package seglog

import (
	"io"
	"testing"

	"github.com/stretchr/testify/require"
)

// An iteration that was at the end of a segment when that got one more batch and was sealed
// goes on with that.
func TestASegmentIsNotLeftBeforeItsLastBatch(t *testing.T) {
	l, err := Open(t.TempDir(), Options{})
	require.NoError(t, err)
	add := func() {
		_, err := l.Append([]Record{{Timestamp: 1, Value: []byte("v")}}, nil)
		require.NoError(t, err)
	}
	add()
	w := l.walk(t.Context(), 0, &IterOptions{Follow: true})
	require.True(t, w.next())
	w.from, w.phase = 1, positioned
	w.scan.Advance()
	require.ErrorIs(t, w.loadHere(), io.EOF)
	add()
	_, err = l.Roll()
	require.NoError(t, err)
	add()
	w.leaveSegment()
	require.NoError(t, w.load())
	require.EqualValues(t, 1, w.batch.BaseOffset())
	require.NoError(t, l.Close())
}
