package seglog

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"path/filepath"
	"slices"

	"github.com/seglog/seglog/internal/engine/keyindex"
	"github.com/seglog/seglog/internal/engine/scrub"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/store/tier"
	"github.com/seglog/seglog/internal/verify"
	"github.com/seglog/seglog/segment"
)

// SegmentInfo describes one segment.
type SegmentInfo struct {
	// BaseOffset is the offset in the file names. NextOffset is the base offset of the next segment,
	// or the log end. After compaction the segment may hold fewer than NextOffset-BaseOffset records.
	BaseOffset, NextOffset int64
	// LastOffset is the last offset of the last batch, or BaseOffset-1 in an empty segment.
	LastOffset int64
	// Size is the size of the segment's batches in bytes.
	Size int64
	// IndexEntries and TimeIndexEntries count index entries; 0 where an index
	// is missing or unusable in a read-only log.
	IndexEntries, TimeIndexEntries int
	// MaxTimestamp is the largest timestamp, -1 if there is none.
	MaxTimestamp int64
	// Active is true for the segment that is appended to.
	Active bool
	// Remote is true if the segment has a copy in the remote tier, and Object is then the key of that
	// copy. Offloaded is true if the segment has no local files. Its index entries are then those of the copy.
	Remote, Offloaded bool
	Object            string
}

// Segments describes the segments from the oldest on. It opens each local segment, and sends no request to
// the remote store. If another process keeps replacing the segments of a read-only log, Segments may leave
// out those that were created during the call. None of the result is Active then.
func (l *Log) Segments() (infos []SegmentInfo, err error) {
	const attemptsForAll = 3
	known, active, attempts := map[[3]int64]SegmentInfo{}, l.set().Active.Base(), 0
	err = l.retrying(func() (err error) {
		last := int64(math.MaxInt64)
		if attempts++; l.opts.ReadOnly && attempts > attemptsForAll {
			last = active // each refresh brings new segments, which can be replaced before they are read
		}
		infos, err = l.describeUpTo(last, known)
		return err
	})
	return infos, err
}

// describeUpTo describes the segments with a base offset up to `last`, and at least one local one. It reuses
// the descriptions of sealed segments that an earlier attempt stored in the map `known`. Otherwise a writer
// that keeps replacing segments could force endless retries.
func (l *Log) describeUpTo(last int64, known map[[3]int64]SegmentInfo) ([]SegmentInfo, error) {
	if l.closed() {
		return nil, fmt.Errorf("segments: %w", l.errClosed())
	}
	var infos []SegmentInfo
	v := l.view.Load()
	set, end := v.Set, l.writes.End()
	if l.set() != set { // after a roll, `end` may be that of a later segment
		return l.describeUpTo(last, known)
	}
	from := int64(math.MinInt64)
	for s := range v.Offloaded(v.Start) {
		offsets, times := s.Entries()
		from, infos = v.Local, append(infos, SegmentInfo{
			BaseOffset: s.BaseOffset, NextOffset: s.Next, LastOffset: s.LastOffset, Size: s.Size, IndexEntries: offsets, TimeIndexEntries: times,
			MaxTimestamp: s.MaxTimestamp, Remote: true, Offloaded: true, Object: s.Key + tier.LogSuffix,
		})
	}
	for s := range set.From(from) {
		if n := len(infos); n > 0 {
			infos[n-1].NextOffset = s.Base()
			if s.Base() > last && !infos[n-1].Offloaded {
				break
			}
		}
		_, next := set.Around(s.Base())
		key := [3]int64{v.Generation, s.Base(), next}
		info, ok := known[key]
		if !ok || s == set.Active {
			var err error
			if info, err = l.describe(s); err != nil {
				return nil, fmt.Errorf("segment %d: %w", s.Base(), err)
			}
			known[key] = info
			if l.opts.ReadOnly && info.LastOffset >= next {
				// A writer has merged s with the next segment, or the two segments overlap.
				return nil, &fs.PathError{Op: "describe", Path: s.LogPath(), Err: fs.ErrNotExist}
			}
		}
		for r := range v.Remote.Between(s.Base(), s.Base()+1) {
			info.Remote, info.Object = true, r.Key+tier.LogSuffix
		}
		info.Active = s == set.Active
		info.NextOffset = end
		if info.Active {
			info.LastOffset = max(end, s.Base()) - 1
		}
		infos = append(infos, info)
	}
	return infos, nil
}

