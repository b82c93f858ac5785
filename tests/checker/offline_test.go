package checker

import (
	"fmt"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/embedded"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/testkit/effort"
	"github.com/seglog/seglog/internal/vfs/crashfs"
	broker "github.com/seglog/seglog/server"
)

// This file has what happens to a healthy directory between two runs of the application. None of it may lose
// anything, or report a loss.

// transient is a topic that is created, emptied and deleted. The history does not have its records.
const transient = "transient"

// stops returns the ways to end the application without a loss.
func (m *machine) stops() []step {
	killInside := func(name string, change func(*seglog.Dir) error) step {
		return step{"kill inside " + name, func() { m.killInside(change) }}
	}
	return []step{
		{"close", func() { m.must(m.node.Close()) }},
		{"kill", func() { m.crash((*crashfs.FS).Kill) }},
		killInside("a creation", func(d *seglog.Dir) error { return d.CreatePartitions(transient, []int32{1, 2}, nil) }),
		killInside("a deletion", func(d *seglog.Dir) error { return d.DeletePartition(transient, 0) }),
		killInside("the split of a batch", func(d *seglog.Dir) error {
			log, err := d.Partition(transient, 0)
			m.must(err)
			return log.TruncateTo(log.Offsets().End - 1)
		}),
		killInside("a full truncation", func(d *seglog.Dir) error {
			log, err := d.Partition(transient, 0)
			m.must(err)
			return log.TruncateFullyAndStartAt(m.random.Int64N(5))
		}),
	}
}

// killInside gives the topic transient one partition with records, and kills the process at a random disk operation of
// the change.
func (m *machine) killInside(change func(*seglog.Dir) error) {
	dir, disk, store := m.node.Dir(), m.disk, m.store
	for _, p := range dir.Partitions() {
		if p.Topic == transient {
			m.must(dir.DeletePartition(transient, p.Partition))
		}
	}
	log, err := dir.CreatePartition(transient, 0, nil)
	m.must(err)
	m.must(errorOf(log.Append(make([]seglog.Record, 3), nil)))
	m.must(dir.Maintain(m.t.Context())) // writes the checkpoints

	var mu sync.Mutex
	var kills []func()
	disk.OnOp(func(crashfs.Op) {
		mu.Lock()
		defer mu.Unlock()
		stored := store.Clone()
		left := disk.Kill()
		kills = append(kills, func() { m.disk, m.store = left, stored })
	})
	m.must(change(dir))
	disk.OnOp(nil)
	m.must(m.node.Close()) // on the disk and the store that the kill replaces
	oneOf(m.random, kills...)()
}

// offlineTools returns the calls behind logtool's offline commands, which cannot run on a simulated disk, and a server.
func (m *machine) offlineTools() []step {
	onEachLog := func(name string, f func(path string) error) step {
		return step{name, func() {
			for _, path := range m.logPaths() {
				m.must(f(path))
			}
		}}
	}
	return []step{
		onEachLog("repair", func(path string) error {
			return errorOf(seglog.Repair(m.t.Context(), path, seglog.RepairOptions{Apply: true, FS: m.disk}))
		}),
		onEachLog("reindex", func(path string) error {
			return errorOf(seglog.Reindex(m.t.Context(), path, seglog.ReindexOptions{FS: m.disk}))
		}),
		{"roll and compact", m.compactOffline},
		{"serve", m.serve},
	}
}

func (m *machine) logPaths() (paths []string) {
	entries, err := m.disk.ReadDir(dataDir)
	m.must(err)
	for _, e := range entries {
		if name, err := layout.ParseDir(e.Name()); err == nil && e.IsDir() && name.State == layout.Live {
			paths = append(paths, dataDir+"/"+e.Name())
		}
	}
	return paths
}

func (m *machine) compactOffline() {
	o := m.node.Dir().TopicOptions(compacted)
	log, err := seglog.Open(dataDir+"/"+compacted+"-0", seglog.Options{
		FS: m.disk, CleanupPolicy: o.CleanupPolicy, SegmentIndexBytes: o.SegmentIndexBytes,
	})
	m.must(err)
	m.must(errorOf(log.Roll()))
	m.must(errorOf(log.Compact(m.t.Context(), nil)))
	m.must(log.Close())
}

// serve starts and stops a server. It applies no retention, because only the application has the holds.
func (m *machine) serve() {
	m.client = m.store.Client()
	var o embedded.Options
	m.configure(&o)
	o.Dir.Served = true
	dir, err := seglog.OpenDir(dataDir, o.Dir)
	m.must(err)
	srv, err := broker.New(dir, broker.Options{Groups: o.Groups, Transactions: o.Transactions})
	m.must(err)
	m.checkNoAlarm(dir)
	m.must(srv.Shutdown(m.t.Context()))
	m.must(dir.Close())
}

func (m *machine) verifyOffline() {
	for _, path := range m.logPaths() {
		report, err := seglog.Verify(m.t.Context(), path, seglog.VerifyOptions{FS: m.disk})
		if err != nil || report.Damage > 0 {
			m.found.add(wrongBehavior, "verify %s: %v %v", path, err, report.Problems)
		}
	}
	if offline, err := seglog.OfflinePartitions(dataDir, m.disk); err != nil || len(offline) > 0 {
		m.found.add(wrongBehavior, "partitions would be offline: %v %v", err, offline)
	}
}

func (m *machine) checkNoAlarm(dir *seglog.Dir) {
	m.must(dir.Load(m.t.Context(), func(p seglog.LoadProgress) {
		if p.Err != nil {
			m.found.add(wrongBehavior, "%s-%d of a healthy directory does not open: %v", p.Topic, p.Partition, p.Err)
		}
	}))
	for _, p := range dir.HealthProblems() {
		if strings.Contains(p.Text, "lost") || strings.Contains(p.Text, "missing") {
			m.found.add(wrongBehavior, "a healthy directory reports: %s", p.Text)
		}
	}
}

// betweenRuns stops the application, runs a tool between two verifications, and starts again.
func (m *machine) betweenRuns(stop, tool step) {
	m.steps = append(m.steps, stop.name, tool.name)
	m.must(m.node.Dir().Load(m.t.Context(), nil)) // recovers from any earlier power cut
	stop.run()
	m.verifyOffline()
	tool.run()
	m.verifyOffline()
	m.open()
	m.checkNoAlarm(m.node.Dir())
}

func TestToolsBetweenTwoRunsLoseNothingAndReportNoLoss(t *testing.T) {
	for i, tool := range new(machine).offlineTools() {
		for _, alone := range []bool{true, false} {
			t.Run(fmt.Sprint(tool.name, ",alone=", alone), func(t *testing.T) {
				if !alone {
					effort.Slow(t)
				}
				m := newMachine(t, *firstSeed+uint64(i), alone).run(0, func(m *machine) {
					for _, stop := range m.stops() {
						m.work(func() {})
						m.betweenRuns(stop, m.offlineTools()[i])
					}
				})
				require.Empty(t, m.found.String(), "after %q", m.steps)
			})
		}
	}
}
