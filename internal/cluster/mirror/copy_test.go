package mirror

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/cluster/kafka"
	"github.com/seglog/seglog/logtest"
	"github.com/seglog/seglog/offsetslog"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/server"
	"github.com/seglog/seglog/server/servertest"
)

// oneLog is a local source with the partition orders-0.
type oneLog struct {
	Source
	log Log
}

func (s oneLog) Topics(context.Context) ([]Topic, error) {
	var list Listing
	list.Add(offsetslog.TopicPartition{Topic: "orders"}, [16]byte{}, s.log)
	return list.Topics(), nil
}

func (oneLog) Refresh(context.Context, []Log) error   { return nil }
func (oneLog) Positions(context.Context) (Log, error) { return nil, nil }
func (oneLog) Close() error                           { return nil }

func (oneLog) Settings(context.Context, string) (map[string]string, error) {
	return map[string]string{"retention.ms": "-1"}, nil
}

// route is a source and a target. It has a broker as its target, or else a path.
type route struct {
	*testing.T
	log    *seglog.Log
	source func() Source
	broker *servertest.Broker
	path   string
}

func clusterOf(t *testing.T, b *servertest.Broker) Cluster {
	url, err := kafka.ParseURL("kafka://" + b.Addr())
	require.NoError(t, err)
	return Cluster{URL: url}
}

// onRoutes runs a test for each source, "local" or "cluster", with each kind of target.
func onRoutes(t *testing.T, sources, policy string, test func(route)) {
	idle := servertest.WithOptions(func(_ *server.Options, dir *seglog.DirOptions) { dir.InitialTaskDelay = time.Hour })
	for source := range strings.FieldsSeq(sources) {
		for _, target := range []string{"directory", "cluster"} {
			t.Run(source+" to "+target, func(t *testing.T) {
				from := servertest.New(t, idle, servertest.WithTopic("orders", 1, "cleanup.policy="+policy))
				log, err := from.Dir().Partition("orders", 0)
				require.NoError(t, err)
				r := route{T: t, log: log, path: t.TempDir(), source: func() Source { return oneLog{log: Local{Log: log, Sync: true}} }}
				if source == "cluster" {
					r.source = func() Source { return clusterOf(t, from).Source(nil) }
				}
				if target == "cluster" {
					r.broker = servertest.New(t, idle)
				}
				test(r)
			})
		}
	}
}

func (r route) open() (*seglog.Dir, error) {
	return seglog.OpenDir(r.path, seglog.DirOptions{ManualMaintenance: true})
}

func (r route) copier(opts Options) *Copier {
	target := ToDir(r.open)
	if r.broker != nil {
		target = ToCluster(clusterOf(r.T, r.broker), "", false)
	}
	opts.NoGroups, opts.Interval = true, 2*time.Millisecond
	return New(r.source(), target, opts)
}

func (r route) copy(opts Options) error { return r.copier(opts).Run(r.Context()) }

// inTarget calls a function with the target's directory.
func (r route) inTarget(use func(*seglog.Dir)) {
	if r.broker != nil {
		use(r.broker.Dir())
		return
	}
	dir, err := r.open()
	require.NoError(r, err)
	defer dir.Close()
	use(dir)
}

// copies copies, and compares the keys of the committed records in the target.
func (r route) copies(opts Options, want string) {
	r.Helper()
	require.NoError(r, r.copy(opts))
	require.Equal(r, want, r.keys())
}

func (r route) keys() string {
	var keys []string
	r.inTarget(func(dir *seglog.Dir) {
		log, err := dir.Partition("orders", 0)
		require.NoError(r, err)
		for rec, err := range log.Records(r.Context(), seglog.FromStart, nil) {
			require.NoError(r, err)
			keys = append(keys, string(rec.Key))
		}
	})
	return strings.Join(keys, " ")
}

func hour(h int) time.Time { return time.Date(2026, 3, 1, h, 0, 0, 0, time.UTC) }

func hours(since, until int) Options { return Options{Since: hour(since), Until: hour(until)} }

// at returns records at these hours, with keys such as 2@5 for the hour 2 at offset 5.
func (r route) at(hours ...int) (all []seglog.Record) {
	for i, h := range hours {
		all = append(all, seglog.Record{Timestamp: hour(h).UnixMilli(), Key: fmt.Appendf(nil, "%d@%d", h, r.log.Offsets().End+int64(i)), Value: []byte("v")})
	}
	return all
}

func (r route) add(opts *seglog.AppendOptions, records ...seglog.Record) {
	_, err := r.log.Append(records, opts)
	require.NoError(r, err)
}

