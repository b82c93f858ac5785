package raftstore_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit/level"
	"github.com/seglog/seglog/logtest"
	"github.com/seglog/seglog/raftstore"
)

func on(disk *logtest.Disk) raftstore.Options {
	return raftstore.Options{FS: disk.FS(), SegmentBytes: 2000}
}

// requireRecovered checks that the disk has one of the states, and that the store can go on from it.
func requireRecovered(t *testing.T, disk *logtest.Disk, allowed []state, context any) {
	t.Helper()
	store, err := raftstore.Open("node/raft", on(disk))
	require.NoError(t, err, "%v", context)
	defer store.Close()
	next := nextStep(rand.New(rand.NewPCG(uint64(disk.Ops()), 0)), requireOneOf(t, store, allowed, context))
	require.NoError(t, next.do(store), "%v, then %s", context, next.name)
	require.NoError(t, next.after.differs(store), "%v, then %s", context, next.name)
}

// crashes collects the disks that kills and power losses leave.
type crashes struct {
	sync.Mutex
	list    []crash
	allowed [][]state // for each call that has returned
	checked int
}

// crash is a disk that was copied during the calls with the numbers `first` to `last`. A background task of
// the log copies it while the calls go on.
type crash struct {
	disk        *logtest.Disk
	before      logtest.Op
	first, last int
}

func watch(disk *logtest.Disk, seed uint64) *crashes {
	c := new(crashes)
	call := func() int {
		c.Lock()
		defer c.Unlock()
		return len(c.allowed)
	}
	disk.OnOp(func(op logtest.Op) {
		first := call()
		killed, states := disk.Kill(), disk.States(size(3, 12), seed+uint64(op.N))
		last := call()
		disks := append(slices.Collect(states), killed)
		c.Lock()
		defer c.Unlock()
		for _, disk := range disks {
			c.list = append(c.list, crash{disk, op, first, last})
		}
	})
	return c
}

// require checks the crashes since its last call. `allowed` is what a crash in the latest call may leave.
func (c *crashes) require(t *testing.T, during string, allowed ...state) {
	t.Helper()
	c.Lock()
	list := c.list
	c.list, c.allowed, c.checked = nil, append(c.allowed, allowed), c.checked+len(list)
	c.Unlock()
	for _, crash := range list {
		allowed := slices.Concat(c.allowed[crash.first : crash.last+1]...)
		requireRecovered(t, crash.disk, allowed, fmt.Sprintf("%s: before %v: %v", during, crash.before, crash.disk))
	}
}

func TestEachCallIsDurableAndWholeAfterACrashAtAnyOperation(t *testing.T) {
	for seed := range level.Seeds(size(2, 40)) {
		disk, random, model := logtest.NewDisk(logtest.DiskOptions{}), rand.New(rand.NewPCG(seed, 1)), state{}
		crashes := watch(disk, seed)
		store := open(t, "node/raft", on(disk))
		crashes.require(t, "open", model)
		for range 30 {
			next := nextStep(random, model)
			require.NoError(t, next.do(store))
			crashes.require(t, next.name, append(next.partial, model, next.after)...)
			model = next.after
			for after := range disk.States(2, seed) {
				requireRecovered(t, after, []state{model}, "after "+next.name)
			}
		}
		require.NoError(t, store.Close())
		crashes.require(t, "close", model)
		require.Greater(t, crashes.checked, 300)
	}
}

func TestNoValueIsLostByACrashWhileTheValuesAreRewritten(t *testing.T) {
	disk := logtest.NewDisk(logtest.DiskOptions{})
	store, crashes := open(t, "node/raft", on(disk)), new(crashes)
	withTerm := func(term int) state {
		return state{Values: map[string][]byte{"LastVoteCand": []byte("a"), "CurrentTerm": fmt.Append(nil, term)}}
	}
	require.NoError(t, store.Set([]byte("LastVoteCand"), []byte("a")))
	for term := range 1010 {
		if term == 1000 {
			crashes = watch(disk, 1)
		}
		require.NoError(t, store.Set([]byte("CurrentTerm"), fmt.Append(nil, term)))
		crashes.require(t, "set", withTerm(term-1), withTerm(term))
	}
	disk.OnOp(nil)
	require.NoError(t, store.Close())
	values, err := seglog.Open("node/raft/raft-values-0", seglog.Options{FS: disk.FS(), ReadOnly: true})
	require.NoError(t, err)
	defer values.Close()
	require.Less(t, values.Offsets().End-values.Offsets().Start, int64(20), "replaced values are deleted")
}

