package share

import (
	"context"
	"encoding/hex"
	"errors"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/logtest"
	"github.com/seglog/seglog/offsetslog"
)

// clocked runs a test with its own clock, on a disk in memory, with the member "a" in the group.
func clocked(t *testing.T, set Settings, test func(*testing.T, *world), edits ...func(*world)) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, set, append(edits, on(newDisk()))...)
		w.join("a")
		test(t, w)
	})
}

// pass moves the test's own clock, and lets the timers run.
func pass(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}

func TestMembersGetAllPartitionsAtOnce(t *testing.T) {
	clocked(t, Settings{SessionTimeout: 9 * time.Second}, func(t *testing.T, w *world) {
		all := []offsetslog.TopicPartitions{{TopicID: w.jobs().TopicID, Partitions: []int32{0}}}
		b := w.join("b")
		require.True(t, b.Changed)
		require.Equal(t, all, b.Assignment)
		again, interval, err := w.Heartbeat(ctx, offsetslog.ShareHeartbeatRequest{Group: "g", Member: b.Member})
		require.NoError(t, err)
		require.False(t, again.Changed)
		require.Equal(t, 3*time.Second, interval)

		_, err = w.dir.CreatePartition("jobs", 1, &seglog.CreateOptions{TopicID: w.jobs().TopicID})
		require.NoError(t, err)
		for range 2 { // the first response is lost
			again, err = w.beat("b", b.Member.Generation)
			require.NoError(t, err)
			require.True(t, again.Changed)
			require.Equal(t, []int32{0, 1}, again.Assignment[0].Partitions)
			require.Greater(t, again.Member.Generation, b.Member.Generation)
		}
		progress, err := w.Progress(ctx, "g")
		require.NoError(t, err)
		require.Equal(t, [2]int64{-1, 0}, [2]int64{progress[0].Start, progress[1].Start}, "an added partition is read from its start")
		_, err = w.beat("b", again.Member.Generation+1)
		require.ErrorIs(t, err, offsetslog.ErrFencedMemberEpoch)
		_, err = w.beat("c", 1)
		require.ErrorIs(t, err, offsetslog.ErrUnknownMember)
		_, err = w.beat("c", 0, "jobs")
		require.ErrorIs(t, err, offsetslog.ErrGroupFull)

		w.reopen()
		pass(8 * time.Second)
		_, err = w.beat("b", again.Member.Generation)
		require.NoError(t, err)
		members := func() int {
			d, err := w.store.DescribeGroup(ctx, "g")
			require.NoError(t, err)
			return d.MemberCount
		}
		require.Equal(t, 2, members())
		pass(time.Second)
		require.Equal(t, 1, members(), "a loaded member has one session")
		pass(8 * time.Second)
		require.Zero(t, members())
	}, func(w *world) { w.given.MaxMembers = 2 })
}

func TestWhereAGroupBegins(t *testing.T) {
	for lookback, first := range map[time.Duration]int64{-1: 0, 90 * time.Minute: 2, time.Minute: 4, 0: 0, Latest: 4} {
		clocked(t, Settings{Lookback: lookback, SessionTimeout: 24 * time.Hour}, func(t *testing.T, w *world) {
			for range 2 {
				w.add(2)
				pass(time.Hour)
			}
			require.EqualValues(t, -1, w.at().Start)
			w.fetch("a", 0)
			w.cutPower(0)
			w.add(1)
			require.Equal(t, []Acquired{{first, 4, 1}}, w.fetch("a", 10), lookback)
		})
	}
}

func TestAWaitingFetchWakes(t *testing.T) {
	clocked(t, Settings{Lookback: -1, MaxLocks: 2, LockDuration: time.Minute}, func(t *testing.T, w *world) {
		waits := func(why string, edit func(*FetchRequest), event func(), want ...Acquired) {
			t.Helper()
			r, got := w.request("b", 10), make(chan []Fetched, 1)
			r.MaxWait = time.Hour
			edit(&r)
			go func() { results, _ := w.Fetch(ctx, r); got <- results }()
			pass(time.Second)
			require.Empty(t, got, why)
			event()
			synctest.Wait()
			require.Len(t, got, 1, why)
			require.Equal(t, want, (<-got)[0].Acquired, why)
		}
		plain := func(*FetchRequest) {}
		waits("an append", plain, func() { w.add(2) }, Acquired{0, 1, 1})
		w.add(1)
		waits("a release", plain, func() { w.ack("b", 1, 1, Release) }, Acquired{1, 1, 2})
		waits("room", plain, func() { w.ack("b", 0, 0, Accept) }, Acquired{2, 2, 1})
		w.ack("b", 1, 1, Accept)
		waits("an expired lock", plain, func() { pass(time.Minute) }, Acquired{2, 2, 2})
		w.ack("b", 2, 2, Accept)
		w.add(1)
		waits("enough bytes", func(r *FetchRequest) { r.MinBytes = 100 }, func() { w.add(1) }, Acquired{3, 4, 1})
		waits("Close", plain, func() { require.NoError(t, w.Close()) })
	})
}

