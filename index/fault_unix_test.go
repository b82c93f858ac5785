//go:build unix

package index_test

import (
	"os"
	"testing"

	"github.com/seglog/seglog/index"
	"github.com/seglog/seglog/internal/testkit/mappedtest"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/stretchr/testify/require"
)

// requireFault requires that `err` is an mmap fault of the index at `path`.
func requireFault(t *testing.T, path string, err error) {
	t.Helper()
	require.ErrorIs(t, err, index.ErrFault)
	var fault *index.FaultError
	require.ErrorAs(t, err, &fault)
	require.Equal(t, path, fault.File)
}

// requireEmpty requires that `x` reads like an empty index with base 45, and that every change fails.
func requireEmpty(t *testing.T, x *index.Index, path string) {
	t.Helper()
	none := index.Entry{Offset: 45}
	require.Equal(t, none, x.Lookup(50))
	require.Equal(t, none, x.At(3))
	require.EqualValues(t, 45, x.LastOffset())
	last, some := x.Last()
	require.Equal(t, none, last)
	require.False(t, some)
	_, some = x.UpperBound(10)
	require.False(t, some)
	for _, call := range []func() error{
		func() error { return x.Append(10_000, 10_000) },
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
			call func(x *index.Index) error // nil for a look-up
		}{
			{"Lookup", func(x *index.Index) error { x.Lookup(50); return nil }},
			{"UpperBound", func(x *index.Index) error { x.UpperBound(50); return nil }},
			{"Last", func(x *index.Index) error { x.Last(); return nil }},
			{"At", func(x *index.Index) error { x.At(0); return nil }},
			{"Append", func(x *index.Index) error { return x.Append(10_000, 10_000) }},
			{"Reserve", (*index.Index).Reserve},
			{"TruncateTo", func(x *index.Index) error { return x.TruncateTo(50) }},
			{"Reset", (*index.Index).Reset},
			{"Check", (*index.Index).Check},
		} {
			t.Run(row.name+", "+fault.Name, func(t *testing.T) {
				mappedtest.InChild(t, func(t *testing.T) {
					var memory []byte
					x, path := newIndex(t, 45, index.Options{FS: mappedtest.MapFS{FS: vfs.OS, Mapped: func(m []byte) { memory = m }}})
					for i := range int64(3000) { // more than a page of any system
						require.NoError(t, x.Append(46+i, i))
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

// Reads within the last page of a file do not fault: they return zeros past the end of the file.
func TestLookupsStaySafeAfterTruncationInsidePage(t *testing.T) {
	x, path := newIndex(t, 45, index.Options{})
	for i := range int64(100) {
		require.NoError(t, x.Append(46+i, 8*i))
	}
	require.NoError(t, os.Truncate(path, 50*8+3))
	for offset := int64(40); offset < 150; offset++ {
		require.LessOrEqual(t, x.Lookup(offset).Offset, max(45, offset))
		require.LessOrEqual(t, x.Lookup(offset).Position, max(0, 8*(offset-46)))
	}
	for position := int64(0); position < 800; position++ {
		if e, ok := x.UpperBound(position); ok {
			require.GreaterOrEqual(t, e.Position, position)
		}
	}
	require.False(t, x.Faulted())
	requireFault(t, path, x.Append(200, 1000))
	require.True(t, x.Faulted())
	require.NoError(t, x.Close())
}
