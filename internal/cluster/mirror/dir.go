package mirror

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/compaction"
	"github.com/seglog/seglog/internal/base/waiting"
	"github.com/seglog/seglog/internal/engine/properties"
	"github.com/seglog/seglog/offsetslog"
	"github.com/seglog/seglog/record"
)

// dirRound is how many bytes a round appends.
const dirRound = 32 << 20

// ToDir returns a directory as a target. The directory gets the source's batches unchanged, so the end of
// each log is the position of the copy. The function `open` is called once for each session, after the source
// has listed its topics.
func ToDir(open func() (*seglog.Dir, error)) Target { return dirTarget(open) }

type dirTarget func() (*seglog.Dir, error)

type dirSink struct {
	c         *Copier
	dir       *seglog.Dir
	store     *offsetslog.Store // nil until the first group is moved
	shared    dirShares         // its Coordinator is nil until the first share group is moved
	logs      map[offsetslog.TopicPartition]*replica
	positions *dirPositions
	// builder converts batches, and filtered builds those that are partly in a range.
	builder, filtered record.Builder
	writer            setWriter
	// fetchBytes is how many bytes a round requests if the source is a cluster; see nextBudget.
	fetchBytes int
}

// replica is a log of the target.
type replica struct {
	*seglog.Log
	cursor
}

// copied returns what the replica has.
func (r *replica) copied() copied {
	if o := r.Offsets(); o.Start < o.End {
		return copied{o.End, false}
	}
	return copied{r.Next, true}
}

func (r *replica) inTransaction() bool {
	stable, err := r.LastStableOffset()
	return err != nil || stable < r.Offsets().End
}

func (open dirTarget) open(ctx context.Context, c *Copier) (sink, error) {
	dir, err := open()
	if err != nil {
		return nil, err
	}
	// Write nothing if any topic has a different id in the target: the user may have swapped source and
	// target.
	for _, t := range c.topics {
		if err := checkSameTopic(dir, t); err != nil {
			return nil, errors.Join(fmt.Errorf("%s: %w", t.Name, err), dir.Close())
		}
	}
	positions, err := readDirPositions(ctx, dir)
	if err != nil {
		return nil, errors.Join(fmt.Errorf("the topic %s of the target: %w", StateTopic, err), dir.Close())
	}
	return &dirSink{c: c, dir: dir, positions: positions, logs: map[offsetslog.TopicPartition]*replica{}, fetchBytes: minBudget}, nil
}

func checkSameTopic(dir *seglog.Dir, t Topic) error {
	for n := range t.Partitions {
		if id := idText(dir.Incarnation(t.Name, n).TopicID); differ(id, idText(t.ID)) {
			return fmt.Errorf("%w, or the target has another of this name: its id is %s in the source, and %s in the target", ErrRecreated, idText(t.ID), id)
		}
	}
	return nil
}

func (s *dirSink) close() (err error) {
	if s.shared.Coordinator != nil {
		err = s.shared.Close()
	}
	if s.store != nil {
		err = errors.Join(err, s.store.Close())
	}
	return errors.Join(err, s.dir.Close())
}

func (s *dirSink) prepare(ctx context.Context, topics []Topic) error {
	s.c.prefetchLast(ctx, topics, func(p *partition) *cursor {
		log, err := s.dir.Partition(p.Topic, p.Partition)
		if err != nil { // attach creates the partition, or reports the error
			return nil
		}
		r := &replica{log, cursor{Last: -1}}
		if r.noteLast(ctx, &s.c.it) != nil {
			return nil
		}
		return &r.cursor
	})
	return nil
}

func (s *dirSink) attach(ctx context.Context, t Topic, parts []*partition) error {
	if err := checkSameTopic(s.dir, t); err != nil {
		return err
	}
	var missing []int32
	id, exists, lost := t.ID, false, s.dir.LostPartitions(t.Name)
	for n := range t.Partitions {
		if in := s.dir.Incarnation(t.Name, n); in.Serial != 0 {
			id, exists = in.TopicID, true
		} else if t.Logs[n] != nil || !slices.Contains(lost, n) {
			missing = append(missing, n)
		}
	}
	if !exists {
		if err := s.storeSettings(ctx, t.Name); err != nil {
			return err
		}
	}
	if len(missing) > 0 {
		if err := s.dir.CreatePartitions(t.Name, missing, &seglog.CreateOptions{TopicID: id}); err != nil {
			return err
		}
	}
	for _, p := range parts {
		if err := s.c.fail(ctx, s.initPartition(ctx, p), p); err != nil {
			return err
		}
	}
	return nil
}

