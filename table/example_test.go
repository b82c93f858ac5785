package table_test

import (
	"context"
	"fmt"
	"os"
	"path/filepath"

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
