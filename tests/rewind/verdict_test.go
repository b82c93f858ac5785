package rewind_test

import (
	"bytes"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/engine/rewound"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/internal/vfs/crashfs"
)

// verdicts returns, for each tool, whether it finds that debit has lost records. Each gets its own copy of the disk.
func (w *world) verdicts() map[string]bool {
	before := w.disk
	defer func() { w.disk = before }()
	isRewound := func(log string) bool {
		_, err := w.disk.Stat(log + "/" + layout.RewoundName)
		return err == nil
	}
	report, err := seglog.Verify(w.Context(), debitPath, seglog.VerifyOptions{FS: w.disk})
	w.must(err)
	loses := map[string]bool{"verify": report.Damage > 0}

	w.disk = before.Kill()
	_, err = seglog.Recover(w.Context(), debitPath, "new/debit-0", seglog.RecoverOptions{FS: w.disk})
	w.must(err)
	loses["recover"] = isRewound("new/debit-0")
	w.repair()
	loses["repair"] = isRewound(debitPath)

	w.disk = before.Kill()
	l, err := seglog.Open(debitPath, w.logOptions())
	if err != nil {
		require.ErrorIs(w, err, seglog.ErrCorrupt)
		loses["open"] = true
		return loses
	}
	loses["open"] = testkit.Stats(w.T, l).Recovery.Rewound
	w.must(l.Close())
	return loses
}

func unanimous(loses bool) map[string]bool {
	return map[string]bool{"open": loses, "verify": loses, "repair": loses, "recover": loses}
}

func TestRecoveryVerifyAndRepairAgreeAtEveryCut(t *testing.T) {
	const sector = 512
	for _, stop := range []string{"close", "kill", "kill before the sync", "close by a broker"} {
		t.Run(stop, func(t *testing.T) {
			w := &world{T: t, disk: crashfs.New(crashfs.Options{})}
			l := testkit.OpenLog(t, debitPath, w.logOptions())
			testkit.AppendEach(t, l, seglog.Record{Value: bytes.Repeat([]byte("x"), 360)})
			start := int(testkit.Stats(t, l).Size)
			last := seglog.Record{Value: []byte("the last batch"), Headers: []seglog.Header{{Key: "k", Value: []byte("v")}}}
			_, err := l.AppendAsync([]seglog.Record{last, last})
			w.must(err)
			end := int(testkit.Stats(t, l).Size)
			require.True(t, start < sector && sector < end)
			synced := stop != "kill before the sync"
			if stop == "kill" {
				w.must(l.Sync())
			} else if synced {
				w.must(l.Close())
			}
			if stop == "close by a broker" {
				data, err := vfs.ReadFile(w.disk, debitPath+"/"+layout.LogName(0), 1<<20)
				w.must(err)
				w.disk = crashfs.New(crashfs.Options{})
				w.must(vfs.MakeDirectory(w.disk, debitPath))
				w.must(vfs.WriteFileAtomic(w.disk, debitPath+"/"+layout.LogName(0), data))
				w.must(vfs.WriteFileAtomic(w.disk, "data/"+layout.RecoveryPointName, []byte("0\n1\ndebit 0 3\n")))
			}
			stopped := w.disk.Kill()
			judge := func(change func([]byte) []byte) map[string]bool {
				w.disk = stopped.Kill()
				w.edit(0, change)
				return w.verdicts()
			}
			require.Equal(t, unanimous(false), judge(func(b []byte) []byte { return b }))
			for at := start; at < end; at++ {
				require.Equal(t, unanimous(synced), judge(func(b []byte) []byte { return b[:at] }), "cut at %d", at-start)
				// A write into preallocated space can stop only at the end of a sector.
				zeroed := judge(func(b []byte) []byte { return append(b[:at], make([]byte, 5000)...) })
				require.Equal(t, unanimous(synced || at > sector), zeroed, "zeros from %d", at-start)
			}
		})
	}
}

