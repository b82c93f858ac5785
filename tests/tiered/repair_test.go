package tiered_test

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/testkit/effort"
	"github.com/seglog/seglog/internal/testkit/simstore"
	"github.com/seglog/seglog/logtest"
	"github.com/seglog/seglog/remote"
)

// withDamagedCopy returns a closed log whose segments are tiered and local, and the third of them, whose
// local file is damaged.
func withDamagedCopy(t *testing.T, damage func([]byte) []byte) (*twins, seglog.SegmentInfo) {
	w := newTwins(t, 3, 20_000)
	w.opts.LocalRetentionBytes = -1
	w.reopen()
	w.write(200, 2_000)
	require.Zero(t, w.offload().OffloadedSegments)
	bad := testkit.Segments(t, w.tiered)[2]
	require.NoError(t, w.tiered.Close())
	testkit.Edit(t, testkit.SegmentFile(w.tiered.Dir(), bad.BaseOffset, ".log"), damage)
	return w, bad
}

func flipOne(b []byte) []byte { return flipped(b, len(b)/2) }

func TestARepairTakesADamagedSegmentFromTheStore(t *testing.T) {
	effort.Slow(t)
	for name, damage := range map[string]func([]byte) []byte{
		"flipped": flipOne, "truncated": func(b []byte) []byte { return b[:len(b)/2] }, "empty": func(b []byte) []byte { return b[:0] },
	} {
		w, bad := withDamagedCopy(t, damage)
		want := []string{filepath.Base(testkit.SegmentFile("", bad.BaseOffset, ".log"))}
		report, err := seglog.Repair(t.Context(), w.tiered.Dir(), seglog.RepairOptions{})
		require.NoError(t, err)
		require.Equal(t, want, report.InStore, name)
		for _, apply := range []bool{false, true} {
			report, err := seglog.Repair(t.Context(), w.tiered.Dir(), seglog.RepairOptions{Remote: w.client, Apply: apply})
			require.NoError(t, err)
			require.Equal(t, want, report.Downloaded, name)
			require.Equal(t, apply, report.Applied)
			require.Zero(t, len(report.Removed)+len(report.Gaps), name)
		}
		found, err := seglog.Verify(t.Context(), w.tiered.Dir(), seglog.VerifyOptions{})
		require.NoError(t, err)
		require.Zero(t, found.Damage+found.Warnings, "%s: %v", name, found.Problems)
		w.reopen()
		w.requireSameReads(w.tiered)
	}
}

func TestRepairRemovesRecordsOnlyIfTheRemoteCopyIsKnownBad(t *testing.T) {
	effort.Slow(t)
	for _, copyOf := range []func([]byte) []byte{flipOne, func([]byte) []byte { return nil }} {
		w, bad := withDamagedCopy(t, flipOne)
		opts := seglog.RepairOptions{Remote: refusing{w.client}, Apply: true}
		report, err := seglog.Repair(t.Context(), w.tiered.Dir(), opts)
		require.ErrorIs(t, err, remote.ErrRefused)
		require.False(t, report.Applied)

		w.store.Set(bad.Object, copyOf(w.store.Objects()[bad.Object]))
		opts.Remote = w.client
		report, err = seglog.Repair(t.Context(), w.tiered.Dir(), opts)
		require.NoError(t, err)
		require.Empty(t, report.Downloaded)
		require.Len(t, report.Removed, 1)
		require.NoFileExists(t, testkit.SegmentFile(w.tiered.Dir(), bad.BaseOffset, ".log.cleaned"))
	}
}

type refusing struct{ remote.Store }

func (refusing) Read(context.Context, string, int64, int64) (io.ReadCloser, error) {
	return nil, remote.ErrRefused
}

func TestARepairFromTheStoreCanBeRepeatedAfterACrash(t *testing.T) {
	effort.Slow(t)
	w, _ := withDamagedCopy(t, flipOne)
	disk := logtest.NewDisk(logtest.DiskOptions{})
	files, err := os.ReadDir(w.tiered.Dir())
	require.NoError(t, err)
	for _, f := range files {
		data, err := os.ReadFile(filepath.Join(w.tiered.Dir(), f.Name()))
		require.NoError(t, errors.Join(err, disk.WriteFile("/orders-0/"+f.Name(), data)))
	}
	disk.SyncAll()
	repair := func(disk *logtest.Disk) {
		report, err := seglog.Repair(t.Context(), "/orders-0", seglog.RepairOptions{FS: disk.FS(), Remote: w.client, Apply: true})
		require.NoError(t, err, disk)
		require.Empty(t, report.Gaps, disk)
	}
	var left []*logtest.Disk
	disk.OnCrash(3, 1, nil, func(c logtest.Crash) { left = append(left, c.Disk) })
	repair(disk)
	disk.OnOp(nil)
	require.Greater(t, len(left), 10)
	want := testkit.OffsetsOf(testkit.ReadAll(t, w.local, 0))
	for i, disk := range left {
		if !effort.Tries(i) {
			continue
		}
		repair(disk)
		l := testkit.OpenLog(t, "/orders-0", seglog.Options{FS: disk.FS(), ReadOnly: true})
		require.Equal(t, want, testkit.OffsetsOf(testkit.ReadAll(t, l, 0)), disk)
	}
}

func TestARepairInAnOpenDirUsesItsStore(t *testing.T) {
	effort.Slow(t)
	opts := tieredOptions(simstore.New().Client(), 1<<20)
	dirOpts := seglog.DirOptions{Remote: opts.Remote}
	opts.Remote, opts.LocalRetentionBytes = seglog.RemoteOptions{}, -1
	dirOpts.Log = opts
	d, err := seglog.OpenDir(t.TempDir(), dirOpts)
	require.NoError(t, err)
	defer d.Close()
	l, err := d.CreatePartition("orders", 0, nil)
	require.NoError(t, err)
	seal(t, l, 3, 2000)
	require.NoError(t, l.Offload(t.Context()))
	testkit.Edit(t, testkit.SegmentFile(l.Dir(), 1, ".log"), flipOne)

	report, err := d.Repair(t.Context(), "orders", 0, seglog.RepairOptions{Apply: true})
	require.NoError(t, err)
	require.Equal(t, []string{"00000000000000000001.log"}, report.Downloaded)
	l, err = d.Partition("orders", 0)
	require.NoError(t, err)
	require.Equal(t, testkit.Span(0, 2), testkit.OffsetsOf(testkit.ReadAll(t, l, 0)))
}
