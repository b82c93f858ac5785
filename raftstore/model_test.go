package raftstore_test

import (
	"bytes"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog/internal/testkit/level"
	"github.com/seglog/seglog/raftstore"
)

// size returns the short or the long form of a proof's size.
func size(short, long int) int {
	if level.AtLeast(level.Long) {
		return long
	}
	return short
}

var valueKeys = []string{"CurrentTerm", "LastVoteCand", ""}

// state is all that a store can show.
type state struct {
	Entries []raft.Log
	Commits []uint64 // stored with each entry
	Values  map[string][]byte
}

func (s state) bounds() (first, last uint64) {
	if len(s.Entries) == 0 {
		return 0, 0
	}
	return s.Entries[0].Index, s.Entries[len(s.Entries)-1].Index
}

func (s state) between(from, to int) state {
	return state{slices.Clone(s.Entries[from:to]), slices.Clone(s.Commits[from:to]), s.Values}
}

// differs returns the first difference between the store and the state, or nil.
func (s state) differs(store *raftstore.Store) error {
	wantFirst, wantLast := s.bounds()
	first, _ := store.FirstIndex()
	last, err := store.LastIndex()
	if err != nil || first != wantFirst || last != wantLast {
		return fmt.Errorf("entries %d to %d (%v), want %d to %d", first, last, err, wantFirst, wantLast)
	}
	var got raft.Log
	for _, want := range s.Entries {
		err := store.GetLog(want.Index, &got)
		if err != nil || got.Index != want.Index || got.Term != want.Term || got.Type != want.Type || !got.AppendedAt.Equal(want.AppendedAt) ||
			!same(got.Data, want.Data) || !same(got.Extensions, want.Extensions) {
			return fmt.Errorf("entry %+v (%v), want %+v", got, err, want)
		}
	}
	for _, index := range []uint64{0, first - 1, last + 1} {
		if err := store.GetLog(index, &got); err != raft.ErrLogNotFound {
			return fmt.Errorf("entry %d: %v, want ErrLogNotFound itself", index, err)
		}
	}
	want := append([]uint64{0}, s.Commits...)[len(s.Commits)]
	for _, e := range slices.Backward(s.Entries) {
		if e.Index <= want && (e.Type == raft.LogConfiguration || e.Type == raft.LogAddPeerDeprecated || e.Type == raft.LogRemovePeerDeprecated) {
			want = e.Index - 1
			break
		}
	}
	if commit, err := store.GetCommitIndex(); err != nil || commit != want {
		return fmt.Errorf("commit index %d (%v), want %d", commit, err, want)
	}
	for _, key := range valueKeys {
		got, err := store.Get([]byte(key))
		if want, found := s.Values[key]; !same(got, want) || found != (err == nil) || !found && err.Error() != "not found" {
			return fmt.Errorf("value %q is %q (%v), want %q", key, got, err, want)
		}
	}
	return nil
}

func same(a, b []byte) bool { return bytes.Equal(a, b) && (a == nil) == (b == nil) }

// step is one call that changes a store.
type step struct {
	name  string
	do    func(*raftstore.Store) error
	after state
	// partial has the states, besides those before and after it, that a crash in the call may leave.
	partial []state
}

func randomBytes(random *rand.Rand) []byte {
	if random.IntN(4) == 0 {
		return [][]byte{nil, {}}[random.IntN(2)]
	}
	return fmt.Appendf(nil, "%0*d", random.IntN(400), random.Uint32())
}

// nextStep returns a call that raft could make.
func nextStep(random *rand.Rand, s state) step {
	first, last := s.bounds()
	n := len(s.Entries)
	switch choice := random.IntN(12); {
	case choice < 2:
		key, value := valueKeys[random.IntN(len(valueKeys))], randomBytes(random)
		after := state{s.Entries, s.Commits, map[string][]byte{}}
		maps.Copy(after.Values, s.Values)
		after.Values[key] = value
		return step{name: "set", after: after, do: func(store *raftstore.Store) error { return store.Set([]byte(key), value) }}
	case choice < 6 && n > 0:
		cut := random.IntN(n)
		from, to, next := first, first+uint64(cut), step{name: "delete a prefix", after: s.between(cut+1, n)}
		if choice == 2 {
			to, next = last, step{name: "delete all", after: s.between(0, 0)}
		} else if choice > 3 {
			from, to, next = to, last, step{name: "delete a suffix", after: s.between(0, cut)}
			for end := cut + 1; end < n && cut > 0; end++ {
				next.partial = append(next.partial, s.between(0, end))
			}
		}
		next.do = func(store *raftstore.Store) error { return store.DeleteRange(from, to) }
		return next
	}
	if n == 0 {
		last = []uint64{0, random.Uint64N(20), 1 << 40}[random.IntN(3)]
	}
	after, commit := s.between(0, n), last+random.Uint64N(8)
	var logs []*raft.Log
	for range 1 + random.IntN(6) {
		last++
		log := raft.Log{Index: last, Term: random.Uint64() >> random.IntN(64), Type: raft.LogType(random.IntN(6)), Data: randomBytes(random)}
		if random.IntN(2) == 0 {
			log.Extensions, log.AppendedAt = randomBytes(random), time.Unix(random.Int64N(1<<36)-1<<35, random.Int64N(1e9))
		}
		logs, after.Entries, after.Commits = append(logs, &log), append(after.Entries, log), append(after.Commits, min(commit, last))
	}
	return step{name: "store", after: after, do: func(store *raftstore.Store) error {
		if err := store.StageCommitIndex(commit); err != nil {
			return err
		}
		return store.StoreLogs(logs)
	}}
}

// requireOneOf returns the state that the store has.
func requireOneOf(t *testing.T, store *raftstore.Store, states []state, context any) state {
	t.Helper()
	var differences []error
	for _, s := range states {
		err := s.differs(store)
		if err == nil {
			return s
		}
		differences = append(differences, err)
	}
	require.Failf(t, "the store has none of the allowed states", "%v: %v", context, differences)
	return state{}
}

func TestAStoreEqualsItsModel(t *testing.T) {
	for seed := range level.Seeds(size(4, 100)) {
		dir, random, opts := t.TempDir(), rand.New(rand.NewPCG(seed, 0)), raftstore.Options{SegmentBytes: 2000}
		store, model := open(t, dir, opts), state{}
		for i := range 200 {
			next := nextStep(random, model)
			require.NoError(t, next.do(store), "seed %d, step %d: %s", seed, i, next.name)
			if model = next.after; random.IntN(8) == 0 {
				require.NoError(t, store.Close())
				store = open(t, dir, opts)
			}
			require.NoError(t, model.differs(store), "seed %d, step %d: %s", seed, i, next.name)
		}
	}
}
