package producers_test

import (
	"fmt"
	"io/fs"
	"math/rand/v2"
	"slices"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/files/producerstate"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/testkit/effort"
	"github.com/seglog/seglog/internal/testkit/level"
	"github.com/seglog/seglog/logtest"
	"github.com/seglog/seglog/record"
)

// sent is a batch of a producer that was acknowledged.
type sent struct {
	p       seglog.Producer
	n       int
	at      seglog.AppendResult
	durable bool
}

// transactor runs producers against a log that may crash or fail at any moment, and records the
// acknowledgements.
type transactor struct {
	t   testing.TB
	log *seglog.Log
	// mu guards the fields that the crash hook reads. The hook may run in a background goroutine of the log.
	mu   sync.Mutex
	acks []sent
	seqs map[int64]int32
	note func(error)
}

func newTransactor(t testing.TB, note func(error)) *transactor {
	return &transactor{t: t, seqs: map[int64]int32{}, note: note}
}

func (x *transactor) append(pid int64, n int, txn bool, policy seglog.SyncPolicy) {
	p := seglog.Producer{ID: pid, Sequence: x.seqs[pid], Transactional: txn}
	for range 2 { // retry once after a failure
		at, err := x.log.Append(testkit.Recent(n), &seglog.AppendOptions{Producer: &p, Sync: &policy})
		x.note(err)
		if err == nil {
			x.seqs[pid] = record.IncrementSequence(p.Sequence, int32(n))
			x.acked(sent{p, n, at, policy == seglog.SyncAlways})
			return
		}
	}
}

// replicate appends as a follower does, at an offset that the leader assigned.
func (x *transactor) replicate(pid int64, n int, txn bool, gap int64, policy seglog.SyncPolicy) {
	p := seglog.Producer{ID: pid, Sequence: x.seqs[pid], Transactional: txn}
	for range 2 {
		records := testkit.Recent(n)
		o := record.BuilderOptions{
			BaseOffset: x.log.Offsets().End + gap, LeaderEpoch: x.log.LeaderEpoch(), Transactional: txn,
			Producer: &record.Producer{ID: pid, BaseSequence: p.Sequence},
		}
		for i := range records {
			records[i].Offset, records[i].Timestamp = o.BaseOffset+int64(i), time.Now().UnixMilli()
		}
		at, err := x.log.AppendReplicated(testkit.BatchAt(x.t, o, records...), &seglog.AppendOptions{Sync: &policy})
		x.note(err)
		if err == nil {
			x.seqs[pid] = record.IncrementSequence(p.Sequence, int32(n))
			x.acked(sent{p, n, at, policy == seglog.SyncAlways})
			return
		}
	}
}

// deleteBefore deletes old records, but keeps those of open transactions.
func (x *transactor) deleteBefore(back int64) {
	stable, err := x.log.LastStableOffset()
	x.note(err)
	if err == nil {
		x.note(x.log.DeleteBefore(max(x.log.Offsets().Start, stable-back)))
	}
}

func (x *transactor) acked(s sent) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.acks = append(x.acks, s)
	if s.durable {
		x.durableLocked(s.at.LastOffset + 1)
	}
}

func (x *transactor) durableLocked(end int64) {
	for i := range x.acks {
		x.acks[i].durable = x.acks[i].durable || x.acks[i].at.LastOffset < end
	}
}

func (x *transactor) end(pid int64, result seglog.TransactionResult, policy seglog.SyncPolicy) {
	_, err := x.log.EndTransaction(seglog.Producer{ID: pid}, result, &seglog.AppendOptions{Sync: &policy})
	x.note(err)
}

func (x *transactor) truncate(offset int64) {
	x.mu.Lock()
	x.acks = slices.DeleteFunc(x.acks, func(s sent) bool { return s.at.LastOffset >= offset })
	x.mu.Unlock()
	x.note(x.log.ForceTruncateTo(offset))
	infos, err := x.log.Producers()
	x.note(err)
	if err != nil {
		return
	}
	clear(x.seqs)
	for _, i := range infos {
		x.seqs[i.ID] = record.IncrementSequence(i.LastSequence, 1)
	}
}

