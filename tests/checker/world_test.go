package checker

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/seglog/seglog/internal/testkit/s3test"
)

const (
	storeURL = "s3://" + s3test.Bucket + "/server"
	// window is short, so that the clean-up of the store runs throughout.
	window = 3 * time.Second
)

// world is one server with its store, the cluster that it forwards to, and its clients.
// Only the schedule's goroutine changes it.
type world struct {
	quiet bool // the writers have stopped

	t       *testing.T
	logtool string
	root    string
	random  *rand.Rand
	history *history
	pace    *pace
	found   violations
	ran     map[string]bool // the commands of logtool that have succeeded
	journal *os.File        // the schedule, and the clients' errors

	store          *store
	server, target *server
	bootstrap      string   // the clients' address of the server; it never changes
	cluster        *cluster // nil unless the server has standbys
	sync           string   // the value of --sync
	// omitRetention leaves out the setting that keeps the old records of the topic plain.
	omitRetention bool

	running context.Context // done when the clients must give up
	values  map[string]func() string
}

// abandoned is the panic value that ends a schedule that cannot continue.
type abandoned struct{}

func (w *world) abandon(kind, format string, args ...any) {
	w.found.add(kind, format, args...)
	panic(abandoned{})
}

func (w *world) must(err error) {
	if err != nil {
		w.abandon(wrongBehavior, "%v", err)
	}
}

func (w *world) logf(format string, args ...any) {
	fmt.Fprintln(w.journal, time.Now().Format(clock), fmt.Sprintf(format, args...))
}

// eventually reports whether the condition comes true in time.
func eventually(condition func() bool) bool {
	pause := 5 * time.Millisecond
	for deadline := time.Now().Add(*patience); !condition(); pause = min(pause+pause/8, time.Second) {
		if time.Now().After(deadline) {
			return false
		}
		time.Sleep(pause) // polls, because the condition is in another process
	}
	return true
}

func (w *world) await(what string, condition func() bool) {
	if !eventually(condition) {
		w.abandon(stuck, "waiting until %s", what)
	}
}

// settle retries a check until it finds no violation. After a timeout, it records those of the last
// attempt.
func (w *world) settle(check func(violations)) {
	var v violations
	eventually(func() bool {
		v = violations{}
		check(v)
		return len(v) == 0
	})
	for kind, texts := range v {
		w.found[kind] = append(w.found[kind], texts...)
	}
}

// progress waits until each of the writers has some more acknowledgements.
func (w *world) progress(writers ...string) {
	w.pace.raise()
	goals := map[string]int{}
	for _, name := range writers {
		goals[name] = w.history.acknowledged(name) + map[string]int{producer: 10, keyed: 10, teller: 1, copier: 1}[name]
	}
	for name, goal := range goals {
		w.await(name+" gets acknowledgements", func() bool { return w.history.acknowledged(name) >= goal })
	}
}

// newPath returns a path that does not exist.
func (w *world) newPath(name string) string {
	return filepath.Join(w.root, fmt.Sprint(name, ".", time.Now().UnixNano()))
}

func (w *world) path(elem ...string) string {
	return filepath.Join(w.server.dir, filepath.Join(elem...))
}

// sharedFlags make the background work of both servers frequent.
var sharedFlags = strings.Fields(`--set log.initial.task.delay.ms=100 --set log.retention.check.interval.ms=200 --set log.cleaner.backoff.ms=300
	--set log.segment.delete.delay.ms=200 --set offsets.topic.num.partitions=2 --set transaction.state.log.num.partitions=2
	--set auto.create.topics.enable=false --set group.min.session.timeout.ms=1000 --set group.share.heartbeat.interval.ms=300
	--set group.share.session.timeout.ms=3000 --set group.share.record.lock.duration.ms=3000`)

// flags turns everything on. Whether the server uses the journal varies.
func (w *world) flags() []string {
	flags := []string{"--remote", storeURL, "--sync", w.sync, "--remote-interval", "200ms", "--remote-window", window.String(), "--forward", w.target.url()}
	for _, topic := range topics {
		flags = append(flags, "--forward-topic", topic)
	}
	if w.sync != "never" {
		flags = append(flags, oneOf(w.random, []string{"--journal"}, []string{"--journal"}, []string{"--journal=false"}, nil)...)
	}
	if hasConsole() {
		flags = append(flags, "--console", "127.0.0.1:0")
	}
	if !w.omitRetention {
		flags = append(flags, "--set", "log.retention.ms=-1")
	}
	return append(flags, sharedFlags...)
}

func (w *world) tryStart() bool {
	w.logf("  start with --sync %s", w.sync)
	w.ran["serve"] = true
	return w.server.tryStart(append(w.flags(), "--restore")...)
}

func (w *world) start() {
	if !w.tryStart() {
		w.abandon(wrongBehavior, "the server does not start")
	}
}

// stop stops the server cleanly. The store then has everything.
func (w *world) stop() {
	if status := w.server.end(syscall.SIGTERM); status != 0 {
		w.abandon(wrongBehavior, "a clean stop has exit status %d", status)
	}
}