func (s *dirSink) storeSettings(ctx context.Context, topic string) error {
	settings, err := s.c.source.Settings(ctx, topic)
	if err != nil {
		return err
	}
	groups := settings[properties.RetentionGroups]
	settings, accepted := portable(settings), map[string]string{}
	if groups != "" { // the copied retention may rely on them
		settings[properties.RetentionGroups] = groups
	}
	for _, key := range slices.Sorted(maps.Keys(settings)) {
		accepted[key] = settings[key]
		if _, err := s.dir.Hooks().CheckTopicSettings(topic, accepted); err != nil {
			s.c.warnf("the target's default replaces %s=%s: %v", key, settings[key], err)
			delete(accepted, key)
		}
	}
	return s.dir.StoreTopicSettings(topic, accepted)
}

// initPartition checks that the target's log is a prefix of the source's log, and activates the partition.
func (s *dirSink) initPartition(ctx context.Context, p *partition) error {
	log, err := s.dir.Partition(p.Topic, p.Partition)
	if err != nil {
		return err
	}
	o := log.Offsets()
	r := &replica{log, cursor{Next: o.End, Last: -1}}
	if o.End == 0 || o.End == o.Start && (s.c.opts.From != nil || !s.c.opts.Since.IsZero()) {
		r.Next, err = s.c.firstOffset(ctx, p)
		if err == nil {
			r.cursor, err = s.c.newCursor(p, r.Next)
		}
	} else {
		err = s.resume(ctx, p, r)
	}
	if errors.Is(err, ErrOvertaken) && s.c.forced(p, err) {
		s.c.warnf("%s: %v; the copy continues after them", p, err)
		r.passLoss(p, r.copied())
		err = nil
	}
	if err == nil {
		s.logs[p.TopicPartition] = r
		s.positions.note(p.TopicPartition, r)
		_, from := s.readAt(p)
		s.c.begin(p, from)
	}
	return err
}

// resume completes the cursor of a replica that an earlier session has written, and checks it.
func (s *dirSink) resume(ctx context.Context, p *partition, r *replica) error {
	s.positions.restore(p.TopicPartition, r)
	if err := r.noteLast(ctx, &s.c.it); err != nil {
		return err
	}
	if err := s.c.resumeRange(ctx, p, &r.cursor, r.Offsets().End, false); err != nil {
		return err
	}
	if err := r.check(ctx, p, r.copied(), &s.c.it); err != nil || r.cursor.Revision == "" {
		return err
	}
	return r.checkLast(ctx, p, &s.c.it) // a revision does not show what others have written to the target
}

// noteLast reads the last record of the replica into its cursor, and notes a gap after that record.
func (r *replica) noteLast(ctx context.Context, it *record.Iterator) error {
	o := r.Offsets()
	for b, err := range r.Batches(ctx, max(o.Start, o.End-1), &seglog.IterOptions{Isolation: seglog.ReadUncommitted}) {
		if err != nil {
			return err
		}
		for last, err := range b.Records(it) {
			if err != nil {
				return err
			}
			r.cursor.noteLast(b, last)
		}
	}
	r.gap = nil
	if last := o.End - 1; last >= o.Start && r.Last < last {
		if epoch := r.LeaderEpochAt(last); epoch >= 0 {
			r.gap = &copiedGap{last, epoch}
		}
	}
	return nil
}

func (*dirSink) limit(b Bounds) int64 { return b.End }

// appended is what a step has appended to one log.
type appended struct {
	*partition
	records, size int64
	err           error // the error that stopped the appends early, or nil
}

// dirStep holds what a step has appended so far, with one entry for each log. The field `all` lists the entries
// in the order in which the step first appended to their logs.
type dirStep struct {
	all []*appended
	of  map[*partition]*appended
}

func (s *dirSink) copy(ctx context.Context, parts []*partition) error {
	if err := s.positions.save(ctx); err != nil { // a record must not be stored before its range
		return err
	}
	step, began := &dirStep{of: map[*partition]*appended{}}, time.Now()
	var syncing sync.WaitGroup
	for s.appendRound(ctx, step, parts) {
		// Write this round to the disk while the next round is read. Errors can be ignored here, because a
		// failed sync also fails the later syncs of that log.
		syncing.Wait()
		all := step.all
		syncing.Go(func() { s.sync(all) })
		parts = s.c.nextRound(ctx, began, parts, s.readAt)
	}
	syncing.Wait()
	return s.syncAndAdvance(ctx, step.all)
}

