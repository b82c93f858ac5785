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

// preadPrefix is more bytes than a scan reads with pread before it switches to the mmap.
const preadPrefix = 2 * scanChunk

// newPlaces is like NewPlaces, but also returns a position cache on 32-bit systems, where NewPlaces returns nil.
func newPlaces(bytes int64) *Places {
	if p := NewPlaces(bytes); p != nil || bytes <= 0 {
		return p
	}
	return &Places{budget: bytes}
}

// mmapFixture is a segment with a position cache. Its log is long enough for a scan to copy part of it from the
// mmap.
type mmapFixture struct {
	s         *Segment
	log       []byte
	positions []int64
}

func newMmapFixture(t *testing.T) *mmapFixture {
	t.Helper()
	const base = 100
	log, positions := batches(t, base, (preadPrefix+4*copyChunk)/120)
	require.Greater(t, len(log), preadPrefix+3*copyChunk)
	return &mmapFixture{segmentWith(t, log, base, newPlaces(1<<20)), log, positions}
}

func (f *mmapFixture) write(t *testing.T, at int) {
	t.Helper()
	_, err := vfs.WriteFull(f.s.open.log, f.log[at:at+1], int64(at))
	require.NoError(t, err)
}

func (f *mmapFixture) scan() *Scanner {
	c := new(Scanner)
	c.Reset(f.s, 0, int64(len(f.log)))
	c.Bound(Bound{Upper: 1 << 30, Sealed: true})
	return c
}

// read scans until EOF or an error. It returns the bytes read, and how many of them were copied from the mmap.
func (f *mmapFixture) read(c *Scanner) (log []byte, fromCopies int, err error) {
	for {
		b, err := c.Checked()
		if err != nil {
			return log, fromCopies, err
		}
		if c.source == fromAhead {
			fromCopies += b.Size()
		}
		log = append(log, b.Bytes()...)
		c.Advance()
	}
}

func TestLongScanCopiesFromMmap(t *testing.T) {
	f := newMmapFixture(t)
	for _, sealed := range []bool{true, false} {
		c := f.scan()
		c.Bound(Bound{Upper: 1 << 30, Sealed: sealed})
		log, fromCopies, err := f.read(c)
		require.ErrorIs(t, err, io.EOF)
		require.Equal(t, f.log, log)
		if vfs.KnowsResident {
			require.Greater(t, fromCopies, 2*copyChunk)
		} else {
			require.Zero(t, fromCopies)
		}
	}
}

// For a compressed batch, a reader may report more decoded bytes than the batch has on disk. Ahead limits the
// prefetch to the size on disk.
func TestScanPrefetchesOneChunkAhead(t *testing.T) {
	f := newMmapFixture(t)
	c := f.scan()
	asked := 0
	for {
		b, err := c.Checked()
		if err != nil {
			require.ErrorIs(t, err, io.EOF)
			break
		}
		before := c.asked
		if c.Ahead(10); c.source == fromAhead {
			require.Equal(t, max(before, min(c.pos+10+copyChunk, int64(len(f.log)))), c.asked)
			c.Ahead(1 << 30)
			require.Equal(t, min(c.pos+int64(b.Size())+copyChunk, int64(len(f.log))), c.asked)
			asked++
		} else {
			require.Equal(t, before, c.asked)
		}
		c.Advance()
	}
	require.Equal(t, vfs.KnowsResident, asked > 0)
}

func TestShortScanDoesNotMmap(t *testing.T) {
	f := newMmapFixture(t)
	c := f.scan()
	for range 100 {
		_, err := c.Checked()
		require.NoError(t, err)
		c.Advance()
	}
	require.Empty(t, f.s.memory.maps)
}

func TestScanUsesPreadWhenMmapIsUnsuitable(t *testing.T) {
	for name, change := range map[string]func(f *mmapFixture, c *Scanner){
		"no mappings":                func(f *mmapFixture, c *Scanner) { f.s.opts.Places = nil },
		"written by another process": func(f *mmapFixture, c *Scanner) { f.s.become(sealed); c.Bound(Unbounded) },
		"the mmap faulted earlier":   func(f *mmapFixture, c *Scanner) { f.s.memory.failed.Store(true) },
		"a page was not resident":    func(f *mmapFixture, c *Scanner) { c.calls = int64(len(f.log)) },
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
		if p > preadPrefix+copyChunk/2 {
			break
		}
		n++
	}
	for at := f.positions[n]; at < f.positions[n+1]; at++ {
		flip := byte(1) << (at % 8)
		f.log[at] ^= flip
		f.write(t, int(at))
		fast, slow := f.scan(), f.scan()
		slow.calls = int64(len(f.log))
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
		if _, _, err := f.read(f.scan()); vfs.KnowsResident { // the first scan maps the file
			require.ErrorIs(t, err, io.EOF)
			require.NotEmpty(t, f.s.memory.maps)
		}
		cut := int64(preadPrefix + copyChunk + 1000)
		if beyondPage {
			cut = preadPrefix + copyChunk // nothing of the page is left
		}
		if vfs.KnowsResident { // other systems cannot truncate a mapped file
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
	memory := f.s.mappedTo(int64(len(f.log)))
	require.NotNil(t, memory)
	truncateExternally(t, f.s, 0)
	buf := make([]byte, copyChunk)
	require.False(t, f.s.copyMapped(buf, memory[preadPrefix:preadPrefix+copyChunk]))
	require.True(t, f.s.memory.failed.Load())
	truncateExternally(t, f.s, int64(len(f.log)))
	_, err := vfs.WriteFull(f.s.open.log, f.log, 0)
	require.NoError(t, err)
	log, fromCopies, err := f.read(f.scan())
	require.ErrorIs(t, err, io.EOF)
	require.Equal(t, f.log, log)
	require.Zero(t, fromCopies)
}

// A batch that is larger than copyChunk is read with pread.
func TestALargeBatchAmongSmallOnesIsScanned(t *testing.T) {
	f := newMmapFixture(t)
	last := int64(100 + 2*len(f.positions))
	b := record.NewBuilder(record.BuilderOptions{BaseOffset: last})
	require.NoError(t, b.Append(record.Record{Timestamp: 1, Value: make([]byte, 3*copyChunk)}))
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
		for {
			if _, err := c.Checked(); err != nil {
				return
			}
			c.Advance()
		}
	})
	require.Zero(t, allocs)
}