func (x *transactor) snapshot() []sent {
	x.mu.Lock()
	defer x.mu.Unlock()
	return slices.Clone(x.acks)
}

// last returns each producer's last acknowledged batch that must survive a crash at any time between the
// snapshots before and after.
func last(before, after []sent, killed bool) map[int64]sent {
	last := map[int64]sent{}
	for _, s := range before {
		if (s.durable || killed) && slices.ContainsFunc(after, func(o sent) bool { return o.p == s.p && o.at == s.at }) {
			last[s.p.ID] = s
		}
	}
	return last
}

// requireRetriesAreDuplicates resends the last acknowledged batches. If the log has a later batch of the
// producer, the retry may fail instead of being reported as a duplicate, but it is never stored twice.
func requireRetriesAreDuplicates(t testing.TB, l *seglog.Log, last map[int64]sent, what string) {
	infos, err := l.Producers()
	require.NoError(t, err, what)
	st, _ := l.Stats()
	what = fmt.Sprintf("%s\n%+v\n%+v\n%+v", what, last, infos, st)
	for b, err := range l.Batches(t.Context(), l.Offsets().Start, &seglog.IterOptions{Isolation: seglog.ReadLogEnd}) {
		require.NoError(t, err, what)
		what += fmt.Sprintf("\n%d-%d pid %d epoch %d seq %d %v %v", b.BaseOffset(), b.LastOffset(), b.ProducerID(), b.ProducerEpoch(), b.BaseSequence(), b.Attributes(), err)
	}
	for _, i := range infos {
		s, ok := last[i.ID]
		if !ok {
			continue
		}
		delete(last, i.ID)
		require.GreaterOrEqual(t, i.LastOffset, s.at.LastOffset, what)
		end := l.Offsets().End
		at, err := l.Append(testkit.Recent(s.n), &seglog.AppendOptions{Producer: &s.p})
		require.Equal(t, end, l.Offsets().End, what)
		if i.LastOffset > s.at.LastOffset && err != nil {
			continue
		}
		require.NoError(t, err, what)
		require.True(t, at.Duplicate, what)
		require.Equal(t, s.at.BaseOffset, at.BaseOffset, what)
	}
	require.Empty(t, last, "%s: the state of these producers was lost", what)
}

// requireTransactions computes from all batches what a read-committed reader must see, and checks that it
// does.
func requireTransactions(t testing.TB, l *seglog.Log, what string) {
	type open struct {
		first   int64
		offsets []int64
	}
	unstable := map[int64]*open{}
	hidden := map[int64]bool{}
	for b, err := range l.Batches(t.Context(), l.Offsets().Start, &seglog.IterOptions{Isolation: seglog.ReadLogEnd}) {
		require.NoError(t, err, what)
		txn := unstable[b.ProducerID()]
		switch {
		case b.IsControl():
			for r, err := range b.Records(new(record.Iterator)) {
				require.NoError(t, err, what)
				kind, _, err := record.ParseControl(r.Key)
				require.NoError(t, err, what)
				if txn != nil && kind == record.Abort {
					for _, o := range txn.offsets {
						hidden[o] = true
					}
				}
			}
			delete(unstable, b.ProducerID())
		case b.IsTransactional():
			if txn == nil {
				txn = &open{first: b.BaseOffset()}
				unstable[b.ProducerID()] = txn
			}
			txn.offsets = append(txn.offsets, testkit.Span(b.BaseOffset(), b.LastOffset())...)
		}
	}
	end := l.Offsets().End
	for _, txn := range unstable {
		end = min(end, txn.first)
	}
	hanging, err := l.Transactions()
	require.NoError(t, err, what)
	for _, txn := range hanging {
		if start := l.Offsets().Start; txn.FirstOffset < start { // all its records may have been deleted
			end = start
		}
	}
	stable, err := l.LastStableOffset()
	require.NoError(t, err, what)
	require.Equal(t, end, stable, what)
	want := []int64{}
	for r, err := range l.Records(t.Context(), l.Offsets().Start, nil) {
		if testkit.Hangs(t, l, err) {
			break
		}
		require.NoError(t, err, what)
		if r.Offset < end && !hidden[r.Offset] {
			want = append(want, r.Offset)
		}
	}
	require.Equal(t, want, testkit.Committed(t, l), what)
}

