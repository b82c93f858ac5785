package rewind_test

import (
	"bytes"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/testkit/simstore"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/internal/vfs/crashfs"
	"github.com/seglog/seglog/record"
)

// single is a Log outside any log directory.
type single struct {
	*world
	l *seglog.Log
}

func onASingleLog(t *testing.T, name string, test func(*single)) {
	t.Run(name, func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			s := &single{world: &world{T: t, disk: crashfs.New(crashfs.Options{})}}
			s.open()
			test(s)
		})
	})
}

func (s *single) open() { s.l = testkit.OpenLog(s, debitPath, s.logOptions()) }

func (s *single) kill() {
	synctest.Wait()
	s.disk = s.disk.Kill()
}

func (s *single) put(value string, opts *seglog.AppendOptions) error {
	_, err := s.l.Append([]seglog.Record{{Value: []byte(value)}}, opts)
	return err
}

func TestASingleLogShowsALossToReadersAndProducers(t *testing.T) {
	for name, accident := range accidents {
		onASingleLog(t, name, func(s *single) {
			p := seglog.Producer{ID: 7, Transactional: true}
			end := func(result seglog.TransactionResult) {
				_, err := s.l.EndTransaction(p, result, nil)
				s.must(err)
			}
			s.must(s.put("aborted", &seglog.AppendOptions{Producer: &p}))
			testkit.Roll(s, s.l)
			end(seglog.Abort)
			s.must(s.put("cut", nil))
			s.kill()
			_ = s.disk.Remove(testkit.SegmentFile(debitPath, 1, ".txnindex")) // a repair would take the abort from it
			accident(s.world, 1)

			p.Sequence++
			for range 2 {
				s.kill()
				s.open()
				require.ErrorIs(s, s.put("next", &seglog.AppendOptions{Producer: &p}), seglog.ErrInvalidTxnState)
			}
			next := s.l.Offsets().End
			end(seglog.Abort)
			s.must(s.put("next", &seglog.AppendOptions{Producer: &p}))
			end(seglog.Commit)
			require.Equal(s, []string{"next"}, s.committed(s.l))
			require.Equal(s, seglog.EpochEnd{EndOffset: next}, s.l.EndOffsetForEpoch(0))
		})
	}
}

func TestEachTruncationOfASingleLogBeginsAnEpoch(t *testing.T) {
	for name, end := range map[string]func(*single){"kill": (*single).kill, "close": func(s *single) { s.must(s.l.Close()) }} {
		onASingleLog(t, name, func(s *single) {
			for range 3 {
				s.must(s.put("kept", nil))
				s.must(s.put("cut", nil))
				want := seglog.EpochEnd{Epoch: s.l.LeaderEpoch(), EndOffset: s.l.Offsets().End - 1}
				s.must(s.l.TruncateTo(want.EndOffset))
				end(s)
				s.open()
				s.must(s.put("new", nil))
				require.Equal(s, want, s.l.EndOffsetForEpoch(want.Epoch))
			}
		})
	}
}

func TestATruncationAndTheNextAppendWriteTheEpochCheckpointOnce(t *testing.T) {
	disk := crashfs.New(crashfs.Options{})
	l := testkit.OpenLog(t, "log", seglog.Options{FS: disk})
	testkit.Put(t, l, "k", "kept")
	testkit.Put(t, l, "k", "cut")
	var writes atomic.Int32
	disk.OnOp(func(op crashfs.Op) {
		if op.Kind == crashfs.Rename && strings.Contains(op.Name, layout.LeaderEpochCheckpointName) {
			writes.Add(1)
		}
	})
	for range 3 { // the later truncations remove a whole epoch
		require.NoError(t, l.TruncateTo(1))
		testkit.Put(t, l, "k", "cut")
		require.EqualValues(t, 1, writes.Swap(0))
	}
}

func TestAppendAsyncWaitsForNoSyncAfterATruncation(t *testing.T) {
	for name, truncate := range map[string]func(*seglog.Log) error{
		"between batches":  func(l *seglog.Log) error { return l.TruncateTo(6) },
		"within a batch":   func(l *seglog.Log) error { return l.TruncateTo(7) },
		"a sealed segment": func(l *seglog.Log) error { return l.TruncateTo(2) },
		"fully":            func(l *seglog.Log) error { return l.TruncateFullyAndStartAt(0) },
		"fully, ahead":     func(l *seglog.Log) error { return l.TruncateFullyAndStartAt(20) },
	} {
		for _, replicated := range []bool{false, true} {
			if replicated && strings.HasPrefix(name, "fully") {
				continue // an empty replica has no epoch, so its first record must begin one
			}
			synctest.Test(t, func(t *testing.T) {
				disk := crashfs.New(crashfs.Options{})
				l := testkit.OpenLog(t, "log", seglog.Options{FS: disk, Replicated: replicated})
				testkit.Plain(t, l, 3)
				testkit.Roll(t, l)
				testkit.Plain(t, l, 3)
				testkit.Plain(t, l, 3)
				require.NoError(t, truncate(l))
				synctest.Wait()
				var syncs atomic.Int32
				disk.OnOp(func(op crashfs.Op) {
					if op.Kind == crashfs.Sync || op.Kind == crashfs.SyncDir {
						syncs.Add(1)
					}
				})
				_, err := l.AppendAsync(testkit.Recent(1))
				require.NoError(t, err)
				assert.Zero(t, syncs.Load(), "%s, replicated %v", name, replicated)
			})
		}
	}
}

