package segment

import (
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog/internal/vfs"
)

func mappableSegment(t *testing.T, records int64) *Segment {
	if !vfs.KnowsResident {
		t.Skip("this system has no mincore")
	}
	return cachedSegment(t, newPlaces(1), records, 10)
}

// lookUp scans from the index entry to the batch of offset, and reports whether that batch came from the mapping.
func lookUp(t *testing.T, s *Segment, offset int64) (copied bool) {
	var c Scanner
	require.NoError(t, s.SeekBatch(&c, offset, Unbounded))
	b, err := c.Checked()
	require.NoError(t, err)
	require.True(t, b.BaseOffset() <= offset && offset <= b.LastOffset())
	return c.source != fromFile
}

// A hole that nothing has read is not in the page cache, on every file system.
func TestOnlyResidentPagesAreReadFromTheMapping(t *testing.T) {
	s := mappableSegment(t, 2000)
	size := s.size.Load()
	const hole = 4 << 20
	require.NoError(t, os.Truncate(s.LogPath(), size+hole))
	s.size.Store(size + hole)
	require.NotNil(t, s.mappedTo(size+hole))

	var c Scanner
	c.Reset(s, 0, size+hole)
	c.reach = size + hole
	require.NotNil(t, c.mapped(0, size))
	c.Reset(s, size+hole/2, size+hole)
	c.reach = size + hole
	require.Nil(t, c.mapped(size+hole/2, size+hole/2+100))
	s.size.Store(size)
}

func TestAfterAMajorFaultAllPagesAreCheckedAgain(t *testing.T) {
	s := mappableSegment(t, 20_000)
	size := s.size.Load()
	m := s.mappedTo(size)
	require.GreaterOrEqual(t, m.residentFrom(0, size), size)

	require.NoError(t, os.Truncate(s.LogPath(), 0)) // drops the pages
	require.NoError(t, os.Truncate(s.LogPath(), size))
	require.GreaterOrEqual(t, m.residentFrom(size-1, size), size)
	m.faults.Store(-1) // as if the process had had another number of faults when the pages were seen
	require.Equal(t, size-1, s.mappedTo(size).residentFrom(size-1, size))
}

func TestWithoutMincoreALookUpMapsWhatPreadHasRead(t *testing.T) {
	s := mappableSegment(t, 20_000)
	require.NotNil(t, s.mappedTo(s.size.Load()))
	m := s.memory.current.Load()
	m.hidden.Store(true)
	require.Less(t, int64(8*vfs.PageSize()), s.size.Load())
	for _, offset := range []int64{1005, 19_005} {
		require.False(t, lookUp(t, s, offset))
		for { // after a major fault of the process, a look-up forgets the pages and reads them again
			faults := m.faults.Load()
			if copied := lookUp(t, s, offset); m.faults.Load() == faults {
				require.True(t, copied)
				break
			}
		}
	}
}
