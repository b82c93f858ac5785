package rewind_test

import (
	"os"
	"path/filepath"
	"runtime"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/embedded"
	"github.com/seglog/seglog/internal/testkit"
)

// symlink creates a symbolic link. It skips the test if Windows cannot create one.
func symlink(t *testing.T, target, link string) {
	t.Helper()
	err := os.Symlink(target, link)
	if err == nil {
		_, err = os.Readlink(link)
	}
	if err != nil && runtime.GOOS == "windows" {
		t.Skip("a symbolic link needs a privilege on Windows, and Wine 8 reports success but creates none:", err)
	}
	require.NoError(t, err)
}

func TestATruncationThroughALinkReachesTheGroupsOfItsTarget(t *testing.T) {
	for _, inDir := range []bool{false, true} {
		for _, appended := range []int{12, 1} {
			w := &world{T: t}
			home, other := t.TempDir(), t.TempDir()
			start := func(root string) {
				var err error
				w.node, err = embedded.Open(root)
				w.must(err)
			}
			start(home)
			w.add("old", 10)
			w.commit("billing", 10)
			w.must(w.node.Close())
			start(other)
			w.must(w.node.Close())
			link := filepath.Join(other, "debit-0")
			symlink(t, filepath.Join(home, "debit-0"), link)
			change := func(l *seglog.Log) {
				w.must(l.TruncateTo(5))
				testkit.AppendEach(t, l, make([]seglog.Record, appended)...)
			}
			if inDir {
				start(other)
				change(w.log(debit))
				w.must(w.node.Close())
			} else {
				l := testkit.OpenLog(t, link, seglog.AppOptions())
				change(l)
				w.must(l.Close())
			}

			start(home)
			w.log(debit)
			require.EqualValues(t, 5, w.offset("billing"))
			require.Empty(t, w.problems())
			w.must(w.node.Close())
		}
	}
}
