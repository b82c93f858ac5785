package robustness_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/files/resume"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/testkit/effort"
	"github.com/seglog/seglog/logtest"
	"github.com/seglog/seglog/record"
)

// faultHistory runs random operations on a log whose disk fails, fills up and loses power, even during recovery.
type faultHistory struct {
	t      *testing.T
	random *rand.Rand
	disk   *logtest.Disk
	log    *seglog.Log
	model  *logtest.Model
	remote *testkit.Remote // nil without tiers
	opts   seglog.Options
	next   int
	faulty bool // a fault was injected since the last call to heal
	trace  []string

	undecided bool // a removal has failed since the open, so the disk may have a later log start

	unrecorded int64 // the offset of the latest removal that a full disk has refused to record, or 0
	refusal    error // of the last open
}

// In any history, durable records survive, no unwritten record appears, and no file is leaked. Calls may
// return errors, but the log opens once the disk works again.
func TestRandomHistoriesOfFailuresAndCrashes(t *testing.T) {
	for seed := *testkit.HistorySeeds; seed < *testkit.HistorySeeds+uint64(*testkit.Histories); seed++ {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			t.Parallel()
			runFaultHistory(t, seed, nil)
		})
	}
}

func TestRandomHistoriesOfFailuresAndCrashesWithTiers(t *testing.T) {
	for seed := *testkit.HistorySeeds; seed < *testkit.HistorySeeds+uint64(*testkit.Histories/effort.Long(20, 1)); seed++ {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) { runFaultHistory(t, seed, testkit.NewRemote(seed)) })
		})
	}
}

// With these seeds, Open used to fetch segments that a truncation, or a deletion on a full disk, had removed.
func TestAnOpenFetchesNothingThatWasRemoved(t *testing.T) {
	effort.Slow(t)
	for _, seed := range []uint64{265, 397, 471} {
		synctest.Test(t, func(t *testing.T) { runFaultHistory(t, seed, testkit.NewRemote(seed)) })
	}

	// Here a full disk empties the last segment after a truncation that was not shipped.
	defer func(old int64) { resume.Interval = old }(resume.Interval)
	resume.Interval = 300
	synctest.Test(t, func(t *testing.T) { runFaultHistory(t, 30, testkit.NewRemote(30)) })
}

// With these seeds, a full disk keeps an offload out of the state, and a power loss takes shipped records.
func TestALogOpensIfOnlyTheStoreKnowsOfItsLastOffload(t *testing.T) {
	for _, seed := range []uint64{878235975, 878236172} {
		synctest.Test(t, func(t *testing.T) { runFaultHistory(t, seed, testkit.NewRemote(seed)) })
	}
}

// With these seeds, the next open finds other records than a failed truncation has shown. In the second, a background
// shipment begins between the two only in some runs.
func TestAFailedTruncationCausesNoConflict(t *testing.T) {
	for seed, runs := range map[uint64]int{2566: 1, 2895: effort.Long(30, 300)} {
		for range runs {
			synctest.Test(t, func(t *testing.T) { runFaultHistory(t, seed, testkit.NewRemote(seed)) })
		}
	}
}

// With this seed, a full disk refuses to record a deletion, and the first rename to seglog.removing fails.
func TestAFailedRenameDoesNotHideARemoval(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { runFaultHistory(t, 548241880, nil) })
}

// With this seed, an fsync of the manifest fails before a kill, and the next process packs before a power loss.
func TestAChangeSurvivesAFailedFsyncOfTheLastProcess(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { runFaultHistory(t, 4271, testkit.NewRemote(4271)) })
}

