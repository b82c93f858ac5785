// Package forward copies the topics of a seglog.Dir to a Kafka cluster while your program writes them.
//
//	dir, err := seglog.OpenDir(path, seglog.AppDirOptions())
//	f, err := forward.Start(dir, "kafka://central:9092", forward.Options{Name: "shop-17"})
//	defer f.Stop()
//
// Appends never wait for the cluster. The forwarder waits out outages, and retention keeps what it has
// not forwarded, up to Options.HoldBytes. A read_committed consumer of the cluster gets each committed
// record once, with its key, headers, timestamp and partition, also after a crash of either side: the
// records and the forwarder's position are written in one transaction. docs/server/copy.md has the rules.
package forward

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/base/waiting"
	"github.com/seglog/seglog/internal/cluster/kafka"
	"github.com/seglog/seglog/internal/cluster/mirror"
	"github.com/seglog/seglog/internal/engine/condition"
	"github.com/seglog/seglog/offsetslog"
	"github.com/seglog/seglog/share"
)

// The causes in Stats.Stopped, besides a *seglog.HangingTransactionError. Match them with errors.Is.
var (
	// ErrOvertaken means that records were deleted before they were forwarded. If compaction has removed a
	// tombstone, the error also matches seglog.ErrTombstoneExpired.
	ErrOvertaken = mirror.ErrOvertaken
	// ErrRecreated means that a topic was created again in the Dir, or deleted in the cluster.
	ErrRecreated = mirror.ErrRecreated
	// ErrDiverged means that one side has lost forwarded records or their commit, as after a truncation or a restore.
	ErrDiverged = mirror.ErrDiverged
	// ErrOccupied means that a partition of the cluster has records of others. See Options.Merge.
	ErrOccupied = mirror.ErrOccupied
	// ErrLoop means that a partition has records that other copies have brought from the cluster, to which they
	// would now return.
	ErrLoop = mirror.ErrLoop
	// ErrTooLarge means that a record exceeds max.message.bytes of the cluster's topic.
	ErrTooLarge = mirror.ErrTooLarge
	// ErrFenced means that a later forwarder or copy has the same Options.Name. It stops all partitions for good.
	ErrFenced = mirror.ErrFenced
)

// Security says how connections are encrypted, and who logs in. The zero value is PLAINTEXT.
type Security = kafka.Security

// PEM is the path of a PEM file, or the text of one.
type PEM = kafka.PEM

// OAuth says where the tokens of the mechanism OAUTHBEARER come from.
type OAuth = kafka.OAuth

// AWSCredentials gives the keys for the mechanism AWS_MSK_IAM. Your program implements it, so that this
// package does not link the AWS SDK.
type AWSCredentials = kafka.AWSCredentials

// DefaultHoldBytes is the default of Options.HoldBytes.
const DefaultHoldBytes = 1 << 30

// Options are the settings of a Forwarder. The zero value forwards all topics, without groups.
type Options struct {
	// Name distinguishes the sources that write to one cluster. Keep it for the life of the Dir: the cluster
	// stores the position under it. Default: "default".
	Name string
	// Topics are the names or globs of the topics to forward. Default: all but the internal ones.
	Topics []string
	// Groups, if not nil, has consumer groups whose offsets are translated and forwarded too.
	Groups *offsetslog.Store
	// Shares has the share groups among Groups, whose start offsets and settings are forwarded. If it is nil,
	// Logger gets a warning for each share group.
	Shares *share.Coordinator
	// Merge allows partitions in which the cluster already has records, such as those of other sources.
	Merge bool
	// Force has the names or globs of topics that continue after ErrOvertaken, with a hole, and that begin
	// again after ErrRecreated and ErrDiverged, which may repeat records.
	Force []string
	// HoldBytes is how much of each partition retention keeps for the forwarder. A negative value
	// means no limit. Default: 1 GiB.
	HoldBytes int64
	// BytesPerSecond limits the bytes of the batches that are sent. 0 means no limit.
	BytesPerSecond int64
	// Interval is the pause when all is forwarded. Each round syncs the logs that have new records.
	// Default: 200 ms.
	Interval time.Duration

	Security Security
	// Timeout is how long a request may take before the forwarder connects again. Default: 30 seconds.
	Timeout time.Duration
	// Logger gets outages and the errors of partitions. nil means that nothing is logged.
	Logger *slog.Logger
}