func (l *Log) describe(s *segment.Segment) (SegmentInfo, error) {
	if err := l.acquire(s); err != nil {
		return SegmentInfo{}, err
	}
	defer s.Release()
	v := s.View()
	info := SegmentInfo{BaseOffset: s.Base(), Size: v.Size}
	if v.Index != nil {
		info.IndexEntries = v.Index.Len()
	}
	if v.Time != nil {
		info.TimeIndexEntries = v.Time.Len()
	}
	var c segment.Scanner
	newest, err := s.LargestTimestamp(&c)
	info.MaxTimestamp = newest.Timestamp
	if err == nil {
		info.LastOffset, err = s.LastOffset(&c)
	}
	return info, err
}

// Count returns how many records [Log.Records] would yield with the same arguments. In a log with compaction or
// transactions, that is less than the difference of the offsets. IterOptions.Follow is an error. If the log is truncated
// during the call, Count starts again.
//
// It reads batch headers. It verifies a whole batch if the offsets do not confirm its count, or if it is a marker or may
// be aborted. It decodes only the batches at the two ends and those of old message formats. It downloads
// offloaded segments. The log remembers what it has counted, and the records that it has appended since the last gap
// or transaction, until the next compaction, erasure or truncation. So a repeated count reads little or nothing.
//
// Count returns the damage that it meets, but does not look for any. With IterOptions.SkipDamaged it reads and
// verifies every batch, and counts the records that can be read.
func (l *Log) Count(ctx context.Context, from int64, opts *IterOptions) (int64, error) {
	return l.reader.Count(ctx, from, opts.forReader())
}

// DiskUsage is the size of all files of a log, in bytes.
type DiskUsage struct {
	// Total is the sum of the other fields.
	Total int64
	// Records is the size of the .log files, with the space reserved after the last record.
	Records int64
	// Removed is the size of removed segments that wait for Options.FileDeleteDelay.
	Removed int64
	// KeyIndex is the size of the key index, and Other is the size of all remaining files.
	KeyIndex, Other int64
}

// DiskUsage adds up the sizes of the files in the log's directory. Unlike Size, it includes indexes
// and the files that are marked for removal.
func (l *Log) DiskUsage() (u DiskUsage, err error) {
	entries, err := l.opts.FS.ReadDir(l.files.Path)
	if err != nil {
		return u, fmt.Errorf("disk usage: %w", err)
	}
	for _, e := range entries {
		info, err := l.opts.FS.Stat(filepath.Join(l.files.Path, e.Name()))
		if errors.Is(err, fs.ErrNotExist) || e.IsDir() {
			continue
		}
		if err != nil {
			return u, fmt.Errorf("disk usage: %w", err)
		}
		u.Total += info.Size()
		switch f, _ := layout.ParseFile(e.Name()); {
		case f.State == layout.Deleted, f.Kind.Segment() && f.Base < l.set().First().Base():
			u.Removed += info.Size()
		case f.Kind == layout.Log && f.State == layout.Live:
			u.Records += info.Size()
		case keyindex.IsFile(e.Name()):
			u.KeyIndex += info.Size()
		default:
			u.Other += info.Size()
		}
	}
	return u, nil
}

// Stats are the statistics of a log at one moment.
type Stats struct {
	Offsets
	Segments int   // local segments; see Log.Tiers for the others
	Size     int64 // bytes in their .log files
	// HighWatermark and LastStable are the offsets at which readers stop; see Isolation. A read-only
	// log loads its transaction state on demand, so LastStable ignores transactions until a call such
	// as Transactions has loaded that state.
	HighWatermark, LastStable int64
	// Producers counts the producers that are known.
	Producers int
	// OldestTransaction is the oldest open transaction, or nil. It blocks ReadCommitted readers.
	OldestTransaction *Transaction
	// Failed is the cause that put the log in the failed state, or nil.
	Failed error
	// Recovery is what Open found and did.
	Recovery Recovery
	// LastChange is a number that rises with each compaction, erasure, truncation and repair. LastRepair is the number
	// of the last change that may have given up lost or damaged records, or 0. Their offsets then look as if they were
	// deleted on purpose. So a replica stores LastChange, and deletes nothing if LastRepair is above that.
	LastChange, LastRepair int64
}

// Stats returns the log's current statistics.
func (l *Log) Stats() (Stats, error) {
	if l.closed() {
		return Stats{}, fmt.Errorf("stats: %w", l.errClosed())
	}
	size, err := l.size()
	l.append.Lock()
	defer l.append.Unlock()
	if err != nil && l.writes.Failure() == nil { // a failed log reports Stats.Failed instead
		return Stats{}, fmt.Errorf("stats: %w", err)
	}
	s := Stats{
		Offsets:  l.Offsets(),
		Segments: l.set().Len(),
		Size:     size,
		Failed:   l.writes.Failure(),
		Recovery: l.recovery,
	}
	changes := l.files.Manifest()
	s.LastChange, s.LastRepair = changes.Number, changes.LastRepair()
	s.HighWatermark, s.LastStable = l.HighWatermark(), l.lastStable()
	if m := l.producers.Manager; m != nil {
		s.Producers = m.Len()
		for t := range m.OpenTransactions() {
			oldest := transactionOf(t)
			s.OldestTransaction = &oldest
			break
		}
	}
	return s, nil
}

