package recovery_test

import (
	"io"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/logtest"
)

const createdPath = "/a/b/data/orders-0"

// creators open the log at createdPath, and create it if needed.
var creators = map[string]func(*testing.T, seglog.FS) (*seglog.Log, io.Closer){
	"Log": func(t *testing.T, fsys seglog.FS) (*seglog.Log, io.Closer) {
		l, err := seglog.Open(createdPath, seglog.Options{FS: fsys, Sync: seglog.SyncAlways, SegmentIndexBytes: 4096})
		require.NoError(t, err)
		return l, l
	},
	"Dir": func(t *testing.T, fsys seglog.FS) (*seglog.Log, io.Closer) {
		opts := seglog.Options{Sync: seglog.SyncAlways, SegmentIndexBytes: 4096}
		d, err := seglog.OpenDir("/a/b/data", seglog.DirOptions{FS: fsys, ManualMaintenance: true, Log: opts})
		require.NoError(t, err)
		l, err := d.EnsurePartition("orders", 0)
		require.NoError(t, err)
		return l, d
	},
}

// The log takes the place of a deleted one or is the first, and its creation is killed before each operation or never.
func TestACreationIsDurableBeforeItsFirstAcknowledgement(t *testing.T) {
	for name, open := range creators {
		for _, again := range []bool{false, true} {
			t.Run(name, func(t *testing.T) {
				disk, revision := logtest.NewDisk(logtest.DiskOptions{}), ""
				if again {
					l, owner := open(t, disk.FS())
					testkit.AppendEach(t, l, testkit.One(1, "job"))
					revision = testkit.OpenBeside(t, l, seglog.Options{FS: disk.FS()}).Revision(1)
					if d, ok := owner.(*seglog.Dir); ok {
						require.NoError(t, d.DeletePartition("orders", 0))
					}
					require.NoError(t, owner.Close())
					require.NoError(t, vfs.RemoveTree(disk.FS(), createdPath))
				}
				var killed []*logtest.Disk
				disk.OnOp(func(logtest.Op) { killed = append(killed, disk.Kill()) })
				_, owner := open(t, disk.FS())
				disk.OnOp(nil)
				killed = append(killed, disk.Kill())
				require.NoError(t, owner.Close())

				for op, restarted := range killed {
					l, owner := open(t, restarted.FS())
					testkit.AppendEach(t, l, testkit.One(1, "job"))
					for cut := range restarted.States(4, 1) {
						l, owner := open(t, cut.FS())
						require.EqualValues(t, 1, l.Offsets().End, "killed before operation %d; %s", op, cut)
						_, recreated := testkit.OpenBeside(t, l, seglog.Options{FS: cut.FS()}).ReplacedSince(revision)
						require.Equal(t, again, recreated, "killed before operation %d; %s", op, cut)
						require.NoError(t, owner.Close())
					}
					require.NoError(t, owner.Close())
				}
			})
		}
	}
}
