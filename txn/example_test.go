package txn_test

import (
	"context"
	"fmt"
	"log"
	"os"
	"time"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/offsetslog"
	"github.com/seglog/seglog/txn"
)

func transfer(ctx context.Context, producer *txn.Producer) error {
	tx, err := producer.Begin(ctx)
	if err != nil {
		return err
	}
	defer tx.Abort(ctx) // does nothing after a commit
	if _, err := tx.Append(ctx, "accounts", 0, seglog.Record{Value: []byte("alice -5")}); err != nil {
		return err
	}
	if _, err := tx.Append(ctx, "accounts", 1, seglog.Record{Value: []byte("bob +5")}); err != nil {
		return err
	}
	return tx.Commit(ctx)
}

func Example() {
	ctx := context.Background()
	path, err := os.MkdirTemp("", "txn")
	check(err)
	defer os.RemoveAll(path)

	dir, err := seglog.OpenDir(path, seglog.AppDirOptions())
	check(err)
	defer dir.Close()
	store, err := offsetslog.Open(dir, offsetslog.AppOptions())
	check(err)
	defer store.Close()
	coordinator, err := txn.Open(dir, store, txn.Options{})
	check(err)
	defer coordinator.Close()

	var accounts [2]*seglog.Log
	for n := range accounts {
		accounts[n], err = dir.EnsurePartition("accounts", int32(n))
		check(err)
	}
	producer, err := coordinator.Init(ctx, "teller-1", time.Minute)
	check(err)
	check(transfer(ctx, producer))

	for _, partition := range accounts {
		for r, err := range partition.Records(ctx, 0, &seglog.IterOptions{Isolation: seglog.ReadCommitted}) {
			check(err)
			fmt.Printf("%s\n", r.Value)
		}
	}
	// Output:
	// alice -5
	// bob +5
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