func (r route) singles(hours ...int) {
	for _, h := range hours {
		r.add(nil, r.at(h)...)
	}
}

// untimed appends a batch whose largest timestamp is -1.
func (r route) untimed(hours ...int) {
	builder := record.NewBuilder(record.BuilderOptions{BaseOffset: r.log.Offsets().End, LeaderEpoch: r.log.LeaderEpochAt(r.log.Offsets().End - 1), Codec: record.Gzip})
	for _, rec := range r.at(hours...) {
		require.NoError(r, builder.Append(rec))
	}
	encoded, err := builder.Build()
	require.NoError(r, err)
	b, err := record.Parse(encoded)
	require.NoError(r, err)
	require.NoError(r, b.SetMaxTimestamp(record.CreateTime, -1))
	_, err = r.log.AppendReplicated(b.Bytes(), nil)
	require.NoError(r, err)
}

func TestACopyHasExactlyTheRecordsOfItsRange(t *testing.T) {
	onRoutes(t, "local cluster", "delete", func(r route) {
		r.singles(1, 5, 2, 9, 3, 0, 4, 8, 2)
		want := "2@2 3@4 4@6 2@8"
		r.copies(hours(2, 5), want)

		r.add(nil, r.at(9, 3, 0, 4, 7, 7, 7)...)
		r.untimed(1, 2, 5)
		r.untimed(3)
		r.singles(0, 6)
		want += " 3@10 4@12 2@17 3@19"
		r.copies(hours(2, 5), want)

		require.NoError(r, r.log.DeleteBefore(22)) // only records outside the range
		r.singles(4)
		r.copies(hours(2, 5), want+" 4@22")
	})
}

func TestARangeBeginsInABatchWithoutALargestTimestamp(t *testing.T) {
	onRoutes(t, "local cluster", "delete", func(r route) {
		r.singles(0)
		r.untimed(1, 3, 0)
		r.copies(hours(2, 5), "3@2")
	})
}

func TestARangeKeepsTheOutcomeOfItsTransactions(t *testing.T) {
	onRoutes(t, "local cluster", "delete", func(r route) {
		for id, result := range []seglog.TransactionResult{seglog.Commit, seglog.Abort, seglog.Commit} {
			p := seglog.Producer{ID: int64(id), Transactional: true}
			r.add(&seglog.AppendOptions{Producer: &p}, r.at(3, 9)...)
			_, err := r.log.Roll() // the marker's segment has no time of the range
			require.NoError(r, err)
			r.add(nil, r.at(make([]int, 97)...)...)
			_, err = r.log.EndTransaction(p, result, nil)
			require.NoError(r, err)
			_, err = r.log.Roll()
			require.NoError(r, err)
		}
		r.copies(hours(2, 5), "3@0 3@200")
	})
}

func TestAFollowingCopyLeavesOutLateRecords(t *testing.T) {
	onRoutes(t, "local cluster", "delete", func(r route) {
		r.singles(1, 3, 0)
		ctx, stop := context.WithCancel(r.Context())
		defer stop()
		err := r.copier(Options{Since: hour(2), Follow: true, Advanced: func(_ Log, next, _ int64) {
			switch next {
			case 3:
				r.singles(1)
			case 4:
				r.add(nil, r.at(0, 2, 1)...)
			case 7:
				stop()
			}
		}}).Run(ctx)
		require.ErrorIs(r, err, context.Canceled)
		require.Equal(r, "3@1 2@5", r.keys())
	})
}

func TestALaterStartLeavesNoHole(t *testing.T) {
	onRoutes(t, "local cluster", "delete", func(r route) {
		r.singles(1, 2)
		r.copies(Options{Since: hour(2)}, "2@1")
		r.singles(3, 1, 6)
		var warnings string
		r.copies(Options{Since: hour(5), Warn: func(text string) { warnings += text }}, "2@1 3@2 6@4")
		require.Contains(r, warnings, "--from has no effect")
	})
}

func TestALaterEndCopiesTheRestOrStops(t *testing.T) {
	onRoutes(t, "local cluster", "delete", func(r route) {
		r.add(nil, r.at(1, 2, 3, 4)...)
		r.copies(hours(0, 2), "1@0")
		r.copies(hours(0, 4), "1@0 2@1 3@2")
		r.singles(3, 5)
		r.copies(hours(0, 4), "1@0 2@1 3@2 3@4")
		require.ErrorIs(r, r.copy(Options{}), ErrLeftOut)
		r.copies(Options{Force: Patterns{"orders"}}, "1@0 2@1 3@2 3@4 5@5")
		r.copies(Options{}, "1@0 2@1 3@2 3@4 5@5")
	})
}

