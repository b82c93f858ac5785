package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/consumer"
	"github.com/seglog/seglog/offsetslog"
	"github.com/seglog/seglog/record"
)

var (
	ctx = context.Background()
	one = []seglog.Record{{Key: []byte("k"), Value: []byte("v")}}
)

func rows() []row {
	all := []row{
		{"refused: records of n MiB", 2, 200, true, oversized, ""},
		{"refused: names and metadata of n bytes", 2 << 20, 2 << 20, false, longNames, cache},
		{"n goroutines wait through n appends", 200, 10_000, false, waiters, cache},
		{"n holds released", 1000, 10_000, false, holds, cache},
		{"n records completed at random", 10_000, 100_000, false, completions, cache},
		{"n leader epochs", 60, 1000, false, epochs, "Kafka's format makes each epoch rewrite the whole file"},
		{"n appends through `MaxBytes`", 1000, 50_000, false, bounded, ""},
		{"n keys indexed", 15_000, 300_000, false, keys, ""},
		{"backup and restore of n segments", 3, 100, false, backup, ""},
		{"n jobs through a queue", 100, 5000, false, jobs, ""},
		{"n partitions assigned and dropped", 500, 5000, false, assignment, cache},
	}
	for codec := record.Gzip; codec <= record.Zstd; codec++ {
		// Snappy and LZ4 compress too little for the stored batch to count as nothing.
		all = append(all, row{fmt.Sprintf("`Get` in n MiB of %v", codec), 5, 19, codec != record.Snappy, func(t *trial, n int) { unfold(t, n, codec) }, ""})
	}
	for _, suffix := range []string{".txnindex", ".index", ".timeindex"} {
		all = append(all, row{"verify and repair a `" + suffix + "` of n MiB", 100, 100, true, func(t *trial, n int) { hugeIndex(t, n, suffix) }, ""})
	}
	return slices.Concat(all, descriptorRows(), stateRows(), boundRows(), serverRows())
}

func (t *trial) open(opts seglog.Options) *seglog.Log {
	opts.Sync = seglog.SyncNever
	return must(seglog.Open(filepath.Join(t.dir, "t-0"), opts))
}

func (t *trial) openGroups() (*seglog.Dir, *offsetslog.Store, func()) {
	dir := must(seglog.OpenDir(t.dir, offsetslog.Configure(seglog.AppDirOptions())))
	store := must(offsetslog.Open(dir, offsetslog.AppOptions()))
	return dir, store, func() { check(errors.Join(store.Close(), dir.Close())) }
}

func oversized(t *trial, n int) {
	value := make([]byte, 1<<20)
	t.measure(func() {
		for name, opts := range map[string]seglog.Options{
			"MaxMessageBytes":      {},
			"MaxDecompressedBytes": {Compression: record.LZ4, MaxDecompressedBytes: 1 << 20},
			"MaxDecompressed":      {Compression: record.LZ4, MaxDecompressedRecordBytes: 1000},
		} {
			l := t.open(opts)
			for _, records := range [][]seglog.Record{
				slices.Repeat([]seglog.Record{{Value: value}}, n),
				slices.Repeat([]seglog.Record{{Value: value}}, 2048), // more than any batch can hold
				{{Headers: slices.Repeat([]seglog.Header{{Value: value}}, n)}},
			} {
				_, err := l.Append(records, nil)
				refused(err, name)
				expect(errors.Is(err, seglog.ErrMessageTooLarge), "too large")
			}
			check(l.Close())
		}
	})
}

func longNames(t *trial, n int) {
	dir, store, done := t.openGroups()
	defer done()
	c, name := must(consumer.New(dir, consumer.AppOptions("g", store))), strings.Repeat("x", n)
	defer c.Close()
	commit := func(group, topic, metadata string) error {
		return store.Commit(ctx, offsetslog.CommitRequest{Group: group, Offsets: []offsetslog.Commit{
			{TopicPartition: offsetslog.TopicPartition{Topic: topic}, Metadata: metadata}}})
	}
	t.measure(func() {
		refused(c.Subscribe(name), "249")
		refused(c.Assign(ctx, offsetslog.TopicPartition{Topic: name}), "249")
		_, err := dir.CreatePartition(name, 0, nil)
		refused(err, "249")
		refused(commit("g", name, ""), "249")
		refused(commit("g", "t", name), "MaxMetadata")
		refused(commit(name, "t", ""), "32767")
	})
}

