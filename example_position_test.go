package seglog_test

import (
	"context"
	"fmt"
	"os"

	"github.com/seglog/seglog"
)

func ExampleLog_CheckPosition() {
	ctx, dir := context.Background(), try(os.MkdirTemp("", "cities"))
	defer os.RemoveAll(dir)
	log := try(seglog.Open(dir, seglog.Options{CleanupPolicy: seglog.CleanupCompact}))
	defer log.Close()

	// try panics on an error.
	position, revision := int64(seglog.FromStart), "" // or what you have stored with the cities
	cities := map[string]string{}
	check := func() (valid bool) {
		c := try(log.CheckPosition(position, revision))
		position, revision = c.Offset, c.Revision
		if c.Advice != seglog.GoOn {
			fmt.Println(c.Cause)
			clear(cities) // a map cannot undo single records, so it reads again after GoBack too
			position, revision = seglog.FromStart, ""
		}
		return c.Advice == seglog.GoOn
	}
	catchUp := func() {
		for done := false; !done; {
			if !check() {
				continue
			}
			for r, err := range log.Records(ctx, position, nil) {
				r = try(r, err)
				cities[string(r.Key)], position = string(r.Value), r.Offset+1
				if r.Value == nil {
					delete(cities, string(r.Key))
				}
			}
			done = check()
		}
		fmt.Println(cities)
	}

	try(log.Append([]seglog.Record{{Key: []byte("ann"), Value: []byte("Oslo")}, {Key: []byte("bob"), Value: []byte("Lima")}}, nil))
	catchUp()

	// While the reader is stopped, bob is deleted, and compaction removes the tombstone.
	try(log.Append([]seglog.Record{{Key: []byte("bob")}}, nil))
	try(log.Compact(ctx, &seglog.CompactOptions{Active: true, DeleteRetention: -1}))
	catchUp()
	// Output:
	// map[ann:Oslo bob:Lima]
	// compaction has removed a tombstone before it was read
	// map[ann:Oslo]
}

func try[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}
