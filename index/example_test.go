package index_test

import (
	"fmt"
	"log"
	"os"
	"path/filepath"

	"github.com/seglog/seglog/index"
)

// The index is sparse: a look-up gives the nearest entry at or below the offset, where a short scan begins.
func Example() {
	dir := tempDir()
	defer os.RemoveAll(dir)

	x, err := index.Create(filepath.Join(dir, "00000000000000000251.index"), 251, index.Options{})
	check(err)
	check(x.Append(265, 4200))
	check(x.Append(279, 8400))

	for _, offset := range []int64{255, 268, 279} {
		e := x.Lookup(offset)
		fmt.Printf("offset %d (relative %d): scan from offset %d at position %d\n", offset, offset-x.Base(), e.Offset, e.Position)
	}
	check(x.Close())
	// Output:
	// offset 255 (relative 4): scan from offset 251 at position 0
	// offset 268 (relative 17): scan from offset 265 at position 4200
	// offset 279 (relative 28): scan from offset 279 at position 8400
}

// The file has relative offsets, which fit in four bytes: offset 35 in segment 32 is stored as 3.
func Example_relativeOffset() {
	dir := tempDir()
	defer os.RemoveAll(dir)
	path := filepath.Join(dir, "00000000000000000032.index")

	x, err := index.Create(path, 32, index.Options{})
	check(err)
	check(x.Append(35, 4096))
	check(x.Close())

	stored, err := os.ReadFile(path)
	check(err)
	fmt.Printf("relative offset %x, position %x\n", stored[:4], stored[4:])

	x, err = index.OpenReadOnly(path, 32, index.Options{})
	check(err)
	defer x.Close()
	fmt.Printf("%+v\n", x.At(0))
	// Output:
	// relative offset 00000003, position 00001000
	// {Offset:35 Position:4096}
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
