package seglog

import (
	"cmp"
	"context"
	"fmt"
	"io/fs"
	"iter"
	"maps"
	"math"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/seglog/seglog/compaction"
	"github.com/seglog/seglog/internal/engine/erasure"
	"github.com/seglog/seglog/internal/engine/keyindex"
	"github.com/seglog/seglog/internal/engine/logfiles"
	"github.com/seglog/seglog/internal/engine/rewrite"
	"github.com/seglog/seglog/internal/files/brokermeta"
	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/store/tier"
	"github.com/seglog/seglog/record"
)

// This file finds and erases chosen records. erase_finish.go removes their other copies.

// EraseOptions choose the records for Erase. A record is chosen if it has one of the keys or one of the offsets.
type EraseOptions struct {
	// Keys chooses all records with these keys, including tombstones and aborted records. No key may be nil.
	// In the topic of package schedule, it chooses the jobs that have such an id or such a key.
	Keys [][]byte
	// Offsets chooses the records in these ranges, which must not be empty. The record at offset 7 is
	// {First: 7, Next: 8}. An offset without a record matches nothing.
	Offsets []OffsetRange
	// DryRun makes every check and computes the result, but removes nothing. A read-only log allows only a dry run.
	DryRun bool
	// BytesPerSecond limits the rate at which segments are read. 0 means no limit.
	BytesPerSecond int64
	// Progress, if not nil, is called periodically. It must not change or close the log.
	Progress func(EraseProgress)
}

// EraseProgress says how far an erasure is.
type EraseProgress struct {
	// Rewriting is false while Erase searches segments, and true while it rewrites those with a match.
	Rewriting bool
	// Done is the number of bytes read so far in the current phase, and Total is the number to read.
	Done, Total int64
	// Index is that of the partition in a call of Dir.Erase.
	Index int
}

// Erase removes the chosen records that the log has when the call begins, including those that AppendLater has
// buffered, whatever its cleanup policy is. All other records keep their offsets, timestamps and bytes, and their
// batch's codec. An empty batch covers each run of erased batches, and a segment that loses all its records is merged
// into a neighbour. The log end, the producers and the transactions do not change. An empty selection is an ErrOption.
// If nothing matches, the result has no records, and no segment changes unless the log ends in a gap; see CoverGaps.
//
// When Erase returns nil, no file of the log has the records. No later read, and no later step of a running iteration or
// cursor, returns them, also in another process. A log that ships has shipped the change, so neither a fetch nor a
// restore of the latest point brings the records back. Erase does not overwrite the disk's free blocks.
// EraseResult.Remains names what else may have the bytes.
//
// After an error or a crash, each segment is either entirely old or entirely new. Call Erase again: it completes the
// work even if no record matches any more. The error is ErrNotShipped if only the remote store is behind.
//
// Erase returns ErrEraseRefused, before any change, for:
//   - an internal topic, the offset of a transaction marker, or a record of an open transaction;
//   - a record in an offloaded segment, for which the error also matches ErrOffloaded;
//   - in a compacted log, the offset of a key's latest record while an older record of that key stays. A record that
//     is not below the high watermark does not count as the latest;
//   - a topic with remote.storage.enable=true in the metadata of a Kafka broker;
//   - a writable log that ships to a store, but was opened without it;
//   - a file that was set aside with both chosen records and other readable ones, or with damaged bytes that may be
//     either. Damaged batches are not readable;
//   - a file with a chosen key or record that the log does not own: an unknown one in its directory, or one in another
//     directory of the partition.
//
// Appends and reads continue. Erase waits for a running Compact or Pack. It reads each segment that may have a match,
// and rewrites those that have one or are merged. If that includes the active segment, it rolls first.
// It needs free space for one segment, and for the indexes of all that it rewrites. If space is short, it empties each
// replaced file that has no other hard link, because another process may keep that file open. A read-only log then
// reads on in the new file. Verify and Recover fail and can be run again, and cp copies a short file.
// Without a key index, a search for keys reads the whole log, and so does a choice of offsets in a compacted log.
func (l *Log) Erase(ctx context.Context, opts *EraseOptions) (EraseResult, error) {
	call, err := newEraseCall(ctx, opts)
	if err != nil {
		return EraseResult{}, fmt.Errorf("erase %s: %w", l.files.Path, err)
	}
	var outcome ErasedPartition
	call.erase(l, 0, &outcome)
	outcome.KeyRecords = call.complete()
	return outcome.EraseResult, outcome.Err
}

