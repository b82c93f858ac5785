package segment

import (
	"io"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog/internal/testkit/effort"
	_ "github.com/seglog/seglog/internal/testkit/effort"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/record"
)

// newPlaces is like NewPlaces, but also returns a position cache on 32-bit systems, where NewPlaces returns nil.
func newPlaces(bytes int64) *Places {
	if p := NewPlaces(bytes); p != nil || bytes <= 0 {
		return p
	}
	return &Places{budget: bytes}
}

// mmapFixture is a segment whose log file is mapped, and longer than what a look-up reads from the mapping.
type mmapFixture struct {
	s         *Segment
	log       []byte
	positions []int64
}

func newMmapFixture(t *testing.T) *mmapFixture {
	t.Helper()
	const base = 100
	log, positions := batches(t, base, 4*lookupReach/120)
	require.Greater(t, len(log), 3*lookupReach)
	f := &mmapFixture{segmentWith(t, log, base, newPlaces(1<<20)), log, positions}
	if vfs.KnowsResident { // other systems cannot truncate a mapped file, or trust only pages that pread has read
		require.NotNil(t, f.s.mappedTo(int64(len(log))))
	}
	return f
}

func (f *mmapFixture) write(t *testing.T, at int) {
	t.Helper()
	_, err := vfs.WriteFull(f.s.open.log, f.log[at:at+1], int64(at))
	require.NoError(t, err)
}

// scan returns a scanner that continues after a look-up of the first batch.
func (f *mmapFixture) scan() *Scanner {
	c := new(Scanner)
	c.Reset(f.s, 0, int64(len(f.log)))
	c.Bound(Bound{Upper: 1 << 30, Sealed: true})
	c.reach = lookupReach
	return c
}

// read scans until EOF or an error. It returns the bytes read, and how many of them were copied from the mmap.
func (f *mmapFixture) read(c *Scanner) (log []byte, fromCopies int, err error) {
	for {
		b, err := c.Checked()
		if err != nil {
			return log, fromCopies, err
		}
		if c.source == fromWindow {
			fromCopies += b.Size()
		}
		log = append(log, b.Bytes()...)
		c.Advance()
	}
}

func TestAScanLeavesTheMappingSoonAfterItsLookUp(t *testing.T) {
	f := newMmapFixture(t)
	log, fromCopies, err := f.read(f.scan())
	require.ErrorIs(t, err, io.EOF)
	require.Equal(t, f.log, log)
	require.Equal(t, vfs.KnowsResident, fromCopies > lookupReach/2)
	require.LessOrEqual(t, fromCopies, 2*lookupReach)
}

func TestScanUsesPreadWhenMmapIsUnsuitable(t *testing.T) {
	for name, change := range map[string]func(f *mmapFixture, c *Scanner){
		"the scan is no look-up":   func(f *mmapFixture, c *Scanner) { c.Reset(f.s, 0, c.end) },
		"the mmap faulted earlier": func(f *mmapFixture, c *Scanner) { f.s.memory.failed.Store(true) },
		"the budget took it back":  func(f *mmapFixture, c *Scanner) { _ = f.s.memory.unmap() },
	} {
		t.Run(name, func(t *testing.T) {
			f := newMmapFixture(t)
			c := f.scan()
			change(f, c)
			log, fromCopies, err := f.read(c)
			require.ErrorIs(t, err, io.EOF)
			require.Equal(t, f.log, log)
			require.Zero(t, fromCopies)
		})
	}
}

// Corrupts each byte of one batch in turn.
func TestMmapAndPreadScansReportCorruptionAlike(t *testing.T) {
	effort.Slow(t)
	f := newMmapFixture(t)
	n := 0
	for _, p := range f.positions { // find a batch in the middle of a copied chunk
		if p > lookupReach/2 {
			break
		}
		n++
	}
	for at := f.positions[n]; at < f.positions[n+1]; at++ {
		flip := byte(1) << (at % 8)
		f.log[at] ^= flip
		f.write(t, int(at))
		fast, slow := f.scan(), f.scan()
		slow.reach = 0
		got, _, gotErr := f.read(fast)
		want, fromCopies, wantErr := f.read(slow)
		require.Zero(t, fromCopies)
		require.Equal(t, wantErr.Error(), gotErr.Error(), "byte %d", at)
		require.Len(t, got, len(want), "byte %d", at)
		require.Equal(t, slow.Position(), fast.Position(), "byte %d", at)
		f.log[at] ^= flip
		f.write(t, int(at))
	}
}