func TestNoHalfTransactionCommitsAfterACutTail(t *testing.T) {
	for name, tool := range tools {
		t.Run(name, func(t *testing.T) {
			withoutAStore(t, func(w *world) {
				s := w.session(true)
				w.transfer(s, "kept")
				w.transfer(s, "a record that loses its last 20 bytes")
				w.stop()
				w.edit(0, func(b []byte) []byte { return b[:len(b)-20] })
				tool(w)
				w.repairIfRefused()
				w.start()
				w.log(debit)
				_, err := w.node.Transactions().Hooks().End(w.Context(), s, seglog.Commit)
				require.Error(w, err)
				w.transact("next", seglog.Commit)
				require.Equal(w, []string{"next"}, w.committed(w.log(debit)))
				require.Equal(w, []string{"next"}, w.committed(w.log(credit)))
			})
		})
	}
}

func TestACutMarkerKeepsItsOutcome(t *testing.T) {
	for name, tool := range tools {
		for result, want := range map[seglog.TransactionResult][]string{seglog.Abort: {"next"}, seglog.Commit: {"first", "next"}} {
			t.Run(fmt.Sprint(name, ",", result), func(t *testing.T) {
				onKinds(t, []string{served}, func(w *world) {
					w.transact("first", result)
					w.stop()
					w.edit(0, func(b []byte) []byte { return b[:len(b)-5] })
					tool(w)
					w.repairIfRefused()
					w.start()
					w.transact("aborted", seglog.Abort)
					w.transact("next", seglog.Commit)
					require.Equal(w, want, w.committed(w.log(debit)))
				})
			})
		}
	}
}

// repairIfRefused accepts a loss of synced records that no tool has accepted yet.
func (w *world) repairIfRefused() {
	opts := w.logOptions()
	opts.FS = w.disk.Kill()
	if l, err := seglog.Open(debitPath, opts); err == nil {
		w.must(l.Close())
	} else {
		require.ErrorIs(w, err, seglog.ErrCorrupt)
		w.repair()
	}
}

// tools are what an operator may run on the stopped log debit.
var tools = map[string]func(*world){
	"nothing": func(*world) {},
	"repair":  (*world).repair,
	"recover": func(w *world) { w.recover(false) },
	"reindex": func(w *world) {
		_, err := seglog.Reindex(w.Context(), debitPath, seglog.ReindexOptions{FS: w.disk})
		w.must(err)
	},
}

func TestTheRepairOfAnIndexAfterAKillRewindsNothing(t *testing.T) {
	onKinds(t, []string{plain}, func(w *world) {
		s := w.session(true)
		w.transfer(s, "open")
		testkit.Roll(w, w.log(debit))
		synctest.Wait()
		w.kill()
		w.edit(1, func(b []byte) []byte { return append(b, make([]byte, 100)...) })
		w.must(vfs.WriteFileAtomic(w.disk, debitPath+"/"+layout.OffsetIndexName(0), []byte("not an index")))
		w.repair()
		w.start()
		w.end(s, seglog.Commit)
		require.Empty(w, w.problems())
	})
}

func TestNoToolHidesThatAJournalIsLost(t *testing.T) {
	for name, tool := range tools {
		t.Run(name, func(t *testing.T) {
			w := &world{T: t, disk: crashfs.New(crashfs.Options{})}
			o := seglog.DirOptions{FS: w.disk, Log: seglog.AppOptions(), Journal: true, ManualMaintenance: true}
			d, err := seglog.OpenDir("data", o)
			w.must(err)
			defer d.Close()
			l, err := d.EnsurePartition("debit", 0)
			w.must(err)
			testkit.AppendEach(t, l, seglog.Record{}, seglog.Record{}, seglog.Record{})
			w.disk = w.disk.Kill()
			w.must(vfs.RemoveTree(w.disk, "data/"+layout.JournalDirName))
			disks := []*crashfs.FS{w.disk}
			if name != "recover" { // the test moves its copy file by file
				w.disk.OnOp(func(crashfs.Op) { disks = append(disks, w.disk.Kill()) })
			}
			tool(w)
			w.disk.OnOp(nil)
			for i, disk := range disks {
				w.disk = disk
				w.must(testkit.OpenLog(t, debitPath, w.logOptions()).Close())
				pending, err := rewound.Ledger{FS: w.disk, Dir: "data"}.Pending()
				w.must(err)
				require.NotEmpty(t, pending, "kill %d", i)
			}
		})
	}
}