func runFaultHistory(t *testing.T, seed uint64, remote *testkit.Remote) {
	h := &faultHistory{t: t, random: rand.New(rand.NewPCG(seed, 77)), model: &logtest.Model{}, remote: remote}
	h.disk = logtest.NewDisk(logtest.DiskOptions{WindowsLike: h.oneIn(4)})
	h.opts = seglog.Options{
		RetentionTime: -1, RetentionBytes: 3000 + h.random.Int64N(5000),
		FlushMessages: h.random.Int64N(3) * h.random.Int64N(5), MaxOpenSegments: h.random.IntN(3) * h.random.IntN(3),
	}
	if remote != nil {
		h.opts.Tiered, h.opts.LocalRetentionBytes = true, 1+h.random.Int64N(2)*1000
		t.Cleanup(func() {
			if h.abandon(); t.Failed() {
				t.Log(strings.Join(h.trace[max(0, len(h.trace)-20):], "\n"))
			}
		})
	}
	h.mustOpen()
	for range 60 {
		if h.step(); remote != nil && h.oneIn(3) {
			h.tieredStep()
		}
		if h.oneIn(12) {
			h.crash()
		}
	}
	h.heal()
	if remote != nil {
		h.crash()
		remote.RequireTidy(t, h.log)
	}
	h.close()
}

// tieredStep may also crash at any operation of the background work.
func (h *faultHistory) tieredStep() {
	switch h.random.IntN(8) {
	case 0:
		_, err := h.log.Pack(h.t.Context(), &seglog.PackOptions{Compression: record.Snappy})
		h.tracef("pack: %v", err)
	case 1:
		testkit.Pass(testkit.RemoteWindow)
		h.tracef("a window has passed")
	case 2:
		if !h.faulty && !h.undecided {
			requireNeedsStore(h.t, h.log, h.opts.FS)
			h.remote.RequireRestores(h.t, h.log)
		}
	case 3, 4:
		claims := h.model.Claims()
		h.restartAfter(claims, h.crashDuring(60, func(<-chan crashState) { h.offload() }))
	default:
		h.offload()
	}
	h.checkReads()
}

func (h *faultHistory) offload() {
	ctx, cancel := context.WithTimeout(h.t.Context(), 20*time.Second) // shipping waits for a failing disk
	defer cancel()
	_, err := h.log.Roll()
	if err == nil {
		err = h.log.Offload(ctx)
	}
	h.tracef("offload: %v, %+v", err, h.log.Tiers())
	// After a failed sync of an index, no later segment counts as flushed until the log is opened again.
	h.require(err == nil || h.faulty || strings.Contains(err.Error(), "trim indexes"), "%v", err)
	if err == nil && !h.faulty && !h.opts.RemoteCopyDisabled {
		requireAllTiered(h.t, h.log)
	}
}

// abandon ends the background work of a tiered log whose disk is no longer used.
func (h *faultHistory) abandon() {
	if h.remote != nil && h.log != nil {
		h.remote.Disconnect()
		_ = h.log.Close()
	}
}

func (h *faultHistory) oneIn(n int) bool { return h.random.IntN(n) == 0 }

func (h *faultHistory) tracef(format string, args ...any) {
	h.trace = append(h.trace, fmt.Sprintf(format, args...))
}

// require fails the test with the end of the trace unless ok is true.
func (h *faultHistory) require(ok bool, what string, args ...any) {
	h.t.Helper()
	if !ok {
		h.t.Fatalf("%s, after\n%s", fmt.Sprintf(what, args...), strings.Join(h.trace[max(0, len(h.trace)-60):], "\n"))
	}
}

func (h *faultHistory) record() seglog.Record {
	h.next++
	r := seglog.Record{Key: fmt.Appendf(nil, "k%d", h.next), Value: fmt.Appendf(nil, "value %d %0*d", h.next, h.next*37%300, 0), Timestamp: int64(1000 + h.next)}
	if h.next%11 == 0 {
		r.Timestamp = record.NoTimestamp
	}
	return r
}

