package seglog_test

import (
	"context"
	"fmt"
	"os"
	"time"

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
			var failure error
			for r, err := range log.Records(ctx, position, nil) {
				if err != nil {
					failure = err
					break
				}
				cities[string(r.Key)], position = string(r.Value), r.Offset+1
				if r.Value == nil {
					delete(cities, string(r.Key))
				}
			}
			done = check()
			if done && failure != nil {
				panic(failure) // the position is valid, so the read has failed for another reason
			}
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

func ExampleIterOptions_since() {
	ctx, dir := context.Background(), try(os.MkdirTemp("", "events"))
	defer os.RemoveAll(dir)
	log := try(seglog.Open(dir, seglog.Options{}))
	defer log.Close()

	// try panics on an error.
	at := func(hour int) time.Time { return time.Date(2026, 3, 1, hour, 0, 0, 0, time.UTC) }
	for _, hour := range []int{1, 5, 2, 9, 3} { // some events are late
		try(log.Append([]seglog.Record{{Timestamp: at(hour).UnixMilli(), Value: fmt.Append(nil, hour, ":00")}}, nil))
	}
	for r, err := range log.Records(ctx, seglog.FromStart, &seglog.IterOptions{Since: at(2), Until: at(5)}) {
		r = try(r, err)
		fmt.Printf("offset %d: %s\n", r.Offset, r.Value)
	}
	// Output:
	// offset 2: 2:00
	// offset 4: 3:00
}
