package timeindex_test

import (
	"fmt"
	"log"
	"os"
	"path/filepath"

	"github.com/seglog/seglog/index"
	"github.com/seglog/seglog/timeindex"
)

// A look-up by time takes two steps: the time index gives an offset, and the offset index its position.
func Example() {
	dir := tempDir()
	defer os.RemoveAll(dir)
	times, err := timeindex.Create(filepath.Join(dir, "00000000000000000251.timeindex"), 251, timeindex.Options{})
	check(err)
	defer times.Close()
	offsets, err := index.Create(filepath.Join(dir, "00000000000000000251.index"), 251, index.Options{})
	check(err)
	defer offsets.Close()

	check(offsets.Append(265, 4200))
	check(times.MaybeAppend(1000, 265, false))
	check(offsets.Append(279, 8400))
	check(times.MaybeAppend(2000, 279, false))

	e := times.Lookup(1500)
	fmt.Printf("no record up to offset %d is later than %d\n", e.Offset, e.Timestamp)
	fmt.Printf("scan for time 1500 from position %d\n", offsets.Lookup(e.Offset).Position)
	// Output:
	// no record up to offset 265 is later than 1000
	// scan for time 1500 from position 4200
}

// The index gets an entry only when the largest timestamp has risen.
func ExampleIndex_MaybeAppend() {
	dir := tempDir()
	defer os.RemoveAll(dir)
	x, err := timeindex.Create(filepath.Join(dir, "00000000000000000032.timeindex"), 32, timeindex.Options{})
	check(err)

	check(x.MaybeAppend(1000, 35, false))
	check(x.MaybeAppend(1000, 48, false))
	check(x.MaybeAppend(3000, 61, true)) // the closing entry: the segment's largest timestamp

	for i := range x.Len() {
		fmt.Printf("%+v\n", x.At(i))
	}
	check(x.Close())
	// Output:
	// {Timestamp:1000 Offset:35}
	// {Timestamp:3000 Offset:61}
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
