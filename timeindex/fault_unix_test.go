//go:build unix

package timeindex_test

import (
	"os"
	"testing"

	"github.com/seglog/seglog/internal/testkit/mappedtest"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/timeindex"
	"github.com/stretchr/testify/require"
)

// requireFault requires that `err` is an mmap fault of the index at `path`.
func requireFault(t *testing.T, path string, err error) {
	t.Helper()
	require.ErrorIs(t, err, timeindex.ErrFault)
	var fault *timeindex.FaultError
	require.ErrorAs(t, err, &fault)
	require.Equal(t, path, fault.File)
}

// requireEmpty requires that `x` reads like an empty index with base 45, and that every change fails.
func requireEmpty(t *testing.T, x *timeindex.Index, path string) {
	t.Helper()
	none := timeindex.Entry{Timestamp: -1, Offset: 45}
	require.Equal(t, none, x.Lookup(50))
	require.Equal(t, none, x.LookupOffset(50))
	require.Equal(t, none, x.At(3))
	last, some := x.Last()
	require.Equal(t, none, last)
	require.False(t, some)
	for _, call := range []func() error{
		func() error { return x.MaybeAppend(10_000, 10_000, false) },
		func() error { return x.MaybeAppend(10_000, 10_000, true) },
		func() error { return x.TruncateTo(50) },
		x.Reserve, x.Reset, x.Trim, x.Grow, x.Check, x.Sync,
	} {
		requireFault(t, path, call())
	}
}

func TestMmapFaultReturnsErrorOrEmptyResult(t *testing.T) {
	for _, fault := range mappedtest.Faults {
		for _, row := range []struct {
			name string
			call func(x *timeindex.Index) error // nil for a look-up
		}{
			{"Lookup", func(x *timeindex.Index) error { x.Lookup(50); return nil }},
			{"LookupOffset", func(x *timeindex.Index) error { x.LookupOffset(50); return nil }},
			{"Last", func(x *timeindex.Index) error { x.Last(); return nil }},
			{"At", func(x *timeindex.Index) error { x.At(0); return nil }},
			{"MaybeAppend", func(x *timeindex.Index) error { return x.MaybeAppend(10_000, 10_000, false) }},
			{"Reserve", (*timeindex.Index).Reserve},
			{"TruncateTo", func(x *timeindex.Index) error { return x.TruncateTo(50) }},
			{"Reset", (*timeindex.Index).Reset},
			{"Check", (*timeindex.Index).Check},
		} {
			t.Run(row.name+", "+fault.Name, func(t *testing.T) {
				mappedtest.InChild(t, func(t *testing.T) {
					var memory []byte
					x, path := newIndex(t, 45, timeindex.Options{FS: mappedtest.MapFS{FS: vfs.OS, Mapped: func(m []byte) { memory = m }}})
					for i := range int64(3000) { // more than a page of any system
						require.NoError(t, x.MaybeAppend(i, 46+i, false))
					}
					require.NoError(t, fault.Lose(path, memory))
					if err := row.call(x); err != nil {
						requireFault(t, path, err)
					}
					require.True(t, x.Faulted())
					require.NoError(t, fault.Mend(path, memory))
					requireEmpty(t, x, path)
					require.NoError(t, x.Close())
				})
			})
		}
	}
}

// Reads within the last page of a file do not fault: they return zeros past the end of the file. Those zeros
// must not make 1970 the segment's largest timestamp.
func TestLookupsStaySafeAfterTruncationInsidePage(t *testing.T) {
	x, path := newIndex(t, 45, timeindex.Options{})
	for i := range int64(100) {
		require.NoError(t, x.MaybeAppend(1_000+8*i, 46+i, false))
	}
	require.NoError(t, os.Truncate(path, 50*12+3))
	for i := range int64(100) {
		// Records up to the offset must not be later than the timestamp.
		e := x.Lookup(1_000 + 8*i)
		require.True(t, e.Offset <= 46+i && e.Timestamp <= 1_000+8*i, "%v", e)
		require.LessOrEqual(t, x.LookupOffset(46+i).Offset, 46+i)
	}
	last, some := x.Last()
	require.False(t, some)
	require.Equal(t, timeindex.Entry{Timestamp: -1, Offset: 45}, last)
	require.False(t, x.Faulted())
	requireFault(t, path, x.MaybeAppend(10_000, 200, false))
	require.True(t, x.Faulted())
	require.NoError(t, x.Close())
}
