package checker

import (
	"bytes"
	"encoding/json"
	"fmt"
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
	{"pause", nil, func(w *world) { w.server.pause(w.randomDuration(1500)) }},
	{"slow answers", nil, func(w *world) {
		w.server.proxy.delay.Store(int64(w.randomDuration(100)))
		w.progress(producer, teller)
		w.server.proxy.delay.Store(0)
	}},
	{"lost answers", nil, func(w *world) { w.withoutAnswers(func() {}) }},
	{"delayed EndTxn", nil, (*world).repeatEndTxn},
	{"store outage", nil, func(w *world) { w.withStore(storeAway, func() { time.Sleep(w.randomDuration(1500)) }) }},                         // the length of the fault
	{"a proxy answers for the store", nil, func(w *world) { w.withStore(storeBehindProxy, func() { time.Sleep(w.randomDuration(1000)) }) }}, // the length of the fault
	{"store refuses deletions", nil, func(w *world) {
		w.withStore(storeKeepsObjects, func() {
			w.server.kill()
			w.start()
			w.progress(producer, teller)
		})
	}},
	{"slow store", nil, func(w *world) { w.withStore(storeSlow, func() { w.progress(producer, teller) }) }},
	{"slow and doubled requests", nil, func(w *world) {
		w.withStore(storeUneven, func() {
			for range 3 {
				w.progress(producer, teller)
			}
			w.withoutAnswers(w.server.kill)
		})
		w.start()
	}},
	{"store loses answers", nil, func(w *world) { w.withStore(storeLosesAnswers, func() { time.Sleep(w.randomDuration(1000)) }) }}, // the length of the fault
	{"kill with a slow store", nil, func(w *world) {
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
		time.Sleep(w.randomDuration(600)) // the length of the fault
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
		w.beginOutage()
		w.start()
		w.progress(producer)
		w.loseDisk()
	}},
	{"lost files that can be rebuilt", nil, (*world).loseDerivedFiles},
	{"lost local segment", nil, (*world).loseTieredSegment},
	{"lost segment during an outage", nil, (*world).loseSegmentDuringOutage},
	{"older copy during an outage", nil, (*world).serveOlderCopyDuringOutage},
	{"lost or damaged object", nil, (*world).damageObject},
	{"start without a partition", nil, (*world).startWithoutPartition},
	{"partition is moved away", nil, (*world).movePartitionAway},
}

// randomDuration returns a random duration of at most the given milliseconds, and at least a third of that.
func (w *world) randomDuration(ms int) time.Duration {
	return time.Duration(ms/3+w.random.IntN(ms-ms/3)) * time.Millisecond
}

// withoutAnswers runs f while the proxy drops the server's responses, and then disconnects the clients.
func (w *world) withoutAnswers(f func()) {
	w.pace.raise()
	w.server.proxy.dropping.Store(true)
	time.Sleep(w.randomDuration(300)) // lets unanswered requests gather
	f()
	w.server.proxy.disconnect()
}

func (w *world) withStore(fault storeFault, f func()) {
	w.store.set(fault)
	f()
	w.store.set(storeWorks)
}

// beginOutage makes the store unavailable while the server is stopped. It also turns off --sync remote,
// with which the server could not start.
func (w *world) beginOutage() {
	w.logf("  the store is away")
	w.store.set(storeAway)
	w.sync = oneOf(w.random, "always", "never")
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
		time.Sleep(w.randomDuration(40)) // spreads the copies over several transactions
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

// startAfterLoss starts the server on a directory that lacks the writes after point. The forwarder must
// detect that its target has records that the source has lost. The target is then replaced by an empty
// one.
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
		w.await("the partition has several segments", func() bool {
			w.pace.raise()
			return len(w.glob(p.String(), "*.log")) >= n
		})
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
	w.removeSegment(oneOf(w.random, segments[:len(segments)-1]...))
	w.start()
	w.auditServer("the server after a lost segment")
}

// removeSegment removes a .log file and its indexes.
func (w *world) removeSegment(name string) {
	base := strings.TrimSuffix(name, "log")
	w.logf("  remove %s*", base)
	for _, suffix := range []string{"log", "index", "timeindex", "txnindex"} {
		w.must(os.RemoveAll(base + suffix)) // an index may be absent
	}
	w.mayRemoveDeletedFiles(filepath.Base(filepath.Dir(name)))
}

// mayRemoveDeletedFiles removes the *.deleted files of a partition in half of its calls, as the manual allows.
func (w *world) mayRemoveDeletedFiles(dir string) {
	if oneOf(w.random, true, false) {
		w.logf("  remove %s/*.deleted", dir)
		for _, name := range w.glob(dir, "*.deleted") {
			w.must(os.Remove(name))
		}
	}
}