// appendRound appends the batches of one round. It returns true if the budget has limited the round, and no
// partition has failed.
func (s *dirSink) appendRound(ctx context.Context, step *dirStep, parts []*partition) bool {
	budget := s.c.roundBytes(dirRound)
	share := max(budget/max(1, len(parts)), min(budget, dirRound/4))
	// Limit the fetch to s.fetchBytes. The records from a source cluster arrive in one response, and even a
	// slow connection must deliver that response within the timeout.
	fetchBytes, began := min(budget, s.fetchBytes), time.Now()
	parts, full := s.c.prefetch(ctx, parts, s.readAt, fetchBytes, false)
	s.fetchBytes = nextBudget(s.fetchBytes, full, time.Since(began), dirRound)
	total, anyFailed, away := 0, false, false
	for _, p := range parts {
		limit := share
		if p.prefetched {
			limit = math.MaxInt
		} else if total >= budget || away {
			// This partition was not prefetched, and is skipped in two cases. The first is that the budget is
			// used up. The second is that an earlier partition had a transient error: a broker may be down, and
			// each read would wait for its own timeout.
			continue
		}
		a := step.of[p]
		if a == nil {
			a = &appended{partition: p}
			step.of[p], step.all = a, append(step.all, a)
		}
		size, err := s.replicate(ctx, a, limit)
		if r := s.logs[p.TopicPartition]; isForcible(err) {
			a.err = errors.Join(err, r.noteLast(context.WithoutCancel(ctx), &s.c.it))
		} else {
			a.err = errors.Join(err, r.noteLast(context.WithoutCancel(ctx), &s.c.it), r.checkRevision(p, r.copied()))
		}
		a.size += int64(size)
		total, anyFailed, away = total+size, anyFailed || a.err != nil, away || isTransient(a.err)
	}
	return (full || total >= budget/2) && !anyFailed
}

func (s *dirSink) readAt(p *partition) (*cursor, int64) {
	r := s.logs[p.TopicPartition]
	// Read from the end of the replica, even if r.Next is higher. The source had no records between those two
	// offsets, but the source may since have been truncated and have reused the offsets in between.
	if r.Last >= 0 {
		return &r.cursor, max(r.Offsets().End, p.bounds.Start)
	}
	return &r.cursor, r.Next
}

// replicate appends about `budget` bytes of the source's batches to one log of the target, and returns their
// size. It moves the replica's cursor.Next past those batches, and counts their records in `a`.
func (s *dirSink) replicate(ctx context.Context, a *appended, budget int) (size int, err error) {
	p, r := a.partition, s.logs[a.TopicPartition]
	if err := r.checkBounds(p); err != nil {
		return 0, err
	}
	// An append cannot be taken back, so check before the read. The caller checks again after it.
	if err := r.checkRevision(p, r.copied()); err != nil {
		return 0, err
	}
	_, from := s.readAt(p)
	w := &s.writer
	w.reset(r, from, s.dir.TopicOptions(p.Topic))
	complete, err := s.transfer(ctx, p, w, budget)
	if err = cmp.Or(w.flush(), err); err == nil && complete { // an error of the source follows the gathered batches
		r.Next = max(r.Next, p.stop)
	}
	a.records += w.appended.records
	return w.appended.bytes, err
}

// transfer passes about `budget` bytes of the source's batches to w. It reports whether it has reached p.stop.
func (s *dirSink) transfer(ctx context.Context, p *partition, w *setWriter, budget int) (complete bool, _ error) {
	r, from, size := w.to, w.from, 0
	unchecked := p.log.local() == nil
	for b, err := range p.batches(ctx, from, p.stop, r.Times, false, r.inTransaction) {
		if err == nil && unchecked {
			err, unchecked = r.checkLast(ctx, p, &s.c.it), false
		}
		if err != nil {
			return false, err
		}
		sourceSize := b.Size()
		b, selected, err := s.selected(r, b, from)
		if err == nil && !selected {
			continue
		}
		if err == nil && (size == 0 || b.BaseOffset() < w.gathered.next) { // it does not follow one of this call
			if err = w.flush(); err == nil {
				b, err = s.adapt(r, b, from)
			}
		}
		if err == nil {
			p.lastBatch = sourceSize
			err = w.add(b)
		}
		if err == nil && (size == 0 || r.Times != nil && b.IsTransactional()) { // the next steps ask the replica
			err = w.flush()
		}
		if err == nil && b.BaseOffset() < from && r.Offsets().Start == b.BaseOffset() {
			err = r.DeleteBefore(from) // the first batch has records below `from`
		}
		if err != nil {
			return false, err
		}
		if size += b.Size(); size >= budget {
			return false, nil
		}
	}
	return true, nil
}

