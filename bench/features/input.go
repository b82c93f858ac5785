package main

import (
	"bytes"
	"fmt"
	"io"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/dustin/go-humanize"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/record"
)

// A shape is the size of an input, and the form in which it is stored.
type shape struct {
	n, batch int
	codec    record.Codec
}

func shapes(scale float64) []shape {
	all := []shape{
		{1_000_000, 100, record.None}, {300_000, 100, record.LZ4}, {300_000, 100, record.Zstd},
		{200_000, 1, record.None}, {50_000, 1, record.Zstd}, {5000, 100, record.None},
	}
	for i := range all {
		all[i].n = max(1000, int(float64(all[i].n)*scale))
	}
	return all
}

func (s shape) String() string {
	return fmt.Sprintf("%s in %ds, %s", humanize.Comma(int64(s.n)), s.batch, s.codec)
}

// An input is the same records in each form that a row needs. Its files are made at their first use, and stay in the
// page cache. A row that changes them works on a copy.
type input struct {
	shape
	root    string
	records []seglog.Record
	keys    int // different ones
	needles int // values with the word that the searches look for

	lines, json func() string // files
	data, plain func() string // log directories with the partition t-0, with the codec and without one
	store       func() string // the URL of a backup of data
	jobs        func() string // a log directory with a job for later for each record
	served      func() *broker
	stopServing func()
}

const needle = "Quartz"

var words = []string{"pending", "shipped", "returned", "express", "standard", "gift wrap", "back order", "priority",
	"invoice", "voucher", "Zürich", "second floor", "leave at door", "call first", "fragile", "the \\\"blue\\\" one"}

func newInput(parent string, s shape) *input {
	in := &input{shape: s, root: must(os.MkdirTemp(parent, "input")), stopServing: func() {}}
	in.generate()
	in.lines = sync.OnceValue(in.writeLines)
	in.json = sync.OnceValue(func() string {
		f := must(os.Create(filepath.Join(in.root, "json")))
		defer f.Close()
		cmd := logtool("cat", in.log(), "-o", "json")
		cmd.Stdout = f
		run(cmd)
		return f.Name()
	})
	in.data = sync.OnceValue(func() string { return in.writeDirectory("data", s.codec) })
	in.jobs = sync.OnceValue(in.writeJobs)
	in.plain = in.data
	if s.codec != record.None {
		in.plain = sync.OnceValue(func() string { return in.writeDirectory("plain", record.None) })
	}
	in.store = sync.OnceValue(func() string {
		url := fileURL(filepath.Join(in.root, "store"))
		run(logtool("backup", in.data(), url))
		return url
	})
	in.served = sync.OnceValue(func() *broker {
		b := startBroker(copyTree(in.data(), filepath.Join(in.root, "served")))
		in.stopServing = b.stop
		return b
	})
	return in
}

func (in *input) remove() {
	in.stopServing()
	check(os.RemoveAll(in.root))
}

// generate makes orders in JSON of about 150 bytes, ten for each key, and one each millisecond until now.
func (in *input) generate() {
	random, first := rand.New(rand.NewPCG(1, uint64(in.n))), time.Now().UnixMilli()-int64(in.n)
	word := func() string { return words[random.IntN(len(words))] }
	seen := map[int]bool{}
	for i := range in.n {
		note, customer := word(), random.IntN(in.n/10)
		if random.IntN(200) == 0 {
			note = needle
			in.needles++
		}
		seen[customer] = true
		in.records = append(in.records, seglog.Record{
			Timestamp: first + int64(i),
			Key:       fmt.Appendf(nil, "customer-%d", customer),
			Value: fmt.Appendf(nil, `{"order":%d,"session":"%016x","status":"%s","amount":%.2f,"items":[%d,%d],"note":"%s, %s"}`,
				i, random.Uint64(), word(), 500*random.Float64(), random.IntN(1e8), random.IntN(1e8), word(), note),
		})
	}
	in.keys = len(seen)
}

func (in *input) writeLines() string {
	var text bytes.Buffer
	for _, r := range in.records {
		fmt.Fprintf(&text, "%s\t%s\n", r.Key, r.Value)
	}
	path := filepath.Join(in.root, "lines")
	check(os.WriteFile(path, text.Bytes(), 0o600))
	return path
}

func (in *input) writeDirectory(name string, codec record.Codec) string {
	path := filepath.Join(in.root, name)
	dir := must(seglog.OpenDir(path, seglog.DirOptions{Log: seglog.Options{Compression: codec, Sync: seglog.SyncNever, SegmentBytes: 32 << 20}}))
	in.appendTo(must(dir.EnsurePartition("t", 0)))
	check(dir.Close())
	return path
}

func (in *input) appendTo(l *seglog.Log) {
	for batch := range slices.Chunk(in.records, in.batch) {
		must(l.Append(batch, nil))
	}
}

func (in *input) log() string { return filepath.Join(in.data(), "t-0") }

// copyOfData returns a log directory that the trial may change.
func (t *trial) copyOfData() string { return copyTree(t.data(), t.path("data")) }

// copyTree copies and syncs the files of a directory.
func copyTree(from, to string) string {
	check(filepath.WalkDir(from, func(path string, entry fs.DirEntry, err error) error {
		check(err)
		target := filepath.Join(to, must(filepath.Rel(from, path)))
		if entry.IsDir() {
			return os.Mkdir(target, 0o700)
		}
		copyFile(path, target)
		return nil
	}))
	return to
}

func copyFile(from, to string) {
	source, target := must(os.Open(from)), must(os.Create(to))
	defer source.Close()
	must(io.Copy(target, source))
	check(target.Sync())
	check(target.Close())
}

func fileURL(path string) string { return "file://" + filepath.ToSlash(must(filepath.Abs(path))) }