// requireProducersSurvived opens the log of a disk that lost power, or whose process
// was killed.
func requireProducersSurvived(t testing.TB, disk *logtest.Disk, opts seglog.Options, last map[int64]sent, what string) {
	testkit.RequireVerifyAgrees(t, disk, "log", what)
	opts.FS = disk.FS()
	for range 2 { // first after the crash, then after a clean close
		l, err := seglog.Open("log", opts)
		require.NoError(t, err, what)
		again := map[int64]sent{}
		for id, s := range last {
			again[id] = s
		}
		requireRetriesAreDuplicates(t, l, again, what)
		requireTransactions(t, l, what)
		epoch := l.LeaderEpoch()
		require.Equal(t, seglog.EpochEnd{Epoch: epoch, EndOffset: l.Offsets().End}, l.EndOffsetForEpoch(epoch), what)
		require.NoError(t, l.Close(), what)
	}
	opts.ReadOnly = true
	l, err := seglog.Open("log", opts)
	require.NoError(t, err, what)
	requireTransactions(t, l, what)
	require.NoError(t, l.Close(), what)
}

func (x *transactor) random(random *rand.Rand, steps int) {
	for range steps {
		pid := int64(1 + random.IntN(3))
		policy := seglog.SyncPolicy(random.IntN(2))
		switch random.IntN(15) {
		case 0:
			_, err := x.log.Roll()
			x.note(err)
		case 1:
			end := x.log.Offsets().End
			x.truncate(max(0, end-random.Int64N(8)))
		case 2, 3:
			x.end(pid, seglog.Abort, policy)
		case 4:
			x.end(pid, seglog.Commit, policy)
		case 5:
			x.note(x.log.SetLeaderEpoch(x.log.LeaderEpoch() + 1))
		case 6:
			_, err := x.log.Append(testkit.Recent(1), &seglog.AppendOptions{Sync: &policy})
			x.note(err)
		case 7:
			x.append(9, 1+random.IntN(3), false, policy)
		case 8:
			x.deleteBefore(random.Int64N(4))
		case 9, 10:
			x.replicate(pid, 1+random.IntN(3), true, random.Int64N(2)*2, policy)
		default:
			x.append(pid, 1+random.IntN(3), true, policy)
		}
	}
}

// After a power cut or a kill at any point, no acknowledged batch is lost, retries are detected as
// duplicates, and aborted or uncommitted records stay hidden.
func TestProducersAndTransactionsSurviveAPowerCut(t *testing.T) {
	for seed := range level.Seeds(*testkit.CrashSeeds) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			t.Parallel()
			opts := testkit.Small
			opts.SegmentBytes = 700
			opts.ManualEpochs = true // the workload replicates batches in the current epoch
			disk := logtest.NewDisk(logtest.DiskOptions{})
			x := newTransactor(t, func(err error) { require.NoError(t, err) })
			states := 0
			disk.OnOp(func(op logtest.Op) {
				if !testkit.InSample(int(op.N)) {
					return
				}
				// The workload keeps running. A batch must survive if it was acknowledged before the disk was
				// copied, and was not truncated by the end of the copy.
				before := x.snapshot()
				killed := disk.Kill()
				cut := disk.States(max(1, *testkit.CrashStates/10), seed+uint64(op.N))
				after := x.snapshot()
				states++
				requireProducersSurvived(t, killed, opts, last(before, after, true), fmt.Sprintf("killed before %s", op))
				for state := range cut {
					states++
					requireProducersSurvived(t, state, opts, last(before, after, false), fmt.Sprintf("power cut before %s, %s", op, state))
				}
			})
			o := opts
			o.FS = disk.FS()
			l, err := seglog.Open("log", o)
			require.NoError(t, err)
			x.log = l
			random := rand.New(rand.NewPCG(seed, 7))
			x.random(random, 20)
			require.NoError(t, l.Close())
			if x.log, err = seglog.Open("log", o); err != nil {
				require.NoError(t, err)
			}
			x.random(random, 10)
			require.NoError(t, x.log.Close())
			disk.OnOp(nil)
			t.Logf("%d disk states", states)
		})
	}
}

