package cli

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/offsetslog"
	"github.com/seglog/seglog/record"
)

// This file writes the demo's sample: a log directory with two topics and their consumer groups.

// The topic orders has the orders of a day, one every 10 seconds, and a segment for each codec.
// The manual cites its offsets and positions.
const (
	demoRecords = 8640
	demoEvery   = 10 * time.Second
	demoBatch   = 24
)

var (
	demoDay    = time.Date(2026, 9, 1, 0, 0, 0, 0, time.UTC)
	demoItems  = []string{"espresso", "cappuccino", "croissant", "tea", "sandwich", "orange juice"}
	demoCodecs = []record.Codec{record.None, record.Gzip, record.Snappy, record.LZ4, record.Zstd}
)

// changeSample opens the log directory, applies the changes, and closes it cleanly.
func changeSample(ctx context.Context, path string, changes ...func(context.Context, *seglog.Dir) error) (err error) {
	opts := seglog.DirOptions{Log: seglog.AppOptions(), ManualMaintenance: true}
	opts.Log.Sync = seglog.SyncNever            // Close syncs
	opts.Log.RetentionTime = 7 * 24 * time.Hour // a server's default; it would warn that it keeps a longer one
	dir, err := seglog.OpenDir(path, opts)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, dir.Close()) }()
	for _, change := range changes {
		if err := change(ctx, dir); err != nil {
			return err
		}
	}
	return nil
}

// createTopic creates a topic with one partition as a server does: with an id, and with stored settings.
func createTopic(dir *seglog.Dir, topic string, settings map[string]string) (*seglog.Log, error) {
	if err := dir.StoreTopicSettings(topic, settings); err != nil {
		return nil, err
	}
	return dir.CreatePartition(topic, 0, &seglog.CreateOptions{TopicID: checkpoint.TopicIDFor(topic)})
}

func writeOrders(ctx context.Context, dir *seglog.Dir) error {
	// With Kafka's default of 7 days, a server would delete the orders of the demo's day at once.
	log, err := createTopic(dir, "orders", map[string]string{"retention.ms": "-1"})
	if err != nil {
		return err
	}
	var builder record.Builder
	part := demoRecords / len(demoCodecs)
	for from := 0; from < demoRecords; from += demoBatch {
		if err := app.Interrupted(ctx); err != nil {
			return err
		}
		if from > 0 && from%part == 0 {
			if _, err := log.Roll(); err != nil {
				return err
			}
		}
		builder.Reset(record.BuilderOptions{Codec: demoCodecs[from/part]})
		for n := from; n < from+demoBatch; n++ {
			if err := builder.Append(demoOrder(n)); err != nil {
				return err
			}
		}
		if err := appendBuilt(log, &builder); err != nil {
			return err
		}
	}
	return nil
}

func appendBuilt(log *seglog.Log, builder *record.Builder) error {
	b, err := builder.Build()
	if err == nil {
		_, err = log.AppendBatch(b, nil)
	}
	return err
}

// demoOrder is record n of orders, the same every time.
func demoOrder(n int) record.Record {
	return record.Record{
		Timestamp: demoDay.Add(time.Duration(n) * demoEvery).UnixMilli(),
		Key:       fmt.Appendf(nil, "table-%d", n*7%23),
		Value:     fmt.Appendf(nil, `{"order":%d,"item":%q,"cents":%d}`, n, demoItems[n*5%len(demoItems)], 180+n*37%520),
		Headers:   []record.Header{{Key: "till", Value: strconv.AppendInt(nil, int64(n%3), 10)}},
	}
}

// writeMenu writes a compacted topic with the price of each item. The changes of the morning are compacted, which
// leaves gaps. Those of the afternoon are in a sealed segment, so that the next compaction has work to do.
func writeMenu(ctx context.Context, dir *seglog.Dir) error {
	log, err := createTopic(dir, "menu", map[string]string{"cleanup.policy": "compact"})
	if err != nil {
		return err
	}
	price := func(hour int, item string, cents int) seglog.Record {
		return seglog.Record{
			Timestamp: demoDay.Add(time.Duration(hour) * time.Hour).UnixMilli(),
			Key:       []byte(item),
			Value:     fmt.Appendf(nil, `{"cents":%d}`, cents),
		}
	}
	var morning []seglog.Record
	for hour := 7; hour < 10; hour++ {
		for i, item := range demoItems {
			morning = append(morning, price(hour, item, 150+40*i+10*hour))
		}
	}
	soldOut := price(16, "croissant", 0)
	soldOut.Value = nil // a tombstone
	afternoon := []seglog.Record{price(14, "sandwich", 350), price(15, "tea", 300), soldOut}

	if _, err := log.Append(morning, nil); err != nil {
		return err
	}
	if _, err := log.Compact(ctx, &seglog.CompactOptions{Active: true}); err != nil {
		return err
	}
	if _, err := log.Append(afternoon, nil); err != nil {
		return err
	}
	if _, err := log.Roll(); err != nil {
		return err
	}
	return dir.Maintain(ctx) // removes the files that the compaction has replaced
}

// demoCommit is the commit of a group for partition 0 of a topic.
type demoCommit struct {
	group, topic string
	offset       int64
}

// writeFirstCommits gives the compaction of the offsets topic superseded commits and a deleted group.
func writeFirstCommits(ctx context.Context, dir *seglog.Dir) error {
	commits := []demoCommit{{"billing", "orders", 1000}, {"audit", "orders", 500}, {"billing", "orders", 2000}, {"billing", "orders", 4321}}
	return writeCommits(ctx, dir, commits, "audit")
}

func writeLastCommits(ctx context.Context, dir *seglog.Dir) error {
	return writeCommits(ctx, dir, []demoCommit{{"kitchen", "orders", demoRecords - 12}, {"website", "menu", 18}})
}

// writeCommits commits offsets to an offsets topic with a single partition, and then deletes groups.
func writeCommits(ctx context.Context, dir *seglog.Dir, commits []demoCommit, deleted ...string) (err error) {
	store, err := offsetslog.Open(dir, offsetslog.Options{Partitions: 1})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, store.Close()) }()
	for _, c := range commits {
		commit := offsetslog.Commit{TopicPartition: offsetslog.TopicPartition{Topic: c.topic}, Offset: c.offset, LeaderEpoch: -1}
		if err := store.Commit(ctx, offsetslog.CommitRequest{Group: c.group, Offsets: []offsetslog.Commit{commit}}); err != nil {
			return err
		}
	}
	for _, group := range deleted {
		if err := store.DeleteGroup(ctx, group); err != nil {
			return err
		}
	}
	return nil
}
