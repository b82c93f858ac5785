package main

import (
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/index"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/segment"
	"github.com/seglog/seglog/timeindex"
)

// name is the name of the first segment's files, without their extension.
const name = "00000000000000001000"

var noon = time.Date(2026, time.March, 2, 12, 0, 0, 0, time.UTC)

func clock(timestamp int64) string { return time.UnixMilli(timestamp).UTC().Format(time.TimeOnly) }

func writeSegment(dir string) {
	check(os.Mkdir(dir, 0o755))
	f, err := segment.CreateFile(dir, 1000, nil)
	check(err)
	for i := range 100 {
		_, err := f.Append(record.Record{
			Timestamp: noon.Add(time.Duration(i) * time.Second).UnixMilli(),
			Key:       fmt.Appendf(nil, "order-%02d", i),
			Value:     make([]byte, 122),
		})
		check(err)
	}
	check(f.Close())

	for _, extension := range []string{".log", ".index", ".timeindex"} {
		info, err := os.Stat(filepath.Join(dir, name+extension))
		check(err)
		fmt.Printf("%-30s %5d bytes\n", info.Name(), info.Size())
	}
}

func readIndexes(dir string) {
	offsets, err := index.OpenReadOnly(filepath.Join(dir, name+".index"), 1000, index.Options{})
	check(err)
	defer offsets.Close()
	for i := range offsets.Len() {
		e := offsets.At(i)
		fmt.Printf("offset %d is at position %d\n", e.Offset, e.Position)
	}

	times, err := timeindex.OpenReadOnly(filepath.Join(dir, name+".timeindex"), 1000, timeindex.Options{})
	check(err)
	defer times.Close()
	for i := range times.Len() {
		e := times.At(i)
		fmt.Printf("no record up to offset %d is later than %s\n", e.Offset, clock(e.Timestamp))
	}
}

func findByOffset(dir string) {
	offsets, err := index.OpenReadOnly(filepath.Join(dir, name+".index"), 1000, index.Options{})
	check(err)
	defer offsets.Close()
	data, err := os.ReadFile(filepath.Join(dir, name+".log"))
	check(err)

	const wanted = 1045
	position := offsets.Lookup(wanted).Position
	for {
		batch, err := record.Parse(data[position:])
		check(err)
		fmt.Printf("position %d has offset %d\n", position, batch.BaseOffset())
		if batch.LastOffset() >= wanted {
			check(batch.Check())
			for r, err := range batch.Records(nil) {
				check(err)
				fmt.Printf("found %s\n", r.Key)
			}
			return
		}
		position += int64(batch.Size())
	}
}

func findByTime(dir string) {
	times, err := timeindex.OpenReadOnly(filepath.Join(dir, name+".timeindex"), 1000, timeindex.Options{})
	check(err)
	defer times.Close()
	f, err := segment.OpenFile(filepath.Join(dir, name+".log"))
	check(err)
	defer f.Close()

	wanted := noon.Add(70 * time.Second).UnixMilli()
	start := times.Lookup(wanted).Offset
	at, err := f.Locate(start)
	check(err)
	fmt.Printf("the scan for %s starts at offset %d, position %d\n", clock(wanted), start, at.Entry.Position)

	r, err := f.GetByTime(wanted)
	check(err)
	fmt.Printf("found %s at offset %d\n", r.Key, r.Offset)
}

func openAsLog(dir string) {
	next, err := segment.CreateFile(dir, 1100, nil)
	check(err)
	_, err = next.Append(record.Record{Timestamp: noon.Add(time.Hour).UnixMilli(), Key: []byte("order-100")})
	check(err)
	check(next.Close())

	orders, err := seglog.Open(dir, seglog.AppOptions())
	check(err)
	defer orders.Close()
	fmt.Printf("%+v\n", orders.Offsets())
	for _, offset := range []int64{1045, 1100} {
		r, err := orders.Get(offset)
		check(err)
		fmt.Printf("offset %d has %s\n", offset, r.Key)
	}
}