// ProducerInfo is a log's state for one producer. An offset or sequence that does not exist is -1.
// Timestamps are in milliseconds since the Unix epoch.
type ProducerInfo struct {
	ID               int64
	Epoch            int16
	LastSequence     int32
	LastOffset       int64 // offset of the producer's last data record in this epoch
	LastTimestamp    int64
	CoordinatorEpoch int32
	// TransactionStart is the first offset of the producer's open transaction.
	TransactionStart int64
}

// Producers returns the state of the log's producers, sorted by id. The log forgets a producer that
// has not written for Options.ProducerIDExpiration.
func (l *Log) Producers() ([]ProducerInfo, error) {
	if err := l.lockProducers(); err != nil {
		return nil, fmt.Errorf("producers: %w", err)
	}
	defer l.append.Unlock()
	infos := make([]ProducerInfo, 0, l.producers.Len())
	for e := range l.producers.Producers() {
		infos = append(infos, ProducerInfo{
			ID: e.ProducerID, Epoch: e.ProducerEpoch, LastSequence: e.LastSequence, LastOffset: e.LastOffset,
			LastTimestamp: e.Timestamp, CoordinatorEpoch: e.CoordinatorEpoch, TransactionStart: e.CurrentTxnFirstOffset,
		})
	}
	slices.SortFunc(infos, func(a, b ProducerInfo) int { return int(max(-1, min(1, a.ID-b.ID))) })
	return infos, nil
}

// Transactions returns the open transactions, oldest first. The oldest transaction blocks
// ReadCommitted readers.
//
// A transaction that is open after recovery, Repair or Recover has given up records is in doubt, because its marker may
// have been among them. The log refuses that producer's records with ErrInvalidTxnState until you end the transaction.
func (l *Log) Transactions() ([]Transaction, error) {
	if err := l.lockProducers(); err != nil {
		return nil, fmt.Errorf("transactions: %w", err)
	}
	defer l.append.Unlock()
	var open []Transaction
	for t := range l.producers.OpenTransactions() {
		open = append(open, transactionOf(t))
	}
	return open, nil
}

// lockProducers loads the producer state if needed. On success it returns with the append lock
// held.
func (l *Log) lockProducers() error {
	return l.retrying(func() error {
		l.append.Lock()
		err := l.knowProducersLocked()
		if err != nil {
			l.append.Unlock()
		}
		return err
	})
}

// segmentToScrub describes the segment with an offset, or the first one, for a check of its files.
func (l *Log) segmentToScrub(offset int64) (scrub.Segment, error) {
	// A replacement, truncation or removal holds this lock, so each file now has its usual name.
	l.maintain.Lock()
	v, flushed := l.view.Load(), l.files.StateNow().RecoveryPoint
	l.maintain.Unlock()
	if l.mayMaintain() != nil { // a failed log may have stopped in the middle of such a change
		return scrub.Segment{}, scrub.ErrUnavailable
	}
	s, next := v.Set.Floor(offset), int64(-1)
	if s == nil {
		s = v.Set.First()
	}
	if after := v.Set.After(s.Base()); after != nil {
		next = after.Base()
	}
	// Opening a segment rebuilds its malformed indexes, so those need no operator. The check reports any error.
	if l.acquire(s) == nil {
		s.Release()
	}
	size := func() (int64, error) {
		l.append.Lock() // an append changes the size and the indexes in separate steps
		defer l.append.Unlock()
		return s.Size()
	}
	current, failed := stillHas(l, s, v.Generation), false
	return scrub.Segment{
		Segment: verify.Segment{Dir: l.files.Path, Base: s.Base(), Next: next, Flushed: next >= 0 && next <= flushed, Size: size},
		Newest:  v.Set.Active.Base(),
		Current: func() bool { return !failed && current() },
		Settle: func() {
			l.maintain.Lock()
			defer l.maintain.Unlock()
			failed = l.mayMaintain() != nil
		},
	}, nil
}

// stillHas returns a function that reports whether l is open and has s, unchanged except for appends.
func stillHas(l *Log, s *segment.Segment, generation int64) func() bool {
	return func() bool {
		v := l.view.Load()
		return !l.closed() && v.Generation == generation && v.Set.Has(s)
	}
}
