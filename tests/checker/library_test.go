package checker

import (
	"context"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/embedded"
	"github.com/seglog/seglog/internal/testkit/effort"
	"github.com/seglog/seglog/internal/testkit/simstore"
	"github.com/seglog/seglog/internal/vfs/crashfs"
	"github.com/seglog/seglog/schedule"
)

// machine runs an application with an embedded node on a simulated disk and store.
type machine struct {
	t       *testing.T
	random  *rand.Rand
	history *history
	found   violations
	steps   []string

	disk       *crashfs.FS
	store      *simstore.Store
	client     *simstore.Client
	syncRemote bool
	storeAway  atomic.Bool
	alone      bool // the directory is not served, and has no store

	node *embedded.Node
	// dead is set at the moment of a crash. The process keeps running on its old disk, but its results
	// are ignored.
	dead atomic.Bool
	application
}

const dataDir = "data"

func newUnevenStore() *simstore.Store {
	s := simstore.New()
	s.SlowBy = 80 * time.Millisecond // long enough for a hedged request
	return s
}

func (m *machine) remote() seglog.RemoteOptions {
	if m.alone {
		return seglog.RemoteOptions{}
	}
	return seglog.RemoteOptions{Store: m.client, Sync: m.syncRemote, Interval: 2 * time.Millisecond, Window: 300 * time.Millisecond, Timeout: *patience, CacheBytes: 1 << 20}
}

// open starts the application.
func (m *machine) open() {
	m.openNode()
	m.dead.Store(false)
	m.resume()
}

// openNode restores the directory first if the disk is empty.
func (m *machine) openNode() {
	m.client = m.store.Client()
	m.client.SetFaults(func(r simstore.Request) simstore.Fault {
		if m.storeAway.Load() {
			return simstore.Fail
		}
		if r.Verb == "create" && r.N%17 == 16 {
			return []simstore.Fault{simstore.Slow, simstore.SlowAnswer, simstore.Doubled}[r.N%3]
		}
		return simstore.None
	})
	if !m.storeAway.Load() && !m.alone {
		_, err := seglog.TakeOver(m.t.Context(), m.client, dataDir, seglog.RestoreFromOptions{FS: m.disk, Logger: slog.New(slog.DiscardHandler)})
		m.must(err)
	}
	var err error
	m.node, err = embedded.Open(dataDir, m.configure)
	m.must(err)
}

func (m *machine) configure(o *embedded.Options) {
	base := seglog.AppOptions()
	base.SegmentBytes, base.SegmentIndexBytes, base.FileDeleteDelay = 1500, 4096, time.Millisecond
	limited, expired, offloaded, keyed := base, base, base, base
	limited.RetentionBytes = 1
	expired.RetentionTime = time.Hour
	if !m.alone {
		offloaded.Tiered, offloaded.LocalRetentionBytes = true, 3000
	}
	keyed.CleanupPolicy, keyed.MinCleanableDirtyRatio = seglog.CleanupCompact, 0.1
	o.Dir.Log, o.Dir.Topics = base, map[string]seglog.Options{plain: limited, queued: expired, tiered: offloaded, compacted: keyed, sessions: keyed, schedule.Topic: keyed}
	o.Dir.FS, o.Dir.Remote, o.Dir.Served, o.Dir.ManualMaintenance = m.disk, m.remote(), !m.alone, true
	o.Dir.Journal, o.Dir.JournalBytes = m.random.IntN(2) == 0, 32<<10
	o.Dir.Logger = slog.New(slog.DiscardHandler) // each fault causes warnings
	o.Groups.Partitions, o.Transactions.Partitions = 2, 2
}

func (m *machine) must(err error) {
	m.t.Helper()
	require.NoError(m.t, err, "after %q", m.steps[max(0, len(m.steps)-8):])
}

