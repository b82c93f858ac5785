package main

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/consumer"
	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/offsetslog"
)

func stateRows() []row {
	return []row{
		{"n keys compacted, `MapBytes` for about half", 1000, 20_000, false, compactionKeys, ""},
		{"n gets, `LookupBytes` of 256 KiB", 200, 10_000, false, positions(256 << 10),
			"n records fit the limit, and 10 n do not; the next two rows stay on one side of it"},
		{"n gets, within `LookupBytes`", 200, 10_000, false, positions(0), cache},
		{"n gets, far beyond `LookupBytes`", 200, 10_000, false, positions(8 << 10), ""},
		{"a snapshot of n producers", 100, 5000, false, snapshot, ""},
		{"a checkpoint of n partitions", 100, 100_000, false, checkpoints, cache},
		{"refused: n timestamps", 100, 10_000, false, timestamps, ""},
		{"a subscription to n topics", 20, 200, false, subscription, ""},
		{"n records polled", 1000, 200_000, false, polls, ""},
	}
}

func compactionKeys(t *trial, n int) {
	l, batch := t.open(seglog.Options{CleanupPolicy: seglog.CleanupCompact}), slices.Repeat(one, 100)
	defer l.Close()
	for i := range 2 * n {
		batch[i%100].Key = fmt.Append(nil, i/2)
		if i%100 == 99 {
			must(l.Append(batch, nil))
		}
	}
	must(l.Roll())
	t.measure(func() {
		r := must(l.Compact(ctx, &seglog.CompactOptions{MapBytes: int64(12 * n)}))
		expect(r.Passes > 1 && r.Superseded == int64(n), "several passes leave each key once")
	})
}

func positions(lookupBytes int64) func(*trial, int) {
	return func(t *trial, n int) { gets(t, n, lookupBytes) }
}

func gets(t *trial, n int, lookupBytes int64) {
	l := t.open(seglog.Options{LookupBytes: lookupBytes})
	defer l.Close()
	for range n {
		must(l.Append(one, nil))
	}
	t.measure(func() {
		for i := range int64(n) {
			at := i * 7919 % int64(n)
			expect(must(l.Get(at)).Offset == at, "the record is found")
		}
	})
}

func snapshot(t *trial, n int) {
	l := t.open(seglog.Options{})
	for id := range int64(n) {
		must(l.Append(one, &seglog.AppendOptions{Producer: &seglog.Producer{ID: id + 1}}))
	}
	reopen := func() {
		l = t.open(seglog.Options{})
		expect(len(must(l.Producers())) == n, "all producers are known")
		check(l.Close())
	}
	t.measure(func() { check(l.Close()); reopen() })
	check(os.Truncate(filepath.Join(l.Dir(), fmt.Sprintf("%020d.snapshot", n)), 257<<20))
	reopen()
}

func checkpoints(t *trial, n int) {
	path, entries := filepath.Join(t.dir, "checkpoint"), make([]checkpoint.OffsetEntry, n)
	for i := range entries {
		entries[i] = checkpoint.OffsetEntry{Topic: "t", Partition: int32(i)}
	}
	t.measure(func() {
		check(checkpoint.WriteOffsets(seglog.OSFS(), path, entries))
		got, _, err := checkpoint.ReadOffsets(seglog.OSFS(), path)
		expect(err == nil && slices.Equal(got, entries), "all entries are read")
	})
	check(os.Truncate(path, 65<<20))
	_, _, err := checkpoint.ReadOffsets(seglog.OSFS(), path)
	refused(err, "67108864")
}

func timestamps(t *trial, n int) {
	l := t.open(seglog.Options{})
	defer l.Close()
	early := slices.Repeat([]seglog.Record{{Timestamp: time.Now().Add(2 * time.Hour).UnixMilli()}}, n)
	t.measure(func() {
		_, err := l.Append(early, nil)
		refused(err, "TimestampAfterMax")
	})
}

func subscription(t *trial, n int) {
	dir, store, done := t.openGroups()
	defer done()
	c, names := must(consumer.New(dir, consumer.AppOptions("g", store))), make([]string, 2100)
	defer c.Close()
	for i := range names {
		names[i] = fmt.Sprintf("%0249d", i)
	}
	refused(c.Subscribe(names...), "524288")
	must(must(dir.EnsurePartition("t", 0)).Append(one, nil))
	names[0] = "t"
	t.measure(func() {
		check(c.Subscribe(names[:n]...))
		expect(len(must(c.Poll(ctx))) == 1, "the member joins and reads")
	})
}

func polls(t *trial, n int) {
	dir, store, done := t.openGroups()
	defer done()
	for range n / 1000 {
		must(must(dir.EnsurePartition("t", 0)).Append(slices.Repeat(one, 1000), nil))
	}
	c := must(consumer.New(dir, consumer.AppOptions("g", store)))
	defer c.Close()
	check(c.Assign(ctx, offsetslog.TopicPartition{Topic: "t"}))
	t.measure(func() {
		for next := int64(0); next < int64(n); {
			for _, b := range must(c.Poll(ctx)) {
				expect(len(b.Records) <= 500 && b.Records[0].Offset == next, "the next poll has the rest")
				next = b.Next
			}
		}
	})
}
