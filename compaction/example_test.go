package compaction_test

import (
	"context"
	"fmt"
	"log"
	"os"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/compaction"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/segment"
)

// One call compacts a closed log. The records that are left keep their offsets.
func Example() {
	dir := tempDir()
	defer os.RemoveAll(dir)
	f, err := segment.CreateFile(dir, 0, nil)
	check(err)
	_, err = f.Append(
		record.Record{Key: []byte("ann"), Value: []byte("Oslo")},
		record.Record{Key: []byte("bob"), Value: []byte("Lima")},
		record.Record{Key: []byte("ann"), Value: []byte("Rome")},
		record.Record{Key: []byte("bob")}, // a tombstone
	)
	check(err)
	check(f.Close())

	// By default a tombstone stays for a day, so that slow readers see it.
	_, err = seglog.Compact(context.Background(), dir, &seglog.CompactOptions{DeleteRetention: -1})
	check(err)

	f, err = segment.OpenFile(f.Path())
	check(err)
	defer f.Close()
	for r, err := range f.Records(0) {
		check(err)
		fmt.Printf("%d %s %s\n", r.Offset, r.Key, r.Value)
	}
	// Output: 2 ann Rome
}

// A dry run of the Cleaner counts what a compaction would remove from a segment.
func ExampleCleaner_Clean() {
	dir := tempDir()
	defer os.RemoveAll(dir)
	f, err := segment.CreateFile(dir, 0, nil)
	check(err)
	for i := range 100 {
		_, err := f.Append(record.Record{Key: fmt.Append(nil, i%3), Value: []byte("value")})
		check(err)
	}
	check(f.Close())

	source := segment.Open(dir, 0, segment.Options{})
	defer source.Retire()
	cleaner, err := compaction.New(compaction.Options{DryRun: true})
	check(err)
	round := compaction.Round{Sources: []*segment.Segment{source}, Next: 100, FirstUncleanable: 100}
	res, err := cleaner.Clean(context.Background(), round, func(compaction.Group) error { return nil })
	check(err)
	fmt.Printf("%d kept, %d superseded\n", res.Kept.Records, res.Superseded)
	// Output: 3 kept, 97 superseded
}

// The two passes of a compaction: note the last offset of each key, and keep only the records at those.
func ExampleKeyMap() {
	keys := []string{"ann", "bob", "ann", "eve", "bob"}
	last := compaction.NewKeyMap(16)
	for offset, key := range keys {
		last.Put([]byte(key), int64(offset))
	}
	for offset, key := range keys {
		if last.Get([]byte(key)) == int64(offset) {
			fmt.Println(offset, key)
		}
	}
	// Output:
	// 2 ann
	// 3 eve
	// 4 bob
}

func tempDir() string {
	dir, err := os.MkdirTemp("", "example")
	check(err)
	return dir
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