func TestRecordsThatReplaceThoseOutsideTheRangeAreCopied(t *testing.T) {
	onRoutes(t, "local", "delete", func(r route) {
		r.singles(3, 9, 9)
		r.copies(hours(2, 5), "3@0")
		require.NoError(r, r.log.ForceTruncateTo(1))
		r.singles(4, 9)
		r.copies(hours(2, 5), "3@0 4@1")
	})
}

// put appends a record for each key. A key that begins with - gets a tombstone.
func (r route) put(keys ...string) {
	for _, key := range keys {
		rec := seglog.Record{Key: []byte(strings.TrimPrefix(key, "-"))}
		if key[0] != '-' {
			rec.Value = []byte("v")
		}
		r.add(nil, rec)
	}
}

// expire compacts the source, and removes its tombstones.
func (r route) expire() {
	_, err := r.log.Roll()
	require.NoError(r, err)
	result, err := r.log.Compact(r.Context(), &seglog.CompactOptions{DeleteRetention: -1})
	require.NoError(r, err)
	require.Positive(r, result.Expired)
}

func TestACopyStopsAtATombstoneThatItHasMissed(t *testing.T) {
	onRoutes(t, "local", "compact", func(r route) {
		r.put("ann", "bob")
		r.copies(Options{}, "ann bob")
		r.put("-bob", "cy")
		r.expire()
		for range 2 {
			err := r.copy(Options{})
			require.ErrorIs(r, err, ErrOvertaken)
			require.ErrorIs(r, err, seglog.ErrTombstoneExpired)
			require.ErrorContains(r, err, "delete the topic in the target")
			require.Equal(r, "ann bob", r.keys())
		}
		r.copies(Options{Force: Patterns{"orders"}}, "ann bob cy")
		r.copies(Options{}, "ann bob cy")
	})
}

func TestACopyThatHasMissedNoTombstoneGoesOn(t *testing.T) {
	onRoutes(t, "local", "compact", func(r route) {
		r.put("ann", "bob", "cy", "-bob", "dan")
		r.expire()
		r.copies(Options{To: func(seglog.Offsets) int64 { return 1 }}, "ann") // as if it had been interrupted
		r.put("-cy", "eve")
		r.copies(Options{}, "ann cy dan cy eve")
		r.expire()
		r.put("fay")
		r.copies(Options{}, "ann cy dan cy eve fay")
	})
}

func TestAnErasureDoesNotStopACopy(t *testing.T) {
	onRoutes(t, "local", "compact", func(r route) {
		r.put("ann", "bob")
		r.copies(Options{}, "ann bob")
		r.put("cy")
		_, err := r.log.Erase(r.Context(), &seglog.EraseOptions{Offsets: []seglog.OffsetRange{{First: 1, Next: 2}}})
		require.NoError(r, err)
		r.copies(Options{}, "ann bob cy")
		r.put("-cy", "dan")
		r.expire()
		require.ErrorIs(r, r.copy(Options{}), seglog.ErrTombstoneExpired)
	})
}

func TestOnlyATruncationOfCopiedRecordsStopsACopy(t *testing.T) {
	onRoutes(t, "local", "delete", func(r route) {
		r.put("a", "b")
		r.copies(Options{}, "a b")
		r.put("lost")
		require.NoError(r, r.log.ForceTruncateTo(2))
		r.put("c", "d")
		r.copies(Options{}, "a b c d")
		require.NoError(r, r.log.ForceTruncateTo(2))
		r.put("x", "d", "e")
		require.ErrorIs(r, r.copy(Options{}), ErrDiverged)
	})
}

// A cluster as the source leaves a position without a revision, as release 0.9.0 does.
func TestAPositionWithoutARevisionIsCheckedAndGetsOne(t *testing.T) {
	for name, change := range map[string]func(route){
		"tombstone": func(r route) {
			r.copies(Options{}, "ann bob")
			r.put("-bob", "cy")
			r.expire()
			require.ErrorIs(r, r.copy(Options{}), seglog.ErrTombstoneExpired)
		},
		"truncation": func(r route) {
			require.NoError(r, r.log.ForceTruncateTo(1))
			r.put("x", "y")
			require.ErrorIs(r, r.copy(Options{}), ErrDiverged)
		},
	} {
		t.Run(name, func(t *testing.T) {
			onRoutes(t, "cluster", "compact", func(r route) {
				r.put("ann", "bob")
				r.copies(Options{}, "ann bob")
				r.source = func() Source { return oneLog{log: Local{Log: r.log, Sync: true}} }
				change(r)
			})
		})
	}
}

