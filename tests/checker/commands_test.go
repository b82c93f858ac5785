package checker

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// commands are the actions of an operator. Clients keep running during each.
var commands = []action{
	{"append", []string{"append"}, (*world).appendLines},
	{"reindex", []string{"reindex"}, func(w *world) { w.maintain("reindex", w.anyPartition()) }},
	{"reindex with --sync remote", nil, func(w *world) {
		w.useSync("remote")
		w.withStore(storeSlow, func() { w.run("reindex", w.path("plain-0")) })
	}},
	{"reindex during an outage", nil, func(w *world) { w.withStore(storeAway, func() { w.run("reindex", w.anyPartition()) }) }},
	{"damaged segment and repair", []string{"repair"}, (*world).repair},
	{"compact", []string{"compact"}, func(w *world) { w.maintain("compact", w.path("compacted-0")) }},
	{"compact --active", nil, func(w *world) { w.maintain("compact", w.path("compacted-0"), "--active") }},
	{"pack", []string{"pack"}, func(w *world) {
		w.maintain("pack", w.path(oneOf(w.random, "plain-0", "ledger-1", "compacted-0")), "--codec", oneOf(w.random, "lz4", "zstd"))
	}},
	{"trim", []string{"trim"}, (*world).trim},
	{"erase", []string{"erase"}, (*world).eraseRecords},
	{"erase, and then lose the disk", nil, func(w *world) {
		w.eraseRecords()
		w.loseDisk()
	}},
	{"kill and replay", []string{"replay"}, func(w *world) {
		w.withoutAnswers(w.server.kill)
		w.run("replay", w.server.dir)
		w.start()
	}},
	{"recover", []string{"recover"}, (*world).recoverAll},
	{"backup", []string{"init", "backup"}, func(w *world) {
		at, store, dir := time.Now(), "file://"+filepath.Join(w.root, "backup"), w.newPath("restored")
		w.must(os.RemoveAll(filepath.Join(w.root, "backup")))
		w.run("init", store)
		w.run("backup", w.server.dir, store)
		w.run("verify", store)
		w.run("restore", store, dir)
		w.auditCopy("a backup", dir, at)
	}},
	{"rehearsal of a restore", []string{"restore"}, func(w *world) {
		dir := w.newPath("rehearsal")
		w.auditCopy("a rehearsal", dir, w.restore(dir))
	}},
	{"restore to an earlier time", nil, func(w *world) {
		w.progress(producer, teller)
		time.Sleep(300 * time.Millisecond) // longer than --remote-interval, so that a point precedes the time
		at := time.Now().Add(-100 * time.Millisecond)
		w.progress(producer)
		w.stop()
		w.must(os.RemoveAll(w.server.dir))
		w.startAfterLoss(w.restore(w.server.dir, "--keep-remote", "--at", at.UTC().Format(time.RFC3339Nano)))
	}},
	{"promote a standby's copy", []string{"promote"}, (*world).promoteCopy},
	{"copy and handover", []string{"copy", "handover"}, func(w *world) {
		at, dir := time.Now(), w.newPath("copy")
		w.run("copy", w.server.url(), dir)
		w.run("handover", dir, "--listen", "127.0.0.1:9092", "--yes") // this only writes the address to a file
		w.auditCopy("a copy that was handed over", dir, at)
	}},
	{"re-create a topic", []string{"topics create", "topics delete"}, func(w *world) {
		w.recreateTopic()
		w.recreateTopic()
	}},
	{"partition of a deleted topic", nil, (*world).moveInDeletedPartition},
	{"alter a topic", []string{"topics alter"}, (*world).alterTopic},
	{"jobs and expiry of a program", []string{"jobs retry"}, (*world).keepJobs},
	{"keep until consumed", nil, (*world).keepUntilConsumed},
	{"change offsets", []string{"offsets set", "offsets reset", "offsets import", "offsets delete"}, (*world).changeOffsets},
	{"send in the console", []string{"console send"}, (*world).sendInConsole},
	{"re-create a topic in the console", []string{"console delete", "console new-topic", "console empty"}, (*world).recreateTopicInConsole},
	{"reset in the console", []string{"console reset", "console delete-offsets"}, (*world).resetInConsole},
	{"abort a transaction", []string{"transactions abort"}, (*world).abortTransaction},
	{"change users", []string{"users add", "users passwd", "users grant", "users revoke", "users quota", "users remove"}, (*world).changeUsers},
}

