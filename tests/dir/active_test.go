package dir_test

import (
	"io/fs"
	"os"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/testkit/effort"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/logtest"
)

// reopenCounter counts how often a segment is opened for appending again.
type reopenCounter struct {
	vfs.FS
	n atomic.Int64
}

func (c *reopenCounter) OpenFile(name string, flag int, perm fs.FileMode) (vfs.File, error) {
	if flag == os.O_RDWR && strings.HasSuffix(name, ".log") {
		c.n.Add(1)
	}
	return c.FS.OpenFile(name, flag, perm)
}

// reopenRatio appends to each of n partitions in turn, and returns the fraction of appends that had to
// reopen files.
func reopenRatio(t *testing.T, n, limit int) float64 {
	const rounds = 6
	fsys := &reopenCounter{FS: logtest.NewDisk(logtest.DiskOptions{}).FS()}
	d := testkit.OpenDir(t, "/data", seglog.DirOptions{
		FS: fsys, MaxOpenSegments: limit, ManualMaintenance: true, Log: seglog.Options{Sync: seglog.SyncNever, SegmentIndexBytes: 120},
	})
	for round := range 2 * rounds {
		if round == rounds {
			fsys.n.Store(0)
		}
		for i := range int32(n) {
			l, err := d.EnsurePartition("t", i)
			require.NoError(t, err)
			testkit.AppendEach(t, l, testkit.One(1, "v"))
		}
	}
	share := float64(fsys.n.Load()) / float64(rounds*n)
	for i := range int32(n) {
		require.Equal(t, testkit.Span(0, 2*rounds-1), testkit.OffsetsOf(testkit.ReadAll(t, testkit.Partition(t, d, "t", i), 0)))
	}
	return share
}

func TestAppendsDegradeGraduallyAboveTheLimitOfOpenSegments(t *testing.T) {
	effort.Slow(t)
	limit := effort.Size(120, 400) // each call of the simulated disk compares all mapped files
	require.Zero(t, reopenRatio(t, limit, limit))
	require.Less(t, reopenRatio(t, limit+limit/40, limit), 0.15)
	require.Less(t, reopenRatio(t, limit+limit/4, limit), 0.5)
}