func (w *world) startTarget() {
	if !w.target.tryStart(append([]string{"--sync", "never"}, sharedFlags...)...) {
		w.abandon(wrongBehavior, "the forwarder's target does not start")
	}
}

// setUp starts the servers, and creates the topics and the share group.
func (w *world) setUp() {
	w.startTarget()
	w.run("init", storeURL)
	w.start()
	create := func(topic string, partitions int, settings ...string) {
		args := []any{w.server.url(), topic, "--partitions", partitions, "--set", "segment.bytes=4000"}
		for _, s := range settings {
			args = append(args, "--set", s)
		}
		w.run("topics create", args...)
	}
	create(plain, 2)
	create(tiered, 2, "remote.storage.enable=true", "local.retention.bytes=10000")
	create(compacted, 1, "cleanup.policy=compact", "min.cleanable.dirty.ratio=0.1")
	create(ledger, 2)
	create(copies, 1)

	w.alterSettings(kmsg.ConfigResourceTypeGroupConfig, "workers",
		map[string]string{"share.auto.offset.reset": "earliest", "share.isolation.level": "read_committed", "share.delivery.count.limit": "25"})
	w.stop()
	w.start()
}

func (w *world) alterSettings(kind kmsg.ConfigResourceType, name string, settings map[string]string) {
	resource := kmsg.IncrementalAlterConfigsRequestResource{ResourceType: kind, ResourceName: name}
	for name, value := range settings {
		resource.Configs = append(resource.Configs, kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: name, Value: &value})
	}
	client := w.connect()
	defer client.Close()
	answer, err := (&kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{resource}}).RequestWith(w.running, client)
	w.must(err)
	w.must(kerr.ErrorForCode(answer.Resources[0].ErrorCode))
}

// cat returns the committed records of the topics in a directory or on a server. A server may lack topics.
func (w *world) cat(from string, topics ...string) (reads []read) {
	for _, topic := range topics {
		var r result
		// A server answers with retriable errors for a moment after its start.
		eventually(func() bool {
			r = w.try("", "cat", from+"/"+topic, "-o", "json")
			return r.status != 1 || !strings.HasPrefix(from, "kafka:")
		})
		if r.status != 0 && (r.status != 4 || from != w.target.url()) {
			w.abandon(wrongBehavior, "logtool cat %s/%s: status %d\n%s", from, topic, r.status, r.stderr)
		}
		for line := range strings.Lines(r.stdout) {
			var record struct {
				Partition int32
				Offset    int64
				Value     string
			}
			w.must(json.Unmarshal([]byte(line), &record))
			reads = append(reads, newRead(partition{topic, record.Partition}, record.Offset, -1, []byte(record.Value)))
		}
	}
	return reads
}

// auditServer adds a complete read of the running server to the history.
func (w *world) auditServer(name string) {
	w.history.addSnapshot(snapshot{name: name, at: time.Now(), reads: w.cat(w.server.url(), topics...)})
}

// auditCopy adds a copy of the server's directory to the history, and removes it.
func (w *world) auditCopy(name, dir string, at time.Time) {
	w.history.addSnapshot(snapshot{name: name, at: at, reads: w.cat(dir, topics...)})
	w.must(os.RemoveAll(dir))
}

// auditTarget waits until the forwarder has caught up. After a loss it may instead report that a partition has stopped.
func (w *world) auditTarget(afterLoss bool) {
	before := w.cat(w.server.url(), topics...)
	w.settle(func(v violations) {
		target := w.cat(w.target.url(), topics...)
		after := w.cat(w.server.url(), topics...)
		reasons := w.server.unhealthy()
		w.history.checkForwarded(v, before, target, after, !w.quiet, func(p partition) bool { return afterLoss && strings.Contains(reasons, p.String()) })
	})
}

// auditValues checks everything that is not a record.
func (w *world) auditValues() {
	for _, name := range slices.Sorted(maps.Keys(w.values)) {
		w.history.checkValue(w.found, name, w.values[name]())
	}
}

// worldDir makes a directory in TMPDIR, which CI puts in memory. t.TempDir would use GOTMPDIR.
func worldDir(t *testing.T) string {
	dir, err := os.MkdirTemp(*keep, "checker")
	require.NoError(t, err)
	if *keep != "" {
		t.Log("the files are in", dir)
	} else {
		t.Cleanup(func() { os.RemoveAll(dir) })
	}
	return dir
}

func newWorld(t *testing.T, seed uint64) *world {
	w := &world{t: t, logtool: logtool(t), root: worldDir(t), random: rand.New(rand.NewPCG(seed, 1)), history: newHistory(), pace: newPace(),
		found: violations{}, ran: map[string]bool{}, values: map[string]func() string{}, store: newStore(t), running: t.Context()}
	var err error
	w.sync = oneOf(w.random, "remote", "always")
	w.server = &server{w: w, dir: filepath.Join(w.root, "data"), log: filepath.Join(w.root, "server.log"), proxy: newProxy(t)}
	w.bootstrap = w.server.proxy.addr()
	w.target = &server{w: w, dir: filepath.Join(w.root, "target"), log: filepath.Join(w.root, "target.log"), proxy: newProxy(t)}
	w.journal, err = os.Create(filepath.Join(w.root, "schedule.log"))
	require.NoError(t, err)
	t.Cleanup(func() { w.journal.Close() })
	return w
}