func (w *world) anyPartition() string {
	return w.path(oneOf(w.random, "plain-0", "plain-1", "tiered-0", "tiered-1", "compacted-0", "ledger-0", "copies-0"))
}

// maintain runs a command through the server, or now and then on the directory of the stopped server.
func (w *world) maintain(command string, args ...any) {
	if w.cluster != nil || w.random.IntN(3) > 0 {
		w.withoutAnswers(func() { w.run(command, args...) })
		return
	}
	w.withoutAnswers(w.stop)
	w.run(command, args...)
	w.start()
}

func (w *world) appendLines() {
	p := oneOf(w.random, partition{plain, 1}, partition{tiered, 0})
	var lines strings.Builder
	var writes []*write
	for range 5 {
		op := w.history.send(write{writer: "append", partition: p})
		writes = append(writes, op)
		fmt.Fprintf(&lines, "%s\n", op.value())
	}
	var appended struct {
		First int64 `json:"first_offset"`
	}
	w.must(json.Unmarshal([]byte(w.pipe(lines.String(), "append", w.path(p.String()), "-o", "json")), &appended))
	for i, op := range writes {
		w.history.answer(op, appended.First+int64(i), nil)
	}
}

// repair damages a sealed segment that the store has intact. The repair must lose nothing.
func (w *world) repair() {
	p := oneOf(w.random, partition{plain, 0}, partition{tiered, 0})
	segments := w.stopWithSegments(p, 2)
	name := segments[len(segments)-2]
	info, err := os.Stat(name)
	w.must(err)
	data, err := os.ReadFile(name)
	w.must(err)
	data[len(data)-2] ^= 0xff
	w.must(os.WriteFile(name, data, 0o644))
	w.must(os.Chtimes(name, info.ModTime(), info.ModTime())) // as a failing disk leaves it
	w.logf("  damage %s", name)
	w.start()
	w.run("repair", w.path(p.String()), "--yes")
}

// trim deletes the oldest tenth of a partition, which the forwarder has sent.
func (w *world) trim() {
	p := oneOf(w.random, partition{plain, 1}, partition{tiered, 0})
	w.auditTarget(false)
	var end int64
	for _, r := range w.cat(w.target.url(), p.topic) {
		if r.partition == p {
			end++
		}
	}
	before := w.history.trimmed[p] + end/10
	w.history.trim(p, before)
	w.maintain("trim", w.path(p.String()), "--before", before, "--yes")
}

// recoverAll copies the partitions of the stopped server into a new directory.
func (w *world) recoverAll() {
	dir := w.newPath("recovered")
	w.must(os.Mkdir(dir, 0o755))
	w.stop()
	at := time.Now()
	for _, p := range allPartitions {
		w.run("recover", w.path(p.String()), "--output-dir", filepath.Join(dir, p.String()), "--remote", storeURL)
	}
	w.start()
	w.auditCopy("a recovered copy", dir, at)
}

// change runs a command that gives name a new value, and checks the value before and after.
func (w *world) change(name, value string, command func()) {
	w.history.checkValue(w.found, name, w.values[name]())
	sent := time.Now()
	command()
	w.history.set(name, value, sent)
	w.history.checkValue(w.found, name, w.values[name]())
}

// lookUp runs a command that prints a value. The value is "" if the command does not find it.
func (w *world) lookUp(command string, args ...any) string {
	var r result
	w.await(fmt.Sprint(command, args, " answers"), func() bool {
		r = w.try("", command, args...)
		return r.status == 0 || r.status == 4
	})
	return r.stdout
}

const scratch = "scratch"

// recreateTopic replaces a topic by one of the same name, which must have only its own record.
func (w *world) recreateTopic() {
	w.values[scratch] = func() string {
		if w.lookUp("topics describe", w.server.url(), scratch) == "" {
			return ""
		}
		return "records: " + strings.TrimSpace(w.lookUp("cat", w.server.url()+"/"+scratch, "--format", `%v\n`))
	}
	where := oneOf(w.random, w.server.dir, w.server.url())
	if w.values[scratch]() != "" {
		w.change(scratch, "", func() { w.run("topics delete", where, scratch, "--yes") })
	}
	value := fmt.Sprint(w.random.Uint64())
	w.change(scratch, "records: ", func() { w.run("topics create", where, scratch, "--partitions", 1) })
	w.change(scratch, "records: "+value, func() { w.pipe(value+"\n", "append", w.server.url()+"/"+scratch+"/0") })
}

