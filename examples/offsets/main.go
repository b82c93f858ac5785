// Command offsets stores how far the group "billing" has read, and compacts its commits.
// Each run continues where the last one has stopped.
//
//	go run ./examples/offsets
//	logtool offsets list data
package main

import (
	"context"
	"errors"
	"fmt"
	"log"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/offsetslog"
)

func main() {
	if err := run(context.Background()); err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context) (err error) {
	dir, err := seglog.OpenDir("data", seglog.AppDirOptions())
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, dir.Close()) }()
	opts := offsetslog.AppOptions()
	opts.Partitions = 1
	store, err := offsetslog.Open(dir, opts)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, store.Close()) }()

	if err := advance(ctx, store); err != nil {
		return err
	}
	return compact(ctx, dir)
}

// advance fetches the group's offset, and commits the next hundred.
func advance(ctx context.Context, store *offsetslog.Store) error {
	orders := offsetslog.TopicPartition{Topic: "orders", Partition: 0}
	fetched, err := store.Fetch(ctx, offsetslog.FetchRequest{Group: "billing", Partitions: []offsetslog.TopicPartition{orders}})
	if err != nil {
		return err
	}
	next := max(0, fetched[0].Offset) // -1 before the first commit
	fmt.Println("billing continues at", next)

	for range 100 {
		next++ // the record is processed
		commit := offsetslog.Commit{TopicPartition: orders, Offset: next, LeaderEpoch: -1}
		if err := store.Commit(ctx, offsetslog.CommitRequest{Group: "billing", Offsets: []offsetslog.Commit{commit}}); err != nil {
			return err
		}
	}
	return nil
}

// compact does now what the Dir does in the background once a segment is sealed.
func compact(ctx context.Context, dir *seglog.Dir) error {
	commits, err := dir.Partition(offsetslog.Topic, 0)
	if err != nil {
		return err
	}
	res, err := commits.Compact(ctx, &seglog.CompactOptions{Active: true})
	if err != nil {
		return err
	}
	fmt.Printf("compaction keeps %d of %d commits\n", res.Kept.Records, res.Read.Records)
	return nil
}
