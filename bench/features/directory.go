package main

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
)

var (
	copyLines = side{"`cp` and `sync` of the lines", func(t *trial) {
		from := t.lines()
		t.measure(func() { copyFile(from, t.path("lines")) })
	}}
	copyData = side{"`cp` and `sync` of the directory", func(t *trial) {
		from := t.data()
		t.measure(func() { copyTree(from, t.path("data")) })
	}}
	readFiles = side{"reading the segment files", func(t *trial) {
		paths, buffer := t.segmentFiles(), make([]byte, 1<<18)
		t.measure(func() {
			for _, path := range paths {
				f := must(os.Open(path))
				must(io.CopyBuffer(struct{ io.Writer }{io.Discard}, struct{ io.Reader }{f}, buffer))
				check(f.Close())
			}
		})
	}}
	appendLines = side{"`append` of lines", func(t *trial) {
		t.leaves(t.n, t.path("t-0"), t.appendCommand(t.path("t-0"), t.lines(), "--create", "--key-delim", `\t`))
	}}
	rawCat  = side{"`cat -o raw`", catAll("-o", "raw")}
	startUp = side{"`version`", func(t *trial) { t.says("logtool", logtool("version")) }}
	grep    = side{"`grep -i`", func(t *trial) {
		// GNU grep stops at the first match if it writes to the null device.
		cmd := exec.Command("grep", "-i", needle, t.lines())
		t.measure(func() { expectCount(countLines(cmd), t.needles) })
	}}
)

func (in *input) segmentFiles() []string {
	return must(filepath.Glob(filepath.Join(in.log(), "*.log")))
}

func catAll(args ...string) func(*trial) {
	return func(t *trial) {
		cmd := logtool(append([]string{"cat", t.log()}, args...)...)
		if len(args) == 2 && args[1] == "raw" { // has no line ends
			t.measure(func() { run(cmd) })
			return
		}
		t.prints(t.n, cmd)
	}
}

// inspect runs a command on the log directory, and expects a text in its output.
func inspect(text string, args ...string) func(*trial) {
	return func(t *trial) { t.says(text, logtool(append(args[:len(args):len(args)], t.data())...)) }
}

func (in *input) batches() int { return (in.n + in.batch - 1) / in.batch }

// appendCommand stores its input in the shape of the trial.
func (t *trial) appendCommand(target, file string, args ...string) *exec.Cmd {
	return t.feed(file, logtool(append([]string{"append", target, "--batch", strconv.Itoa(t.batch), "--codec", t.codec.String()}, args...)...))
}

// withKey counts the records that have the first record's key.
func (in *input) withKey() (key string, n int) {
	for _, r := range in.records {
		if bytes.Equal(r.Key, in.records[0].Key) {
			n++
		}
	}
	return string(in.records[0].Key), n
}

