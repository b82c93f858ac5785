// Command engine builds a log from its parts: a segment, its two indexes, compaction and committed offsets.
// docs/library/engine.md explains each step. The program works in a temporary directory, which it removes.
package main

import (
	"log"
	"os"
	"path/filepath"
)

func main() {
	dir, err := os.MkdirTemp("", "engine")
	check(err)
	defer os.RemoveAll(dir)

	orders := filepath.Join(dir, "orders-0")
	writeSegment(orders)
	readIndexes(orders)
	findByOffset(orders)
	findByTime(orders)
	openAsLog(orders)
	compact(filepath.Join(dir, "customers-0"))
	commit(filepath.Join(dir, "data"))
}

func check(err error) {
	if err != nil {
		log.Panic(err) // unlike log.Fatal, this lets main remove its directory
	}
}