// sleeper counts how often a goroutine goes to sleep on it.
type sleeper struct {
	context.Context
	sleeps *atomic.Int64
}

func (s sleeper) Done() <-chan struct{} {
	s.sleeps.Add(1)
	return nil
}

func waiters(t *trial, n int) {
	l := t.open(seglog.Options{})
	defer l.Close()
	var wg sync.WaitGroup
	for range n {
		wg.Go(func() { check(l.Wait(sleeper{ctx, &t.counter}, int64(n-1))) })
	}
	for t.counter.Load() < int64(n) {
		runtime.Gosched()
	}
	t.measure(func() {
		for range n {
			must(l.Append(one, nil))
			runtime.Gosched()
		}
		wg.Wait()
	})
	expect(t.steps == 0, "nobody wakes before the offset is there")
}

func holds(t *trial, n int) {
	l := t.open(seglog.Options{})
	defer l.Close()
	all := make([]*seglog.Hold, n)
	for i := range all {
		all[i] = must(l.Hold("", 0, 0))
	}
	slices.Reverse(all[n/2:]) // a search from either end would be long
	t.measure(func() {
		for _, h := range all[1:] {
			h.Release()
		}
	})
	expect(len(l.Holds()) == 1, "one hold is left")
}

func completions(t *trial, n int) {
	s, offsets := consumer.NewSafePosition(0, n), make([]int64, n)
	for i := range offsets {
		offsets[i] = int64(i)
	}
	g, order := s.Generation(), rand.New(rand.NewPCG(1, 1)).Perm(n)
	check(s.Register(ctx, g, offsets, int64(n)))
	t.measure(func() {
		for _, i := range order {
			check(s.Complete(g, int64(i)))
		}
	})
	expect(s.Position() == int64(n), "all are finished")
}

func epochs(t *trial, n int) {
	l := t.open(seglog.Options{})
	t.measure(func() {
		for epoch := range int32(n) {
			check(l.SetLeaderEpoch(epoch))
			must(l.Append(one, nil))
		}
	})
	check(l.Close())
	l = t.open(seglog.Options{})
	defer l.Close()
	expect(l.EndOffsetForEpoch(int32(n-2)).EndOffset == int64(n-1), "the epochs are stored")
}

func bounded(t *trial, n int) {
	l := t.open(seglog.Options{MaxBytes: 256 << 10})
	defer l.Close()
	hold := must(l.Hold("", 0, 0))
	t.measure(func() {
		for range n {
			hold.Advance(must(l.Append(one, nil)).LastOffset)
		}
	})
	expect(must(l.Size()) <= 256<<10, "the limit holds")
}

func keys(t *trial, n int) {
	l, batch := t.open(seglog.Options{}), make([]seglog.Record, 100)
	for i := range n {
		batch[i%100].Key = strconv.AppendInt(nil, int64(i), 10)
		if i%100 == 99 {
			must(l.Append(batch, nil))
		}
	}
	check(l.Close())
	t.measure(func() {
		l = t.open(seglog.Options{KeyIndex: true})
		r, _, err := l.LatestByKey(ctx, []byte("77"))
		check(errors.Join(err, l.Close()))
		expect(r.Offset == 77, "the key is found")
	})
}

func backup(t *trial, n int) {
	l := t.open(seglog.Options{SegmentBytes: 100})
	defer l.Close()
	for range n {
		must(l.Append(one, nil))
	}
	check(l.Sync())
	t.measure(func() {
		must(l.Backup(ctx, filepath.Join(t.dir, "backup")))
		must(seglog.Restore(ctx, filepath.Join(t.dir, "backup"), filepath.Join(t.dir, "restored"), nil))
	})
}