// CoverGaps prepares a log for Kafka, whose replicas copy only batches, and so would use the offsets of a gap at the
// log end again. It covers that gap with an empty batch. If the log has had an erasure, CoverGaps also reads the part
// that was never compacted, and covers the gaps there: release 0.9.0 left one for each run of erased batches.
// It also merges the segments there that an erasure has emptied at what was then the log end; see EraseClients.Emptied.
// It rewrites segments as Erase does, but removes no record. It leaves offloaded segments alone.
func (l *Log) CoverGaps(ctx context.Context) (clients EraseClients, err error) {
	l.tiers.erasures.Add(1)
	defer l.tiers.erasures.Add(-1)
	l.maintain.Lock()
	generation, end := l.generation(), l.writes.End()
	l.maintain.Unlock()
	covering := rewrite.Erasure{
		Gaps: l.gapsAbove(end - 1), MergeAll: true, Generation: generation, Begin: l.untierFrom,
		Choose:   func(record.Batch) ([]int64, error) { return nil, nil },
		Done:     func(s rewrite.Erased) { clients.add(s, true) },
		Progress: func(bool, int64, int64) {},
	}
	if st := l.files.StateNow(); st.Erasures != 0 && st.FirstDirty < end {
		covering.Ranges, covering.Gaps.Above = []OffsetRange{{First: st.FirstDirty, Next: end}}, st.FirstDirty
	}
	if err = l.mayMaintain(); err == nil {
		err = l.rewriter.Erase(ctx, covering)
	}
	if err != nil {
		return clients, fmt.Errorf("cover the gaps of %s: %w", l.files.Path, l.notifyDamaged(err))
	}
	return clients, nil
}

// gapsAbove chooses the gaps that end above an offset.
func (l *Log) gapsAbove(offset int64) compaction.Gaps {
	return compaction.Gaps{Above: offset, EpochAt: func(offset int64) (int32, int64) {
		l.append.Lock()
		defer l.append.Unlock()
		return l.epochs.Around(offset)
	}}
}

// eraseCall is one call of Log.Erase or Dir.Erase. It has what the logs share.
type eraseCall struct {
	ctx        context.Context
	options    EraseOptions
	choice     *erasure.Choice
	listings   erasure.Listings
	copyTopics *erasure.CopyTopics // nil until it is needed

	waiting     []*erasing // the logs that only wait for their readers and for the store
	readersKnow time.Time  // when the readers of all those logs have noticed the erasure
}

func newEraseCall(ctx context.Context, opts *EraseOptions) (c *eraseCall, err error) {
	c = &eraseCall{ctx: ctx, options: *cmp.Or(opts, &EraseOptions{}), listings: erasure.Listings{}}
	c.choice, err = erasure.NewChoice(c.options.Keys, c.options.Offsets)
	return c, cmp.Or(err, inRange("BytesPerSecond", c.options.BytesPerSecond, 0, math.MaxInt64))
}

// erase does the work in the log with an index. The outcome is final once `complete` has returned.
func (c *eraseCall) erase(l *Log, index int, outcome *ErasedPartition) {
	e := &erasing{Log: l, eraseCall: c, number: index, began: time.Now(), outcome: outcome, result: &outcome.EraseResult}
	if err := e.run(); err != nil || c.options.DryRun {
		e.end(err)
	} else {
		c.waiting = append(c.waiting, e)
	}
}

