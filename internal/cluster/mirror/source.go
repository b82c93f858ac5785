package mirror

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/cluster/kafka"
	"github.com/seglog/seglog/internal/files/brokermeta"
	"github.com/seglog/seglog/internal/files/dynamic"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/offsetslog"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/share"
)

// Source is what a copy reads.
type Source interface {
	// Topics lists the topics to copy. As long as a partition exists, every call returns the same Log for it.
	Topics(context.Context) ([]Topic, error)
	// Refresh updates the Bounds of logs.
	Refresh(context.Context, []Log) error
	// Settings returns the settings that a new topic needs in order to behave like the given topic. The keys
	// are Kafka's topic config names.
	Settings(ctx context.Context, topic string) (map[string]string, error)
	// Groups returns the offsets of all groups.
	Groups(context.Context) (Groups, error)
	// GroupSettings returns the settings that are set on the group itself.
	GroupSettings(ctx context.Context, group string) (map[string]string, error)
	// Positions returns the source's own StateTopic with its current Bounds, or nil if no copy has written to
	// the source.
	Positions(context.Context) (Log, error)
	// Close releases the logs and connections. The next call of Topics opens them again.
	Close() error
}

// Topic is a topic of a source.
type Topic struct {
	Name string
	ID   [16]byte // zero if it has none
	// Logs holds the partitions to copy, by partition number. The field Partitions is the topic's partition
	// count, including any partitions that are not copied.
	Logs       map[int32]Log
	Partitions int32
}

func namesOf(topics []Topic) (names []string) {
	for _, t := range topics {
		names = append(names, t.Name)
	}
	return names
}

// Listing collects the partitions of a directory by topic.
type Listing struct{ topics map[string]Topic }

// Add adds a partition. The topic id may be zero.
func (l *Listing) Add(tp offsetslog.TopicPartition, id [16]byte, log Log) {
	if l.topics == nil {
		l.topics = map[string]Topic{}
	}
	t := l.topics[tp.Topic]
	if t.Logs == nil {
		t.Name, t.Logs = tp.Topic, map[int32]Log{}
	}
	t.ID, t.Partitions, t.Logs[tp.Partition] = cmp.Or(t.ID, id), max(t.Partitions, tp.Partition+1), log
	l.topics[t.Name] = t
}

// CountLost counts a lost partition of a topic that has been added, so that no key moves in the target.
func (l *Listing) CountLost(topic string, partition int32) {
	if t, added := l.topics[topic]; added {
		t.Partitions = max(t.Partitions, partition+1)
		l.topics[topic] = t
	}
}

// Topics returns the topics, sorted by name.
func (l *Listing) Topics() []Topic {
	return slices.SortedFunc(maps.Values(l.topics), func(a, b Topic) int { return cmp.Compare(a.Name, b.Name) })
}

// Log is a partition of a source.
type Log interface {
	// Bounds returns an error that matches seglog.ErrClosed or seglog.ErrNoPartition if the partition is gone.
	Bounds() (Bounds, error)
	// Batches yields the batches that overlap [from, to), including control batches. If `committed` is true,
	// it leaves out the batches of aborted transactions.
	Batches(ctx context.Context, from, to int64, committed bool) iter.Seq2[record.Batch, error]
	// within returns the log for reading a range. Its method Batches may leave out batches that have no record of the
	// range, including markers.
	within(*timeRange) Log
	// local returns nil for a partition of a cluster.
	local() *seglog.Log
	EndOffsetForEpoch(ctx context.Context, epoch int32) (seglog.EpochEnd, error)
}

// Bounds are the log start, the last stable offset and the log end. All transactions below the offset
// Bounds.Stable have ended.
type Bounds struct {
	Start, Stable, End int64
	// Missed is the number of offsets by which the log start has advanced since the copy began. It is 0 if the
	// source does not track that number. The field lets the copy detect records that the source deleted before
	// the target had a position for the partition.
	Missed int64

	lowerings int64 // of a local log, counted before Stable was read
}