// fail injects a fault into one of the next file system calls.
func (h *faultHistory) fail() {
	kinds := []logtest.Kind{"", logtest.OpenFile, logtest.Create, logtest.Read, logtest.Write, logtest.Truncate, logtest.Preallocate, logtest.Sync,
		logtest.Close, logtest.Map, logtest.Flush, logtest.Stat, logtest.ReadDir, logtest.Rename, logtest.Remove, logtest.SyncDir}
	errs := []error{syscall.EIO, syscall.ENOSPC, syscall.EDQUOT, syscall.EINTR}
	calls := logtest.Calls{Kind: kinds[h.random.IntN(len(kinds))], Nth: 1 + h.random.IntN(4), Onwards: h.oneIn(4)}
	err := errs[h.random.IntN(len(errs))]
	h.faulty = true
	h.tracef("from here on %+v fails: %v", calls, err)
	switch {
	case (calls.Kind == logtest.Write || calls.Kind == logtest.Read) && h.oneIn(2):
		h.disk.FailAfter(calls, h.random.IntN(200), err)
	case (calls.Kind == logtest.Sync || calls.Kind == logtest.Flush) && h.oneIn(2):
		h.disk.FailAndForget(calls, err)
	case calls.Kind == logtest.Write && h.oneIn(2):
		h.disk.Shorten(calls, h.random.IntN(100))
	default:
		h.disk.Fail(calls, err)
	}
}

func (h *faultHistory) heal() {
	h.disk.Heal()
	h.disk.SetCapacity(1 << 30)
	h.faulty = false
}

// open opens the log, sometimes with different settings.
func (h *faultHistory) open() bool {
	if h.oneIn(3) || h.opts.SegmentBytes == 0 {
		h.opts.SegmentBytes = 600 + h.random.Int64N(3000)
		h.opts.SegmentIndexBytes, h.opts.IndexIntervalBytes = 24+h.random.IntN(400), 1+h.random.IntN(400)
		h.opts.LookupBytes = int64(h.random.IntN(3)) - 1
		h.opts.AheadBytes = []int64{-1, 256, 4096}[h.random.IntN(3)]
	}
	h.opts.FS = h.disk.FS()
	if h.remote != nil {
		h.opts.RemoteCopyDisabled = h.oneIn(8)
		h.remote.Connect(&h.opts)
	}
	l, err := seglog.Open("log", h.opts)
	h.remote.Settle()
	h.log, h.undecided, h.refusal = l, false, err
	if err != nil {
		h.tracef("open: %v", err)
		h.requireClosed()
		return false
	}
	h.tracef("opened %+v", l.Offsets())
	return true
}

// mustOpen opens the log. If an injected fault prevents that, it clears the faults and retries.
func (h *faultHistory) mustOpen() {
	for !h.open() {
		if !h.faulty {
			h.acceptUnrecordedRemoval()
		}
		h.heal()
	}
	// After a removal that a full disk did not record, the open fetches only the part that was shipped. The
	// model notices if the gap has any record that was not to be removed.
	if st, err := h.log.Stats(); err == nil && h.remote != nil && len(st.Recovery.Missing) > 0 {
		h.heal()
		require.NoError(h.t, h.log.DeleteBefore(st.Recovery.Missing[len(st.Recovery.Missing)-1].Next))
	}
}

// acceptUnrecordedRemoval repairs a tiered log that does not open after a removal that a full disk did not record. The
// open has fetched the shipped segments again, so the others are a hole, which it cannot tell from a loss.
func (h *faultHistory) acceptUnrecordedRemoval() {
	hole := h.unrecordedHole()
	h.require(hole != nil, "the log does not open")
	h.unrecorded = 0
	report, err := seglog.Repair(h.t.Context(), "log", seglog.RepairOptions{FS: h.disk.FS(), Apply: true})
	require.NoError(h.t, err)
	h.tracef("repaired %v", report.Gaps)
	h.require(h.open(), "the repaired log does not open")
	require.NoError(h.t, h.log.DeleteBefore(hole.LastOffset+1))
	require.NoError(h.t, h.close())
}

// unrecordedHole returns the error of the last open, if it names only offsets of such a removal.
func (h *faultHistory) unrecordedHole() (hole *seglog.CorruptionError) {
	if h.remote != nil && errors.As(h.refusal, &hole) && hole.LastOffset >= 0 && hole.LastOffset < h.unrecorded {
		return hole
	}
	return nil
}

