package checker

import (
	"cmp"
	"flag"
	"fmt"
	"math/rand/v2"
	"net/http"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog/internal/testkit/effort"
	"github.com/seglog/seglog/internal/testkit/level"
)

var takeoverCount = flag.Int("checker.takeovers", 0, "run at least this many takeovers (default: by SEGLOG_TESTS)")

var olderProgram = flag.String("checker.older", "", "run one of the servers with standbys with this `program`, as during an upgrade")

// clusterFault is one step of a schedule with standbys. It begins with a writer and two healthy standbys.
type clusterFault struct {
	name      string
	takeovers int // at least
	run       func(c *cluster, writer *member, standbys []*member)
}

var clusterFaults = []clusterFault{
	{"clean stop", 1, func(c *cluster, writer *member, _ []*member) {
		c.w.withoutAnswers(func() { c.stop(writer, "TERM") })
		c.writer(writer)
	}},
	{"restart that races with the standbys", 0, func(c *cluster, writer *member, _ []*member) {
		c.stop(writer, "TERM")
		c.start(writer)
	}},
	{"stop without a takeover", 0, func(c *cluster, writer *member, _ []*member) {
		before := c.count()
		if c.stop(writer, "USR1") && c.count() == before {
			time.Sleep(c.timeout * 3 / 2) // the standbys must not act
			if c.count() != before {
				c.w.found.add(wrongBehavior, "a standby has taken over after SIGUSR1")
			}
		}
	}},
	{"kill", 1, func(c *cluster, writer *member, _ []*member) { c.replace(writer) }},
	{"lost disk", 1, func(c *cluster, writer *member, _ []*member) {
		c.replace(writer)
		c.w.must(os.RemoveAll(writer.dir))
	}},
	{"kill before a claim", 1, func(c *cluster, writer *member, standbys []*member) {
		c.end(writer, oneOf(c.w.random, "KILL", "TERM"))
		time.Sleep(c.w.randomDuration(int(c.timeout.Milliseconds()))) // ends during the timeout or the takeover
		c.end(standbys[0], "KILL")
		c.writer(writer, standbys[0])
	}},
	{"kill after a claim", 2, func(c *cluster, writer *member, _ []*member) {
		c.end(writer, "KILL")
		var next *member
		c.w.await("a standby claims", func() bool {
			c.locked(func() { next = c.claimant })
			return next != writer
		})
		time.Sleep(time.Duration(c.w.random.IntN(60)) * time.Millisecond) // ends during its startup
		c.end(next, "KILL")
		c.writer(writer, next)
	}},
	{"paused writer", 1, func(c *cluster, writer *member, _ []*member) {
		c.signal(writer, "STOP")
		c.writer(writer)
		if oneOf(c.w.random, true, false, false) {
			time.Sleep(window + window/3) // lets the clean-up remove the last entry that it has seen
		}
		c.signal(writer, "CONT")
	}},
	{"standby paused for longer than the window", 1, func(c *cluster, writer *member, standbys []*member) {
		c.signal(standbys[0], "STOP")
		c.stop(standbys[1], "TERM")
		time.Sleep(window + window/3) // lets the clean-up remove the last entry that it has seen
		c.stop(writer, "TERM")
		c.signal(standbys[0], "CONT")
		c.writer(writer)
	}},
	{"only the standbys reach the store", 1, func(c *cluster, writer *member, _ []*member) {
		writer.cutOff()
		c.writer(writer) // the proxy switches only once the old writer reports that it is not ready
	}},
	{"only the writer reaches the store", 0, func(c *cluster, _ *member, standbys []*member) {
		standbys[0].cutOff()
		standbys[1].cutOff()
		time.Sleep(2 * c.timeout) // the length of the fault
	}},
	{"only one standby reaches the store", 1, func(c *cluster, writer *member, standbys []*member) {
		standbys[0].cutOff()
		writer.cutOff()
		c.writer(writer, standbys[0])
	}},
	{"store outage", 0, func(c *cluster, _ *member, _ []*member) {
		c.setStore(storeAway)
		time.Sleep(c.w.randomDuration(3 * int(c.timeout.Milliseconds()))) // the length of the fault
		c.setStore(storeWorks)
	}},
	{"kill while the store loses answers", 1, func(c *cluster, writer *member, _ []*member) {
		c.setStore(storeLosesAnswers)
		c.end(writer, oneOf(c.w.random, "KILL", "TERM"))
		time.Sleep(c.w.randomDuration(2 * int(c.timeout.Milliseconds()))) // the length of the fault
		c.setStore(storeWorks)
		c.writer(writer)
	}},
	{"kill with slow and doubled requests", 1, func(c *cluster, writer *member, _ []*member) {
		c.setStore(storeUneven)
		time.Sleep(c.w.randomDuration(int(c.timeout.Milliseconds()))) // the length of the fault
		c.end(writer, oneOf(c.w.random, "KILL", "TERM"))
		c.writer(writer)
		c.setStore(storeWorks)
	}},
	{"slow upload", 0, func(c *cluster, writer *member, _ []*member) {
		var once sync.Once
		var uploaded atomic.Bool
		writer.interceptWith(func(_ *http.Request, e entryHeader) bool {
			if e.Seq > 0 {
				once.Do(func() { time.Sleep(2 * c.timeout) }) // the injected delay
				uploaded.Store(true)
			}
			return true
		})
		c.w.await("the upload ends", func() bool { return uploaded.Load() || c.writer() != writer })
	}},
	{"damage in a standby's copy", 1, (*cluster).damageCopy},
	{"a claim arrives late", 1, func(c *cluster, writer *member, standbys []*member) { c.delayClaim(writer, standbys, true) }},
	{"command: users", 1, afterCommand((*world).changeUsers)},
	{"command: topics", 1, afterCommand(func(w *world) {
		w.recreateTopic()
		w.recreateTopic()
		w.alterTopic()
	})},
	{"command: offsets and transactions", 1, afterCommand(func(w *world) {
		w.appendLines()
		w.changeOffsets()
		w.abortTransaction()
	})},
	{"command: trim, pack, compact and erase", 1, afterCommand((*world).rewriteLogs)},
	{"command: on a standby", 1, (*cluster).changeCopy},
	{"failing disk: a partition", 1, failDisk((*world).loseOpenPartition)},
	{"failing disk: settings", 1, failDisk((*world).zeroSettings)},
	{"store rollback", 1, (*cluster).rollBackStore},
}

