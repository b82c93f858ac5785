//go:build ignore

// This program records the disks that a crash in a removal leaves, and how the same release opens each. Copy it into a
// checkout of that release, and give it the path of the fixture:
//
//	go run record_crashes.go crashes-0.10.1.json.gz
package main

import (
	"compress/gzip"
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"os"
	"path"
	"slices"
	"sync"
	"time"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/embedded"
	"github.com/seglog/seglog/logtest"
	"github.com/seglog/seglog/offsetslog"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/remote"
)

// fixture has each content of a file once. A state maps the paths of its files to indexes of Contents.
type fixture struct {
	Contents [][]byte
	States   []state
}

type state struct {
	Name              string
	Tiered            bool
	Files             map[string]int
	Refused           bool
	Start, End, Group int64
	Offsets           []int64
}

var (
	ctx       = context.Background()
	partition = offsetslog.TopicPartition{Topic: "t"}
	recorded  fixture
	known     = map[string]int{}
)

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func must[T any](v T, err error) T {
	check(err)
	return v
}

func open(disk *logtest.Disk, tiered bool) (*embedded.Node, error) {
	return embedded.Open("data", func(o *embedded.Options) {
		o.Dir.FS, o.Dir.Logger, o.Dir.ManualMaintenance = disk.FS(), slog.New(slog.DiscardHandler), true
		o.Dir.Log.SegmentIndexBytes, o.Dir.Log.AheadBytes = 1024, -1
		o.Groups.Partitions, o.Transactions.Partitions = 1, 1
		if tiered {
			o.Dir.Remote = seglog.RemoteOptions{Store: must(remote.NewDirectory("bucket", disk.FS())), Interval: time.Hour}
			o.Dir.Log.Tiered, o.Dir.Log.LocalRetentionBytes = true, 300
		}
	})
}

// fill appends the offsets 0 to 25 in five segments. The batch from 9 to 12 has a producer, and the next has none.
func fill(node *embedded.Node) *seglog.Log {
	l := must(node.Dir().EnsurePartition("t", 0))
	add := func(batches, size int, o *seglog.AppendOptions) {
		for range batches {
			must(l.Append(slices.Repeat([]seglog.Record{{Value: []byte("v")}}, size), o))
		}
	}
	add(5, 1, nil)
	must(l.Roll())
	add(4, 1, nil)
	add(1, 4, &seglog.AppendOptions{Producer: &seglog.Producer{ID: 77}})
	add(1, 4, nil)
	for range 3 {
		must(l.Roll())
		add(3, 1, nil)
	}
	offsets := []offsetslog.Commit{{TopicPartition: partition, Offset: 26, LeaderEpoch: -1}}
	check(node.Groups().Commit(ctx, offsetslog.CommitRequest{Group: "g", Offsets: offsets}))
	return l
}

func index(data string) int {
	if _, found := known[data]; !found {
		known[data] = len(recorded.Contents)
		recorded.Contents = append(recorded.Contents, []byte(data))
	}
	return known[data]
}

func list(disk *logtest.Disk, dir string, files map[string]int) {
	entries, _ := disk.FS().ReadDir(dir)
	for _, e := range entries {
		if name := path.Join(dir, e.Name()); e.IsDir() {
			list(disk, name, files)
		} else if e.Name() != "seglog.reserve" {
			files[name] = index(string(must(disk.ReadFile(name))))
		}
	}
}

// describe opens a copy of the files, as the test does.
func describe(s *state) error {
	disk := logtest.NewDisk(logtest.DiskOptions{})
	for name, content := range s.Files {
		check(disk.WriteFile(name, recorded.Contents[content]))
	}
	node, err := open(disk, s.Tiered)
	if err != nil {
		return err
	}
	defer node.Close()
	l, err := node.Dir().Partition("t", 0)
	if err != nil {
		return err
	}
	s.Start, s.End = l.Offsets().Start, l.Offsets().End
	for r, err := range l.Records(ctx, seglog.FromStart, nil) {
		check(err)
		s.Offsets = append(s.Offsets, r.Offset)
	}
	s.Group = must(node.Groups().Fetch(ctx, offsetslog.FetchRequest{Group: "g", Partitions: []offsetslog.TopicPartition{partition}}))[0].Offset
	return nil
}

func run(name string, tiered bool, work func(*seglog.Log) error) {
	disk := logtest.NewDisk(logtest.DiskOptions{})
	node := must(open(disk, tiered))
	l := fill(node)
	if tiered {
		check(l.Offload(ctx))
		check(node.Dir().Ship(ctx))
	}
	time.Sleep(100 * time.Millisecond) // for the flush after the last roll
	disk.SyncAll()
	var mu sync.Mutex
	var crashes []logtest.Crash
	disk.OnCrash(1, 1, nil, func(c logtest.Crash) {
		mu.Lock()
		defer mu.Unlock()
		crashes = append(crashes, c)
	})
	check(work(l))
	disk.OnOp(nil)
	check(node.Close())
	seen, refused := map[string]bool{}, 0
	for _, c := range crashes {
		s := state{Name: fmt.Sprint(name, ", ", c.Before, ", killed ", c.Killed), Tiered: tiered, Files: map[string]int{}}
		list(c.Disk, "data", s.Files)
		list(c.Disk, "bucket", s.Files)
		if key := fmt.Sprint(s.Files); !seen[key] {
			seen[key] = true
			s.Refused = describe(&s) != nil
			if s.Refused {
				refused++
			}
			recorded.States = append(recorded.States, s)
		}
	}
	fmt.Printf("%s: %d states, %d refused\n", name, len(seen), refused)
}

func main() {
	run("into a gap", false, func(l *seglog.Log) error { return l.ForceTruncateTo(11) })
	run("inside a batch", false, func(l *seglog.Log) error { return l.TruncateTo(15) })
	run("fully, downwards", false, func(l *seglog.Log) error { return l.TruncateFullyAndStartAt(3) })
	run("fully, upwards", false, func(l *seglog.Log) error { return l.TruncateFullyAndStartAt(40) })
	run("at the start", false, func(l *seglog.Log) error {
		check(l.DeleteBefore(25))
		return l.TruncateTo(25)
	})
	run("roll after a gap", false, func(l *seglog.Log) error {
		builder := record.NewBuilder(record.BuilderOptions{BaseOffset: 1 << 32})
		check(builder.AppendAt(1<<32, record.Record{Timestamp: 1, Value: []byte("v")}))
		_, err := l.AppendReplicated(must(builder.Build()), nil)
		return err
	})
	run("tiered deletion", true, func(l *seglog.Log) error {
		check(l.DeleteBefore(6))
		return l.DeleteBefore(24)
	})
	run("tiered, fully", true, func(l *seglog.Log) error { return l.TruncateFullyAndStartAt(3) })

	file := must(os.Create(os.Args[1]))
	packed := must(gzip.NewWriterLevel(file, gzip.BestCompression))
	check(json.NewEncoder(packed).Encode(recorded))
	check(packed.Close())
	check(file.Close())
}
