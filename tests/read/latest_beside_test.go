package read_test

import (
	"fmt"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
)

// A key that is superseded, and compacted away before the table has come to it, is found
// all the same.
func TestAKeyTableMissesNoKeyThatIsCompactedMeanwhile(t *testing.T) {
	l := testkit.OpenLog(t, t.TempDir(), testkit.Compacted)
	for _, key := range []string{"a", "b", "k"} {
		testkit.Put(t, l, key, "first")
	}
	ctx := &testkit.Meanwhile{Context: t.Context(), Do: func() {
		testkit.Put(t, l, "k", "second")
		testkit.Roll(t, l)
		testkit.Compact(t, l, nil)
	}}
	//lint:ignore SA1019 The deprecated KeyTable must keep working.
	r, found, err := seglog.NewKeyTable(l, 1<<20).Latest(ctx, []byte("k"))
	require.NoError(t, err)
	require.True(t, found)
	require.Equal(t, "second", string(r.Value))
}

// What a read-only log looks up by key was the last record of it at some time since it
// was last refreshed, though another process has compacted it: neither one that had been
// superseded before, nor none.
func TestALookUpByKeyIsRightBesideACompaction(t *testing.T) {
	opts := testkit.Compacted
	opts.SegmentBytes = 150 // each is a group of its own
	for _, row := range []struct {
		name string
		held int64 // an offset whose segment is open before
		keys []string
	}{
		{"an older record is held open", 0, []string{"k", "a", "b", "k"}},
		{"there is no older one", -1, []string{"a", "b", "c", "k"}},
	} {
		t.Run(row.name, func(t *testing.T) {
			l := testkit.OpenLog(t, filepath.Join(t.TempDir(), "topic-0"), opts)
			for i, key := range row.keys {
				testkit.Put(t, l, key, fmt.Sprint("v", i))
				if i%2 == 1 {
					testkit.Roll(t, l)
				}
			}
			ro, again := testkit.OpenBeside(t, l, opts), testkit.OpenBeside(t, l, opts)
			if row.held >= 0 {
				for _, l := range []*seglog.Log{ro, again} {
					_, err := l.Get(row.held)
					require.NoError(t, err)
				}
			}
			testkit.Put(t, l, "k", "newest")
			testkit.Roll(t, l)
			testkit.Compact(t, l, nil)
			r, found, err := ro.LatestByKey(t.Context(), []byte("k"))
			require.NoError(t, err)
			require.True(t, found)
			require.Equal(t, "newest", string(r.Value))
			//lint:ignore SA1019 The deprecated KeyTable must keep working.
			r, found, err = seglog.NewKeyTable(again, 1<<20).Latest(t.Context(), []byte("k"))
			require.NoError(t, err)
			require.True(t, found)
			require.Equal(t, "newest", string(r.Value))
		})
	}
}