// The same guarantees hold when any single file system call fails.
func TestNoFailureLosesAProducersBatch(t *testing.T) {
	effort.Slow(t)
	t.Parallel()
	opts := testkit.Small
	opts.SegmentBytes = 700
	run := func(disk *logtest.Disk, x *transactor) {
		o := opts
		o.FS = disk.FS()
		l, err := seglog.Open("log", o)
		if err != nil {
			x.note(err)
			return
		}
		x.log = l
		x.random(rand.New(rand.NewPCG(3, 3)), 25)
		x.note(l.Close())
	}
	n := 0
	for disk := range logtest.Faults(logtest.NewDisk(logtest.DiskOptions{}), func(disk *logtest.Disk) {
		run(disk, newTransactor(t, func(err error) { require.NoError(t, err) }))
	}) {
		if n++; !testkit.InSample(n) {
			continue
		}
		x := newTransactor(t, func(err error) {
			if err != nil && !testkit.Known(err) {
				require.ErrorIs(t, err, seglog.ErrOutOfOrderSequence, "%s", disk) // an earlier batch failed both attempts
			}
		})
		run(disk, x)
		require.Zero(t, disk.Open()+disk.Mapped()+disk.Locked(), "%s", disk)
		requireProducersSurvived(t, disk.Kill(), opts, last(x.acks, x.acks, true), fmt.Sprintf("after %s", disk))
		for state := range disk.States(2, uint64(n)) {
			requireProducersSurvived(t, state, opts, last(x.acks, x.acks, false), fmt.Sprintf("after %s, %s", disk, state))
		}
	}
	t.Logf("%d faults", n)
}

// A producer's state survives a crash right after its last records are deleted. It is loaded from the
// snapshot of the first remaining segment, and the removal waits until that snapshot is written.
func TestProducerStateSurvivesACrashAfterDeleteBefore(t *testing.T) {
	t.Parallel()
	for i := range 40 {
		disk := logtest.NewDisk(logtest.DiskOptions{})
		opts := testkit.Small
		opts.FS = disk.FS()
		l, err := seglog.Open("log", opts)
		require.NoError(t, err)
		p := &testkit.Producer{T: t, Log: l, ID: 7}
		p.Send(3)
		if i%2 == 0 {
			testkit.Roll(t, l)
		} else { // a large offset gap forces the roll
			_, err := l.AppendReplicated(testkit.BatchAt(t, record.BuilderOptions{BaseOffset: 1 << 32}, testkit.At(1<<32, 1, "v")), nil)
			require.NoError(t, err)
			require.Len(t, testkit.Bases(t, l), 2)
		}
		require.NoError(t, l.DeleteBefore(l.Offsets().End))
		opts.FS = disk.Kill().FS()
		killed, err := seglog.Open("log", opts)
		require.NoError(t, err)
		at, err := killed.Append(testkit.Recent(3), &seglog.AppendOptions{Producer: &seglog.Producer{ID: 7}})
		require.NoError(t, err)
		require.True(t, at.Duplicate, "round %d", i)
		require.NoError(t, killed.Close())
		require.NoError(t, l.Close())
	}
}

