package cli

import (
	"context"
	"errors"
	"path/filepath"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/offsetslog"
)

// showCompaction is the second part of the demo: the offsets topic, before and after a compaction.
func (d *demo) showCompaction(ctx context.Context, root string) error {
	dir := filepath.Join(root, "groups")
	if err := writeCommits(ctx, dir); err != nil {
		return err
	}
	dump := []string{"offsets", "dump", dir}
	return d.showAll(ctx, []demoStep{
		{"Consumer groups keep their positions in a log too, the topic __consumer_offsets. Here billing\n" +
			"has committed three times. audit has committed once and was deleted. That wrote a tombstone\n" +
			"(NULL) for its commit, and one for the group itself, which Kafka's format does not show:", dump},
		{"Compaction keeps the last record of each key. Tombstones stay for a day, unless told otherwise:",
			[]string{"compact", dir, "--topic", offsetslog.Topic, "--active", "--delete-retention", "0"}},
		{"Only the latest commit of billing is left:", dump},
	})
}

// writeCommits makes a log directory whose offsets topic has a single partition.
func writeCommits(ctx context.Context, path string) (err error) {
	dir, err := seglog.OpenDir(path, seglog.DirOptions{ManualMaintenance: true})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, dir.Close()) }()
	store, err := offsetslog.Open(dir, offsetslog.Options{Partitions: 1})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, store.Close()) }()
	for _, c := range []struct {
		group  string
		offset int64
	}{{"billing", 1000}, {"audit", 500}, {"billing", 2000}, {"billing", 4321}} {
		commit := offsetslog.Commit{TopicPartition: offsetslog.TopicPartition{Topic: "orders"}, Offset: c.offset, LeaderEpoch: -1}
		if err := store.Commit(ctx, offsetslog.CommitRequest{Group: c.group, Offsets: []offsetslog.Commit{commit}}); err != nil {
			return err
		}
	}
	return store.DeleteGroup(ctx, "audit")
}
