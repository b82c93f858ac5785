package checker

import (
	"bytes"
	"encoding/json"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// action is one step of a schedule. It begins and ends with a running server and a working store.
type action struct {
	name string
	// commands are the commands of logtool that change data and that this action runs.
	commands []string
	run      func(*world)
}

var faults = []action{
	{"kill", []string{"serve"}, func(w *world) {
		w.withoutAnswers(w.server.kill)
		w.start()
	}},
	{"restart", nil, func(w *world) {
		w.withoutAnswers(w.stop)
		w.start()
	}},
	{"kill with changed flags", nil, func(w *world) {
		w.server.kill()
		w.sync = oneOf(w.random, "remote", "always", "never")
		w.start()
	}},
	{"start without the retention setting", nil, (*world).startWithoutRetention},
	{"pause", nil, func(w *world) { w.server.pause(w.moment(1500)) }},
	{"slow answers", nil, func(w *world) {
		w.server.proxy.delay.Store(int64(w.moment(100)))
		w.progress(producer, teller)
		w.server.proxy.delay.Store(0)
	}},
	{"lost answers", nil, func(w *world) { w.withoutAnswers(func() {}) }},
	{"delayed EndTxn", nil, (*world).repeatEndTxn},
	{"store outage", nil, func(w *world) { w.withStore(storeAway, func() { time.Sleep(w.moment(1500)) }) }},                         // the length of the fault
	{"a proxy answers for the store", nil, func(w *world) { w.withStore(storeBehindProxy, func() { time.Sleep(w.moment(1000)) }) }}, // the length of the fault
	{"store refuses deletions", nil, func(w *world) {
		w.withStore(storeKeepsObjects, func() {
			w.server.kill()
			w.start()
			w.progress(producer, teller)
		})
	}},
	{"slow store", nil, func(w *world) { w.withStore(storeSlow, func() { w.progress(producer, teller) }) }},
	{"store loses answers", nil, func(w *world) { w.withStore(storeLosesAnswers, func() { time.Sleep(w.moment(1000)) }) }}, // the length of the fault
	{"kill beside a slow store", nil, func(w *world) {
		w.withStore(storeSlow, func() { w.withoutAnswers(w.server.kill) })
		w.start()
	}},
	{"target is killed", nil, func(w *world) {
		w.target.kill()
		w.progress(producer)
		w.startTarget()
	}},
	{"target loses answers", nil, func(w *world) {
		w.target.proxy.dropping.Store(true)
		time.Sleep(w.moment(600)) // the length of the fault
		w.target.proxy.disconnect()
	}},
	{"lost disk with --sync remote", nil, func(w *world) {
		w.useSync("remote")
		w.loseDisk()
	}},
	{"lost disk", nil, (*world).loseDisk},
	{"outage, kill, restart, lost disk", nil, func(w *world) {
		w.store.set(storeAway)
		w.server.kill()
		w.sync = oneOf(w.random, "always", "never")
		w.start()
		w.progress(producer)
		w.loseDisk()
	}},
	{"lost files that can be rebuilt", nil, (*world).loseDerivedFiles},
	{"lost local segment", nil, (*world).loseTieredSegment},
	{"lost or damaged object", nil, (*world).damageObject},
	{"start without a partition", nil, (*world).startWithoutPartition},
	{"partition is moved away", nil, (*world).movePartitionAway},
}

// moment returns a random duration of at most the given milliseconds, and at least a third of that.
func (w *world) moment(ms int) time.Duration {
	return time.Duration(ms/3+w.random.IntN(ms-ms/3)) * time.Millisecond
}

// withoutAnswers runs f while the server has performed requests whose answers the clients never get.
func (w *world) withoutAnswers(f func()) {
	w.server.proxy.dropping.Store(true)
	time.Sleep(w.moment(300)) // lets unanswered requests gather
	f()
	w.server.proxy.disconnect()
}

func (w *world) withStore(fault storeFault, f func()) {
	w.store.set(fault)
	f()
	w.store.set(storeWorks)
}

func (w *world) useSync(policy string) {
	if w.sync != policy {
		w.stop()
		w.sync = policy
		w.start()
		w.progress(producer, teller)
	}
}

// repeatEndTxn lets a copy of an EndTxn request arrive during later transactions, as a delayed first attempt would.
func (w *world) repeatEndTxn() {
	captured := make(chan []byte, 1)
	hook := func(key kmsg.Key, frame []byte) {
		if key == kmsg.EndTxn && bytes.Contains(frame, []byte(teller)) {
			select {
			case captured <- slices.Clone(frame):
			default:
			}
		}
	}
	w.server.proxy.onRequest.Store(&hook)
	w.await("a transaction ends", func() bool { return len(captured) > 0 })
	w.server.proxy.onRequest.Store(nil)
	frame := <-captured
	conn, err := w.server.proxy.dial()
	w.must(err)
	defer conn.Close()
	go func() { _, _ = io.Copy(io.Discard, conn) }()
	for range 10 {
		time.Sleep(w.moment(40)) // spreads the copies over several transactions
		_, err = conn.Write(frame)
		w.must(err)
	}
}

// restore runs "logtool restore" on the server's store, and returns the time of the point.
func (w *world) restore(args ...any) time.Time {
	lines := strings.Split(strings.TrimSpace(w.run("restore", append([]any{storeURL, "-o", "json"}, args...)...)), "\n")
	var point struct{ Time time.Time }
	w.must(json.Unmarshal([]byte(lines[len(lines)-1]), &point))
	return point.Time
}

// loseDisk replaces the directory from the store. With --sync remote, nothing may be lost.
func (w *world) loseDisk() {
	w.withoutAnswers(w.server.kill)
	w.store.set(storeWorks)
	w.must(os.RemoveAll(w.server.dir))
	if w.sync == "remote" {
		w.start()
		w.auditValues()
		return
	}
	w.startAfterLoss(w.restore("--dry-run"))
}

// startAfterLoss starts the server on a directory that lacks what was written after point. The
// forwarder must notice what its target has in excess. It then gets an empty target.
func (w *world) startAfterLoss(point time.Time) {
	w.logf("  writes after %s may be lost", point.Format(clock))
	w.history.allowLoss(point)
	w.start()
	w.progress(producer, keyed, teller, copier)
	w.auditValues()
	w.auditTarget(true)
	w.stop()
	w.target.kill()
	w.must(os.RemoveAll(w.target.dir))
	w.startTarget()
	w.start()
}

func (w *world) startWithoutRetention() {
	w.useSync("remote")
	w.omitRetention = true
	if oneOf(w.random, true, false) {
		w.loseDisk()
	} else {
		w.stop()
		w.start()
	}
	time.Sleep(500 * time.Millisecond) // two rounds of retention
	w.omitRetention = false
	w.auditServer("a start without the retention setting")
}

func (w *world) glob(elem ...string) []string {
	names, err := filepath.Glob(w.path(elem...))
	w.must(err)
	return names
}

// loseDerivedFiles removes some indexes, producer snapshots and checkpoints of a killed server.
func (w *world) loseDerivedFiles() {
	w.withoutAnswers(w.server.kill)
	for _, pattern := range []string{"*/*.index", "*/*.timeindex", "*/*.snapshot", "recovery-point-offset-checkpoint", "cleaner-offset-checkpoint"} {
		for _, name := range w.glob(pattern) {
			if w.random.IntN(3) == 0 {
				w.must(os.Remove(name))
			}
		}
	}
	w.start()
}

// stopWithSegments stops the server when the partition has at least n local segments, and returns their .log files.
func (w *world) stopWithSegments(p partition, n int) []string {
	for {
		w.await("the partition has several segments", func() bool { return len(w.glob(p.String(), "*.log")) >= n })
		w.stop()
		if segments := w.glob(p.String(), "*.log"); len(segments) >= n {
			return segments
		}
		w.start()
	}
}

// loseTieredSegment removes the files of a sealed segment that the store has.
func (w *world) loseTieredSegment() {
	segments := w.stopWithSegments(partition{tiered, 0}, 3)
	base := strings.TrimSuffix(oneOf(w.random, segments[:len(segments)-1]...), "log")
	w.logf("  remove %s*", base)
	for _, suffix := range []string{"log", "index", "timeindex"} {
		w.must(os.RemoveAll(base + suffix)) // an earlier fault may have taken an index
	}
	w.start()
	w.auditServer("the server after a lost segment")
}

// damageObject loses or damages an object whose content the stopped server's directory can replace.
// After the next clean stop, a restore must be complete.
func (w *world) damageObject() {
	w.stop()
	entries := w.store.keys("server/entries/")
	key := oneOf(w.random, entries[max(0, len(entries)-3):]...)
	if indexes := w.store.keys(".indexes"); len(indexes) > 0 && w.random.IntN(3) == 0 {
		key = oneOf(w.random, indexes...)
	}
	if strings.HasSuffix(key, ".indexes") || oneOf(w.random, true, false) {
		w.logf("  remove %s", key)
		w.store.remove(key)
	} else {
		w.logf("  damage %s", key)
		w.store.flip(key, 24)
	}
	w.start()
	w.progress(producer, teller)
	w.auditServer("the server after a damaged object")
	w.stop()
	dir := w.newPath("restored")
	w.auditCopy("a restore after a damaged object", dir, w.restore(dir))
	w.start()
}

// startWithoutPartition runs the server for longer than the window without a tiered partition, as if
// its disk were not mounted. The server may refuse to start. Otherwise it must report the partition.
func (w *world) startWithoutPartition() {
	p := partition{tiered, 0}
	w.stop()
	away := w.newPath("unmounted")
	w.must(os.Rename(w.path(p.String()), away))
	if w.tryStart() {
		time.Sleep(window + window/2) // lets the clean-up pass the last point with the partition
		if _, err := os.Stat(w.path(p.String())); err == nil {
			w.logf("  the server has fetched the partition")
			return
		}
		if !strings.Contains(w.server.unhealthy(), p.String()) {
			w.found.add(wrongBehavior, "/healthz does not report that %s is missing", p)
		}
		w.server.kill()
	}
	w.must(os.Rename(away, w.path(p.String())))
	w.start()
}

// movePartitionAway takes a partition's directory from the running server. The writers of other partitions must go on.
func (w *world) movePartitionAway() {
	w.useSync("remote")
	name, away := w.path("plain-1"), w.newPath("moved")
	w.must(os.Rename(name, away))
	time.Sleep(w.moment(600)) // lets a shipment meet the absent directory
	w.progress(keyed, teller)
	w.server.kill()
	w.must(os.Rename(away, name))
	w.start()
}