// awaitOffline requires that /healthz names the repair of a partition, and that the partition is not served.
func (w *world) awaitOffline(p partition) {
	command := "logtool repair " + w.path(p.String()) + " --yes"
	w.await("/healthz advises "+command, func() bool { return strings.Contains(w.server.unhealthy(), command) })
	w.requireNotServed(p)
}

func (w *world) requireNotServed(p partition) {
	url := fmt.Sprintf("%s/%s/%d", w.server.url(), p.topic, p.n)
	if r := w.try("", "cat", url, "--timeout", "300ms"); r.stdout != "" {
		w.abandon(wrongBehavior, "%s is served although it lacks records", p)
	}
}

// loseSegmentDuringOutage removes a segment from the middle of a partition. The partition must be offline
// until the store answers, and complete afterwards.
func (w *world) loseSegmentDuringOutage() {
	p := oneOf(w.random, partition{plain, 0}, partition{ledger, 0})
	segments := w.stopWithSegments(p, 3)
	w.removeSegment(oneOf(w.random, segments[1:len(segments)-1]...))
	// A start that turns off --sync remote during an outage must end every transaction, and fails if it
	// cannot.
	mayRefuse := w.sync == "remote" && p.topic == ledger
	w.beginOutage()
	if !mayRefuse {
		w.start()
	} else if !w.tryStart() {
		w.t.Logf("a start during an outage was refused, with %s offline", p)
		w.store.set(storeWorks)
		w.start()
		w.progress(producer, teller)
		w.auditServer("the server after a refused start")
		return
	}
	w.requireNotServed(p)
	w.awaitOffline(p)
	if oneOf(w.random, true, false) {
		w.server.kill()
		w.start()
	}
	w.store.set(storeWorks)
	w.progress(producer, teller)
	w.auditServer("the server after a lost segment and an outage")
}

// serveOlderCopyDuringOutage appends to an older copy of a partition. When the store answers, the partition must
// go offline, and its repair must take the store's records. It uses a topic of its own, because an offset gets
// two records.
func (w *world) serveOlderCopyDuringOutage() {
	p := partition{"older", 0}
	name, older, url := w.path(p.String()), w.newPath("older"), w.server.url()+"/"+p.topic+"/0"
	w.run("topics create", w.server.url(), p.topic, "--partitions", 1)
	w.pipe("first\n", "append", url)
	w.stop()
	w.must(os.CopyFS(older, os.DirFS(name)))
	w.start()
	w.pipe("second\n", "append", url)
	w.stop()
	w.must(os.RemoveAll(name))
	w.must(os.Rename(older, name))
	w.mayRemoveDeletedFiles(p.String())

	w.beginOutage()
	w.start()
	conflicts := w.try("conflicting\nconflicting\n", "append", url, "--timeout", "2s").status == 0
	if oneOf(w.random, true, false) {
		w.server.kill()
		w.start()
	}
	w.store.set(storeWorks)
	if conflicts {
		w.awaitOffline(p)
	}
	// The repair fails until the server has reached the store.
	w.await("the repair succeeds", func() bool { return w.try("", "repair", name, "--yes").status == 0 })
	if conflicts && len(w.glob(p.String(), "*.cut")) == 0 {
		w.found.add(lost, "the repair of %s has not set the conflicting records aside", p)
	}
	if got := w.lookUp("cat", url, "--format", `%v\n`); got != "first\nsecond\n" {
		w.found.add(lost, "after its repair %s has %q, not the records of the store", p, got)
	}
	w.run("topics delete", w.server.url(), p.topic, "--yes")
	// If an open has fetched the end of the log before the repair, health reports that for 15 minutes, or until a restart.
	w.stop()
	w.start()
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
// its disk were not mounted. The server may refuse to start. Otherwise it must report the partition. In half
// of the calls the store is away at the start.
func (w *world) startWithoutPartition() {
	p := partition{tiered, 0}
	w.stop()
	away := w.newPath("unmounted")
	w.must(os.Rename(w.path(p.String()), away))
	if oneOf(w.random, true, false) {
		w.beginOutage()
	}
	started := w.tryStart()
	w.store.set(storeWorks)
	if started {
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

// movePartitionAway moves a partition's directory while the server runs. Writes to other partitions must
// continue.
func (w *world) movePartitionAway() {
	w.useSync("remote")
	name, away := w.path("plain-1"), w.newPath("moved")
	w.must(os.Rename(name, away))
	time.Sleep(w.randomDuration(600)) // lets a shipment run while the directory is missing
	w.progress(keyed, teller)
	w.server.kill()
	w.must(os.Rename(away, name))
	w.start()
}
