package tiered_test

import (
	"fmt"
	"math"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/store/tier"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/testkit/simstore"
	"github.com/seglog/seglog/logtest"
	"github.com/seglog/seglog/record"
)

// This file tests removals that a failure or a crash has interrupted.

// withLocalCopies returns a log with three tiered segments of four batches each, which may be offloaded after a minute.
func withLocalCopies(t *testing.T) *simulated {
	s := newSimulated(t)
	require.NoError(t, s.Close())
	s.opts.SegmentBytes, s.opts.LocalRetentionBytes, s.opts.RetentionBytes = 1<<20, -1, -1
	s.opts.LocalRetentionTime, s.onRequest = time.Minute, true
	s.open()
	for range 3 {
		testkit.AppendEach(t, s.Log, testkit.Many(4, time.Now().UnixMilli())...)
		testkit.Roll(t, s.Log)
	}
	testkit.AppendEach(t, s.Log, testkit.One(time.Now().UnixMilli(), "last"))
	require.NoError(t, s.Offload(t.Context()))
	require.NoError(t, s.Ship(t.Context()))
	require.Equal(t, []int{3, 0}, []int{s.Tiers().RemoteSegments, s.Tiers().OffloadedSegments})
	return s
}

// The manifest commits a deletion, so the state and the list may lag it.
func TestADeletionHoldsIfOnlyTheManifestHasIt(t *testing.T) {
	for _, offloaded := range []bool{false, true} {
		for _, offset := range []int64{2, 6, 13} {
			t.Run(fmt.Sprintf("offloaded %v, offset %d", offloaded, offset), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) { deleteInTheManifest(t, offloaded, offset) })
			})
		}
	}
}

func deleteInTheManifest(t *testing.T, offloaded bool, offset int64) {
	s := withLocalCopies(t)
	require.NoError(t, s.Close())
	s.onRequest, s.opts.LocalRetentionTime = false, time.Hour
	if offloaded {
		s.opts.LocalRetentionBytes = 600
	}
	s.open()
	require.NoError(t, s.Offload(t.Context()))
	require.Equal(t, offloaded, s.Tiers().LocalStart == 4)
	for _, name := range []string{"seglog.state*", "seglog.tiers*", layout.OffloadedName} {
		for _, kind := range []logtest.Kind{logtest.Write, logtest.Remove} {
			s.disk.Fail(logtest.Calls{Name: name, Kind: kind}, syscall.EIO)
		}
	}
	require.NoError(t, s.DeleteBefore(offset))
	testkit.Pass(2 * testkit.RemoteWindow) // the store removes the objects of the deleted segments
	s.kill()
	s.disk.Heal()
	testkit.RequireVerifyAgrees(t, s.disk, "log", "a list that lags")
	s.open()
	require.Equal(t, offset, s.Offsets().Start)
	require.Len(t, testkit.ReadAll(t, s.Log, offset), 13-int(offset))
	s.remote.RequireRestores(t, s.Log)
}

func failUploads(r simstore.Request) simstore.Fault {
	if r.Verb == "create" {
		return simstore.Fail
	}
	return simstore.None
}

// The store has the segments from before the packing, and the manifest explains no change below its start.
func TestPackedFilesThatARemovalHasLeftAreNoConflict(t *testing.T) {
	for _, c := range []struct {
		name           string
		delete, repair bool
	}{
		{"offload", false, false}, {"offload and repair", false, true},
		{"delete", true, false}, {"delete and repair", true, true},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := withLocalCopies(t)
				s.disk.Fail(logtest.Calls{Name: "*.log", Kind: logtest.Remove}, syscall.EIO)
				pack := sync.OnceFunc(func() {
					s.remote.Client.SetFaults(failUploads)
					_, err := s.Pack(t.Context(), &seglog.PackOptions{Compression: record.Snappy})
					assert.NoError(t, err)
				})
				if c.delete {
					pack()
					require.NoError(t, s.DeleteBefore(12))
				} else {
					// An offload checks the objects of the segments just before it removes their files.
					s.remote.Client.SetFaults(func(r simstore.Request) simstore.Fault {
						if r.Verb == "read" && strings.HasSuffix(r.Key, tier.IndexesSuffix) {
							pack()
						}
						return simstore.None
					})
					testkit.Pass(2 * time.Minute)
					testkit.AppendEach(t, s.Log, testkit.One(time.Now().UnixMilli(), "keeps the last segment active"))
					require.ErrorIs(t, s.Offload(t.Context()), syscall.EIO)
				}
				require.EqualValues(t, 12, s.Tiers().LocalStart)
				want := testkit.Readable(t, s.Log, math.MaxInt64)
				s.kill()
				s.disk.Heal()
				_, err := s.disk.ReadFile("log/" + layout.LogName(8))
				require.NoError(t, err)

				if c.repair {
					report, err := seglog.Repair(t.Context(), "log", seglog.RepairOptions{FS: s.disk.FS(), Remote: s.remote.Store.Client(), Apply: true})
					require.NoError(t, err)
					require.Empty(t, report.SetAside)
					require.False(t, report.UnshippedLost)
					require.Empty(t, report.Downloaded)
				}
				s.opts.RemoteCopyDisabled = true // so the files stay
				s.open()
				s.remote.RequireRestores(t, s.Log)
				require.Equal(t, want, testkit.Readable(t, s.Log, math.MaxInt64))
			})
		})
	}
}

// The list on the disk is unchanged, so offloading can free the disk.
func TestADeletionThatAFullDiskRefusesDoesNotStopOffloading(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := withLocalCopies(t)
		require.NoError(t, s.Close())
		s.onRequest, s.opts.LocalRetentionTime, s.opts.LocalRetentionBytes = false, time.Hour, 600
		s.open()
		require.NoError(t, s.Offload(t.Context()))
		require.EqualValues(t, 4, s.Tiers().LocalStart)
		want := testkit.ReadAll(t, s.Log, 0)

		s.disk.SetCapacity(1)
		require.ErrorIs(t, s.DeleteBefore(6), syscall.ENOSPC)
		testkit.Pass(12 * time.Hour)
		require.EqualValues(t, 12, s.Tiers().LocalStart)

		s.kill()
		s.disk.SetCapacity(1 << 30)
		s.open()
		require.Equal(t, want, testkit.ReadAll(t, s.Log, 0))
	})
}

// An empty segment has no remote copy. If it were offloaded last, only the state would explain its offsets.
func TestAGapBetweenTheTiersSurvivesTheLossOfTheState(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := withLocalCopies(t)
		require.NoError(t, s.TruncateTo(12))
		_, err := s.Append(testkit.Many(4, time.Now().UnixMilli()), &seglog.AppendOptions{Producer: &seglog.Producer{ID: 7}})
		require.NoError(t, err)
		require.NoError(t, s.ForceTruncateTo(14)) // it removes the whole batch, which leaves the segment 12 empty
		want := testkit.ReadAll(t, s.Log, 0)
		testkit.Pass(2 * time.Minute)
		require.NoError(t, s.Offload(t.Context()))
		require.Equal(t, 3, s.Tiers().OffloadedSegments)
		require.NoError(t, s.Close())

		require.NoError(t, s.disk.FS().Remove("log/seglog.state"))
		require.NoError(t, s.disk.FS().Remove("log/seglog.state.copy"))
		s.open()
		require.Equal(t, want, testkit.ReadAll(t, s.Log, 0))
		require.EqualValues(t, 14, s.Offsets().End)
	})
}