// end sets the outcome.
func (e *erasing) end(err error) {
	if err != nil && len(e.result.Segments) > 0 && !e.options.DryRun && e.files.StateNow().Erasing() {
		_ = e.files.ChangeState((*checkpoint.State).InterruptErasure) // the caller must erase again anyway
	}
	e.result.Elapsed = time.Since(e.began)
	e.notify(err)
	if err != nil {
		e.outcome.Err = fmt.Errorf("erase %s: %w", e.files.Path, e.notifyDamaged(err))
	}
}

// erasing is the part of an eraseCall in one log.
type erasing struct {
	*Log
	*eraseCall
	number    int // for EraseProgress.Index
	began     time.Time
	selection *erasure.Selection
	topic     string // "" unless the log is named like a partition
	partition int32
	metadata  *brokermeta.Metadata // of a Kafka broker, or nil
	places    erasure.Places
	aside     []string         // the files that were set aside, and are still to be removed
	index     *keyindex.Index  // nil if the log has none
	links     map[int64]string // the targets of the segments that are symbolic links; a swap removes only the link
	searched  []OffsetRange    // where chosen records may be
	outcome   *ErasedPartition
	result    *EraseResult // that of outcome
}

func (e *erasing) run() error {
	e.selection = e.choice.Select()
	defer e.selection.Close()
	defer e.noteFound()
	e.identify()
	e.selection.Jobs = e.topic == erasure.JobsTopic
	if err := e.check(); err != nil {
		return err
	}
	if err := e.listFiles(); err != nil {
		return err
	}
	if err := e.eraseSegments(); err != nil {
		return err
	}
	e.describeRemains()
	if e.options.DryRun {
		e.result.Files = e.aside
		return nil
	}
	return e.finish()
}

// identify sets the topic, the partition and the broker's metadata.
func (e *erasing) identify() {
	name, err := layout.ParseDir(filepath.Base(e.located()))
	if err != nil {
		return
	}
	e.topic, e.partition = name.Topic, name.Partition
	if e.owner != nil {
		e.metadata = e.owner.brokerMetadata()
	} else {
		e.metadata, _ = brokermeta.Read(e.opts.FS, filepath.Dir(e.located())) // nil has no topics
	}
}

// noteFound adds the counts of the search to the result.
func (e *erasing) noteFound() {
	e.result.Remains.Tombstones = e.selection.Tombstones
	e.result.Remains.LastTombstone = e.selection.LastTombstone
}

// located returns the path under which the log is a partition, if it is one.
func (e *erasing) located() string { return filepath.Clean(logfiles.Located(e.opts.FS, e.files.Path)) }

// check makes the checks that need no record.
func (e *erasing) check() error {
	var err error
	if e.closed() {
		err = e.errClosed()
	} else if !e.options.DryRun {
		err = e.mayMaintain()
	}
	switch {
	case err != nil:
		return err
	case erasure.IsInternal(e.topic):
		return fmt.Errorf("%w: %s is an internal topic", ErrEraseRefused, e.topic)
	case erasure.HasKafkaTiers(e.metadata, e.topic):
		return fmt.Errorf("%w: %s %s; %s", ErrEraseRefused, e.topic, erasure.KafkaTiers, erasure.KafkaTiersAdvice)
	case e.files.Ships && e.shipping.to == nil && !e.opts.ReadOnly:
		return fmt.Errorf("%w: the log ships to a remote store, which would bring the records back; "+
			"open its directory with that store, or remove %s if the store is no longer used", ErrEraseRefused, layout.RemoteStateName)
	case e.shipping.to != nil:
		return e.shipping.to.Fenced()
	}
	return nil
}