func TestTheStateTopicOfADirectoryIsCompacted(t *testing.T) {
	dir, err := route{path: t.TempDir()}.open()
	require.NoError(t, err)
	defer dir.Close()
	log, err := dir.EnsurePartition("orders", 0)
	require.NoError(t, err)
	positions, err := readDirPositions(t.Context(), dir)
	require.NoError(t, err)
	for n := range compactAfter + 3 {
		positions.note(offsetslog.TopicPartition{Topic: "orders"}, &replica{log, cursor{Revision: fmt.Sprint(n)}})
	}
	require.NoError(t, positions.save(t.Context()))
	positions, err = readDirPositions(t.Context(), dir)
	require.NoError(t, err)
	require.Equal(t, 1, positions.records)
	require.Equal(t, fmt.Sprint(compactAfter+2), positions.stored[":directory/orders/0"].Revision)
}

// singlesTo returns a copier of 1,000 batches of one record, which are `step` apart. The batch at offset 700 has `odd` as
// its value, compressed.
func singlesTo(t *testing.T, target seglog.DirOptions, step time.Duration, odd []byte) (_ *Copier, copied func() *seglog.Log) {
	log, err := seglog.Open(t.TempDir(), seglog.Options{Sync: seglog.SyncNever})
	require.NoError(t, err)
	t.Cleanup(func() { log.Close() })
	for i := range int64(1000) {
		opts, r := record.BuilderOptions{}, seglog.Record{Timestamp: hour(0).UnixMilli() + i*step.Milliseconds(), Value: []byte("v")}
		if i == 700 {
			opts.Codec, r.Value = record.Zstd, odd
		}
		b := record.NewBuilder(opts)
		require.NoError(t, b.Append(r))
		encoded, err := b.Build()
		require.NoError(t, err)
		_, err = log.AppendBatch(encoded, nil)
		require.NoError(t, err)
	}
	target.ManualMaintenance, target.Log.AheadBytes, target.Log.SegmentIndexBytes = true, -1, 4096
	open := func() (*seglog.Dir, error) { return seglog.OpenDir("data", target) }
	return New(oneLog{log: Local{Log: log, Sync: true}}, ToDir(open), Options{NoGroups: true}), func() *seglog.Log {
		dir, err := open()
		require.NoError(t, err)
		t.Cleanup(func() { dir.Close() })
		copied, err := dir.Partition("orders", 0)
		require.NoError(t, err)
		return copied
	}
}

func TestSmallBatchesShareAWrite(t *testing.T) {
	disk, writes := logtest.NewDisk(logtest.DiskOptions{}), 0
	disk.OnOp(func(op logtest.Op) {
		if op.Kind == logtest.Write && strings.HasSuffix(op.Name, ".log") {
			writes++
		}
	})
	c, copied := singlesTo(t, seglog.DirOptions{FS: disk.FS()}, time.Millisecond, nil)
	require.NoError(t, c.Run(t.Context()))
	disk.OnOp(nil)
	require.Less(t, writes, 10)
	n, err := copied().Count(t.Context(), 0, nil)
	require.NoError(t, err)
	require.EqualValues(t, 1000, n)
}

func TestACopyOfSmallBatchesReachesTheOneThatIsRefused(t *testing.T) {
	target := seglog.DirOptions{FS: logtest.NewDisk(logtest.DiskOptions{}).FS(), Log: seglog.Options{MaxDecompressedBytes: 2 << 20}}
	c, copied := singlesTo(t, target, time.Millisecond, make([]byte, 3<<20))
	err := c.Run(t.Context())
	require.ErrorIs(t, err, record.ErrTooLarge)
	require.ErrorContains(t, err, "batch at byte 0")
	require.EqualValues(t, 700, copied().Offsets().End)
}

func TestACopyOfSmallBatchesRollsByTheirAge(t *testing.T) {
	disk := logtest.NewDisk(logtest.DiskOptions{})
	c, _ := singlesTo(t, seglog.DirOptions{FS: disk.FS()}, time.Hour, nil)
	require.NoError(t, c.Run(t.Context()))
	names, err := disk.ReadDir("data/orders-0")
	require.NoError(t, err)
	require.Equal(t, 6, strings.Count(strings.Join(names, " "), ".log"), "one for each week: %v", names)
}
