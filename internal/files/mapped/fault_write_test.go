//go:build unix && !race

package mapped

import (
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/seglog/seglog/internal/testkit/mappedtest"
	"github.com/seglog/seglog/internal/vfs"
)

// A file system that copies on write needs a new block to change an old one, and
// has nothing but the signal to say that there is none. Reserve finds out, before
// the log is written.
//
// Not under the race detector, which writes from C code. Faults there end the
// process whatever is asked for.
func TestAFaultOnAFullDiskLeavesTheTableUsable(t *testing.T) {
	mappedtest.InChild(t, func(t *testing.T) {
		table, _ := filled(t, 10, Options{})
		file := &failingWrites{File: table.file, err: vfs.MarkNoSpace(unix.ENOSPC)}
		table.file = file
		protect(t, table.bytes, unix.PROT_READ)
		require.ErrorIs(t, table.Reserve(), vfs.ErrNoSpace)
		require.False(t, table.Faulted())
		requireFilled(t, table, 10)

		file.err = nil
		fill(t, table, 15) // by pwrite
		require.NoError(t, table.TruncateTo(12))
		protect(t, table.bytes, unix.PROT_READ|unix.PROT_WRITE)
		fill(t, table, 20)
		requireFilled(t, table, 20)
	})
}

func TestAPageThatCannotBeWrittenFailsReserve(t *testing.T) {
	mappedtest.InChild(t, func(t *testing.T) {
		table, _ := filled(t, 10, Options{})
		table.file = &failingWrites{File: table.file, err: unix.EIO}
		protect(t, table.bytes, unix.PROT_READ)
		requireFilled(t, table, 10)
		fault := requireFault(t, table, table.Reserve())
		require.EqualValues(t, 10*12, fault.Position)
		protect(t, table.bytes, unix.PROT_READ|unix.PROT_WRITE)
		requireFaultStays(t, table, fault)
		require.NoError(t, table.Close())
	})
}

type failingWrites struct {
	vfs.File
	err error
}

func (f *failingWrites) WriteAt(b []byte, position int64) (int, error) {
	if f.err != nil {
		return 0, f.err
	}
	return f.File.WriteAt(b, position)
}