func directoryRows() []row {
	return []row{
		{appendLines.name, appendLines.work, copyLines, 1.7},
		{"`append --input json`", func(t *trial) {
			t.leaves(t.n, t.path("t-0"), t.appendCommand(t.path("t-0"), t.json(), "--create", "--input", "json"))
		}, appendLines, 2},
		{"`cat -o raw`", rawCat.work, readFiles, 0},
		{"`cat`", catAll(), rawCat, 2},
		{"`cat -o json`", catAll("-o", "json"), rawCat, 4},
		{"`cat -r`", catAll("-r"), rawCat, 4},
		{"`cat --format`", catAll("--format", `%o %T %k %v\n`), rawCat, 0},
		{"`cat --latest`", func(t *trial) { t.prints(t.keys, logtool("cat", t.log(), "--latest")) }, rawCat, 0},
		{"`cat --key`", func(t *trial) {
			key, n := t.withKey()
			t.prints(n, logtool("cat", t.log(), "--key", key))
		}, rawCat, 0},
		{"`cat --value-match`", func(t *trial) {
			t.prints(t.needles, logtool("cat", t.log(), "--value-match", "(?i)"+needle))
		}, grep, 4},
		{"`dump`", func(t *trial) { t.prints(t.batches(), logtool("dump", t.log())) }, rawCat, 5},
		{"`dump --kafka --records`", func(t *trial) {
			t.prints(t.n+t.batches(), logtool(append([]string{"dump", "--kafka", "--records"}, t.segmentFiles()...)...))
		}, rawCat, 0},
		{"`verify`", inspect("ok", "verify"), rawCat, 0},
		{"`repair`, no damage", inspect("", "repair"), rawCat, 0},
		{"`stat --scan`", inspect("", "stat", "--scan"), rawCat, 0},
		{"`report`", inspect("</html>", "report", "--html", "-"), rawCat, 0},
		{"`reindex`", func(t *trial) {
			dir := t.copyOfData()
			t.leaves(t.n, dir, logtool("reindex", dir))
		}, rawCat, 0},
		{"`recover`", func(t *trial) {
			t.leaves(t.n, t.path("t-0"), logtool("recover", t.log(), "--output-dir", t.path("t-0")))
		}, copyData, 0},
		{"`copy` to a directory", func(t *trial) {
			t.leaves(t.n, t.path("to/t-0"), logtool("copy", t.data(), t.path("to")))
		}, copyData, 0},
		{"`compact`", func(t *trial) {
			dir := t.copyOfData()
			t.leaves(t.keys, dir, logtool("compact", filepath.Join(dir, "t-0"), "--active", "--force", "t"))
		}, copyData, 0},
		{"`pack`", func(t *trial) {
			dir := t.copyOfData()
			t.leaves(t.n, dir, logtool("pack", filepath.Join(dir, "t-0"), "--active"))
		}, copyData, 0},
		{"`erase`, one key", func(t *trial) {
			dir := t.copyOfData()
			key, n := t.withKey()
			t.leaves(t.n-n, dir, logtool("erase", filepath.Join(dir, "t-0"), "--key", key, "--yes"))
		}, copyData, 0},
		{"`trim`", func(t *trial) {
			dir := t.copyOfData()
			t.leaves(10, dir, logtool("trim", filepath.Join(dir, "t-0"), "--before", strconv.Itoa(t.n-10), "--yes"))
		}, startUp, 0},
		{"`handover`", func(t *trial) {
			t.says("log.dirs", logtool("handover", t.copyOfData(), "--listen", "127.0.0.1:9092", "--yes"))
		}, rawCat, 0},
		{"`ls`", inspect("live", "ls"), startUp, 0},
		{"`stat`", inspect("", "stat"), startUp, 0},
		{"`top`", inspect("TOPIC", "top"), startUp, 0},
		{"`topics list`", inspect("TOPIC", "topics", "list"), startUp, 0},
		{"`producers`", func(t *trial) { t.says("", logtool("producers", t.log())) }, startUp, 0},
		{"`transactions`", inspect("PRODUCER", "transactions"), startUp, 0},
		{"`replay`, no journal", inspect("no journal", "replay"), startUp, 0},
		{"`lookup`", func(t *trial) { t.lookUp(t.log()) }, startUp, 0},
		{"`offsets set` and `list`", func(t *trial) { t.setAndList(t.copyOfData()) }, startUp, 0},
		{"`serve`, start and stop", func(t *trial) {
			dir := t.copyOfData()
			t.measure(func() { startBroker(dir).stop() })
		}, startUp, 0},
	}
}

func (t *trial) lookUp(log string) {
	offset := strconv.Itoa(t.n / 2)
	t.says(offset, logtool("lookup", log, offset))
}

func (t *trial) setAndList(path string) {
	t.measure(func() {
		run(logtool("offsets", "set", path, "g", "t", "0", "--offset", "1"))
		expectCount(countLines(logtool("offsets", "list", path, "--group", "g")), 2)
	})
}

// storeRows use a store in a directory, so they show seglog's own cost. The manual has figures with an S3 server.
func storeRows() []row {
	return []row{
		{"store: `backup`", func(t *trial) {
			url := fileURL(t.path("store"))
			t.leaves(t.n, url+"/t-0", logtool("backup", t.data(), url))
		}, copyData, 0},
		{"store: `restore`", func(t *trial) { t.leaves(t.n, t.path("to"), logtool("restore", t.store(), t.path("to"))) }, copyData, 0},
		{"store: `cat`", func(t *trial) { t.prints(t.n, logtool("cat", t.store()+"/t-0")) }, side{"`cat` of the directory", catAll()}, 0},
		{"store: `verify`", func(t *trial) { t.says("ok", logtool("verify", t.store())) }, rawCat, 0},
		{"store: `lookup`", func(t *trial) { t.lookUp(t.store() + "/t-0") }, startUp, 0},
		{"store: `ls`", func(t *trial) { t.says(fmt.Sprint(t.n), logtool("ls", t.store())) }, startUp, 0},
	}
}