func (h *faultHistory) requireClosed() {
	h.require(h.disk.Open()+h.disk.Mapped()+h.disk.Locked() == 0, "%d files, %d mappings and %d locks are left", h.disk.Open(), h.disk.Mapped(), h.disk.Locked())
}

func (h *faultHistory) close() error {
	err := h.log.Close()
	h.tracef("close: %v", err)
	h.requireClosed()
	return err
}

func (h *faultHistory) step() {
	l, at := h.log, h.log.Offsets()
	if h.oneIn(8) {
		h.fail()
	}
	within := at.Start + h.random.Int64N(at.End-at.Start+1)
	switch h.random.IntN(22) {
	case 0:
		if at.Start < within && within < l.Tiers().LocalStart {
			err := l.TruncateTo(within)
			h.require(errors.Is(err, seglog.ErrOffloaded) || err != nil && h.faulty, "truncate to %d: %v", within, err)
			break
		}
		done := h.model.Truncating(within)
		err := l.TruncateTo(within)
		done(err)
		h.tracef("truncate to %d: %v", within, err)
	case 1, 2:
		h.remove("delete", within, func() error { return l.DeleteBefore(within) })
	case 3:
		h.remove("retain", at.End, func() error { _, err := l.ApplyRetention(h.t.Context()); return err })
	case 4:
		err := l.Sync()
		if err == nil {
			h.model.Synced()
		}
		h.tracef("sync: %v", err)
	case 5:
		_, err := l.Roll()
		h.tracef("roll: %v", err)
	case 6:
		if to := max(0, within-5+h.random.Int64N(15)); h.oneIn(4) {
			done := h.model.Truncating(0)
			err := l.TruncateFullyAndStartAt(to)
			done(err)
			h.tracef("truncate fully and start at %d: %v", to, err)
		}
	case 7, 8:
		h.replicate(at.End + h.random.Int64N(6))
	case 9:
		err := h.close()
		if err == nil {
			h.model.Durable(at.End)
			h.model.Synced()
		} else {
			h.heal()
		}
		h.mustOpen()
	case 10:
		h.disk.SetCapacity(h.random.Int64N(30_000))
		h.faulty = true
		h.tracef("the disk is full")
	default:
		h.append()
	}
	h.checkReads()
}

func (h *faultHistory) remove(what string, to int64, remove func() error) {
	done := h.model.Deleting(to)
	err := remove()
	if errors.Is(err, seglog.ErrNoSpace) {
		h.unrecorded = to
	}
	// On a failing disk retention may be unable to record its removal, which the store's copy then undoes.
	unrecorded := what == "retain" && h.faulty && h.remote != nil
	if err == nil && !unrecorded { // otherwise the next Open may still complete it
		done(h.log.Offsets().Start)
	}
	h.undecided = h.undecided || err != nil || unrecorded
	h.tracef("%s below %d: %v", what, to, err)
}

func (h *faultHistory) append() {
	records := make([]seglog.Record, 1+h.random.IntN(4))
	for i := range records {
		records[i] = h.record()
	}
	policy := seglog.SyncPolicy(h.random.IntN(2))
	for range 1 + h.random.IntN(2) { // sometimes retry after a failure
		at, err := h.model.Append(h.log, records, &seglog.AppendOptions{Sync: &policy})
		h.tracef("append %d, sync %v: at %d, %v", len(records), policy, at.BaseOffset, err)
		if err == nil || errors.Is(err, seglog.ErrFailed) {
			return
		}
	}
}

func (h *faultHistory) replicate(offset int64) {
	r := h.record()
	r.Offset = offset
	policy := seglog.SyncPolicy(h.random.IntN(2))
	attempt := h.model.Attempt(offset, r)
	_, err := h.log.AppendReplicated(testkit.BatchAt(h.t, record.BuilderOptions{BaseOffset: offset}, r), &seglog.AppendOptions{Sync: &policy})
	if err == nil {
		attempt.Appended(offset)
	} else {
		attempt.Failed(err)
	}
	h.tracef("replicate %d, sync %v: %v", offset, policy, err)
}

