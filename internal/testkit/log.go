package testkit

import (
	"context"
	"path/filepath"
	"slices"
	"testing"

	"github.com/seglog/seglog"
	"github.com/stretchr/testify/require"
)

// TB holds the methods that testing.TB and rapid.T have in common.
type TB interface {
	require.TestingT
	Helper()
	Cleanup(func())
	Context() context.Context
}

// Quick holds options for tests that depend on neither durability nor the clock.
var Quick = seglog.Options{Sync: seglog.SyncNever, TimestampAfterMax: -1}

// OpenLog opens a log and closes it when the test ends.
func OpenLog(t TB, dir string, opts seglog.Options) *seglog.Log {
	t.Helper()
	if opts.AheadBytes == 0 {
		opts.AheadBytes = *Ahead
	}
	if *Ahead < 0 && opts.LookupBytes == 0 {
		opts.LookupBytes = -1
	}
	l, err := seglog.Open(dir, opts)
	require.NoError(t, err)
	t.Cleanup(func() { l.Close() })
	return l
}

// OpenSized is like OpenLog, but disables preallocation, for tests that check the size of a log's file
// while the log is open.
func OpenSized(t TB, dir string, opts seglog.Options) *seglog.Log {
	t.Helper()
	opts.AheadBytes = -1
	return OpenLog(t, dir, opts)
}

// Reopen closes l and opens its directory again.
func Reopen(t TB, l *seglog.Log, opts seglog.Options) *seglog.Log {
	t.Helper()
	CloseLog(t, l)
	return OpenLog(t, l.Dir(), opts)
}

func CloseLog(t TB, l *seglog.Log) {
	t.Helper()
	require.NoError(t, l.Close())
}

// Crash copies the directory of the open log l and returns the path of the copy. The copy holds what
// the process would leave on disk if it were killed now.
func Crash(t testing.TB, l *seglog.Log) string {
	t.Helper()
	return CopyDir(t, l.Dir(), filepath.Join(t.TempDir(), filepath.Base(l.Dir())))
}

// DeleteBefore advances the log start offset, and waits until the deleted segments' files are removed.
func DeleteBefore(t TB, l *seglog.Log, offset int64) {
	t.Helper()
	require.NoError(t, l.DeleteBefore(offset))
	require.NoError(t, l.DeleteBefore(offset), "there is nothing left to do but to wait")
}

// ReadAll returns copies of all records from the given offset onward. It requires that their offsets
// increase.
func ReadAll(t TB, l *seglog.Log, from int64) []seglog.Record {
	t.Helper()
	all := []seglog.Record{}
	last := int64(-1)
	for r, err := range l.Records(t.Context(), from, &seglog.IterOptions{Isolation: seglog.ReadUncommitted}) {
		require.NoError(t, err)
		require.Greater(t, r.Offset, last)
		last = r.Offset
		all = append(all, r.Clone())
	}
	return all
}

// OffsetsFrom returns the offsets of all readable records from the given offset onward. It skips
// damaged ranges and returns their errors.
func OffsetsFrom(t TB, l *seglog.Log, from int64) (found []int64, damage []*seglog.CorruptionError) {
	t.Helper()
	found = []int64{}
	for r, err := range l.Records(t.Context(), from, &seglog.IterOptions{Isolation: seglog.ReadUncommitted, SkipDamaged: true}) {
		if err != nil {
			var d *seglog.CorruptionError
			require.ErrorAs(t, err, &d)
			require.Less(t, len(damage), 10_000, "reading does not end")
			damage = append(damage, d)
			continue
		}
		if n := len(found); n > 0 {
			require.Greater(t, r.Offset, found[n-1])
		}
		found = append(found, r.Offset)
	}
	return found, damage
}

// Span returns the offsets from first to last, inclusive.
func Span(first, last int64) []int64 {
	s := []int64{}
	for o := first; o <= last; o++ {
		s = append(s, o)
	}
	return s
}

func Spans(parts ...[]int64) []int64 { return slices.Concat(parts...) }

func Stats(t TB, l *seglog.Log) seglog.Stats {
	t.Helper()
	st, err := l.Stats()
	require.NoError(t, err)
	return st
}

func Segments(t TB, l *seglog.Log) []seglog.SegmentInfo {
	t.Helper()
	all, err := l.Segments()
	require.NoError(t, err)
	return all
}

func Bases(t TB, l *seglog.Log) []int64 {
	t.Helper()
	list := []int64{}
	for _, s := range Segments(t, l) {
		list = append(list, s.BaseOffset)
	}
	return list
}

// OffsetForTime returns the offset that Log.OffsetForTime finds, or -1 if it finds none.
func OffsetForTime(t TB, l *seglog.Log, timestamp int64) int64 {
	t.Helper()
	at, found, err := l.OffsetForTime(timestamp)
	require.NoError(t, err)
	if !found {
		return -1
	}
	return at.Offset
}

func Roll(t TB, l *seglog.Log) {
	t.Helper()
	_, err := l.Roll()
	require.NoError(t, err)
}