// stillReaches reports whether an iteration that began after p.bounds was read cannot have ended before p.stop.
func (p *partition) stillReaches() (bool, error) {
	now, err := p.log.Bounds()
	if err != nil || now.Stable < p.stop {
		return false, err
	}
	now, err = p.log.Bounds() // the count must be taken after that check
	return now.lowerings == p.bounds.lowerings, err
}

func isGone(err error) bool {
	return errors.Is(err, seglog.ErrClosed) || errors.Is(err, seglog.ErrNoPartition)
}

// Local is a source log in a directory or a remote store.
type Local struct {
	Log *seglog.Log
	// Sync must be set for a log that this process writes. The method Bounds then syncs the log. Without that
	// sync, the copy could get records that the source would lose in a power failure.
	Sync bool

	times *timeRange
}

func (l Local) Bounds() (Bounds, error) {
	lowered := l.Log.Hooks().Invalidations().Lowerings()
	stable, err := l.Log.LastStableOffset()
	if end := l.Log.Offsets().End; err == nil && l.Sync {
		// Sync up to the log end, because the commit markers of stable records can lie above the last stable
		// offset.
		err = l.Log.SyncLocal(end)
	}
	o := l.Log.Offsets()
	return Bounds{Start: o.Start, Stable: max(o.Start, min(stable, o.Durable)), End: o.End, lowerings: lowered}, err
}

// Batches leaves expired tombstones to cursor.checkRevision.
func (l Local) Batches(ctx context.Context, from, to int64, committed bool) iter.Seq2[record.Batch, error] {
	if from >= to {
		return func(func(record.Batch, error) bool) {}
	}
	opts := l.times.iterOptions(to)
	if committed {
		opts.Isolation = seglog.ReadCommitted
	}
	if committed || l.times != nil {
		return l.Log.Hooks().UncheckedBatches(ctx, from, opts)
	}
	return func(yield func(record.Batch, error) bool) {
		next := from
		for b, err := range l.Log.Hooks().UncheckedBatches(ctx, from, opts) {
			if !yield(b, err) || err != nil {
				return
			}
			next = b.NextOffset()
		}
		if next >= to {
			return
		}
		// If the log ends in a gap, Read returns an empty batch, as the server does. A replica needs it to reach the
		// log end. After an error the replica stays before the gap.
		res, _ := l.Log.Read(next, record.HeaderSize, &seglog.ReadOptions{Isolation: seglog.ReadUncommitted, HardLimit: true, NoWait: true})
		if b, err := record.Parse(res.Batches); err == nil && b.Count() == 0 && b.NextOffset() <= to {
			yield(b, nil)
		}
	}
}

func (l Local) within(t *timeRange) Log { return Local{l.Log, l.Sync, t} }

func (l Local) local() *seglog.Log { return l.Log }

func (l Local) EndOffsetForEpoch(_ context.Context, epoch int32) (seglog.EpochEnd, error) {
	return l.Log.EndOffsetForEpoch(epoch), nil
}

// Unreadable is a log that could not be opened.
type Unreadable struct {
	Log
	Err error
}

func (u *Unreadable) Bounds() (Bounds, error) { return Bounds{}, u.Err }

// Patterns are names of topics, or globs.
type Patterns []string

// Check returns an error for a malformed glob.
func (p Patterns) Check() error {
	for _, pattern := range p {
		if _, err := path.Match(pattern, ""); err != nil || pattern == "" {
			return errors.New("\"" + pattern + "\" is neither a topic nor a glob")
		}
	}
	return nil
}

// Match reports whether one of the patterns matches.
func (p Patterns) Match(topic string) bool {
	return slices.ContainsFunc(p, func(pattern string) bool {
		ok, _ := path.Match(pattern, topic)
		return ok
	})
}

// Select reports whether a topic should be copied. An empty list of patterns selects every topic. Internal
// topics and StateTopic are never selected, because their records mean nothing in another cluster.
func (p Patterns) Select(topic string) bool {
	return !brokermeta.IsInternal(topic) && topic != StateTopic && (len(p) == 0 || p.Match(topic))
}