// replace kills the writer while its responses are being dropped, and waits for a new writer.
func (c *cluster) replace(writer *member) {
	c.w.withoutAnswers(func() { c.end(writer, "KILL") })
	c.writer(writer)
}

// damageCopy damages or removes a file of a standby, and makes that standby take over.
func (c *cluster) damageCopy(writer *member, standbys []*member) {
	w, victim := c.w, standbys[0]
	c.stop(standbys[1], "TERM")
	c.signal(victim, "STOP")
	names, err := filepath.Glob(filepath.Join(victim.dir, oneOf(w.random, "plain-0/*.log", "ledger-1/*.log", "__consumer_offsets-*/*.log", "seglog.topics", "*/*.snapshot")))
	w.must(err)
	if victim.isCopy() && len(names) > 0 {
		name := oneOf(w.random, names...)
		w.logf("  damage %s", name)
		info, err := os.Stat(name)
		data, _ := os.ReadFile(name) // the signal may take effect only now
		if err == nil && len(data) > 0 && oneOf(w.random, true, true, false) {
			data[w.random.IntN(len(data))] ^= 0xff
			w.must(os.WriteFile(name, data, 0o644))
			w.must(os.Chtimes(name, info.ModTime(), info.ModTime())) // as a failing disk leaves it
		} else {
			w.must(os.RemoveAll(name))
		}
	}
	c.signal(victim, "CONT")
	c.stop(writer, "TERM")
	c.writer(writer)
	w.auditServer("a standby whose copy was damaged")
}

