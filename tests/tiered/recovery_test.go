package tiered_test

import (
	"fmt"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/logtest"
)

// simulated is a tiered log on a simulated disk. It needs the fake clock.
type simulated struct {
	*seglog.Log
	t      *testing.T
	disk   *logtest.Disk
	remote *testkit.Remote
	opts   seglog.Options

	onRequest bool // only calls of Offload and Ship use the store
}

func newSimulated(t *testing.T) *simulated {
	s := &simulated{t: t, disk: logtest.NewDisk(logtest.DiskOptions{}), remote: testkit.NewRemote(1), opts: testkit.Small}
	s.opts.Tiered, s.opts.LocalRetentionBytes, s.opts.RetentionBytes, s.opts.RetentionTime = true, 1, 200, -1
	s.open()
	return s
}

func (s *simulated) open() {
	s.opts.FS = s.disk.FS()
	s.remote.Connect(&s.opts)
	if s.onRequest {
		s.opts.Remote.Interval, s.opts.Remote.Window = time.Hour, 0
	}
	s.Log = testkit.OpenLog(s.t, "log", s.opts)
}

func (s *simulated) kill() {
	synctest.Wait()
	s.remote.Disconnect()
	s.disk = s.disk.Kill()
	_ = s.Close() // it cannot reach the store
}

// offloadEach appends n records, and offloads each in a segment of its own. The last one stays local.
func (s *simulated) offloadEach(n int) {
	for _, r := range testkit.Many(n, 1) {
		testkit.Roll(s.t, s.Log)
		testkit.AppendEach(s.t, s.Log, r)
	}
	require.NoError(s.t, s.Offload(s.t.Context()))
	require.Equal(s.t, s.Offsets().End-1, s.Tiers().LocalStart)
}

func (s *simulated) failTierListWrites() {
	for _, name := range []string{layout.TiersName + ".tmp", layout.TiersSpareName} {
		s.disk.Fail(logtest.Calls{Name: name, Kind: logtest.Write}, syscall.ENOSPC)
	}
}

func TestRetentionDeletesRemoteSegmentsIfTheTierListCannotBeWritten(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSimulated(t)
		s.offloadEach(8)
		s.failTierListWrites()
		_, err := s.ApplyRetention(t.Context())
		require.NoError(t, err)
		start := s.Offsets().Start
		require.Positive(t, start)
		testkit.Pass(2 * testkit.RemoteWindow)
		s.kill()
		s.open()
		require.Equal(t, start, s.Offsets().Start)
		require.Len(t, testkit.ReadAll(t, s.Log, start), 8-int(start))

		// Removing a local segment needs no space.
		testkit.Roll(t, s.Log)
		testkit.AppendEach(t, s.Log, testkit.One(9, "stays"))
		s.failTierListWrites()
		require.NoError(t, s.DeleteBefore(8))
		s.kill()
		s.open()
		require.EqualValues(t, 8, s.Offsets().Start)
	})
}

func TestFailedRemovalOfTheOffloadedMarkerIsRetried(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSimulated(t)
		s.offloadEach(3)
		s.disk.Fail(logtest.Calls{Name: layout.OffloadedName, Kind: logtest.Remove, Nth: 1}, syscall.EIO)
		require.NoError(t, s.DeleteBefore(2))
		require.Equal(t, 1, s.disk.Failed())
		require.NoError(t, s.Offload(t.Context()))
		_, err := s.disk.ReadFile("log/" + layout.OffloadedName)
		require.Error(t, err)
		s.kill()
		s.open()
		require.EqualValues(t, 2, s.Offsets().Start)
	})
}

func TestALostSnapshotRevealsNoAbortedRecordOfAnOffloadedSegment(t *testing.T) {
	for _, damaged := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			s := newSimulated(t)
			p := seglog.Producer{ID: 1, Transactional: true}
			_, err := s.Append(testkit.Many(2, 1), &seglog.AppendOptions{Producer: &p})
			require.NoError(t, err)
			testkit.Roll(t, s.Log)
			_, err = s.EndTransaction(p, seglog.Abort, nil)
			require.NoError(t, err)
			testkit.AppendEach(t, s.Log, testkit.One(9, "committed"))
			require.NoError(t, s.Offload(t.Context()))
			require.EqualValues(t, 2, s.Tiers().LocalStart)
			s.kill()

			snapshot := fmt.Sprint("log/", layout.SnapshotName(2))
			if require.NoError(t, s.disk.FS().Remove(snapshot)); damaged {
				require.NoError(t, s.disk.WriteFile(snapshot, []byte("damaged")))
			}
			s.open()
			require.Equal(t, []int64{3}, testkit.ReadCommitted(t, s.Log, 0))
			s.remote.RequireRestores(t, s.Log)
		})
	}
}

func TestAnEmptyFirstSegmentKeepsTheLogStart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSimulated(t)
		testkit.AppendEach(t, s.Log, testkit.One(1, "deleted"))
		testkit.Roll(t, s.Log)
		_, err := s.AppendReplicated(testkit.PlainBatch(t, 9, 9), nil)
		require.NoError(t, err)
		require.NoError(t, s.TruncateTo(5)) // leaves an empty segment at offset 1
		require.NoError(t, s.DeleteBefore(2))
		s.offloadEach(3)
		require.EqualValues(t, 5, testkit.Bases(t, s.Log)[0])
		s.kill()
		s.open()
		require.EqualValues(t, 2, s.Offsets().Start)
		s.remote.RequireRestores(t, s.Log)
	})
}

func TestANewLogOpensAfterACrashWhileItClaimsItsStore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, name := range []string{layout.RemoteStateName + ".tmp", layout.RemoteStateName} {
			s := &simulated{t: t, disk: logtest.NewDisk(logtest.DiskOptions{}), remote: testkit.NewRemote(1), opts: testkit.Small}
			require.NoError(t, s.disk.FS().MkdirAll("log", 0o755))
			require.NoError(t, s.disk.WriteFile("log/"+name, []byte(`{"version":1,"histories":{}}`)))
			s.open()
		}
	})
}
