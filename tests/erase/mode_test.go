package erase_test

import (
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/vfs"
)

func TestARewrittenSegmentKeepsItsPermissionsAndOwner(t *testing.T) {
	if runtime.GOOS == "windows" {
		t.Skip("Windows has no permission bits")
	}
	t.Parallel()
	opts := unrolled
	opts.CleanupPolicy = seglog.CleanupCompact
	open := func(t *testing.T, dir string) *seglog.Log { return testkit.OpenLog(t, dir, opts) }
	for name, rewrite := range map[string]func(t *testing.T, dir string){
		"erase":   func(t *testing.T, dir string) { erase(t, open(t, dir), byKey(victim)) },
		"compact": func(t *testing.T, dir string) { testkit.Compact(t, open(t, dir), nil) },
		"pack": func(t *testing.T, dir string) {
			_, err := open(t, dir).Pack(t.Context(), nil)
			require.NoError(t, err)
		},
		"lost indexes": func(t *testing.T, dir string) {
			for _, suffix := range []string{".index", ".timeindex", ".txnindex"} {
				require.NoError(t, os.Remove(testkit.SegmentFile(dir, 0, suffix)))
			}
			testkit.Committed(t, open(t, dir))
		},
		"reindex": func(t *testing.T, dir string) {
			_, err := seglog.Reindex(t.Context(), dir, seglog.ReindexOptions{})
			require.NoError(t, err)
		},
		"repair": func(t *testing.T, dir string) {
			testkit.Edit(t, testkit.SegmentFile(dir, 0, ".log"), func(b []byte) []byte { b[100]++; return b })
			_, err := seglog.Repair(t.Context(), dir, seglog.RepairOptions{Apply: true})
			require.NoError(t, err)
		},
	} {
		for _, mode := range []fs.FileMode{0o600, 0o660} {
			t.Run(name+"/"+mode.String(), func(t *testing.T) {
				l := shaped(t, opts, ". . . . . . x x")
				txn := &testkit.Producer{T: t, Log: l, ID: 1, Txn: true}
				_, err := l.Append([]seglog.Record{testkit.KV("k", "v")}, &seglog.AppendOptions{Producer: &seglog.Producer{ID: 1, Transactional: true}})
				require.NoError(t, err)
				txn.End(seglog.Abort)
				testkit.Roll(t, l)
				testkit.CloseLog(t, l)
				files := func() map[string]fs.FileInfo {
					all := map[string]fs.FileInfo{}
					for _, name := range testkit.Names(t, l.Dir()) {
						if strings.HasPrefix(name, "00000000000000000000.") && !strings.HasSuffix(name, ".deleted") {
							all[name], err = os.Stat(filepath.Join(l.Dir(), name))
							require.NoError(t, err)
						}
					}
					return all
				}
				owner := os.Geteuid()
				if owner == 0 {
					owner = 4711
				}
				before := files()
				for name := range before {
					require.NoError(t, os.Chmod(filepath.Join(l.Dir(), name), mode))
					require.NoError(t, os.Chown(filepath.Join(l.Dir(), name), owner, -1))
				}
				rewrite(t, l.Dir())
				replaced := false
				for name, info := range files() {
					uid, _, _ := vfs.Owner(info)
					require.Equal(t, []any{mode, owner}, []any{info.Mode(), uid}, name)
					replaced = replaced || before[name] == nil || !os.SameFile(before[name], info) || !before[name].ModTime().Equal(info.ModTime())
				}
				require.True(t, replaced)
			})
		}
	}
}
