package seglog_test

import (
	"context"
	"errors"
	"fmt"
	"os"

	"github.com/seglog/seglog"
)

func ExampleLog_AppendAsync() {
	ctx, dir := context.Background(), try(os.MkdirTemp("", "clicks"))
	defer os.RemoveAll(dir)
	log := try(seglog.Open(dir, seglog.AppOptions()))
	defer log.Close()

	// try panics on an error.
	var last seglog.Ticket
	for _, page := range []string{"home", "cart", "pay"} {
		last = try(log.AppendAsync([]seglog.Record{{Value: []byte(page)}}))
	}
	if err := last.Durable(ctx); err != nil { // this covers the earlier appends too
		panic(err)
	}
	fmt.Println(log.Offsets().Durable, "records are on disk")
	// Output: 3 records are on disk
}

func ExampleUnconfirmedError() {
	ctx, dir := context.Background(), try(os.MkdirTemp("", "orders"))
	defer os.RemoveAll(dir)
	log := try(seglog.Open(dir, seglog.AppOptions()))
	defer log.Close()

	store := func(order seglog.Record) error {
		_, err := log.Append([]seglog.Record{order}, nil)
		var unconfirmed *seglog.UnconfirmedError
		if errors.As(err, &unconfirmed) {
			return unconfirmed.Wait(ctx) // the record was written, so do not append it again
		}
		return err
	}
	fmt.Println(store(seglog.Record{Value: []byte("tea")}), log.Offsets().Durable)
	// Output: <nil> 1
}