// A call that fails is repeated, as raft does. After a failed sync the store is opened again first.
func TestAStoreGoesOnAfterAFaultAtAnyCall(t *testing.T) {
	const steps = 14
	workload := func(disk *logtest.Disk) {
		random, model := rand.New(rand.NewPCG(7, 2)), state{}
		reopen := func() *raftstore.Store {
			store, err := raftstore.Open("node/raft", on(disk))
			if err != nil {
				disk.Heal()
				store, err = raftstore.Open("node/raft", on(disk))
			}
			require.NoError(t, err, "%v", disk)
			return store
		}
		store := reopen()
		for range steps {
			next := nextStep(random, model)
			for tries := 0; ; tries++ {
				err := next.do(store)
				if err == nil {
					break
				}
				require.Less(t, tries, 2, "%v: %s: %v", disk, next.name, err)
				if disk.Heal(); errors.Is(err, seglog.ErrFailed) || tries > 0 && strings.Contains(err.Error(), "flush") {
					_ = store.Close() // it reports the failure again
					store = reopen()
				}
				requireOneOf(t, store, append(next.partial, model, next.after), fmt.Sprint(disk, ": ", next.name, ": ", err))
				if next.name == "store" && next.after.differs(store) == nil {
					require.ErrorIs(t, err, seglog.ErrFailed, "%v", disk)
					break
				}
			}
			model = next.after
		}
		disk.Heal()
		require.NoError(t, model.differs(store), "%v", disk)
		for after := range disk.States(2, 1) {
			requireRecovered(t, after, []state{model}, disk)
		}
		_ = store.Close() // it fails if the fault was in the background
	}
	var faults, failed int
	for disk := range logtest.Faults(logtest.NewDisk(logtest.DiskOptions{}), workload) {
		if faults++; faults%size(3, 1) == 0 {
			workload(disk)
			failed += min(1, disk.Failed())
		}
	}
	require.Greater(t, failed, 50)
}

func TestOnlyTheLastBatchMayHaveLostItsBaseOffset(t *testing.T) {
	for _, torn := range []int{2, 1} {
		disk := logtest.NewDisk(logtest.DiskOptions{})
		store := open(t, "node/raft", on(disk))
		for term := range 3 {
			require.NoError(t, store.SetUint64([]byte("term"), uint64(term)))
		}
		const name = "node/raft/raft-values-0/00000000000000000000.log"
		after := disk.Kill()
		data, err := after.ReadFile(name)
		require.NoError(t, err)
		f, err := after.FS().OpenFile(name, os.O_RDWR, 0)
		require.NoError(t, err)
		_, err = f.WriteAt(make([]byte, 8), int64(torn*len(data)/3))
		require.NoError(t, errors.Join(err, f.Close()))
		_, err = raftstore.Open("node/raft", on(after))
		require.ErrorIs(t, err, seglog.ErrCorrupt, "the batch was synced")
		// A write that a power loss interrupts is past the durable end.
		require.NoError(t, after.FS().Remove("node/raft/raft-values-0/09223372036854775806.snapshot.deleted"))
		if torn == 1 {
			_, err = raftstore.Open("node/raft", on(after))
			require.ErrorIs(t, err, seglog.ErrCorrupt)
			continue
		}
		term, err := open(t, "node/raft", on(after)).GetUint64([]byte("term"))
		require.NoError(t, err)
		require.EqualValues(t, 1, term)
	}
}