// The first removal still waits for its snapshot when a second one begins.
func TestProducerStateSurvivesACrashDuringOverlappingRemovals(t *testing.T) {
	t.Parallel()
	disk := logtest.NewDisk(logtest.DiskOptions{})
	gate := testkit.NewGate(disk.FS(), logtest.Sync, "*.snapshot*")
	opts := testkit.Small
	opts.FS = gate
	l := testkit.OpenLog(t, "log", opts)
	for id := range int64(3) {
		(&testkit.Producer{T: t, Log: l, ID: id}).Send(1)
		testkit.Roll(t, l)
		<-gate.Reached
	}
	disk.Fail(logtest.Calls{Kind: logtest.Truncate, Name: "*1.timeindex", Nth: 1}, syscall.EIO) // the next flush writes no snapshot
	var killed []*logtest.Disk
	disk.OnOp(func(logtest.Op) { killed = append(killed, disk.Kill()) })
	require.NoError(t, l.DeleteBefore(2))
	time.Sleep(5 * time.Millisecond)              // there is no signal that the removal has started to wait
	time.AfterFunc(5*time.Millisecond, gate.Open) // the next call waits for the gate, so it cannot open it
	require.NoError(t, l.DeleteBefore(3))
	require.NoError(t, l.Close())
	disk.OnOp(nil)

	for _, d := range killed {
		opts.FS = d.FS()
		again := testkit.OpenLog(t, "log", opts)
		known, err := again.Producers()
		require.NoError(t, err)
		require.Len(t, known, 3, "%s", d)
		require.NoError(t, again.Close())
	}
}

// If writing the snapshot fails at a roll, it is retried before the records that it covers are removed. This
// also holds across a close or a kill.
func TestAFailedSnapshotWriteIsRetriedBeforeRecordsAreRemoved(t *testing.T) {
	scenarios := map[string]func(t *testing.T, l *seglog.Log, disk *logtest.Disk, opts seglog.Options) *logtest.Disk{
		"removed, closed": func(t *testing.T, l *seglog.Log, disk *logtest.Disk, opts seglog.Options) *logtest.Disk {
			require.NoError(t, l.DeleteBefore(3))
			require.NoError(t, l.Close())
			return disk
		},
		"removed, killed": func(t *testing.T, l *seglog.Log, disk *logtest.Disk, opts seglog.Options) *logtest.Disk {
			require.NoError(t, l.DeleteBefore(3))
			return disk.Kill()
		},
		"closed, removed, killed": func(t *testing.T, l *seglog.Log, disk *logtest.Disk, opts seglog.Options) *logtest.Disk {
			testkit.Plain(t, l, 2)
			require.NoError(t, l.Close())
			l = testkit.OpenLog(t, "log", opts)
			require.NoError(t, l.DeleteBefore(3))
			testkit.Plain(t, l, 1)
			return disk.Kill()
		},
		"killed, removed, killed": func(t *testing.T, l *seglog.Log, disk *logtest.Disk, opts seglog.Options) *logtest.Disk {
			testkit.Plain(t, l, 2)
			disk = disk.Kill()
			opts.FS = disk.FS()
			l = testkit.OpenLog(t, "log", opts)
			require.NoError(t, l.DeleteBefore(3))
			return disk.Kill()
		},
	}
	for name, scenario := range scenarios {
		for _, kind := range []logtest.Kind{logtest.Create, logtest.Write, logtest.Sync, logtest.Rename} {
			for _, errno := range []error{syscall.EIO, syscall.ENOSPC} {
				t.Run(fmt.Sprintf("%s, %s: %s", name, kind, errno), func(t *testing.T) {
					disk := logtest.NewDisk(logtest.DiskOptions{})
					opts := testkit.Small
					opts.FS = disk.FS()
					l := testkit.OpenLog(t, "log", opts)
					w := &testkit.Producer{T: t, Log: l, ID: 7, Txn: true}
					w.Send(3)
					disk.Fail(logtest.Calls{Kind: kind, Name: "*.snapshot*", Nth: 1}, errno)
					testkit.Roll(t, l)
					testkit.Eventually(t, func() bool { return disk.Failed() == 1 })
					disk = scenario(t, l, disk, opts)
					opts.FS = disk.FS()
					l = testkit.OpenLog(t, "log", opts)
					at, err := l.Append(testkit.Recent(3), &seglog.AppendOptions{Producer: &seglog.Producer{ID: 7, Transactional: true}})
					require.NoError(t, err)
					require.True(t, at.Duplicate)
					open, err := l.Transactions()
					require.NoError(t, err)
					require.Len(t, open, 1)
				})
			}
		}
	}
}

