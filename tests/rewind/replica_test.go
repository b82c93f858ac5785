package rewind_test

import (
	"fmt"
	"io/fs"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/vfs/crashfs"
	"github.com/seglog/seglog/logtest"
)

func (s *single) another() *single {
	other := &single{world: &world{T: s.T, disk: crashfs.New(crashfs.Options{})}}
	other.open()
	return other
}

func (s *single) restart() {
	s.kill()
	s.open()
}

func (s *single) putAll(values ...string) {
	for _, v := range values {
		s.must(s.put(v, nil))
	}
}

func (s *single) batchEpochs() (epochs []int32) {
	for b, err := range s.l.Batches(s.Context(), 0, nil) {
		s.must(err)
		epochs = append(epochs, b.LeaderEpoch())
	}
	return epochs
}

func (s *single) copyFrom(leader *single) error {
	epoch := leader.l.LeaderEpoch()
	for b, err := range leader.l.Batches(s.Context(), s.l.Offsets().End, nil) {
		s.must(err)
		if _, err := s.l.AppendReplicated(b.Bytes(), &seglog.AppendOptions{LeaderEpoch: &epoch}); err != nil {
			return err
		}
	}
	return nil
}

// follow is the handshake of KIP-279, and the copying after it.
func (s *single) follow(leader *single, epoch int32) error {
	if shared := leader.l.EndOffsetForEpoch(epoch); shared.Epoch >= 0 {
		s.must(s.l.TruncateTo(min(shared.EndOffset, s.l.EndOffsetForEpoch(shared.Epoch).EndOffset)))
	}
	return s.copyFrom(leader)
}

func TestAFormerLeaderConvergesWithinTwoHandshakes(t *testing.T) {
	histories := map[string]func(a *single){
		"no kill":          func(a *single) { a.putAll("a1", "a2") },
		"kill, append":     func(a *single) { a.restart(); a.putAll("a1", "a2") },
		"append, kill":     func(a *single) { a.putAll("a1", "a2"); a.restart() },
		"three kills":      func(a *single) { a.restart(); a.putAll("a1"); a.restart(); a.putAll("a2"); a.restart() },
		"truncate, append": func(a *single) { a.putAll("cut"); a.must(a.l.TruncateTo(2)); a.putAll("a1", "a2") },
	}
	ways := map[string]func(a *single, leaders int32) int32{
		"current epoch": func(a *single, _ int32) int32 { return a.l.LeaderEpoch() },
		"last record":   func(a *single, _ int32) int32 { return a.l.LeaderEpochAt(a.l.Offsets().End - 1) },
		"last batch":    func(a *single, _ int32) int32 { return a.batchEpochs()[a.l.Offsets().End-1] },
		"after SetLeaderEpoch": func(a *single, leaders int32) int32 {
			a.must(a.l.SetLeaderEpoch(leaders))
			a.restart()
			return a.l.LeaderEpochAt(a.l.Offsets().End - 1)
		},
	}
	for history, live := range histories {
		for way, epochOf := range ways {
			for _, last := range []int32{1, 2} {
				onASingleLog(t, fmt.Sprint(history, "/", way, "/leader in epoch ", last), func(a *single) {
					b := a.another()
					a.putAll("x", "y")
					b.must(b.copyFrom(a))
					live(a)
					b.must(b.l.SetLeaderEpoch(1))
					b.putAll("b1", "b2")
					b.must(b.l.SetLeaderEpoch(last))
					b.putAll("b3")

					if err := a.follow(b, epochOf(a, last)); err != nil {
						require.NotEqual(a, "no kill", history)
						require.ErrorIs(a, err, seglog.ErrFencedLeaderEpoch)
						require.ErrorIs(a, a.copyFrom(b), seglog.ErrFencedLeaderEpoch, "a retry without a handshake")
						a.must(a.follow(b, epochOf(a, last)))
					}
					a.restart()
					require.Equal(a, []string{"x", "y", "b1", "b2", "b3"}, a.committed(a.l))
					require.Equal(a, b.batchEpochs(), a.batchEpochs())
					require.Equal(a, last, a.l.LeaderEpoch())
				})
			}
		}
	}
}

func TestAFollowerDoesNotTakeTheLeadersAutomaticEpochForItsOwn(t *testing.T) {
	onASingleLog(t, "elected again", func(a *single) {
		b := a.another()
		a.putAll("x")
		b.must(b.copyFrom(a))
		b.must(b.l.SetLeaderEpoch(1))
		b.putAll("b1")
		a.restart()
		a.putAll("a1")
		a.must(a.l.SetLeaderEpoch(2))
		a.putAll("a2")
		b.must(b.follow(a, 1))
		require.Equal(a, []string{"x", "a1", "a2"}, b.committed(b.l))
	})
}

func (s *single) appendInThreeEpochs() {
	s.putAll("x")
	s.restart()
	s.putAll("y")
	testkit.Roll(s, s.l)
	s.restart()
	s.putAll("z")
	require.Equal(s, []int32{0, 1, 2}, s.batchEpochs())
}