// Another process truncates the file. In the mmap, the rest of the last page reads as zeros, and later pages
// fault.
func TestScanOfTruncatedFileReturnsError(t *testing.T) {
	for _, beyondPage := range []bool{false, true} {
		f := newMmapFixture(t)
		cut := int64(lookupReach/2 + 1000)
		if beyondPage {
			cut = lookupReach / 2 // nothing of the page is left
		}
		if vfs.KnowsResident { // other systems cannot truncate a mapped file
			_, _, err := f.read(f.scan()) // the pages then count as resident
			require.ErrorIs(t, err, io.EOF)
			truncateExternally(t, f.s, cut)
		} else {
			require.NoError(t, f.s.open.log.Truncate(cut))
		}
		log, _, err := f.read(f.scan())
		require.ErrorIs(t, err, io.ErrUnexpectedEOF)
		require.ErrorIs(t, err, ErrCorrupt)
		require.Equal(t, f.log[:len(log)], log)
		require.Greater(t, int64(len(log)), cut-200, "every complete batch was returned before the error")
	}
}

func truncateExternally(t *testing.T, s *Segment, size int64) {
	t.Helper()
	other, err := vfs.OS.OpenFile(filepath.Join(s.dir, s.Name()), 2, 0)
	require.NoError(t, err)
	require.NoError(t, other.Truncate(size))
	require.NoError(t, other.Close())
}

// After one fault, the segment stops using the mmap.
func TestScanFallsBackToPreadAfterMmapFault(t *testing.T) {
	if !vfs.KnowsResident {
		t.Skip("scans use the mmap only on Linux")
	}
	f := newMmapFixture(t)
	memory := f.s.mappedTo(int64(len(f.log))).bytes
	truncateExternally(t, f.s, 0)
	require.False(t, f.s.copyMapped(make([]byte, lookupReach), memory))
	require.True(t, f.s.memory.failed.Load())
	truncateExternally(t, f.s, int64(len(f.log)))
	_, err := vfs.WriteFull(f.s.open.log, f.log, 0)
	require.NoError(t, err)
	log, fromCopies, err := f.read(f.scan())
	require.ErrorIs(t, err, io.EOF)
	require.Equal(t, f.log, log)
	require.Zero(t, fromCopies)
}

func TestALargeBatchAmongSmallOnesIsScanned(t *testing.T) {
	f := newMmapFixture(t)
	last := int64(100 + 2*len(f.positions))
	b := record.NewBuilder(record.BuilderOptions{BaseOffset: last})
	require.NoError(t, b.Append(record.Record{Timestamp: 1, Value: make([]byte, 2*scanChunk)}))
	large, err := b.Build()
	require.NoError(t, err)
	f.log = append(f.log, large...)
	behind, _ := batches(t, last+1, 3000)
	f.log = append(f.log, behind...)
	_, err = vfs.WriteFull(f.s.open.log, f.log, 0)
	require.NoError(t, err)
	f.s.size.Store(int64(len(f.log)))
	log, _, err := f.read(f.scan())
	require.ErrorIs(t, err, io.EOF)
	require.Equal(t, f.log, log)
}

func TestCopyingAllocatesNothingPerChunk(t *testing.T) {
	f := newMmapFixture(t)
	c := f.scan()
	allocs := testing.AllocsPerRun(5, func() {
		c.Reset(f.s, 0, int64(len(f.log)))
		c.Bound(Bound{Upper: 1 << 30, Sealed: true})
		c.reach = lookupReach
		for {
			if _, err := c.Checked(); err != nil {
				return
			}
			c.Advance()
		}
	})
	require.Zero(t, allocs)
}
