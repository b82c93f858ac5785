package seglog

import (
	"io"
	"testing"

	"github.com/stretchr/testify/require"
)

// A reader tries again while another process changes the damaged file, but not for ever.
func TestDamageInAFileThatChangesIsBelievedInTheEnd(t *testing.T) {
	l, err := Open(t.TempDir(), Options{AheadBytes: -1})
	require.NoError(t, err)
	defer l.Close()
	ro, err := Open(l.Dir(), Options{ReadOnly: true})
	require.NoError(t, err)
	defer ro.Close()

	reads := func(meanwhile func()) (n int) {
		require.ErrorIs(t, ro.retrying(func() error {
			n++
			meanwhile()
			return &CorruptionError{File: "00000000000000000000.log", Position: 10, Err: io.ErrUnexpectedEOF}
		}), ErrCorrupt)
		return n
	}
	require.Equal(t, 1+maxRetries, reads(func() {
		_, err := l.Append([]Record{{Value: []byte("value")}}, nil)
		require.NoError(t, err)
	}))
	require.Equal(t, 2, reads(func() {}), "once more, for the last append")
	require.Equal(t, 1, reads(func() {}))
}
