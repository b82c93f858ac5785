package segment

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/record"
)

// segmentWith returns an acquired segment whose log file contains `log`.
func segmentWith(t *testing.T, log []byte, base int64, p *Places) *Segment {
	t.Helper()
	s, err := Create(t.TempDir(), base, Options{FS: vfs.OS, IndexIntervalBytes: 4096, Places: p})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, s.Retire()) })
	_, err = vfs.WriteFull(s.open.log, log, 0)
	require.NoError(t, err)
	s.size.Store(int64(len(log)))
	require.NoError(t, s.Acquire())
	t.Cleanup(s.Release)
	return s
}

// scannerFactory returns a function that starts a new scan of a segment that contains `log`.
func scannerFactory(t *testing.T, log []byte, base int64) (scan func() *Scanner) {
	s := segmentWith(t, log, base, nil)
	return func() *Scanner {
		c := new(Scanner)
		c.Reset(s, 0, int64(len(log)))
		return c
	}
}

// Held is the fast path of Checked. Whichever byte of the log is corrupt, Held returns either the same batch as
// the slow path or no batch.
func TestHeldAgreesWithChecked(t *testing.T) {
	const base, n = 100, 5
	log, _ := batches(t, base, n)
	scan := scannerFactory(t, log, base)
	held := 0
	for at := range log {
		for _, flip := range []byte{1, 2, 0x80} {
			log[at] ^= flip
			scanned := scan()
			file := scanned.seg.open.log
			_, err := vfs.WriteFull(file, log[at:at+1], int64(at))
			require.NoError(t, err)
			fast, slow := scan(), scan()
			for _, c := range []*Scanner{fast, slow} {
				c.Bound(Bound{Upper: base + 2*n, Sealed: true})
			}
			for {
				want, err := checkedSlowPath(slow)
				fast.header() // reads ahead
				got, ok := fast.Held()
				if err != nil {
					require.False(t, ok, "byte %d: %v", at, err)
					break
				}
				if ok {
					held++
					require.Equal(t, want.Bytes(), got.Bytes(), "byte %d", at)
				} else {
					_, err = checkedSlowPath(fast)
					require.NoError(t, err)
				}
				require.Equal(t, slow.head, fast.head, "byte %d", at)
				fast.Advance()
				slow.Advance()
				require.Equal(t, slow.neighbours, fast.neighbours, "byte %d", at)
			}
			log[at] ^= flip
			_, err = vfs.WriteFull(file, log[at:at+1], int64(at))
			require.NoError(t, err)
		}
	}
	require.Greater(t, held, 3*len(log), "the fast path returns one or two batches before the corrupt one")
}

// checkedSlowPath calls Checked with its fast path disabled.
func checkedSlowPath(c *Scanner) (record.Batch, error) {
	if _, err := c.Header(); err != nil { // sets c.seen, which disables the fast path
		return record.Batch{}, err
	}
	return c.Checked()
}

func TestHeldReturnsFalseWhenFileReadIsNeeded(t *testing.T) {
	log, positions := batches(t, 100, 3)
	c := scannerFactory(t, log, 100)()
	_, ok := c.Held()
	require.False(t, ok, "nothing was read")
	_, err := c.Header()
	require.NoError(t, err)
	_, ok = c.Held()
	require.False(t, ok, "Header was called, and may have rejected the batch")
	c.seen = false
	_, ok = c.Held()
	require.True(t, ok)
	c.Advance()
	c.buf = c.buf[:positions[2]+record.MinFrame-1]
	_, ok = c.Held()
	require.False(t, ok, "the next frame is not buffered")
	c.buf = c.buf[:positions[2]+record.MinFrame]
	_, ok = c.Held()
	require.True(t, ok)
	c.Advance()
	c.buf = c.buf[:len(log)]
	_, ok = c.Held()
	require.False(t, ok, "no frame follows, and the end of the segment is not known")
	c.suspect = 1
	c.moveTo(0)
	_, ok = c.Held()
	require.False(t, ok, "a batch is marked as suspect")
}
