package forward

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"sync"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/cluster/mirror"
	"github.com/seglog/seglog/internal/engine/logfiles"
	"github.com/seglog/seglog/internal/files/brokermeta"
	"github.com/seglog/seglog/offsetslog"
	"github.com/seglog/seglog/share"
)

// source shows a Dir to the copier, and holds its logs.
type source struct {
	dir       *seglog.Dir
	topics    mirror.Patterns
	groups    *offsetslog.Store
	shares    *share.Coordinator
	metadata  func() *brokermeta.Metadata // nil unless the Dir is a Kafka broker's
	holdBytes int64

	mu       sync.Mutex
	parts    map[offsetslog.TopicPartition]*held
	revision int64 // of the Dir when parts was complete, or -1
	released bool
}

// held is the log of a partition. If that cannot be opened, Log is a *mirror.Unreadable and log is nil.
type held struct {
	mirror.Log
	id  [16]byte
	log *seglog.Log
	*progress
	// The rest is guarded by source.mu. `checked` says that the copier has compared the cluster's position with this
	// log, and `lowerings` is the log's count of truncations at the last comparison.
	checked   bool
	lowerings int64
}

// progress belongs to a partition, and stays the same when its log is opened again.
type progress struct {
	serial int64
	hold   *seglog.Hold // nil until the partition has been opened
	// origin is the log's start when the forwarder began, or 0 for a later partition.
	origin int64
	// next is guarded by source.mu. Until the copier has checked the cluster's position, it is only origin.
	next int64
}

func (h *held) Bounds() (mirror.Bounds, error) {
	b, err := h.Log.Bounds()
	b.Missed = max(0, b.Start-h.origin)
	return b, err
}

// truncated reports whether the log may have replaced records since the copier's last comparison.
func (h *held) truncated() bool {
	return h.checked && h.lowerings != h.log.Hooks().Invalidations().Lowerings()
}

func newSource(dir *seglog.Dir, opts Options) *source {
	metadata := sync.OnceValue(func() *brokermeta.Metadata {
		m, _ := brokermeta.Read(dir.Options().FS, cmp.Or(dir.Options().MetadataDir, dir.Path())) // the Dir reports an error
		return m
	})
	return &source{dir: dir, shares: opts.Shares, metadata: metadata, topics: slices.Clone(opts.Topics), groups: opts.Groups, holdBytes: max(0, cmp.Or(opts.HoldBytes, DefaultHoldBytes)), revision: -1}
}

// scan holds new partitions, and releases those that are gone.
func (s *source) scan() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.revision != s.dir.Hooks().Revision() {
		s.listLocked()
	}
}

func (s *source) listLocked() {
	if s.released {
		return
	}
	before := s.parts
	s.parts, s.revision = map[offsetslog.TopicPartition]*held{}, s.dir.Hooks().Revision()
	for _, info := range s.dir.Partitions() {
		if !s.topics.Select(info.Topic) {
			continue
		}
		tp := offsetslog.TopicPartition{Topic: info.Topic, Partition: info.Partition}
		in := s.dir.Incarnation(tp.Topic, tp.Partition)
		log, err := s.dir.Hooks().Partition(tp.Topic, tp.Partition)
		if errors.Is(err, seglog.ErrNoPartition) || s.dir.Incarnation(tp.Topic, tp.Partition).Serial != in.Serial {
			continue // the revision has changed, so the next scan lists the partition again
		}
		known, at := before[tp], &progress{serial: in.Serial}
		if known != nil && known.serial == in.Serial {
			at = known.progress
			delete(before, tp)
		}
		if err == nil && at.hold == nil {
			err = s.holdStart(log, at, before != nil && known == nil)
		}
		switch {
		case errors.Is(err, seglog.ErrOffline) && known != nil && known.progress == at:
			s.parts[tp] = known // Flush still waits for its records
		case err != nil:
			s.parts[tp] = &held{Log: &mirror.Unreadable{Err: err}, id: in.TopicID, progress: at}
		case known != nil && known.log == log:
			s.parts[tp] = known
		default:
			s.parts[tp] = &held{Log: mirror.Local{Log: log, Sync: true}, id: in.TopicID, log: log, progress: at}
		}
		if errors.Is(err, seglog.ErrClosed) || errors.Is(err, seglog.ErrCorrupt) {
			s.revision = -1 // a repair may bring the partition back, and does not change the revision
		}
	}
	for _, p := range s.dir.Hooks().Lost() {
		if tp := (offsetslog.TopicPartition{Topic: p.Topic, Partition: p.Partition}); s.topics.Select(p.Topic) && s.parts[tp] == nil {
			err := logfiles.AbsenceError(filepath.Join(s.dir.Path(), tp.String()))
			s.parts[tp] = &held{Log: &mirror.Unreadable{Err: err}, progress: &progress{}}
		}
	}
	releaseAll(before)
}