// checkReads compares the log with the model, and opens it again if it failed.
func (h *faultHistory) checkReads() {
	h.remote.Settle()
	h.model.Durable(h.log.Offsets().Durable)
	if h.faulty && h.oneIn(3) {
		h.heal()
		h.tracef("the faults are cleared")
	}
	st, err := h.log.Stats()
	switch {
	case err != nil:
		h.require(h.faulty, "stats: %v", err)
	case st.Failed != nil && h.oneIn(2):
		h.crash()
	case st.Failed != nil:
		_ = h.close()
		h.heal()
		h.mustOpen()
		h.requireSurvived(h.model.Claims(), true)
	case !h.faulty && h.oneIn(4):
		err := h.model.Check(h.t.Context(), h.log)
		h.require(err == nil, "%v", err)
	}
}

// requireSurvived checks the log against the model's claims from before the kill or power cut.
func (h *faultHistory) requireSurvived(claims logtest.Claims, killed bool) {
	check := claims.AfterPowerLoss
	if killed {
		check = claims.AfterKill
	}
	err := check(h.t.Context(), h.log)
	h.require(err == nil, "killed %v: %v", killed, err)
	require.NoError(h.t, h.model.Restart(h.t.Context(), h.log))
}

// crashState holds the disk and the store after a crash, and the operation that was interrupted.
type crashState struct {
	disk   *logtest.Disk
	remote *testkit.Remote
	killed bool
	during logtest.Op
}

// captureCrash returns a random state that a crash could leave now. The store is copied first, so that it is never
// newer than the copy of the disk.
func captureCrash(disk *logtest.Disk, remote *testkit.Remote, random *rand.Rand) crashState {
	r := crashState{remote: remote.Clone()}
	if random.IntN(3) == 0 {
		r.disk, r.killed = disk.Kill(), true
		return r
	}
	n := random.IntN(8)
	for r.disk = range disk.States(n+1, random.Uint64()) {
		if n == 0 {
			break
		}
		n--
	}
	return r
}

// crash simulates a crash, and sometimes further crashes during recovery.
func (h *faultHistory) crash() {
	h.restartAfter(h.model.Claims(), captureCrash(h.disk, h.remote, h.random))
}

func (h *faultHistory) restartAfter(claims logtest.Claims, crashed crashState) {
	killed := true
	for {
		if h.abandon(); h.remote != nil {
			h.remote.Store = crashed.remote.Store
		}
		h.disk, killed = crashed.disk, killed && crashed.killed
		h.heal()
		h.tracef("crash at %v, killed %v", crashed.during, crashed.killed)
		if !h.oneIn(2) {
			break
		}
		crashed = h.crashWhileOpening()
	}
	h.mustOpen()
	h.requireSurvived(claims, killed)
}

// crashWhileOpening ends the process at some operation of an open, or of what the log
// does in the background right after it.
func (h *faultHistory) crashWhileOpening() crashState {
	return h.crashDuring(25, func(crashed <-chan crashState) {
		if h.oneIn(4) {
			h.fail()
		}
		if opened := h.open(); !opened {
			h.require(h.faulty || h.unrecordedHole() != nil, "the log does not open")
		} else if len(crashed) == 0 && h.oneIn(2) {
			_ = h.close()
		}
	})
}

// crashDuring ends the process at one of the first operations of the function `do`, or after it. The hook
// shares nothing with the test but a channel.
func (h *faultHistory) crashDuring(most int, do func(crashed <-chan crashState)) crashState {
	disk, random, operations := h.disk, rand.New(rand.NewPCG(h.random.Uint64(), 0)), 1+h.random.IntN(most)
	remote := h.remote
	crashed := make(chan crashState, 1)
	disk.OnOp(func(op logtest.Op) {
		if operations--; operations == 0 {
			r := captureCrash(disk, remote, random)
			r.during = op
			crashed <- r
		}
	})
	defer disk.OnOp(nil)
	do(crashed)
	remote.Settle()
	select {
	case r := <-crashed:
		return r
	default:
		return crashState{remote: remote.Clone(), disk: disk.Kill(), killed: true}
	}
}