// Groups are the groups of a source.
type Groups struct {
	// Offsets lists the committed offsets of ordinary groups and the start offsets of share groups. A start
	// offset is -1 until the group has read the partition.
	Offsets []offsetslog.GroupOffset
	// Shares maps each share group to the error that explains why some of its start offsets are missing. The
	// value is nil if all start offsets of the group were read.
	Shares map[string]error
}

// Coordinator is the part of offsetslog.Store that GroupsIn needs.
type Coordinator interface {
	Groups(context.Context) ([]offsetslog.GroupListing, error)
	fetcher
}

type fetcher interface {
	Fetch(context.Context, offsetslog.FetchRequest) ([]offsetslog.Fetched, error)
}

// ProgressFunc has the signature of share.Coordinator.Progress.
type ProgressFunc func(ctx context.Context, group string) ([]share.Progress, error)

// GroupsIn returns the offsets of all groups.
func GroupsIn(ctx context.Context, c Coordinator, progress ProgressFunc) (all Groups, err error) {
	groups, err := c.Groups(ctx)
	for _, g := range groups {
		if err == nil && g.Type == offsetslog.ShareGroup {
			err = all.addShare(ctx, progress, g.Group)
		} else if err == nil && g.Offsets > 0 {
			all.Offsets, err = appendOffsets(ctx, all.Offsets, c, g.Group)
		}
	}
	return all, err
}

// addShare adds a share group and its start offsets. It returns an error only if the session must end, and
// stores other errors in g.Shares.
func (g *Groups) addShare(ctx context.Context, progress ProgressFunc, group string) error {
	all, err := progress(ctx, group)
	if ctx.Err() != nil || errors.Is(err, kafka.ErrUnreachable) {
		return err
	}
	for _, p := range all {
		if p.Err != nil && p.Start < 0 {
			err = cmp.Or(err, fmt.Errorf("%s: %w", p.TopicPartition, p.Err))
		} else {
			g.Offsets = append(g.Offsets, offsetslog.GroupOffset{Group: group, TopicPartition: p.TopicPartition, Offset: p.Start})
		}
	}
	if g.Shares == nil {
		g.Shares = map[string]error{}
	}
	g.Shares[group] = err
	return nil
}

// GroupSettingsIn returns the settings that a group would have if a seglog server ran on the directory. If a
// Kafka broker has used the directory, `metadata` is that broker's metadata. If no broker has used it,
// `metadata` is nil.
func GroupSettingsIn(fsys vfs.FS, dir string, metadata *brokermeta.Metadata, group string) (map[string]string, error) {
	stored, err := dynamic.Open(fsys, dir)
	if err != nil {
		return nil, err
	}
	if settings, changed := stored.State().Groups[group]; changed || metadata == nil {
		return settings, nil
	}
	return metadata.Groups[group], nil
}

func appendOffsets(ctx context.Context, all []offsetslog.GroupOffset, c fetcher, group string) ([]offsetslog.GroupOffset, error) {
	fetched, err := c.Fetch(ctx, offsetslog.FetchRequest{Group: group})
	for _, f := range fetched {
		if f.Offset >= 0 {
			all = append(all, offsetslog.GroupOffset{Group: group, TopicPartition: f.TopicPartition, Offset: f.Offset})
		}
	}
	return all, err
}

// Inherited lists the settings that are copied even if the topic only inherits them from its broker. They
// decide which records the topic accepts and keeps.
var Inherited = []string{"cleanup.policy", "retention.ms", "retention.bytes", "max.message.bytes"}

// portable returns the settings that can be applied to the target. It leaves out settings that concern only
// the source's cluster. It also leaves out settings that would make the target change the timestamps of
// copied records, or refuse records because of their timestamps.
func portable(settings map[string]string) map[string]string {
	kept := map[string]string{}
	maps.Copy(kept, settings)
	maps.DeleteFunc(kept, func(key, _ string) bool {
		return slices.ContainsFunc([]string{
			"seglog.", "internal.", "confluent.", "remote.", "local.retention.", "leader.replication.", "follower.replication.", "min.insync.replicas", "unclean.leader.",
			"message.timestamp.type", "message.timestamp.before.", "message.timestamp.difference.",
		}, func(prefix string) bool { return strings.HasPrefix(key, prefix) })
	})
	return kept
}