// crash ends the process at a random disk operation during a round of work, or after the round. It calls
// left at that moment to get the disk for the next start.
func (m *machine) crash(left func(*crashfs.FS) *crashfs.FS) {
	disk, store := m.disk, m.store
	var next *crashfs.FS
	cut := sync.OnceFunc(func() {
		m.dead.Store(true)
		store = store.Clone()
		next = left(disk)
	})
	at := disk.Ops() + 1 + m.random.IntN(180)
	disk.OnOp(func(op crashfs.Op) {
		if op.N >= at {
			cut()
		}
	})
	m.work(oneOf(m.random, m.operations()...).run)
	cut()
	m.client.Kill()
	m.storeAway.Store(false)
	go m.node.Close() // releases the goroutines of the old process; it may wait for the store
	m.disk, m.store = next, store
}

func (m *machine) powerCut() {
	seed, n := m.random.Uint64(), m.random.IntN(12)
	m.crash(func(disk *crashfs.FS) (left *crashfs.FS) {
		var state crashfs.State
		for state = range disk.States(12, seed) {
			if state.N > n {
				break
			}
		}
		return state.FS()
	})
}

func (m *machine) loseDisk() {
	m.crash(func(*crashfs.FS) *crashfs.FS { return crashfs.New(crashfs.Options{}) })
	if !m.syncRemote {
		point, err := seglog.RestoreFrom(m.t.Context(), m.store.Client(), "", seglog.RestoreFromOptions{DryRun: true})
		m.must(err)
		m.history.allowLoss(point.Time)
	}
}

// step is a fault, or a maintenance call that runs concurrently with the clients.
type step struct {
	name string
	run  func()
}

// operations returns calls that run concurrently with the clients. Their errors are violations only if
// the process is alive and the store is available.
func (m *machine) operations() []step {
	ctx, dir := m.t.Context(), m.node.Dir()
	p := oneOf(m.random, allPartitions...)
	onLog := func(p partition, f func(*seglog.Log) error) error {
		log, err := dir.Partition(p.topic, p.n)
		if err != nil {
			return err
		}
		return f(log)
	}
	call := func(name string, f func() error) step {
		return step{name, func() {
			if err := f(); err != nil && !m.dead.Load() && !m.storeAway.Load() {
				m.found.add(wrongBehavior, "%s: %v", name, err)
			}
		}}
	}
	steps := []step{
		{"nothing", func() {}},
		call("retention", func() error { return dir.Maintain(ctx) }),
		call("compaction", func() error { return dir.Clean(ctx) }),
		call("reindex "+p.String(), func() error { return errorOf(dir.Reindex(ctx, p.topic, p.n, seglog.ReindexOptions{})) }),
		call("repair "+p.String(), func() error { return errorOf(dir.Repair(ctx, p.topic, p.n, seglog.RepairOptions{Apply: true})) }),
		call("roll "+p.String(), func() error { return onLog(p, func(l *seglog.Log) error { return errorOf(l.Roll()) }) }),
		call("pack", func() error {
			return onLog(partition{ledger, 0}, func(l *seglog.Log) error { return errorOf(l.Pack(ctx, nil)) })
		}),
	}
	if slices.Contains(dir.Topics(), schedule.Topic) {
		steps = append(steps, call("reindex the jobs", func() error { return errorOf(dir.Reindex(ctx, schedule.Topic, 0, seglog.ReindexOptions{})) }))
	}
	if !m.storeAway.Load() {
		random := rand.New(rand.NewPCG(m.random.Uint64(), 0))
		steps = append(steps, call("erase an offset", func() error { return m.eraseOffset(dir, random) }),
			call("erase a key", func() error { return m.eraseKey(dir, random) }), call("erase a job", m.eraseJob))
	}
	if m.storeAway.Load() || m.alone {
		return steps
	}
	return append(steps,
		call("offload", func() error {
			return onLog(partition{tiered, p.n % 2}, func(l *seglog.Log) error { return l.Offload(ctx) })
		}),
		call("ship", func() error { return dir.Ship(ctx) }))
}

// errorOf returns the error of a call with two results.
func errorOf[T any](_ T, err error) error { return err }