func TestACanceledFetchAcquiresNothing(t *testing.T) {
	clocked(t, fromStart, func(t *testing.T, w *world) {
		w.fetch("a", 0)
		w.add(3)
		canceled, cancel := context.WithCancel(ctx)
		cancel()
		w.Fetch(canceled, w.request("a", 10))
		require.Zero(t, w.at().InFlight)
	})
}

func TestTheLimitOfBytes(t *testing.T) {
	clocked(t, fromStart, func(t *testing.T, w *world) {
		w.add(2, 2, 2, 2)
		r := w.request("a", 100)
		r.MaxBytes = 1
		require.Equal(t, []Acquired{{0, 1, 1}}, w.run(r))
		r.MaxBytes = 200
		require.Equal(t, []Acquired{{2, 5, 1}}, w.run(r))
	})
}

func TestOnlyDurableRecordsAreDelivered(t *testing.T) {
	clocked(t, fromStart, func(t *testing.T, w *world) {
		_, err := w.log("jobs").Append([]seglog.Record{{}}, &seglog.AppendOptions{Sync: &never})
		require.NoError(t, err)
		require.Empty(t, w.fetch("a", 1))
		require.NoError(t, w.log("jobs").Sync())
		require.Len(t, w.fetch("a", 1), 1)
	})
}

func TestReadCommittedWaitsForOpenTransactions(t *testing.T) {
	clocked(t, Settings{Lookback: -1}, func(t *testing.T, w *world) {
		end := func(id int64, result seglog.TransactionResult) {
			_, err := w.log("jobs").EndTransaction(seglog.Producer{ID: id, Transactional: true}, result, nil)
			require.NoError(t, errors.Join(err, w.log("jobs").Sync()))
		}
		w.addAs(&seglog.Producer{ID: 1, Transactional: true}, 2)
		w.addAs(&seglog.Producer{ID: 2, Transactional: true}, 2)
		end(2, seglog.Commit)
		require.Empty(t, w.fetch("a", 10))
		end(1, seglog.Abort)
		w.addAs(&seglog.Producer{ID: 1, Sequence: 2, Transactional: true}, 1)
		end(1, seglog.Commit)
		require.Equal(t, []Acquired{{2, 3, 1}, {6, 6, 1}}, w.fetch("a", 10))
		require.NoError(t, w.try("a", Ack{2, 3, []int8{Accept}}, Ack{6, 6, []int8{Accept}}))
		require.Equal(t, [2]int64{8, 0}, [2]int64{w.at().Start, w.at().Lag})
	})
}

func TestGapsOfCompactionNeedNoLocks(t *testing.T) {
	clocked(t, Settings{Lookback: -1, MaxLocks: 4}, func(t *testing.T, w *world) {
		require.NoError(t, w.dir.StoreTopicSettings("jobs", map[string]string{"cleanup.policy": "compact"}))
		log := w.log("jobs")
		for _, keys := range []string{"a" + strings.Repeat("x", 500) + "b", strings.Repeat("x", 500), "cx"} {
			var records []seglog.Record
			for _, key := range keys {
				records = append(records, seglog.Record{Key: []byte{byte(key)}, Value: []byte("v")})
			}
			_, err := log.Append(records, nil)
			require.NoError(t, err)
		}
		_, err := log.Roll()
		require.NoError(t, err)
		_, err = log.Compact(ctx, nil)
		require.NoError(t, errors.Join(err, log.Sync()))
		require.Equal(t, []Acquired{{0, 0, 1}, {501, 501, 1}, {1002, 1003, 1}}, w.fetch("a", 10))
		require.EqualValues(t, 4, w.at().Lag)
		w.ack("a", 0, 1003, Accept)
		require.EqualValues(t, 1004, w.at().Start)
	})
}

