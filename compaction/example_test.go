package compaction_test

import (
	"context"
	"fmt"
	"log"
	"os"

	"github.com/seglog/seglog/compaction"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/segment"
)

// To compact a whole log in one call, see ExampleCompact in ../example_test.go.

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