// Check returns the error that Start would return for a URL and these options. It reads certificates, and
// makes no connection.
func (o Options) Check(url string) error {
	_, err := o.cluster(url)
	return err
}

func (o Options) cluster(url string) (c mirror.Cluster, err error) {
	c.Options = kafka.Options{Security: o.Security, Timeout: o.Timeout}
	c.URL, err = kafka.ParseURL(url)
	switch {
	case err != nil:
	case c.URL.Topic != "":
		err = fmt.Errorf("the URL names a topic, want %s: topics keep their names", c.URL.Cluster())
	case o.BytesPerSecond < 0 || o.Interval < 0 || o.Timeout < 0:
		err = errors.New("BytesPerSecond, Interval and Timeout must not be negative")
	case o.Timeout > kafka.MaxTimeout || o.Interval > time.Hour:
		err = fmt.Errorf("want a Timeout of at most %v, and an Interval of at most 1h", kafka.MaxTimeout)
	default:
		err = cmp.Or(mirror.CheckName(cmp.Or(o.Name, mirror.DefaultName)), mirror.Patterns(slices.Concat(o.Topics, o.Force)).Check(), c.Check())
	}
	if err != nil {
		return c, fmt.Errorf("%w: %w", seglog.ErrOption, err)
	}
	return c, nil
}

// Forwarder forwards one Dir. Its methods may be called from any goroutine.
type Forwarder struct {
	source   *source
	copier   *mirror.Copier
	interval time.Duration
	stop     context.CancelFunc
	running  sync.WaitGroup

	mu    sync.Mutex
	ended error
}

// Start begins to forward a writable Dir to the cluster at a URL, kafka://HOST:PORT[,HOST:PORT...]. It
// opens the Dir's logs and holds them against retention, but does not wait for the cluster. Call it right
// after OpenDir, before DirOptions.InitialTaskDelay lets retention begin. An error matches seglog.ErrOption.
func Start(dir *seglog.Dir, url string, opts Options) (*Forwarder, error) {
	if dir == nil {
		return nil, &seglog.OptionError{Field: "dir", Value: "nil", Want: "the result of seglog.OpenDir"}
	}
	cluster, err := opts.cluster(url)
	if err == nil && dir.Options().ReadOnly {
		err = fmt.Errorf("%w: the Dir is read-only; logtool copy --follow forwards the directory of another process", seglog.ErrOption)
	}
	if err != nil {
		return nil, fmt.Errorf("forward: %w", err)
	}
	log := dir.Hooks().ReportingLogger(opts.Logger).With("cluster", cluster.URL.Cluster())
	var throttled sync.Once
	cluster.Throttled = func(time.Duration) {
		throttled.Do(func() { log.Info("forwarding is throttled by a quota of the cluster") })
	}
	f := &Forwarder{source: newSource(dir, opts), interval: cmp.Or(opts.Interval, mirror.DefaultInterval)}
	f.copier = mirror.New(f.source, mirror.ToCluster(cluster, opts.Name, opts.Merge), mirror.Options{
		Follow: true, Persist: true, Interval: f.interval, BytesPerSecond: opts.BytesPerSecond, Force: slices.Clone(opts.Force), NoGroups: opts.Groups == nil,
		Advanced: f.source.advance,
		Warn:     func(text string) { condition.Covered.Warn(log, "forwarding", "cause", text) },
		Trouble: func(err error) {
			if err != nil {
				condition.Notice.Warn(log, "forwarding waits", "cause", err)
			} else {
				log.Info("forwarding continues")
			}
		},
	})
	resume := dir.PauseRetention() // the scan may have to recover logs
	f.source.scan()
	resume()
	for _, pattern := range opts.Topics {
		if !slices.ContainsFunc(dir.Partitions(), func(p seglog.PartitionInfo) bool { return mirror.Patterns{pattern}.Match(p.Topic) }) {
			condition.Notice.Warn(log, "no topic to forward matches yet", "pattern", pattern)
		}
	}
	ctx, stop := context.WithCancel(context.Background())
	f.stop = stop
	f.running.Go(func() {
		if err := f.copier.Run(ctx); ctx.Err() == nil {
			condition.Covered.Error(log, "forwarding has stopped", "cause", err)
			f.end(err)
		}
	})
	f.running.Go(func() { // a new partition needs its hold during an outage too
		for waiting.Sleep(ctx, f.interval) == nil {
			f.source.scan()
		}
	})
	return f, nil
}