func TestARecreatedTopicStartsAgain(t *testing.T) {
	for _, restart := range []bool{false, true} {
		clocked(t, fromStart, func(t *testing.T, w *world) {
			w.add(5)
			w.fetch("a", 5)
			w.ack("a", 0, 3, Accept)
			old := w.request("a", 1)
			require.NoError(t, w.dir.DeletePartition("jobs", 0))
			results, _ := w.Fetch(ctx, old)
			require.ErrorIs(t, results[0].Err, offsetslog.ErrUnknownTopicID)
			w.create("jobs", nil)
			w.add(2)
			if restart {
				w.reopen()
			} else {
				require.NoError(t, w.Reconcile(ctx))
			}
			require.Empty(t, w.all())
			w.join("a")
			require.Equal(t, []Acquired{{0, 1, 1}}, w.fetch("a", 5))
			listed, _, err := w.store.Hooks().SharedTopics(ctx, "g")
			require.NoError(t, err)
			require.Equal(t, []offsetslog.SharedTopic{{Name: "jobs", ID: w.jobs().TopicID, Partitions: []int32{0}}}, listed)
		})
	}
}

func TestARecreatedTopicWithoutAnIDStartsAgain(t *testing.T) {
	clocked(t, fromStart, func(t *testing.T, w *world) {
		for range 2 {
			require.NoError(t, w.dir.DeletePartition("jobs", 0))
			_, err := w.dir.CreatePartition("jobs", 0, nil)
			require.NoError(t, err)
			w.add(3)
			w.join("a")
			require.Equal(t, []Acquired{{0, 2, 1}}, w.fetch("a", 5))
			w.ack("a", 0, 1, Accept)
		}
	})
}

func TestAShortenedLogSkipsNoNewRecords(t *testing.T) {
	clocked(t, fromStart, func(t *testing.T, w *world) {
		w.add(2, 3)
		w.fetch("a", 5)
		w.ack("a", 0, 4, Accept)
		require.NoError(t, w.log("jobs").TruncateTo(2))
		w.reopen()
		w.add(4)
		w.cutPower(0)
		require.Equal(t, []Acquired{{2, 5, 1}}, w.fetch("a", 5))
	})
}

func TestAPowerCutKeepsWhatWasConfirmed(t *testing.T) {
	clocked(t, Settings{Lookback: -1, DeadLetterTopic: "dlq.jobs"}, func(t *testing.T, w *world) {
		w.create("dlq.jobs", acceptsLetters)
		w.add(6)
		w.fetch("a", 6)
		type crash struct {
			disks     []*logtest.Disk
			confirmed bool
		}
		var crashes []crash
		note := func(confirmed bool) { crashes = append(crashes, crash{slices.Collect(w.disk.States(4, 1)), confirmed}) }
		w.disk.OnOp(func(logtest.Op) { note(false) })
		w.ack("a", 1, 4, Accept, Reject, Release, Accept)
		synctest.Wait()
		w.disk.OnOp(nil)
		note(true)
		for _, c := range crashes {
			for _, disk := range c.disks {
				require.NoError(t, w.shut())
				on(disk)(w)
				w.open()
				synctest.Wait()
				if got := w.fetch("b", 6); len(got) == 1 && !c.confirmed {
					require.Equal(t, []Acquired{{0, 5, 1}}, got)
				} else {
					require.Equal(t, []Acquired{{0, 0, 1}, {3, 3, 2}, {5, 5, 1}}, got)
					require.NotEmpty(t, w.letters())
					require.Equal(t, "Offset rejected by client.", w.letters()[0]["message"])
				}
			}
		}
		require.Greater(t, len(crashes), 4)
	})
}

func TestAnAcknowledgementIsOnDiskWhenItReturns(t *testing.T) {
	clocked(t, fromStart, func(t *testing.T, w *world) {
		w.add(3)
		w.fetch("a", 3)
		w.ack("a", 0, 1, Accept)
		w.cutPower(0)
		require.Equal(t, []Acquired{{2, 2, 1}}, w.fetch("a", 3))
	})
}

