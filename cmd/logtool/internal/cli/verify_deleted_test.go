package cli

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/vfs"
)

func TestVerifyTellsADeletionDuringItsRunFromALoss(t *testing.T) {
	t.Parallel()
	for _, deleted := range []bool{true, false} {
		for opens := int64(1); opens <= 4; opens++ {
			data := t.TempDir()
			d := testkit.OpenDir(t, data, seglog.DirOptions{Log: testkit.Quick, ManualMaintenance: true})
			for n := range int32(4) {
				l := testkit.Create(t, d, "orders", n)
				testkit.Plain(t, l, 3)
				testkit.Roll(t, l)
			}
			testkit.Plain(t, testkit.Create(t, d, "users", 0), 3)
			require.NoError(t, d.Maintain(t.Context()))
			var failed error
			fsys := &changingFS{FS: vfs.OS, change: func() {
				if deleted {
					failed = d.DeletePartitions("orders", []int32{0, 1, 2, 3})
				} else {
					failed = os.Rename(filepath.Join(data, "orders-3"), filepath.Join(t.TempDir(), "orders-3"))
				}
			}}
			fsys.left.Store(opens)
			got := runIn(t, app.Env{FS: fsys}, "verify", data)
			require.NoError(t, failed)
			if deleted {
				require.Zero(t, got.status, "%s%s", got.stdout, got.stderr)
				require.Contains(t, got.stderr, "orders-3: deleted during the check")
			} else {
				require.NotZero(t, got.status, "%s%s", got.stdout, got.stderr)
			}
		}
	}
}