// eraseSegments begins again after a truncation, which may have opened transactions again.
func (e *erasing) eraseSegments() error {
	if !e.options.DryRun {
		e.tiers.erasures.Add(1)
		defer e.tiers.erasures.Add(-1)
	}
	if e.selection.Jobs && !e.options.DryRun { // the copy of a job that is being moved must be below the end
		if err := e.copying.Wait(e.ctx); err != nil {
			return fmt.Errorf("wait for the scheduler: %w", err)
		}
	}
	e.append.later.Push()
	e.maintain.Lock()
	generation, end := e.generation(), e.writes.End()
	e.maintain.Unlock()
	e.result.End = end
	e.selection.End = end
	aside, err := e.selection.FindAside(e.opts.FS, e.places.Files, e.finder())
	if err != nil {
		return err
	}
	e.aside = aside.Matching
	e.result.Remains.Files = aside.Doubtful
	if !e.options.DryRun { // first, because it can fail, and all chosen records are written by now
		if err := e.emptyJournal(); err != nil {
			return err
		}
	}
	for {
		e.selection.Start, e.selection.End = e.logStart(), end
		err := e.attempt(generation)
		if err == nil {
			return nil
		}
		e.maintain.Lock()
		v := e.view.Load()
		e.maintain.Unlock()
		if v.Generation == generation || e.ctx.Err() != nil {
			return err
		}
		generation, end = v.Generation, min(end, v.TruncatedSince(generation))
		if e.options.DryRun {
			*e.result = EraseResult{End: e.result.End, Remains: e.result.Remains}
		}
	}
}

func (e *erasing) attempt(generation int64) error {
	open, err := e.Transactions()
	if err != nil {
		return err
	}
	e.selection.Open = map[int64]int64{}
	for _, t := range open {
		e.selection.Open[t.ProducerID] = t.FirstOffset
	}
	ranges, err := e.finder().Where(e.options.Keys)
	if err != nil {
		return err
	}
	ranges = erasure.Merge(append(ranges, e.selection.Offsets()...))
	e.searched = erasure.Merge(append(e.searched, ranges...))
	if err := e.finder().RefuseOffloaded(ranges); err != nil {
		return err
	}
	if e.isCompacted() {
		if err := e.selection.CheckLatest(e.finder()); err != nil {
			return err
		}
	}
	return e.rewriter.Erase(e.ctx, rewrite.Erasure{
		Ranges: ranges, Choose: e.selection.Choose, Gaps: e.gapsAbove(e.selection.End - 1), Generation: generation,
		DryRun: e.options.DryRun, BytesPerSecond: e.options.BytesPerSecond,
		Begin: e.begin, Replacing: e.noteErasure, Done: e.add, Progress: e.reportProgress,
	})
}

// isCompacted also considers what a log without a writable Dir has recorded, because a tool may not know its settings.
func (e *erasing) isCompacted() bool {
	st := e.files.StateNow()
	return e.settings().CleanupPolicy.Compacts() || ((e.owner == nil || e.opts.ReadOnly) && (st.Compaction.Policy != 0 || st.FirstDirty > 0))
}

// begin prepares for rewriting the segments from the offset `from` on.
func (e *erasing) begin(from int64) error {
	// A later value of a key must not be lost in a crash after the erased one is gone.
	if err := e.syncTo(min(e.selection.End, e.writes.End())); err != nil {
		return err
	}
	// A second call could not recognize the copy of a record that it chooses by offset, once the log has lost it.
	if err := e.removeAside(); err != nil {
		return err
	}
	return e.untierFrom(from)
}

// untierFrom keeps the remote copies of the local segments from an offset on from ever taking the place of new files.
// The segments are tiered again.
func (l *Log) untierFrom(offset int64) error {
	return l.maintaining(func(v *view) error {
		if list := v.Remote.Below(max(offset, v.LocalStart())); list != v.Remote {
			return l.saveRemote(list)
		}
		return nil
	})
}

func (e *erasing) add(s rewrite.Erased) {
	r := e.result
	r.Records += s.Records
	r.Deleted += s.Deleted
	r.Segments = append(r.Segments, ErasedSegment{s.Base, s.Next, s.Records + s.Deleted, s.Before, s.After})
	r.Clients.add(s, e.metadata != nil)
	for _, base := range slices.Sorted(maps.Keys(e.links)) {
		if base >= s.Base && base < s.Next {
			r.Remains.Files = append(r.Remains.Files, e.links[base])
		}
	}
	r.Offsets = erasure.Merge(append(r.Offsets, s.Offsets...))
	r.Offsets = r.Offsets[:min(len(r.Offsets), rewrite.MaxErasedRanges)]
	listed := int64(0)
	for _, o := range r.Offsets {
		listed += o.Next - o.First
	}
	r.MoreOffsets = listed < r.Records
}

