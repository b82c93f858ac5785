package schedule_test

import (
	"fmt"
	"maps"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog/embedded"
	"github.com/seglog/seglog/internal/testkit/effort"
	"github.com/seglog/seglog/logtest"
	"github.com/seglog/seglog/schedule"
)

// promise is what the program was told of a job: how often it is delivered in the end, and not before which time.
type promise struct {
	least, most int
	at          time.Time
}

type promises struct {
	mu   sync.Mutex
	byID map[string]promise
}

func (p *promises) set(id string, least, most int, at time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.byID[id] = promise{least, most, at}
}

func (p *promises) now() map[string]promise {
	p.mu.Lock()
	defer p.mu.Unlock()
	return maps.Clone(p.byID)
}

// run goes on whatever fails.
func (p *promises) run(n *node) {
	ctx, start := n.t.Context(), time.Now()
	put := func(id, topic string, delay time.Duration) {
		j := job(id, topic, delay)
		if p.set(id, 0, 1, j.At); n.Put(ctx, j) == nil {
			p.set(id, 1, 1, j.At)
		}
	}
	put("first", "a", time.Second)
	put("beside", "b", time.Second)
	put("cancelled", "a", time.Second)
	put("moved", "b", time.Second)
	p.set("cancelled", 0, 1, start)
	if waiting, err := n.Cancel(ctx, "cancelled"); waiting && err == nil {
		p.set("cancelled", 0, 0, start)
	}
	if waiting, err := n.Move(ctx, "moved", start.Add(3*time.Second)); waiting && err == nil {
		p.set("moved", p.now()["moved"].least, 1, start.Add(3*time.Second))
	}
	time.Sleep(2 * time.Second)
	if log, err := n.Dir().Partition(schedule.Topic, 0); err == nil {
		log.Roll()
		log.Compact(ctx, nil)
	}
	time.Sleep(2 * time.Second)
}

func requireKept(n *node, promised map[string]promise, what any) {
	n.after(2*time.Minute, "a")
	counts := map[string]int{}
	for _, r := range append(n.records("a"), n.records("b")...) {
		counts[string(r.Value)]++
		require.GreaterOrEqual(n.t, r.Timestamp, promised[string(r.Value)].at.UnixMilli(), "%s is early: %v", r.Value, what)
	}
	for id, p := range promised {
		require.True(n.t, p.least <= counts[id] && counts[id] <= p.most, "%s was delivered %d times: %v", id, counts[id], what)
	}
	require.Empty(n.t, n.ids(), "%v", what)
}

func TestEachJobIsDeliveredOnceAfterEveryCrash(t *testing.T) {
	type crash struct {
		logtest.Crash
		at       time.Time
		promised map[string]promise
	}
	for _, journal := range []bool{false, true} {
		var crashes []crash
		configure := func(o *embedded.Options) { o.Dir.Journal, o.Dir.JournalBytes = journal, 32<<10 }
		synctest.Test(t, func(t *testing.T) {
			n, p := open(t, logtest.NewDisk(logtest.DiskOptions{}), configure), &promises{byID: map[string]promise{}}
			n.disk.OnCrash(effort.Size(2, 20), 1, nil, func(c logtest.Crash) { crashes = append(crashes, crash{c, time.Now(), p.now()}) })
			p.run(n)
			require.Len(t, n.records("b"), 2)
			require.NoError(t, n.Node.Close())
			n.disk.OnOp(nil)
		})
		require.Greater(t, len(crashes), 100)
		t.Log(len(crashes), "crashes")
		for i, c := range crashes {
			if !effort.Tries(i) {
				continue
			}
			synctest.Test(t, func(t *testing.T) {
				time.Sleep(time.Until(c.at))
				requireKept(open(t, c.Disk, configure), c.promised, c.Crash)
			})
		}
	}
}

func TestEachJobIsDeliveredOnceAfterEveryFailedCall(t *testing.T) {
	for _, kind := range []logtest.Kind{logtest.Write, logtest.Sync} {
		for nth, failed := 1, true; failed; nth++ {
			synctest.Test(t, func(t *testing.T) {
				n, p := open(t, logtest.NewDisk(logtest.DiskOptions{})), &promises{byID: map[string]promise{}}
				n.disk.Fail(logtest.Calls{Kind: kind, Nth: nth}, syscall.ENOSPC)
				p.run(n)
				failed = n.disk.Failed() > 0
				n.disk.Heal()
				if kind == logtest.Sync { // a log whose sync has failed must be opened again
					_ = n.Node.Close()
					n = open(t, n.disk)
				}
				requireKept(n, p.now(), fmt.Sprint(kind, " ", nth))
			})
		}
	}
}