func TestAFailedWriteIsMadeUpFor(t *testing.T) {
	clocked(t, fromStart, func(t *testing.T, w *world) {
		w.add(4)
		w.fetch("a", 4)
		w.disk.Fail(logtest.Calls{Kind: logtest.Write, Name: "*.log", Nth: 1}, syscall.ENOSPC)
		require.ErrorIs(t, w.try("a", Ack{1, 1, []int8{Accept}}), seglog.ErrNoSpace)
		w.ack("a", 3, 3, Accept)
		w.cutPower(0)
		require.Equal(t, []Acquired{{0, 0, 1}, {2, 2, 1}}, w.fetch("a", 4))
	})
}

func TestDeadLetters(t *testing.T) {
	set := Settings{Lookback: -1, DeadLetterTopic: "dlq.jobs", CopyRecords: true, DeliveryLimit: 2}
	clocked(t, set, func(t *testing.T, w *world) {
		w.create("dlq.jobs", map[string]string{enableDeadLetters: "true", "max.message.bytes": "400"})
		w.add(3)
		_, err := w.log("jobs").Append([]seglog.Record{{Key: []byte("large"), Value: make([]byte, 500)}}, nil)
		require.NoError(t, errors.Join(err, w.log("jobs").Sync()))
		w.fetch("a", 4)
		w.disk.Fail(logtest.Calls{Kind: logtest.Write, Name: "*/dlq.jobs-0/*.log"}, syscall.ENOSPC)
		w.ack("a", 0, 3, Reject, Reject, Release, Reject)
		pass(time.Minute)
		require.Zero(t, w.at().Start, "a record is not finished before its dead letter is on disk")
		require.NoError(t, w.log("jobs").DeleteBefore(1))
		w.disk.Heal()
		pass(letterPause)
		w.fetch("a", 1)
		pass(30 * time.Second)
		letter := func(offset, count, message, key, value string) map[string]string {
			return map[string]string{"topic": "jobs", "partition": "0", "group": "g", "offset": offset, "delivery.count": count, "message": message, "key": key, "value": value}
		}
		const rejected, exceeded = "Offset rejected by client.", "Offset delivery count exceeded the threshold."
		require.Equal(t, []map[string]string{
			letter("0", "1", rejected, "", ""), letter("1", "1", rejected, "k1", "v1"), letter("3", "1", rejected, "", ""), letter("2", "2", exceeded, "k2", "v2"),
		}, w.letters())
		require.EqualValues(t, 4, w.at().Start)
	})
}

func TestAnUnusableDeadLetterTopicStallsNothing(t *testing.T) {
	for name, settings := range map[string]map[string]string{
		"dlq.missing": nil, "dlq.closed": {}, "other": acceptsLetters, "dlq.compacted": {enableDeadLetters: "true", "cleanup.policy": "compact"},
	} {
		clocked(t, Settings{Lookback: -1, DeadLetterTopic: name}, func(t *testing.T, w *world) {
			if settings != nil {
				w.create(name, settings)
			}
			w.add(2)
			w.fetch("a", 2)
			w.ack("a", 0, 1, Reject)
			synctest.Wait()
			written, dropped := w.DeadLetters()
			require.Equal(t, [3]int64{2, 0, 2}, [3]int64{w.at().Start, written, dropped}, name)
		})
	}
}

func TestPruningKeepsTheStates(t *testing.T) {
	clocked(t, Settings{Lookback: -1, SessionTimeout: time.Hour}, func(t *testing.T, w *world) {
		require.NoError(t, w.SetStarts(ctx, "idle", []Start{{offsetslog.TopicPartition{Topic: "jobs"}, 1}}))
		w.add(700)
		w.fetch("a", 1)
		for offset := int64(1); offset < 699; offset++ {
			w.ack("a", offset, offset, Accept)
		}
		log := w.state.all()[0]
		require.Greater(t, log.Offsets().End, int64(700))
		pass(10 * time.Second)
		require.EqualValues(t, 2, log.Offsets().End-log.Offsets().Start)
		w.cutPower(0)
		require.Equal(t, []Acquired{{0, 0, 1}, {699, 699, 1}}, w.fetch("a", 5))
		idle, err := w.Progress(ctx, "idle")
		require.NoError(t, err)
		require.EqualValues(t, 1, idle[0].Start)
	}, func(w *world) { w.given.Partitions, w.given.PruneInterval = 1, 10*time.Second })
}