// delayClaim holds a standby's claim back until the writer has recovered, and has acknowledged more. The
// writer's disk is then lost. If `conditional` is false, the claim replaces the entries that the writer has added.
func (c *cluster) delayClaim(writer *member, standbys []*member, conditional bool) {
	c.stop(standbys[1], "TERM")
	var claimed atomic.Bool
	release := make(chan struct{})
	letThrough := sync.OnceFunc(func() { close(release) })
	defer letThrough()
	standbys[0].interceptWith(func(r *http.Request, e entryHeader) bool {
		if e.Claim == nil {
			return true
		}
		claimed.Store(true)
		<-release
		if !conditional {
			r.Header.Del("If-None-Match")
			// The standby would stop serving as soon as a heartbeat finds a later entry of the writer.
			for _, key := range c.w.store.keys("/entries/") {
				if path.Base(key) > path.Base(r.URL.Path) {
					c.w.store.remove(key)
				}
			}
		}
		return true
	})
	// Block the writer's snapshots, which would also show the standby that its claim is late.
	writer.interceptWith(func(r *http.Request, _ entryHeader) bool {
		return claimed.Load() && (r.Method != http.MethodPut || !strings.Contains(r.URL.Path, "/snapshots/"))
	})
	c.w.await("the standby claims", func() bool { return claimed.Load() || !standbys[0].isCopy() && *standbys[0].readiness.Load() == "ok" })
	c.w.progress(producer, keyed)
	c.w.progress(producer, keyed)
	c.end(writer, "KILL")
	c.w.must(os.RemoveAll(writer.dir))
	letThrough()
	c.w.await("the standby serves", func() bool { return *standbys[0].readiness.Load() == "ok" })
	c.w.auditServer("the server after a late claim")
}

// runCluster runs the faults under load on three new servers.
func runCluster(t *testing.T, seed uint64, faults []clusterFault) *cluster {
	w := newWorld(t, seed)
	w.sync = "remote"
	c := newCluster(w, 900*time.Millisecond)
	w.cluster = c
	var schedule []action
	for _, f := range faults {
		schedule = append(schedule, action{name: f.name, run: func(*world) {
			writer, standbys := c.roles()
			f.run(c, writer, standbys)
			c.roles()
		}})
	}
	w.guard(func() { w.drive(seed, schedule) })
	w.history.check(w.found)
	return c
}

// Each round runs every fault once, in a seeded order. The short form splits them between two clusters.
func TestStandbysKeepEveryRecordWithAllFeaturesOn(t *testing.T) {
	t.Parallel()
	faults := slices.DeleteFunc(slices.Clone(clusterFaults), func(f clusterFault) bool { return !regexp.MustCompile(*only).MatchString(f.name) })
	require.NotEmpty(t, faults)
	count := cmp.Or(*takeoverCount, effort.Long(1, 500))
	for seed := *firstSeed; count > 0; seed++ {
		round := slices.Clone(faults)
		rand.New(rand.NewPCG(seed, 0)).Shuffle(len(round), func(i, j int) { round[i], round[j] = round[j], round[i] })
		if *takeoverCount == 0 {
			round = round[:effort.Size(min(3, len(round)), len(round))]
		}
		for half, schedule := range slices.Collect(slices.Chunk(round, effort.Long((len(clusterFaults)+1)/2, len(clusterFaults)))) {
			var want int
			for _, f := range schedule {
				want += f.takeovers
			}
			count -= max(1, want)
			t.Run(fmt.Sprintf("seed=%d.%d", seed, half), func(t *testing.T) {
				t.Parallel()
				c := runCluster(t, 2*seed+uint64(half), schedule)
				if len(c.w.found) > 0 {
					t.Fatal(c.w.report())
				}
				require.GreaterOrEqual(t, c.count(), want)
				t.Logf("%d takeovers; %v", c.count(), c.w.history)
			})
		}
	}
}

func TestCheckerDetectsAClaimWithoutAConditionalWrite(t *testing.T) {
	level.Require(t, level.Full)
	t.Parallel()
	var planted bool
	for attempt := uint64(1); !planted && attempt <= 3; attempt++ { // a takeover by chance can preempt the fault
		c := runCluster(t, attempt, []clusterFault{{"a claim without its condition", 1, func(c *cluster, writer *member, standbys []*member) {
			c.delayClaim(writer, standbys, false)
			panic(abandoned{}) // the clients may never recover
		}}})
		_, planted = c.w.found[lost]
		t.Log(c.w.found)
	}
	require.True(t, planted)
}