func (e *erasing) reportProgress(rewriting bool, done, total int64) {
	if e.options.Progress != nil {
		e.options.Progress(EraseProgress{rewriting, done, total, e.number})
	}
}

// notify logs what was removed, also after an error.
func (e *erasing) notify(err error) {
	r := e.result
	if e.options.DryRun || len(r.Segments)+len(r.Files) == 0 {
		return
	}
	const maxLogged = 100
	var offsets []string
	for _, o := range r.Offsets[:min(len(r.Offsets), maxLogged)] {
		if o.Next == o.First+1 {
			offsets = append(offsets, fmt.Sprint(o.First))
		} else {
			offsets = append(offsets, fmt.Sprintf("%d-%d", o.First, o.Next-1))
		}
	}
	if len(r.Offsets) > maxLogged || r.MoreOffsets {
		offsets = append(offsets, "...")
	}
	e.notifyReplicaChanged()
	e.logger().Info("erased records", "records", r.Records, "offsets", strings.Join(offsets, ","), "below_start", r.Deleted,
		"segments", len(r.Segments), "files", len(r.Files), "complete", err == nil, "elapsed", r.Elapsed)
}

// listFiles sets e.places, e.index and e.links. It also finds a key index that this open has not asked for.
func (e *erasing) listFiles() (err error) {
	deleted := erasure.ExamineDeleted
	if e.opts.ReadOnly { // the writer may be a Dir
		deleted = erasure.NameDeleted
	} else if e.owner != nil { // see removeDeleted
		deleted = erasure.RemoveDeleted
	}
	e.places, err = e.listings.FindPlaces(e.opts.FS, e.located(), deleted)
	if err != nil {
		return err
	}
	entries, err := e.opts.FS.ReadDir(e.files.Path)
	indexed := e.settings().KeyIndex
	e.links = map[int64]string{}
	for _, entry := range entries {
		indexed = indexed || keyindex.IsFile(entry.Name())
		if f, _ := layout.ParseFile(entry.Name()); f.Kind == layout.Log && f.State == layout.Live && entry.Type()&fs.ModeSymlink != 0 {
			e.links[f.Base] = e.opts.FS.Resolve(filepath.Join(e.files.Path, f.Name))
		}
	}
	if indexed {
		e.index = e.keyIndex()
	}
	return err
}

func (e *erasing) finder() *erasure.Finder {
	return &erasure.Finder{Ctx: e.ctx, Log: searchedLog{e.Log}, Index: e.index, Selection: e.selection}
}

// searchedLog implements erasure.Source.
type searchedLog struct{ *Log }

func (l searchedLog) View() *view               { return l.view.Load() }
func (l searchedLog) End() int64                { return l.writes.End() }
func (l searchedLog) LocalSize() (int64, error) { return l.size() }
func (l searchedLog) MaxDecompressed() int64    { return l.settings().MaxDecompressedBytes }

func (l searchedLog) StoredBatches(ctx context.Context, from, to int64, committedOnly bool) iter.Seq2[record.Batch, error] {
	isolation := ReadLogEnd
	if committedOnly {
		isolation = ReadCommitted
	}
	return l.Hooks().UncheckedBatches(ctx, from, &IterOptions{To: Before(to), Isolation: isolation})
}

func (l searchedLog) RemoteFile(ctx context.Context, list *tier.List, s *tier.Segment) *tier.File {
	return l.tiers.cache.File(tier.Access{Ctx: ctx, Closed: l.life.stop, Scan: tier.ScanBytes, Until: s.Next}, list, s)
}