func (w *world) servers() (all []*server) {
	if w.cluster == nil {
		return []*server{w.server}
	}
	for _, m := range w.cluster.members {
		all = append(all, m.server)
	}
	return all
}

// guard runs f, which may abandon its work, and then kills the servers.
func (w *world) guard(f func()) {
	defer func() {
		for _, s := range append(w.servers(), w.target) {
			if s.process != nil {
				_ = s.process.Kill() // it fails if the process has ended
				<-s.exited
				s.process = nil
			}
		}
		if problem := recover(); problem != nil && problem != (abandoned{}) {
			panic(problem)
		}
	}()
	f()
}

// runSchedule runs the actions under load on a new server. The violations are in the result's found
// field.
func runSchedule(t *testing.T, seed uint64, schedule []action) *world {
	w := newWorld(t, seed)
	w.guard(func() { w.drive(seed, schedule) })
	w.history.check(w.found)
	return w
}

func (w *world) drive(seed uint64, schedule []action) {
	var writers, readers sync.WaitGroup
	running, giveUp := context.WithCancel(w.running)
	defer giveUp()
	writing, stopWriting := context.WithCancel(running)
	defer stopWriting()
	w.running = running

	w.setUp()
	if w.cluster != nil {
		w.cluster.begin()
	}
	h := w.history
	writers.Go(func() { w.produce(writing, producer, rand.New(rand.NewPCG(seed, 2)), writesTo[producer]...) })
	writers.Go(func() { w.produce(writing, keyed, rand.New(rand.NewPCG(seed, 3)), writesTo[keyed]...) })
	writers.Go(func() { w.transact(writing, teller, rand.New(rand.NewPCG(seed, 4)), writesTo[teller]...) })
	readers.Go(func() { w.process(running) })
	readers.Go(func() { w.follow(running, h.newReader("follower", true, topics...)) })
	readers.Go(func() { w.consume(running, h.newReader("members", false, plain, tiered, ledger)) })
	readers.Go(func() { w.work(running, h.newReader("workers", false, plain, tiered)) })

	w.progress(producer, keyed, teller, copier)
	w.await("a segment is offloaded", func() bool {
		w.pace.raise()
		return len(w.glob("tiered-0", "00000000000000000000.log")) == 0
	})
	for _, a := range schedule {
		w.logf("%s", a.name)
		w.pace.raise()
		a.run(w)
		w.progress(producer, keyed, teller)
		if len(w.found) > 0 {
			break
		}
	}

	w.logf("the final checks")
	if w.cluster != nil {
		w.cluster.finish()
	}
	stopWriting()
	stopped := make(chan struct{}, 1)
	go func() {
		writers.Wait()
		stopped <- struct{}{}
	}()
	w.await("the writers have all answers", func() bool { return len(stopped) > 0 })
	w.quiet = true
	w.finish()
	giveUp()
	readers.Wait()
}

// finish reads everything once the writers have stopped, from the server and from a restored copy.
func (w *world) finish() {
	h := w.history
	var final snapshot
	w.auditServer("the server")
	early := violations{}
	h.check(early)
	if len(early)+len(w.found) > 0 {
		return // the readers may never catch up
	}
	w.settle(func(v violations) {
		final = snapshot{name: "the server", at: time.Now(), final: true}
		final.reads = w.cat(w.server.url(), topics...)
		h.checkCopied(v, final, ledger)
		h.locked(func() { h.checkDelivered(v, final) })
	})
	h.addSnapshot(final)
	w.auditTarget(false)
	w.auditValues()
	w.settle(func(v violations) {
		if reasons := w.server.unhealthy(); reasons != "" {
			v.add(wrongBehavior, "the server stays unhealthy: %s", reasons)
		}
	})
	w.stop()
	w.run("verify", w.server.dir)
	restored := w.newPath("restored")
	w.run("restore", storeURL, restored)
	h.addSnapshot(snapshot{name: "the last restore", at: final.at, final: true, reads: w.cat(restored, topics...)})
	w.start()
}

// report describes a failed run: the violations, the schedule, and the end of the server's log.
func (w *world) report() string {
	tail := func(path string, n int) string {
		data, _ := os.ReadFile(path)
		lines := slices.Collect(strings.Lines(string(data)))
		return strings.Join(lines[max(0, len(lines)-n):], "")
	}
	text := fmt.Sprintf("%v\nschedule:\n%s", w.found, tail(w.journal.Name(), 40))
	for _, s := range w.servers() {
		text += fmt.Sprintf("\n%s:\n%s", filepath.Base(s.log), tail(s.log, 20))
	}
	return text
}
