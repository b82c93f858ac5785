package txn_test

import (
	"context"
	"fmt"
	"log"
	"os"
	"time"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/embedded"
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

// claim registers a user name, unless it is taken.
func claim(ctx context.Context, tx *txn.Tx, name []byte) error {
	free := seglog.KeyAt(name, seglog.NoOffset)
	_, err := tx.AppendIf(ctx, "names", seglog.PartitionFor(name, 4), free, seglog.Record{Key: name, Value: []byte("taken")})
	return err
}

func ExampleTx_AppendIf() {
	ctx := context.Background()
	path, err := os.MkdirTemp("", "txn")
	check(err)
	defer os.RemoveAll(path)
	node, err := embedded.Open(path)
	check(err)
	defer node.Close()
	for n := range int32(4) {
		_, err = node.Dir().EnsurePartition("names", n)
		check(err)
	}
	producer, err := node.Transactions().Init(ctx, "signup-1", time.Minute)
	check(err)

	for range 2 {
		tx, err := producer.Begin(ctx)
		check(err)
		if err = claim(ctx, tx, []byte("ada")); err == nil {
			err = tx.Commit(ctx)
		}
		check(tx.Abort(ctx)) // does nothing after a commit
		fmt.Println(err)
	}
	// Output:
	// <nil>
	// append: conflict: key "ada" has a record at offset 0, expected none (abort the transaction)
}

func Example() {
	ctx := context.Background()
	path, err := os.MkdirTemp("", "txn")
	check(err)
	defer os.RemoveAll(path)

	node, err := embedded.Open(path)
	check(err)
	defer node.Close()
	dir, coordinator := node.Dir(), node.Transactions()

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
