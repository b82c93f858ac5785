package remote_test

import (
	"fmt"
	"maps"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/testkit/effort"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/remote"
)

// singleBackups is a world with a second store, for backups that are made one at a time.
type singleBackups struct {
	*world
	way    string
	target remote.Store
	// refuses is true if a backup fails for an absent partition, because the open Dir keeps it offline.
	refuses bool
}

func eachSingleBackup(t *testing.T, test func(*singleBackups)) {
	for _, kind := range []string{"ships", "alone", "alone with an identity"} {
		for _, way := range []string{"Dir.Backup", "Dir.BackupTo", "BackupTo"} {
			t.Run(kind+"/"+way, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					b := &singleBackups{way: way, refuses: kind == "ships" && way != "BackupTo"}
					b.world = started(t, func(o *seglog.DirOptions) {
						if kind != "ships" {
							o.Remote = seglog.RemoteOptions{}
						}
						if kind == "alone with an identity" {
							o.Identity = &seglog.Identity{ClusterID: "ours", NodeID: 1}
						}
					})
					var err error
					b.target, err = remote.NewDirectory("backup", b.disk.FS())
					require.NoError(t, err)
					b.write(b.log("orders", 0), 3)
					b.write(b.log("orders", 1), 3)
					b.write(testkit.Create(t, b.Dir, "without-id", 0), 3)
					b.write(b.log("other", 0), 3)
					test(b)
				})
			})
		}
	}
}

// backUp backs up the closed directory. It opens and closes it if the backup method needs an open Dir.
func (b *singleBackups) backUp() (seglog.BackupResult, error) {
	if b.way == "BackupTo" {
		return seglog.BackupTo(b.Context(), "data", b.target, seglog.BackupOptions{FS: b.disk.FS()})
	}
	require.NoError(b, b.open())
	defer b.Close()
	if b.way == "Dir.Backup" {
		return b.Backup(b.Context(), "backup")
	}
	return b.BackupTo(b.Context(), b.target, seglog.BackupOptions{})
}

func (b *singleBackups) requireComplete(names ...string) {
	res, err := b.backUp()
	require.NoError(b, err)
	require.Empty(b, res.Absent)
	require.Equal(b, names, slices.Sorted(maps.Keys(restored(b.T, b.target, time.Time{}))))
}

func (b *singleBackups) requireReportedAbsent(names ...string) {
	res, err := b.backUp()
	if !b.refuses {
		if b.way == "Dir.Backup" {
			require.ErrorIs(b, err, seglog.ErrCorrupt)
		} else {
			require.NoError(b, err)
		}
		require.Equal(b, names, res.Absent)
		return
	}
	for _, name := range names {
		require.ErrorContains(b, err, name)
	}
}

func (b *singleBackups) restart() {
	require.NoError(b, b.open())
	require.NoError(b, b.Close())
}

func TestBackupKeepsAndReportsAnAbsentPartition(t *testing.T) {
	effort.Slow(t)
	for _, alsoLost := range []string{"nothing", "seglog.partitions"} {
		t.Run(fmt.Sprint("and ", alsoLost), func(t *testing.T) {
			eachSingleBackup(t, func(b *singleBackups) {
				want := viewOf(b.T, b.Dir)
				require.NoError(b, b.Close())
				b.requireComplete("orders-0", "orders-1", "other-0", "without-id-0")
				b.remove("data/orders-1", "data/without-id-0")
				for range 3 {
					b.requireReportedAbsent("orders-1", "without-id-0")
					require.Equal(b, want, restored(b.T, b.target, time.Time{}))
					if alsoLost != "nothing" {
						b.remove("data/" + alsoLost)
					}
					b.restart()
				}
			})
		})
	}
}

func TestFirstBackupReportsAPartitionLostSeveralRestartsAgo(t *testing.T) {
	eachSingleBackup(t, func(b *singleBackups) {
		require.NoError(b, b.Close())
		b.move("data/orders-1", "unmounted")
		b.remove("data/without-id-0")
		b.restart()
		b.restart()
		b.requireReportedAbsent("orders-1", "without-id-0")
		b.move("unmounted", "data/orders-1")
		b.requireReportedAbsent("without-id-0")
	})
}

func TestABackupDropsADeletedPartition(t *testing.T) {
	eachSingleBackup(t, func(b *singleBackups) {
		require.NoError(b, b.Close())
		b.requireComplete("orders-0", "orders-1", "other-0", "without-id-0")
		b.remove("data/orders-1")
		require.NoError(b, b.open())
		for _, p := range b.Partitions() {
			if p.Topic == "orders" {
				require.NoError(b, b.DeletePartition(p.Topic, p.Partition))
			}
		}
		require.NoError(b, b.DeletePartition("without-id", 0))
		require.NoError(b, b.Maintain(b.Context()))
		require.NoError(b, b.Close())
		b.restart()
		b.requireComplete("other-0")

		// The deletion does not cover a later partition of that name.
		require.NoError(b, b.open())
		b.write(testkit.Create(b, b.Dir, "without-id", 0), 3)
		require.NoError(b, b.Close())
		b.requireComplete("other-0", "without-id-0")
		b.remove("data/without-id-0")
		b.requireReportedAbsent("without-id-0")
	})
}

func TestABackupKeepsTheCopyOfAnOfflinePartition(t *testing.T) {
	for name, change := range map[string]func(*singleBackups){
		"an empty mount point": func(b *singleBackups) { require.NoError(b, vfs.MakeDirectory(b.disk.FS(), "data/orders-1")) },
		"another topic":        func(b *singleBackups) { b.move("data/other-0", "data/orders-1") },
	} {
		t.Run(name, func(t *testing.T) {
			eachSingleBackup(t, func(b *singleBackups) {
				want, ships := viewOf(b.T, b.Dir), b.Hooks().RemoteOptions().Store != nil
				require.NoError(b, b.Close())
				if name == "an empty mount point" && !ships {
					return // such a directory opens it as an empty log
				}
				b.requireComplete("orders-0", "orders-1", "other-0", "without-id-0")
				b.remove("data/orders-1")
				change(b)
				res, err := b.backUp()
				require.Contains(b, fmt.Sprint(res.Absent, err), "orders-1")
				require.Equal(b, want, restored(b.T, b.target, time.Time{}))
			})
		})
	}
}