// The recovery point does not advance past a snapshot that could not be written, and the write is retried.
// Conformance row 231.
func TestTheRecoveryPointWaitsForTheSnapshots(t *testing.T) {
	disk := logtest.NewDisk(logtest.DiskOptions{})
	opts := testkit.Small
	opts.FS = disk.FS()
	l := testkit.OpenLog(t, "log", opts)
	w := &testkit.Producer{T: t, Log: l, ID: 7}
	point := func() int64 {
		state, err := (&checkpoint.StateFiles{FS: disk.FS(), Dir: "log"}).Read()
		require.NoError(t, err)
		return state.RecoveryPoint
	}
	disk.Fail(logtest.Calls{Kind: logtest.Sync, Name: "*01.snapshot*"}, syscall.EIO) // only the first snapshot
	for range 3 {
		before := disk.Failed()
		w.Send(1)
		testkit.Roll(t, l)
		testkit.Eventually(t, func() bool { return disk.Failed() > before })
		require.Zero(t, point())
	}
	disk.Heal()
	w.Send(1)
	testkit.Roll(t, l)
	testkit.Eventually(t, func() bool { return point() == 4 })
	list, err := producerstate.List(disk.FS(), "log")
	require.NoError(t, err)
	require.Equal(t, testkit.Span(1, 4), list)
}

// When all segments expire, only the snapshot of the new active segment has their producers. If writing it
// fails, retention continues and a later call writes it. Conformance row 257.
func TestProducersOfExpiredSegmentsAreSavedInASnapshot(t *testing.T) {
	for _, failing := range []bool{false, true} {
		disk := logtest.NewDisk(logtest.DiskOptions{})
		opts := testkit.Small
		opts.FS, opts.RetentionTime = disk.FS(), time.Millisecond
		l := testkit.OpenLog(t, "log", opts)
		w := &testkit.Producer{T: t, Log: l, ID: 7}
		old := func() {
			records := []seglog.Record{{Timestamp: time.Now().Add(-time.Hour).UnixMilli()}}
			_, err := l.Append(records, &seglog.AppendOptions{Producer: &seglog.Producer{ID: w.ID, Sequence: w.Seq}})
			require.NoError(t, err)
			w.Seq++
		}
		for base := int64(1); base <= 2; base++ {
			old()
			testkit.Roll(t, l)
			testkit.Eventually(t, func() bool { _, err := disk.ReadFile(fmt.Sprintf("log/%020d.snapshot", base)); return err == nil })
		}
		old()
		if failing {
			disk.Fail(logtest.Calls{Kind: logtest.Write, Name: "*3.snapshot*"}, syscall.EIO)
			_, err := l.ApplyRetention(t.Context())
			require.NoError(t, err)
			_, err = disk.ReadFile("log/00000000000000000000.log")
			require.ErrorIs(t, err, fs.ErrNotExist)
			disk.Heal()
		}
		res, err := l.ApplyRetention(t.Context())
		require.NoError(t, err)
		require.Equal(t, int64(3), res.Start)
		list, err := producerstate.List(disk.FS(), "log")
		require.NoError(t, err)
		require.Equal(t, []int64{3}, list)
		opts.FS = disk.Kill().FS()
		l = testkit.OpenLog(t, "log", opts)
		at, err := l.Append(testkit.Recent(1), &seglog.AppendOptions{Producer: &seglog.Producer{ID: 7, Sequence: 2}})
		require.NoError(t, err)
		require.True(t, at.Duplicate)
	}
}