func TestStartsAreSetAndDeleted(t *testing.T) {
	clocked(t, fromStart, func(t *testing.T, w *world) {
		jobs := offsetslog.TopicPartition{Topic: "jobs"}
		w.add(5)
		w.fetch("a", 5)
		w.ack("a", 0, 4, Accept, Accept, Release, Accept, Accept)
		require.ErrorIs(t, w.SetStarts(ctx, "g", []Start{{jobs, 1}}), offsetslog.ErrNonEmptyGroup)
		require.ErrorIs(t, w.DeleteGroup(ctx, "g"), offsetslog.ErrNonEmptyGroup)
		w.leave("a")
		err := w.SetStarts(ctx, "g", []Start{{offsetslog.TopicPartition{Topic: "jobs", Partition: 1}, 0}, {jobs, -2}, {jobs, 1}})
		require.ErrorIs(t, err, offsetslog.ErrUnknownPartition)
		require.ErrorIs(t, err, offsetslog.ErrInvalidRequest)
		w.cutPower(0)
		require.Equal(t, []Acquired{{1, 4, 1}}, w.fetch("a", 5))

		require.NoError(t, w.SetStarts(ctx, "g", []Start{{jobs, 99}}))
		require.Empty(t, w.fetch("a", 5))
		w.add(1)
		require.Equal(t, []Acquired{{5, 5, 1}}, w.fetch("a", 5), "a start beyond the end is the end")

		had, err := w.DeleteStarts(ctx, "g", []string{"jobs", "other"})
		require.NoError(t, err)
		require.Equal(t, []string{"jobs"}, had)
		w.cutPower(0)
		require.Empty(t, w.all())
		for _, deleteGroup := range []func() error{func() error { return w.DeleteGroup(ctx, "g") }, func() error { return w.store.DeleteGroup(ctx, "g") }} {
			require.NoError(t, w.SetStarts(ctx, "g", []Start{{jobs, 3}}))
			require.NoError(t, deleteGroup())
			w.cutPower(0)
			require.Empty(t, w.all())
		}
	})
}

func TestOpenCorrectsTheListOfStates(t *testing.T) {
	clocked(t, fromStart, func(t *testing.T, w *world) {
		want, _, err := w.store.Hooks().SharedTopics(ctx, "g")
		require.NoError(t, err)
		for _, wrong := range [][]offsetslog.SharedTopic{nil, {{Name: "jobs", ID: w.jobs().TopicID, Partitions: []int32{0, 1}}}} {
			require.NoError(t, w.store.Hooks().SetSharedTopics(ctx, "g", wrong))
			w.reopen()
			got, _, err := w.store.Hooks().SharedTopics(ctx, "g")
			require.NoError(t, err)
			require.Equal(t, want, got)
		}
	})
}

func TestTheStateTopicIsNeverCompacted(t *testing.T) {
	clocked(t, fromStart, func(t *testing.T, w *world) {
		require.False(t, w.dir.TopicOptions(Topic).CleanupPolicy.Compacts())
	}, func(w *world) { w.dirOpts.Log.CleanupPolicy = seglog.CleanupCompact })
}

func TestMemoryDoesNotGrowWithTheBacklog(t *testing.T) {
	w := newWorld(t, fromStart, func(w *world) { w.given.Sync = seglog.SyncNever })
	w.join("a")
	w.add(slices.Repeat([]int{100}, 50)...)
	heap := func() int64 {
		var m runtime.MemStats
		runtime.GC()
		runtime.GC() // empties the pools
		runtime.ReadMemStats(&m)
		return int64(m.HeapAlloc)
	}
	before, delivered := heap(), int64(0)
	w.add(slices.Repeat([]int{10_000}, 30)...)
	// The worst case: the first record stays unfinished, and no two neighbours have the same state.
	for got := w.fetch("a", 500); len(got) > 0; got = w.fetch("a", 500) {
		for offset := got[0].First + 1; offset <= got[0].Last; offset += 2 {
			w.ack("a", offset, offset, Accept)
		}
		delivered += got[0].Last - got[0].First + 1
	}
	require.EqualValues(t, 2000, delivered)
	require.Less(t, heap()-before, int64(1<<20))
}