func (f *Forwarder) end(err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.ended = cmp.Or(f.ended, err)
}

// Stats describes a Forwarder at one moment.
type Stats struct {
	// Records and Bytes count what the cluster has committed since Start.
	Records, Bytes int64
	// Partitions are sorted by topic and number.
	Partitions []PartitionStats
	// Waiting is why the cluster cannot be written now, or nil. The forwarder keeps trying.
	Waiting error
	// Stopped has the errors that need you: one for each partition that is not forwarded, and one for the
	// groups. The other partitions continue. Those that have stopped are tried again, after pauses that grow to 150 intervals.
	Stopped []error
}

// PartitionStats says how far a partition is forwarded.
type PartitionStats struct {
	Topic     string
	Partition int32
	// Next is the offset below which everything is forwarded. Until the cluster has answered after Start,
	// it is the log's start at that time. End is the log end, so End - Next is the lag.
	Next, End int64
}

// Stats returns the state of the forwarder. It makes no request.
func (f *Forwarder) Stats() Stats {
	totals := f.copier.Totals()
	s := Stats{Records: totals.Records, Bytes: totals.Bytes, Partitions: f.source.stats()}
	s.Stopped, s.Waiting = f.copier.Err()
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.ended != nil {
		s.Waiting, s.Stopped = nil, append(s.Stopped, f.ended)
	}
	return s
}

// Flush waits until the cluster has all that was appended before the call. So it waits for open
// transactions too, and through an outage until ctx ends. It fails if anything is in Stats.Stopped,
// or a partition cannot be opened. It does not wait for the records of a deleted partition, so call it
// before you delete one.
func (f *Forwarder) Flush(ctx context.Context) error {
	f.source.scan()
	ends := map[offsetslog.TopicPartition]int64{}
	for _, p := range f.source.stats() {
		ends[offsetslog.TopicPartition{Topic: p.Topic, Partition: p.Partition}] = p.End
	}
	for {
		s := f.Stats()
		if len(s.Stopped) > 0 {
			return fmt.Errorf("forward: %w", errors.Join(s.Stopped...))
		}
		if some, err := f.source.lacks(ends); err != nil {
			return fmt.Errorf("forward: %w", err)
		} else if !some {
			return nil
		}
		if err := waiting.Sleep(ctx, min(f.interval, 20*time.Millisecond)); err != nil {
			return fmt.Errorf("forward: %w", errors.Join(err, s.Waiting))
		}
	}
}

// Stop stops the forwarder within a few seconds. Call it before you close the Dir or Options.Groups. The
// holds stay, so that retention deletes nothing before the Dir is closed. The next Start continues where
// this one stopped.
func (f *Forwarder) Stop() {
	f.stop()
	f.running.Wait()
	f.source.scan() // Close applies retention to the newest partitions too
	f.end(seglog.ErrClosed)
}

// Release stops the forwarder, and releases its holds. Use it if the Dir stays open.
func (f *Forwarder) Release() {
	f.Stop()
	f.source.release()
}