// syncsAtOnce is how many logs a step syncs at the same time. The file system can then commit them together.
const syncsAtOnce = 16

// sync syncs the logs that a step has appended to, and returns the error of each.
func (s *dirSink) sync(all []*appended) []error {
	errs := make([]error, len(all))
	waiting.ForEach(syncsAtOnce, len(all), func(i int) {
		errs[i] = s.logs[all[i].TopicPartition].Sync()
	})
	return errs
}

// syncAndAdvance syncs the logs that a step has appended to, and advances their positions.
func (s *dirSink) syncAndAdvance(ctx context.Context, all []*appended) (err error) {
	unsynced := s.sync(all)
	for i, a := range all {
		if unsynced[i] == nil {
			s.positions.note(a.TopicPartition, s.logs[a.TopicPartition])
		}
	}
	err = s.positions.save(ctx)
	for i, a := range all {
		if next := s.logs[a.TopicPartition].Next; unsynced[i] == nil && (a.size > 0 || next != a.next) {
			s.c.advance(a.partition, next, a.records, a.size)
		}
		if failure := errors.Join(a.err, unsynced[i]); failure != nil && err == nil {
			err = s.c.failSource(ctx, failure, a.partition)
		}
	}
	return err
}

// selected returns the part of a batch that is in the replica's range, or false if there is none. It converts a batch
// that has an old message format. A marker is selected if the replica may need it.
func (s *dirSink) selected(r *replica, b record.Batch, from int64) (_ record.Batch, found bool, err error) {
	if b.Magic() < record.MagicV2 {
		b, err = s.convert(b)
	}
	switch {
	case err != nil || r.Times == nil:
		return b, true, err
	case b.IsControl():
		return b, r.inTransaction(), nil
	}
	return r.Times.filter(b, from, &s.filtered, &s.c.it)
}

// adapt prepares a batch and the replica for the append. If the replica is empty, adapt moves its log start to the
// batch's base offset. If the replica already holds records, adapt removes from the batch the records that must not be
// appended.
func (s *dirSink) adapt(r *replica, b record.Batch, from int64) (record.Batch, error) {
	switch o := r.Offsets(); {
	case o.Start == o.End && o.End != b.BaseOffset():
		return b, r.TruncateFullyAndStartAt(b.BaseOffset())
	case o.Start < o.End && b.BaseOffset() < max(from, o.End):
		// Remove the batch's first records. There are two possible reasons. Either they were already copied,
		// and the source has since merged their batch with later batches. Or they are below the source's log
		// start.
		return compaction.Slice(b, max(from, o.End), b.NextOffset())
	}
	return b, nil
}

// convert returns a message set of Kafka 0.10 or older as a batch with the same offsets.
func (s *dirSink) convert(old record.Batch) (record.Batch, error) {
	s.builder.Reset(record.BuilderOptions{})
	for r, err := range old.Records(&s.c.it) {
		if err != nil {
			return old, err
		}
		// Only a malformed wrapper message has records beyond the last offset in its header. Drop them,
		// because the header decides where the source log ends.
		if r.Offset > old.LastOffset() {
			break
		}
		if s.builder.Len() == 0 {
			s.builder.Reset(record.BuilderOptions{BaseOffset: r.Offset, LeaderEpoch: record.NoLeaderEpoch, Codec: old.Codec()})
		}
		if err := s.builder.AppendAt(r.Offset, *r); err != nil {
			return old, err
		}
	}
	encoded, err := s.builder.Build()
	if err != nil {
		return old, err
	}
	return record.Parse(encoded)
}

func (s *dirSink) translate(p *partition, o offsetslog.GroupOffset) int64 {
	has := s.logs[p.TopicPartition].Offsets()
	return max(has.Start, min(o.Offset, has.End))
}

// confirm has nothing to check: the Dir is locked, so no other process can change it.
func (*dirSink) confirm(context.Context, []*partition) error { return nil }

func (s *dirSink) groups() (groupStore, error) {
	if s.store == nil {
		store, err := offsetslog.Open(s.dir, offsetslog.Options{Retention: -1, RetentionCheckInterval: -1})
		if err != nil {
			return nil, err
		}
		s.store = store
	}
	return s.store, nil
}

func (s *dirSink) finish(_ context.Context, parts []*partition) error {
	for _, p := range parts {
		r := s.logs[p.TopicPartition]
		if stable, err := r.LastStableOffset(); err != nil {
			return err
		} else if stable < r.Offsets().End {
			s.c.warnf("%s has an open transaction at offset %d: read_committed consumers stop there until a later copy brings its end", p, stable)
		}
	}
	return nil
}
