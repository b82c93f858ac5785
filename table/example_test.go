package table_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/table"
)

func try[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func Example() {
	ctx, dir := context.Background(), try(os.MkdirTemp("", "table"))
	defer os.RemoveAll(dir)
	log := try(seglog.Open(filepath.Join(dir, "users-0"), seglog.Options{CleanupPolicy: seglog.CleanupCompact}))
	defer log.Close()

	// try panics on an error.
	type User struct{ Plan string }
	users := try(table.Open(ctx, log, table.JSON[User](), &table.Options{Snapshot: filepath.Join(dir, "users.snapshot")}))
	defer users.Close()

	try(users.Put(ctx, "eu/bob", User{Plan: "free"}))
	try(users.Put(ctx, "eu/ann", User{Plan: "team"}))
	try(users.Put(ctx, "us/cy", User{Plan: "free"}))
	try(users.Delete(ctx, "us/cy"))

	for _, e := range try(users.List("eu/")) {
		fmt.Println(e.Key, e.Value.Plan)
	}
	_, found, err := users.Get("us/cy")
	fmt.Println(found, err)
	// Output:
	// eu/ann team
	// eu/bob free
	// false <nil>
}

func ExampleTable_Change() {
	ctx, dir := context.Background(), try(os.MkdirTemp("", "stock"))
	defer os.RemoveAll(dir)
	log := try(seglog.Open(dir, seglog.Options{CleanupPolicy: seglog.CleanupCompact}))
	defer log.Close()
	stock := try(table.Open(ctx, log, table.JSON[int](), nil))
	defer stock.Close()

	try(stock.Create(ctx, "pens", 10))
	if _, err := stock.Create(ctx, "pens", 99); errors.Is(err, seglog.ErrConflict) {
		fmt.Println("pens exist")
	}
	try(stock.Update(ctx, "pens", func(n int, found bool) (int, error) { return n + 5, nil }))
	try(stock.Change(ctx, func(tx *table.Tx[int]) error { // both keys change, or neither
		pens, _, err := tx.Get("pens")
		if err != nil {
			return err
		}
		tx.Delete("pens")
		return tx.Put("pencils", pens)
	}))

	for e, err := range stock.Scan(ctx, table.Range{Prefix: "pen", Reverse: true}) {
		fmt.Println(e.Key, try(e, err).Value)
	}
	// Output:
	// pens exist
	// pencils 15
}

func ExampleTTL() {
	ctx, dir := context.Background(), try(os.MkdirTemp("", "sessions"))
	defer os.RemoveAll(dir)
	log := try(seglog.Open(dir, seglog.Options{CleanupPolicy: seglog.CleanupCompact}))
	defer log.Close()
	sessions := try(table.Open(ctx, log, table.JSON[string](), nil))
	defer sessions.Close()

	try(sessions.Put(ctx, "f81d", "ann", table.TTL(30*time.Minute)))
	try(sessions.Create(ctx, "9c2e", "bob", table.Until(time.Now().Add(-time.Second))))

	for _, e := range try(sessions.List("")) {
		fmt.Println(e.Key, e.Value)
	}
	// Output:
	// f81d ann
}
