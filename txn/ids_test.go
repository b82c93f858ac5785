package txn

import (
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/logtest"
)

func openIDs(t *testing.T, disk *logtest.Disk) (*ProducerIDs, error) {
	dir, err := seglog.OpenDir("data", seglog.DirOptions{FS: disk.FS(), ManualMaintenance: true})
	require.NoError(t, err)
	t.Cleanup(func() { dir.Close() })
	return OpenProducerIDs(dir)
}

func firstIDOn(t *testing.T, disk *logtest.Disk) int64 {
	ids, err := openIDs(t, disk)
	require.NoError(t, err)
	id, err := ids.Next()
	require.NoError(t, err)
	return id
}

// The clock stands still in the bubble, so only the file keeps the ids apart.
func TestNoCrashRepeatsAProducerID(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := logtest.NewDisk(logtest.DiskOptions{})
		ids, err := openIDs(t, disk)
		require.NoError(t, err)
		last := int64(firstID - 1)
		disk.OnCrash(20, 1, nil, func(c logtest.Crash) { require.Greater(t, firstIDOn(t, c.Disk), last, "%s", c) })
		for range 2*idBlock + 1 {
			id, err := ids.Next()
			require.NoError(t, err)
			require.Greater(t, id, last)
			last = id
		}
		disk.OnOp(nil)
		time.Sleep(time.Second) // in the bubble
		require.Greater(t, firstIDOn(t, logtest.NewDisk(logtest.DiskOptions{})), last, "without the file")
	})
}

func TestNoProducerIDWithoutAReservation(t *testing.T) {
	disk := logtest.NewDisk(logtest.DiskOptions{})
	ids, err := openIDs(t, disk)
	require.NoError(t, err)
	disk.Fail(logtest.Calls{Kind: logtest.Sync}, syscall.EIO)
	for range 2 {
		_, err = ids.Next()
		require.ErrorIs(t, err, syscall.EIO)
	}
	disk.Heal()
	id, err := ids.Next()
	require.NoError(t, err)
	require.Less(t, id, int64(1<<53), "JSON readers keep it exact")
}

func TestDamagedFileOfProducerIDsIsNamed(t *testing.T) {
	for _, content := range []string{"", "version 2\nnext 1798000000000000\n", "version 1\nnext 17", "version 1\nnext 9223372036854775807\n"} {
		disk := logtest.NewDisk(logtest.DiskOptions{})
		require.NoError(t, disk.WriteFile("data/"+"seglog.producer-ids", []byte(content)))
		_, err := openIDs(t, disk)
		require.ErrorIs(t, err, seglog.ErrCorrupt)
		require.ErrorContains(t, err, "seglog.producer-ids")
	}
}