func (s *single) requireFirstEpochIsOne() {
	s.must(s.l.SetLeaderEpoch(1))
	s.putAll("new")
	s.restart()
	require.EqualValues(s, 1, s.l.LeaderEpoch())
	require.Equal(s, []string{"x", "y", "z", "new"}, s.committed(s.l))
	require.Equal(s, []int32{0, 0, 0, 1}, s.batchEpochs())
	require.Equal(s, seglog.EpochEnd{Epoch: 0, EndOffset: 3}, s.l.EndOffsetForEpoch(0))
	require.ErrorIs(s, s.l.SetLeaderEpoch(0), seglog.ErrFencedLeaderEpoch)
}

func TestAutomaticEpochsNeverFenceTheProgramsFirst(t *testing.T) {
	onASingleLog(t, "AppendOptions", func(s *single) {
		s.appendInThreeEpochs()
		s.must(s.put("new", &seglog.AppendOptions{LeaderEpoch: new(int32)}))
		require.Equal(s, []int32{0, 0, 0, 0}, s.batchEpochs())
	})
	onASingleLog(t, "SetLeaderEpoch, with a power loss at each step", func(s *single) {
		s.appendInThreeEpochs()
		var disks []*crashfs.FS
		s.disk.OnOp(func(crashfs.Op) {
			for state := range s.disk.States(2, uint64(len(disks))) {
				disks = append(disks, state.FS())
			}
		})
		s.must(s.l.SetLeaderEpoch(1))
		s.disk.OnOp(nil)
		s.requireFirstEpochIsOne()
		require.Greater(s, len(disks), 20)
		for _, s.disk = range disks {
			s.open()
			s.requireFirstEpochIsOne()
		}
	})
	onASingleLog(t, "the epoch of a source still fences", func(s *single) {
		source := s.another()
		source.must(source.l.SetLeaderEpoch(4))
		source.putAll("x")
		s.must(s.copyFrom(source))
		s.putAll("y")
		s.restart()
		s.putAll("z")
		require.ErrorIs(s, s.l.SetLeaderEpoch(3), seglog.ErrFencedLeaderEpoch)
		s.must(s.l.SetLeaderEpoch(4))
		require.Equal(s, []int32{4, 4, 4}, s.batchEpochs())
	})
}

func TestTheFirstEpochOfAProgramReachesTheStore(t *testing.T) {
	onKinds(t, []string{shipping}, func(w *world) {
		for range 3 {
			w.add("old", 1)
			testkit.Roll(w, w.log(debit))
			w.must(w.node.Dir().Ship(w.Context()))
			w.kill()
			w.start()
		}
		w.must(w.log(debit).SetLeaderEpoch(1))
		w.add("new", 1)
		w.stop()
		w.disk = crashfs.New(crashfs.Options{})
		_, err := seglog.RestoreFrom(w.Context(), w.store.Client(), "data", seglog.RestoreFromOptions{FS: w.disk})
		w.must(err)
		restored := &single{world: w}
		restored.open()
		require.Equal(w, []int32{0, 0, 0, 1}, restored.batchEpochs())
	})
}

func TestALogWithManualEpochsBeginsNone(t *testing.T) {
	for name, before := range map[string]func(*single){"new": func(*single) {}, "after automatic epochs": (*single).appendInThreeEpochs} {
		onASingleLog(t, name, func(s *single) {
			before(s)
			want := s.l.LeaderEpoch()
			for range 2 {
				s.kill()
				opts := s.logOptions()
				opts.ManualEpochs = true
				s.l = testkit.OpenLog(s, debitPath, opts)
				s.putAll("kept", "cut")
				s.must(s.l.TruncateTo(s.l.Offsets().End - 1))
				require.Equal(s, want, s.l.LeaderEpoch())
			}
			s.must(s.l.SetLeaderEpoch(1))
		})
	}
}

func TestAnAutomaticEpochNeedsNoRoomForItsCheckpoint(t *testing.T) {
	disk := logtest.NewDisk(logtest.DiskOptions{})
	l := testkit.OpenLog(t, "log", seglog.Options{FS: disk.FS()})
	testkit.Put(t, l, "k", "before")
	for epoch := range int32(3) {
		disk = disk.Kill()
		disk.Fail(logtest.Calls{Kind: logtest.Write, Name: "leader-epoch-checkpoint.tmp"}, syscall.ENOSPC)
		l = testkit.OpenLog(t, "log", seglog.Options{FS: disk.FS()})
		testkit.Put(t, l, "k", "after")
		testkit.Roll(t, l)
		require.Equal(t, seglog.EpochEnd{Epoch: epoch, EndOffset: int64(epoch) + 1}, l.EndOffsetForEpoch(epoch))
		_, err := disk.FS().Stat("log/leader-epoch-checkpoint")
		require.ErrorIs(t, err, fs.ErrNotExist, "an outdated checkpoint would hide the epoch")
	}
}