// moveInDeletedPartition replaces a partition of a recreated topic with that of the deleted topic. The
// server must not serve it.
func (w *world) moveInDeletedPartition() {
	name, old, current := w.path(scratch+"-0"), w.newPath("deleted"), w.newPath("current")
	w.recreateTopic()
	record := strings.TrimPrefix(w.values[scratch](), "records: ")
	w.stop()
	w.must(os.CopyFS(old, os.DirFS(name)))
	w.start()
	w.recreateTopic()
	w.stop()
	w.must(os.Rename(name, current))
	w.must(os.Rename(old, name))
	if w.tryStart() {
		if r := w.try("", "cat", w.server.url()+"/"+scratch+"/0", "--timeout", "1s"); strings.Contains(r.stdout, record) {
			w.found.add(invented, "the record of a deleted topic is served by its successor")
		}
		w.server.kill()
	}
	w.must(os.RemoveAll(name))
	w.must(os.Rename(current, name))
	w.start()
	w.auditValues()
}

func (w *world) alterTopic() {
	topic := oneOf(w.random, topics...)
	name := "index.interval.bytes of " + topic
	w.values[name] = func() string {
		for line := range strings.Lines(w.lookUp("topics list", w.server.url())) {
			if _, rest, found := strings.Cut(line, "index.interval.bytes="); found && strings.HasPrefix(line, topic+" ") {
				return rest[:3]
			}
		}
		return ""
	}
	value := fmt.Sprint(100 + w.random.IntN(900))
	w.change(name, value, func() {
		w.run("topics alter", oneOf(w.random, w.server.dir, w.server.url()), topic, "--set", "index.interval.bytes="+value)
	})
	// The new partition stays empty, but all groups rebalance, and the forwarder adds it to its target.
	count := strings.Count(strings.Join(w.glob(topic+"-*"), "\n"), "\n") + 1
	w.run("topics alter", w.server.dir, topic, "--partitions", count+1, "--force", topic)
}

// parked is a group without members.
const parked = "parked"

func (w *world) changeOffsets() {
	const group = parked
	w.values[group] = func() string {
		var committed struct{ Offset json.Number }
		_ = json.Unmarshal([]byte(w.lookUp("offsets get", w.server.url(), group, plain, 0, "-o", "json")), &committed) // empty without an offset
		return string(committed.Offset)
	}
	where := oneOf(w.random, w.server.dir, w.server.url())
	w.change(group, "1", func() { w.run("offsets set", where, group, plain, 0, "--offset", 1) })
	w.change(group, "", func() { w.run("offsets delete", where, group, "--yes") })
	w.change(group, "2", func() { w.pipe("plain,0,2\n", "offsets import", where, "-", "--group", group, "--yes") })
	w.change(group, "0", func() {
		w.run("offsets reset", where, "--group", group, "--topic", "plain:0", "--to-earliest", "--yes")
	})
}

// abortTransaction aborts a transaction from outside. Its producer must not be able to commit it afterwards.
func (w *world) abortTransaction() {
	const id = "abandoned"
	client := w.connect(kgo.TransactionalID(id))
	defer client.Close()
	w.must(client.BeginTransaction())
	t := w.history.begin()
	w.must(w.produceOne(client, write{writer: id, partition: partition{ledger, 0}, txn: t}))
	w.maintain("transactions abort", w.server.dir, id, "--yes")
	w.history.end(t, failed)
	if client.EndTransaction(w.running, kgo.TryCommit) == nil {
		w.found.add(wrongBehavior, "the commit of an aborted transaction is acknowledged")
	}
}

// changeUsers changes a users file at the top of the directory, which is shipped with it.
func (w *world) changeUsers() {
	const name = "users.json"
	file := w.path(name)
	w.values[name] = func() string {
		data, _ := os.ReadFile(w.path(name))
		return string(data)
	}
	w.auditValues()
	sent, user := time.Now(), fmt.Sprint("user", w.random.Uint32())
	w.pipe("first password\n", "users add", file, user)
	w.pipe("first password\n", "users add", file, "leaver")
	w.pipe("second password\n", "users passwd", file, user)
	w.run("users grant", file, user, "--read", plain, "--write", ledger)
	w.run("users revoke", file, user, "--write", ledger)
	w.run("users quota", file, user, "--produce", "1MB")
	w.run("users remove", file, "leaver")
	value := w.values[name]()
	if w.sync == "remote" {
		w.history.set(name, value, sent)
		return
	}
	w.stop() // only a clean stop waits until this file is shipped
	w.history.set(name, value, sent)
	w.start()
}
