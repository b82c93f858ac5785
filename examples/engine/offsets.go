package main

import (
	"context"
	"fmt"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/offsetslog"
)

func commit(path string) {
	ctx := context.Background()
	dir, err := seglog.OpenDir(path, seglog.AppDirOptions())
	check(err)
	defer dir.Close()
	opts := offsetslog.AppOptions()
	opts.Partitions = 1
	store, err := offsetslog.Open(dir, opts)
	check(err)
	defer store.Close()

	orders := offsetslog.TopicPartition{Topic: "orders", Partition: 0}
	for _, next := range []int64{1020, 1046, 1071} {
		commit := offsetslog.Commit{TopicPartition: orders, Offset: next, LeaderEpoch: -1}
		check(store.Commit(ctx, offsetslog.CommitRequest{Group: "billing", Offsets: []offsetslog.Commit{commit}}))
	}
	fetched, err := store.Fetch(ctx, offsetslog.FetchRequest{Group: "billing"})
	check(err)
	fmt.Printf("billing continues %s at %d\n", fetched[0].TopicPartition, fetched[0].Offset)

	commits, err := dir.Partition(offsetslog.Topic, 0)
	check(err)
	for r, err := range commits.Records(ctx, seglog.FromStart, nil) {
		check(err)
		key, err := offsetslog.ParseKey(r.Key)
		check(err)
		value, _, err := offsetslog.ParseOffsetValue(r.Value)
		check(err)
		fmt.Printf("record %d: key %s/%s, value %d\n", r.Offset, key.Group, key.TopicPartition, value.Offset)
	}
	result, err := commits.Compact(ctx, &seglog.CompactOptions{Active: true})
	check(err)
	fmt.Printf("compaction keeps %d of %d records\n", result.Kept.Records, result.Read.Records)
}
