package tier

import (
	"errors"
	"io"

	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/segment"
)

// Window reads a remote file in large ranges, and keeps the most recent range in memory. It implements
// io.ReaderAt.
type Window struct {
	// Load returns a range that holds the position, and where the range begins. At the end of the file it
	// returns no bytes.
	Load func(position int64) (from int64, data []byte, err error)

	from int64
	data []byte
}

// ReadAt implements io.ReaderAt.
func (w *Window) ReadAt(b []byte, position int64) (n int, err error) {
	for n < len(b) {
		at := position + int64(n)
		if at < w.from || at >= w.from+int64(len(w.data)) {
			w.from, w.data, err = w.Load(at)
			if err != nil {
				w.data = nil
				return n, err
			}
		}
		if at >= w.from+int64(len(w.data)) {
			return n, io.EOF
		}
		n += copy(b[n:], w.data[at-w.from:])
	}
	return n, nil
}

// EachBatch checks every batch of a .log file of `size` bytes, whose offsets are in [base, upper). It calls
// visit with each good batch, and with each damaged range. It stops when visit returns an error.
func EachBatch(log vfs.File, base, upper, size int64, visit func(b record.Batch, position int64, damage *segment.CorruptionError) error) error {
	var c segment.Scanner
	c.Reset(segment.OpenSource(localFile{log}, base, size), 0, size)
	c.Bound(segment.Bound{Upper: upper, Sealed: true})
	for _, err := range c.All() {
		var b record.Batch
		if err == nil {
			b, err = c.Checked()
		}
		var damage *segment.CorruptionError
		if err != nil && !errors.As(err, &damage) {
			return err
		}
		if err := visit(b, c.Position(), damage); err != nil {
			return err
		}
	}
	return nil
}