// faults returns the faults to inject. Each ends with an open node and a working store.
func (m *machine) faults() []step {
	steps := []step{
		{"power cut", func() {
			m.powerCut()
			m.open()
		}},
		{"kill", func() {
			m.crash((*crashfs.FS).Kill)
			m.open()
		}},
		{"kill, then power cut", func() {
			m.crash((*crashfs.FS).Kill)
			m.open()
			m.powerCut()
			m.open()
		}},
		{"close, with changed options", func() {
			m.must(m.node.Close())
			m.syncRemote = m.random.IntN(2) == 0
			m.open()
		}},
		{"advance the holds", m.advanceHolds},
	}
	for _, tool := range m.offlineTools() {
		steps = append(steps, step{"between two runs", func() { m.betweenRuns(oneOf(m.random, m.stops()...), tool) }})
	}
	if m.alone {
		return append(steps, m.losses()...)
	}
	return append(steps, []step{
		{"lost disk", func() {
			m.loseDisk()
			m.open()
		}},
		{"outage, power cut, start, lost disk", func() {
			m.powerCut()
			m.syncRemote = false
			m.storeAway.Store(true)
			m.open()
			m.work(func() {})
			m.loseDisk()
			m.open()
		}},
	}...)
}

func newMachine(t *testing.T, seed uint64, alone bool) *machine {
	m := &machine{t: t, random: rand.New(rand.NewPCG(seed, 5)), history: newHistory(), found: violations{},
		disk: crashfs.New(crashfs.Options{}), store: newUnevenStore(), syncRemote: seed%2 == 0, alone: alone}
	m.application = newApplication(m.history)
	if !alone {
		m.must(seglog.InitStore(t.Context(), m.store.Client()))
	}
	m.open()
	if !alone {
		m.must(m.node.Dir().Ship(t.Context()))
	}
	return m
}

// run runs a seeded schedule and records the violations.
func (m *machine) run(steps int, plant func(*machine)) *machine {
	plant(m)
	for range steps {
		operation := oneOf(m.random, m.operations()...)
		fault := oneOf(m.random, m.faults()...)
		m.steps = append(m.steps, operation.name)
		m.work(operation.run)
		m.steps = append(m.steps, fault.name)
		fault.run()
	}
	m.finish(m.t.Context())
	m.history.check(m.found)
	return m
}

func (m *machine) finish(ctx context.Context) {
	m.work(func() {})
	m.drain()
	final := snapshot{name: "the directory", at: time.Now(), final: true, reads: m.readAll(m.node.Dir())}
	m.history.addSnapshot(final)
	m.history.checkCopied(m.found, final, ledger)
	m.must(m.node.Close())
	if m.alone {
		return
	}

	disk := crashfs.New(crashfs.Options{})
	m.must(errorOf(seglog.RestoreFrom(ctx, m.store.Client(), dataDir, seglog.RestoreFromOptions{FS: disk})))
	restored, err := seglog.OpenDir(dataDir, seglog.DirOptions{FS: disk, ReadOnly: true})
	m.must(err)
	m.history.addSnapshot(snapshot{name: "the last restore", at: final.at, final: true, reads: m.readAll(restored)})
	m.must(restored.Close())
}

func TestTheLibraryKeepsEveryRecordWithAllFeaturesOn(t *testing.T) {
	effort.Slow(t)
	const steps = 20
	for seed := range uint64(effort.Size(1, effort.Long(10, 2000/steps))) {
		t.Run(fmt.Sprint("seed=", *firstSeed+seed), func(t *testing.T) {
			t.Parallel()
			m := newMachine(t, *firstSeed+seed, false).run(steps, func(*machine) {})
			require.Empty(t, m.found.String(), "after %q", m.steps)
			t.Log(m.history)
		})
	}
}

func TestTheCheckerNoticesADiskThatIgnoresSyncs(t *testing.T) {
	m := newMachine(t, 1, false).run(0, func(m *machine) {
		m.must(m.node.Close())
		disk, store := m.disk.Kill(), m.store.Clone()
		m.open()
		m.work(func() {})
		m.work(func() {})
		m.crash(func(*crashfs.FS) *crashfs.FS { return disk })
		m.store = store
		m.open()
	})
	require.Contains(t, m.found, lost)
}