// visible opens debit, and describes all that a client can learn of it.
func (w *world) visible() (facts []string) {
	l := testkit.OpenLog(w, debitPath, w.logOptions())
	note := func(values ...any) { facts = append(facts, fmt.Sprintf("%+v", values)) }
	note(l.Offsets().Start, l.Offsets().End, testkit.Stable(w.T, l), l.LeaderEpoch(), testkit.Stats(w.T, l).Recovery.Rewound)
	open, err := l.Transactions()
	w.must(err)
	for _, t := range open {
		note(t.ProducerID, t.ProducerEpoch, t.FirstOffset)
	}
	producers, err := l.Producers()
	w.must(err)
	for _, p := range producers {
		note(p.ID, p.Epoch, p.LastSequence)
	}
	for _, o := range []*seglog.IterOptions{nil, {Isolation: seglog.ReadCommitted}} {
		for r, err := range l.Records(w.Context(), l.Offsets().Start, o) {
			if testkit.Hangs(w, l, err) {
				break
			}
			w.must(err)
			note(r.Offset, r.Timestamp, string(r.Value), l.LeaderEpochAt(r.Offset))
		}
	}
	retry, err := l.Append([]seglog.Record{{Value: []byte("value")}}, &seglog.AppendOptions{Producer: &seglog.Producer{ID: 1}})
	note(retry.BaseOffset, err)
	w.must(l.Close())
	return facts
}

func TestToolsChangeNothingVisibleInAHealthyLog(t *testing.T) {
	idempotent := &seglog.Producer{ID: 1}
	transactional := &seglog.Producer{ID: 2, Transactional: true}
	for name, producers := range map[string][]*seglog.Producer{
		"idempotent first": {idempotent, transactional}, "transactional first": {transactional, idempotent},
	} {
		t.Run(name, func(t *testing.T) {
			w := &world{T: t, disk: crashfs.New(crashfs.Options{})}
			l := testkit.OpenLog(t, debitPath, w.logOptions())
			add := func(p *seglog.Producer) {
				_, err := l.Append([]seglog.Record{{Value: []byte("value")}}, &seglog.AppendOptions{Producer: p})
				w.must(err)
			}
			add(nil)
			for step, killed := range killsDuring(w.disk, func(*crashfs.FS) {}, func() {
				for i, p := range producers {
					add(p)
					testkit.Roll(w, l)
					w.must(l.SetLeaderEpoch(int32(3 + i)))
					add(nil)
				}
				_, err := l.EndTransaction(*transactional, seglog.Abort, nil)
				w.must(err)
				testkit.Roll(w, l)
				w.must(l.Close())
			}) {
				w.disk = killed.Kill()
				want := w.visible()
				for name, tool := range tools {
					w.disk = killed.Kill()
					// Without an index, a repair always has work to do.
					w.must(w.disk.Remove(debitPath + "/" + layout.TimeIndexName(0)))
					tool(w)
					require.Equal(t, want, w.visible(), "%s after a kill at step %d", name, step)
				}
			}
		})
	}
}

// killsDuring returns what a kill at each disk operation of work would leave. It passes each to `each` at once.
func killsDuring(disk *crashfs.FS, each func(*crashfs.FS), work func()) []*crashfs.FS {
	var mu sync.Mutex
	var all []*crashfs.FS
	disk.OnOp(func(crashfs.Op) {
		mu.Lock()
		defer mu.Unlock()
		all = append(all, disk.Kill())
		each(all[len(all)-1])
	})
	work()
	disk.OnOp(nil)
	mu.Lock()
	defer mu.Unlock()
	return all
}