func jobs(t *trial, n int) {
	dir, store, done := t.openGroups()
	defer done()
	must(must(dir.EnsurePartition("t", 0)).Append(slices.Repeat(one, n), nil))
	running, stop := context.WithCancel(ctx)
	defer stop()
	t.measure(func() {
		check(consumer.Queue{Topic: "t", Group: "g"}.Run(running, dir, store, func(context.Context, consumer.Job) error {
			if t.counter.Add(1) == int64(n) {
				stop()
			}
			return nil
		}))
	})
}

func assignment(t *trial, n int) {
	dir, _, done := t.openGroups()
	defer done()
	c, all := must(consumer.New(dir, consumer.Options{})), make([]offsetslog.TopicPartition, n)
	for i := range all {
		all[i] = offsetslog.TopicPartition{Topic: "t", Partition: int32(i)}
	}
	t.measure(func() { check(errors.Join(c.Assign(ctx, all...), c.Assign(ctx, all[1:]...), c.Close())) })
}

func unfold(t *trial, n int, codec record.Codec) {
	if codec == record.Zstd {
		n = max(n, 9) // its history grows up to 8 MiB
	}
	l := t.open(seglog.Options{Compression: codec, MaxMessageBytes: 64 << 20})
	at := must(l.Append(slices.Repeat([]seglog.Record{{Value: make([]byte, 64<<10)}}, 16*n), nil))
	t.measure(func() { expect(len(must(l.Get(at.LastOffset)).Value) == 64<<10, "the record is whole") })
	expect(t.bytes < 32<<20, "the batch is not held in memory")
	check(l.Close())

	l = t.open(seglog.Options{MaxDecompressedBytes: 1 << 20})
	defer l.Close()
	_, err := l.Get(0)
	refused(err, "MaxDecompressedBytes")
	for _, err := range l.Records(ctx, 0, nil) {
		refused(err, "MaxDecompressedBytes")
	}
}

// countingFS counts the bytes that are read.
type countingFS struct {
	seglog.FS
	bytes *atomic.Int64
}

type countingFile struct {
	seglog.File
	bytes *atomic.Int64
}

func (c countingFS) OpenFile(name string, flag int, perm os.FileMode) (seglog.File, error) {
	f, err := c.FS.OpenFile(name, flag, perm)
	if err != nil {
		return nil, err
	}
	return countingFile{f, c.bytes}, nil
}

func (c countingFile) ReadAt(b []byte, at int64) (int, error) {
	c.bytes.Add(int64(len(b)))
	return c.File.ReadAt(b, at)
}

func hugeIndex(t *trial, n int, suffix string) {
	l, p := t.open(seglog.Options{}), seglog.Producer{ID: 1, Transactional: true}
	must(l.Append(one, &seglog.AppendOptions{Producer: &p}))
	must(l.EndTransaction(p, seglog.Abort, nil))
	check(l.Close())
	dir, fsys := l.Dir(), countingFS{seglog.OSFS(), &t.counter}
	file := filepath.Join(dir, strings.Repeat("0", 20)+suffix)
	t.measure(func() {
		for _, mend := range []func(){
			func() { must(seglog.Reindex(ctx, dir, seglog.ReindexOptions{FS: fsys})) },
			func() { must(seglog.Repair(ctx, dir, seglog.RepairOptions{FS: fsys, Apply: true})) },
		} {
			f := must(os.OpenFile(file, os.O_WRONLY, 0))
			must(f.WriteAt([]byte{1}, int64(n)<<20/408*408-1)) // whole entries of every kind
			check(f.Close())
			problems := 0
			must(seglog.Verify(ctx, dir, seglog.VerifyOptions{FS: fsys, OnProblem: func(seglog.Problem) { problems++ }}))
			expect(problems > 0, "the damage is found")
			must(seglog.Recover(ctx, dir, must(os.MkdirTemp(t.dir, ""))+"/t-0", seglog.RecoverOptions{FS: fsys}))
			mend()
			expect(must(os.Stat(file)).Size() < 100, "the index is rebuilt")
		}
	})
}
