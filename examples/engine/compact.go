package main

import (
	"context"
	"fmt"
	"os"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/segment"
)

func compact(dir string) {
	check(os.Mkdir(dir, 0o755))
	f, err := segment.CreateFile(dir, 0, nil)
	check(err)
	_, err = f.Append(
		record.Record{Key: []byte("ann"), Value: []byte("Oslo")},
		record.Record{Key: []byte("bob"), Value: []byte("Lima")},
		record.Record{Key: []byte("eve"), Value: []byte("Bern")},
		record.Record{Key: []byte("ann"), Value: []byte("Rome")},
		record.Record{Key: []byte("bob"), Value: nil}, // a tombstone
		record.Record{Key: []byte("joe"), Value: []byte("Kyiv")},
	)
	check(err)
	check(f.Close())
	show("written:  ", f.Path())

	_, err = seglog.Compact(context.Background(), dir, nil)
	check(err)
	show("compacted:", f.Path())

	_, err = seglog.Compact(context.Background(), dir, &seglog.CompactOptions{DeleteRetention: -1})
	check(err)
	show("and again:", f.Path())
}

// show prints the records of a segment on one line.
func show(label, path string) {
	f, err := segment.OpenFile(path)
	check(err)
	defer f.Close()
	fmt.Print(label)
	for r, err := range f.Records(f.Base()) {
		check(err)
		value := string(r.Value)
		if r.Value == nil {
			value = "nil"
		}
		fmt.Printf("  %d %s=%s", r.Offset, r.Key, value)
	}
	fmt.Println()
}