func TestRestoredSingleLogDoesNotReuseAnEpoch(t *testing.T) {
	onASingleLog(t, "restore", func(s *single) {
		store := simstore.New().Client()
		for round := range 4 {
			s.kill()
			s.open()
			s.must(s.put("a", nil))
			if round == 0 {
				s.must(s.l.Close())
				opts := s.logOptions()
				opts.Remote.Store = store
				s.must(testkit.OpenLog(s, debitPath, opts).Close())
			}
		}
		used := s.l.LeaderEpoch()
		s.disk = crashfs.New(crashfs.Options{})
		_, err := seglog.RestoreFrom(s.Context(), store, debitPath, seglog.RestoreFromOptions{FS: s.disk})
		s.must(err)
		s.open()
		require.Greater(s, s.l.LeaderEpoch(), used)
	})
}

func TestEpochChosenByTheProgramIsNeverRaised(t *testing.T) {
	for name, choose := range map[string]func(*single){
		"SetLeaderEpoch(0)": func(s *single) { s.must(s.l.SetLeaderEpoch(0)) },
		"a high epoch":      func(s *single) { s.must(s.l.SetLeaderEpoch(50_000)) },
		"AppendOptions":     func(s *single) { s.must(s.put("a", &seglog.AppendOptions{LeaderEpoch: new(int32)})) },
		"after a kill": func(s *single) {
			s.must(s.put("a", nil))
			s.kill()
			s.open()
			s.must(s.l.SetLeaderEpoch(0))
		},
		"Options": func(s *single) {
			s.must(s.l.Close())
			opts := s.logOptions()
			opts.LeaderEpoch = 3
			s.l = testkit.OpenLog(s, debitPath, opts)
		},
		"in an earlier release": func(s *single) {
			s.must(s.l.SetLeaderEpoch(4))
			s.must(s.l.Close())
			for _, name := range []string{"/seglog.state", "/seglog.state.copy"} {
				state, err := checkpoint.ReadState(s.disk, debitPath+name)
				s.must(err)
				state.Epochs = 0
				s.must(vfs.WriteFileAtomic(s.disk, debitPath+name, checkpoint.AppendState(nil, state)))
			}
			s.open()
		},
	} {
		onASingleLog(t, name, func(s *single) {
			choose(s)
			want := s.l.LeaderEpoch()
			for range 2 {
				s.must(s.put("cut", nil))
				s.must(s.l.TruncateTo(0))
				s.must(s.put("flipped", nil))
				s.kill()
				s.flip(0)
				s.open()
				require.Equal(s, want, s.l.LeaderEpoch())
			}
		})
	}
}

func TestReplicaKeepsItsSourcesEpochUntilItsFirstOwnAppend(t *testing.T) {
	onASingleLog(t, "copy", func(s *single) {
		_, err := s.l.AppendReplicated(testkit.BatchAt(s, record.BuilderOptions{LeaderEpoch: 4}, seglog.Record{}), nil)
		s.must(err)
		for _, want := range []int32{4, 5} {
			s.kill()
			s.open()
			require.Equal(s, want, s.l.LeaderEpoch())
			s.must(s.put("own", nil))
		}
	})
}

func TestRecoveryDistinguishesATornWriteFromCorruption(t *testing.T) {
	zeros := make([]byte, 10_000)
	longer := func(b []byte) []byte {
		b[9] ^= 1
		return b
	}
	for name, c := range map[string]struct {
		change  func(batch []byte) []byte
		rewound bool
	}{
		"short header":          {func(b []byte) []byte { return b[:10] }, false},
		"short batch":           {func(b []byte) []byte { return b[:5000] }, false},
		"first page, and zeros": {func(b []byte) []byte { return append(b[:4096], zeros...) }, false},
		"no length yet":         {func(b []byte) []byte { return bytes.Join([][]byte{b[:8], zeros[:4], b[12:], zeros}, nil) }, false},
		"changed value":         {func(b []byte) []byte { return append(bytes.Replace(b, []byte("xx"), []byte("xy"), 1), zeros...) }, true},
		"changed length":        {longer, true},
		"changed length, zeros": {func(b []byte) []byte { return append(longer(b), zeros...) }, true},
	} {
		onASingleLog(t, name, func(s *single) {
			s.must(s.put(string(bytes.Repeat([]byte("x"), 9000)), nil))
			s.kill()
			s.loseDurableEnd()
			s.edit(0, c.change)
			s.open()
			require.Zero(s, s.l.Offsets().End)
			require.Equal(s, c.rewound, testkit.Stats(s, s.l).Recovery.Rewound)
		})
	}
}