// holdStart holds a log from its start. The argument `later` says that the partition was created after the
// forwarder began.
func (s *source) holdStart(log *seglog.Log, at *progress, later bool) (err error) {
	at.hold, err = log.Hold("forward", seglog.FromStart, s.holdBytes)
	if err == nil && !later { // in a later partition, retention may have been faster than the scan
		at.origin = at.hold.Info().Offset
		at.next = at.origin
	}
	return err
}

func releaseAll(parts map[offsetslog.TopicPartition]*held) {
	for _, p := range parts {
		if p.hold != nil {
			p.hold.Release()
		}
	}
}

func (s *source) release() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.released = true
	releaseAll(s.parts)
}

func (s *source) advance(l mirror.Log, next, lowerings int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	p := l.(*held)
	p.next, p.checked, p.lowerings = next, true, lowerings
	if next >= p.hold.Info().Offset {
		p.hold.Advance(next)
	} else if lower, err := p.log.Hold("forward", next, s.holdBytes); err == nil { // otherwise the copier finds the cause
		p.hold.Release()
		p.hold = lower
	}
}

func (s *source) stats() (all []PartitionStats) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for tp, p := range s.parts {
		if p.log != nil {
			all = append(all, PartitionStats{tp.Topic, tp.Partition, p.next, p.log.Offsets().End})
		}
	}
	slices.SortFunc(all, func(a, b PartitionStats) int {
		return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
	})
	return all
}

// lacks reports whether the cluster may lack a record below the given ends. It fails for a partition that cannot be read.
func (s *source) lacks(ends map[offsetslog.TopicPartition]int64) (some bool, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for tp, p := range s.parts {
		if u, unreadable := p.Log.(*mirror.Unreadable); unreadable {
			err = errors.Join(err, fmt.Errorf("%s: %w", tp, u.Err))
		} else if end := min(p.log.Offsets().End, ends[tp]); p.next < end || !p.checked && end > 0 || p.truncated() {
			some = true
		}
	}
	return some, err
}

// Topics lists the Dir even if its revision is the same, because a repair replaces a log.
func (s *source) Topics(context.Context) ([]mirror.Topic, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.listLocked()
	var list mirror.Listing
	for tp, p := range s.parts {
		list.Add(tp, p.id, p)
	}
	return list.Topics(), nil
}

func (s *source) Refresh(context.Context, []mirror.Log) error { return nil }

func (s *source) Settings(_ context.Context, topic string) (map[string]string, error) {
	all, settings := s.dir.TopicProperties(topic), map[string]string{}
	for _, key := range mirror.Inherited {
		settings[key] = all[key]
	}
	maps.Copy(settings, s.dir.TopicSettings(topic))
	return settings, nil
}

func (s *source) Groups(ctx context.Context) (mirror.Groups, error) {
	return mirror.GroupsIn(ctx, s.groups, func(ctx context.Context, group string) ([]share.Progress, error) {
		if s.shares == nil {
			return nil, errors.New("forward.Options.Shares is nil")
		}
		return s.shares.Progress(ctx, group)
	})
}

func (s *source) GroupSettings(_ context.Context, group string) (map[string]string, error) {
	return mirror.GroupSettingsIn(s.dir.Options().FS, s.dir.Path(), s.metadata(), group)
}

func (s *source) Close() error { return nil }