func TestOneLargeBatchIsNotAcquiredBeyondTheLargestWindow(t *testing.T) {
	clocked(t, fromStart, func(t *testing.T, w *world) {
		w.add(mostLocks + 5)
		require.Equal(t, []Acquired{{0, mostLocks - 1, 1}}, w.fetch("a", 1))
		w.ack("a", 0, mostLocks-1, Accept)
		require.Equal(t, []Acquired{{mostLocks, mostLocks + 4, 1}}, w.fetch("a", 1))
	})
}

func TestRecordsOfTheStateTopic(t *testing.T) {
	v := value{epochs{1, 2, 3, 4}, 5, 6, 7, []span{{8, 9, status{state: archived, count: 2}}}}
	const batch = "02" + "0000000000000008" + "0000000000000009" + "04" + "0002" + "00" + "010004" + "00000006"
	require.Equal(t, "0000"+"00000001"+"00000002"+"00000003"+"0000000000000005"+"0000000000000004"+"0000000000000007"+batch, hex.EncodeToString(v.append(nil, snapshotKey)))
	require.Equal(t, "0000"+"00000001"+"00000003"+"0000000000000005"+batch, hex.EncodeToString(v.append(nil, updateKey)))

	// Kafka's updates can overlap. The higher count wins, and then the higher state.
	w := window{start: noStart}
	w.apply(2, []span{{0, 5, status{state: available, count: 2}}})
	w.apply(noStart, []span{{2, 2, status{state: acknowledged, count: 2}}, {3, 3, status{state: archived, count: 1}}, {7, 7, status{state: acquired, count: 1}}})
	require.Equal(t, window{3, []span{{3, 5, status{count: 2}}, {6, 6, status{}}, {7, 7, status{count: 1}}}}, w)
}

func FuzzStateRecords(f *testing.F) {
	v := value{start: 5, batches: []span{{8, 9, status{state: archived, count: 2}}, {6, 1 << 40, status{count: 1}}}}
	f.Add(key{group: "g"}.append(nil, snapshotKey), v.append(nil, snapshotKey))
	f.Add(key{group: "g"}.append(nil, updateKey), v.append(nil, updateKey)[:30])
	f.Fuzz(func(t *testing.T, rawKey, rawValue []byte) {
		l := loaded{states: map[key]*stored{}}
		if err := l.apply(rawKey, rawValue, 0); err != nil {
			require.ErrorIs(t, err, offsetslog.ErrUndecodable)
		}
		for _, s := range l.states {
			for i, next := 0, s.start; i < len(s.spans); i++ {
				require.True(t, next >= 0 && s.spans[i].first == next && s.spans[i].last >= next, "%+v", s)
				next = s.spans[i].last + 1
			}
		}
	})
}

func TestMembersWorkBesideEachOtherAndMaintenance(t *testing.T) {
	const records = 1500
	w := newWorld(t, Settings{Lookback: -1, MaxLocks: 50, DeliveryLimit: 3, LockDuration: time.Hour, DeadLetterTopic: "dlq.jobs"},
		func(w *world) { w.given.Sync, w.given.PruneInterval = seglog.SyncNever, time.Millisecond })
	w.create("dlq.jobs", acceptsLetters)
	running, stop := context.WithCancel(ctx)
	var accepted [records]atomic.Int32
	var members sync.WaitGroup
	defer members.Wait()
	defer stop()
	for _, member := range []string{"a", "b", "c", "d"} {
		w.join(member)
		r := w.request(member, 2)
		r.Exact, r.MaxWait = true, time.Hour // a lost wake-up would stall the test
		members.Go(func() {
			for running.Err() == nil {
				results, _ := w.Fetch(running, r)
				for _, a := range results[0].Acquired {
					for offset := a.First; offset <= a.Last; offset++ {
						kind := Release
						if offset%10 != 0 && (offset%3 != 0 || a.Deliveries > 1) {
							kind = Accept
							accepted[offset].Add(1)
						}
						assert.NoError(t, w.try(member, Ack{offset, offset, []int8{kind}}))
					}
				}
			}
		})
	}
	w.add(slices.Repeat([]int{30}, records/30)...)
	require.Eventually(t, func() bool { return w.at().Start == records }, time.Minute, time.Millisecond)
	stop()
	members.Wait()
	for offset := range accepted {
		require.EqualValues(t, min(offset%10, 1), accepted[offset].Load(), offset)
	}
	require.Len(t, w.letters(), records/10)
	w.reopen()
	require.EqualValues(t, records, w.at().Start)
}
