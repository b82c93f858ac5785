package segment_test

import (
	"fmt"
	"log"
	"os"
	"path/filepath"
	"sort"

	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/segment"
)

// Write a segment, and find its records by offset and by time.
func Example() {
	dir := tempDir()
	defer os.RemoveAll(dir)

	f, err := segment.CreateFile(dir, 32, nil)
	check(err)
	for i, state := range []string{"created", "paid", "packed", "shipped"} {
		_, err := f.Append(record.Record{Timestamp: int64(i+1) * 1000, Value: []byte(state)})
		check(err)
	}

	r, err := f.Get(35)
	check(err)
	fmt.Printf("offset 35 is the relative offset %d: %s\n", r.Offset-f.Base(), r.Value)

	r, err = f.GetByTime(1500)
	check(err)
	fmt.Printf("the first record from time 1500 on has offset %d: %s\n", r.Offset, r.Value)
	check(f.Close())
	// Output:
	// offset 35 is the relative offset 3: shipped
	// the first record from time 1500 on has offset 33: paid
}

// A log is a list of segments. A look-up chooses the segment, asks its index, and scans a few batches.
func Example_lookup() {
	dir := tempDir()
	defer os.RemoveAll(dir)
	var segments []*segment.File
	for _, base := range []int64{0, 251, 502} {
		f, err := segment.CreateFile(dir, base, nil)
		check(err)
		defer f.Close()
		for range 251 {
			_, err := f.Append(record.Record{Value: make([]byte, 230)}) // a batch of 300 bytes
			check(err)
		}
		segments = append(segments, f)
	}

	const offset = 268
	f := segments[sort.Search(len(segments), func(i int) bool { return segments[i].Base() > offset })-1]
	at, err := f.Locate(offset)
	check(err)
	fmt.Printf("segment %d, relative offset %d\n", f.Base(), at.RelativeOffset)
	fmt.Printf("index entry: offset %d at position %d\n", at.Entry.Offset, at.Entry.Position)
	fmt.Printf("scan: %d bytes, to position %d\n", at.Position-at.Entry.Position, at.Position)
	// Output:
	// segment 251, relative offset 17
	// index entry: offset 265 at position 4200
	// scan: 900 bytes, to position 5100
}

// Read one file that a Kafka broker wrote. Compaction has left two of its records.
func ExampleOpenFile() {
	f, err := segment.OpenFile("../testdata/kafka/4.3.1/compacted-0/00000000000000000026.log")
	check(err)
	defer f.Close()

	for r, err := range f.Records(f.Base()) {
		check(err)
		fmt.Printf("%d %s tombstone=%v\n", r.Offset, r.Key, r.Value == nil)
	}
	// Output:
	// 30 key-11 tombstone=true
	// 31 key-8 tombstone=false
}

// Continue a segment after a restart.
func ExampleResumeFile() {
	dir := tempDir()
	defer os.RemoveAll(dir)
	f, err := segment.CreateFile(dir, 0, nil)
	check(err)
	_, err = f.Append(record.Record{Value: []byte("before")})
	check(err)
	check(f.Close())

	f, err = segment.ResumeFile(filepath.Join(dir, "00000000000000000000.log"), nil)
	check(err)
	_, err = f.Append(record.Record{Value: []byte("after")})
	check(err)
	for r, err := range f.Records(0) {
		check(err)
		fmt.Printf("%d %s\n", r.Offset, r.Value)
	}
	check(f.Close())
	// Output:
	// 0 before
	// 1 after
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
