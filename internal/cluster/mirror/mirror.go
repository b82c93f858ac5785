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
	"github.com/seglog/seglog/internal/base/waiting"
	"github.com/seglog/seglog/internal/cluster/kafka"
	"github.com/seglog/seglog/offsetslog"
	"github.com/seglog/seglog/record"
)

const (
	// DefaultInterval is the default of Options.Interval.
	DefaultInterval = 200 * time.Millisecond
	// listEvery is the time between two listings of the topics, and groupsEvery is the shortest time between
	// two copies of the groups. Both are multiples of Options.Interval.
	listEvery, groupsEvery = 10, 10
	// firstRetry and lastRetry are the first and the longest pause before a failed partition is retried. Both
	// are multiples of Options.Interval. The pause doubles after each failure.
	firstRetry, lastRetry = 2, 150
	// maxPause limits the pause between two sessions. It is a multiple of Options.Interval.
	maxPause = 25
	// maxSessions is how many sessions in a row may fail before Copier.Run gives up. This limit does not apply
	// with Options.Follow.
	maxSessions = 3
)

// Options are the settings of a Copier. Callbacks run in the goroutine of Run, and may be nil.
type Options struct {
	// Follow keeps the copy running as new records and topics arrive, and retries until an outage ends.
	Follow bool
	// Persist, together with the field Follow, keeps the copy running after every error except ErrFenced.
	// Failed partitions are retried.
	Persist bool
	// Interval is the pause between two steps once a copy with Options.Follow has caught up. Default: 200 ms.
	Interval time.Duration
	// From is a function that returns the source offset at which to start copying a partition. It applies only
	// if the target has no position for that partition. The function To returns the source offset at which to
	// stop.
	From, To func(seglog.Offsets) int64
	// Since and Until, unless zero, select records by their timestamps, as in seglog.IterOptions. A partition that
	// has a position keeps its earlier Since, unless this one is earlier still.
	Since, Until time.Time
	// BytesPerSecond limits the bytes that are written to the target. 0 means no limit.
	BytesPerSecond int64
	// Force names the topics that are copied despite ErrOvertaken, ErrRecreated, ErrDiverged and ErrLeftOut.
	Force    Patterns
	NoGroups bool

	// Warn gets each warning once.
	Warn func(text string)
	// Trouble is called with an error after which Run will retry: either a session has failed, or a partition is
	// waiting for a leader or a marker. Trouble is called with nil once a later step has completed and no
	// partition is waiting.
	Trouble func(error)
	// Advanced reports a position: the target has all records of the source log `l` below the offset `next`.
	// For a local log, that holds as long as its Invalidations().Lowerings() equals `lowerings`.
	Advanced func(l Log, next, lowerings int64)
	// Progress gets the bytes written so far and an estimate of the total, which is 0 if there is none.
	Progress func(done, total int64)
}

// Target is what a copy writes: see ToCluster and ToDir.
type Target interface {
	open(context.Context, *Copier) (sink, error)
}

// sink is an open Target, and lasts for one session. A method that meets an error in a single partition calls
// Copier.fail itself.
//
// An error that a method returns ends the session, with two exceptions. The Copier passes an error from
// sink.attach to Copier.fail, for all partitions of that call. The groupMover handles an error from sink.groups
// or sink.shares.
type sink interface {
	// prepare lets the sink look up many topics with few requests. The Copier calls it first, and then calls
	// sink.attach for each of those topics.
	prepare(ctx context.Context, topics []Topic) error
	// attach sets up a topic in the target. It calls Copier.begin for each partition in `parts` that can be
	// copied.
	attach(ctx context.Context, t Topic, parts []*partition) error
	// limit returns the offset up to which a log can be copied.
	limit(Bounds) int64
	// copy copies some of the records that the target lacks, and calls Copier.advance once they are stored.
	copy(ctx context.Context, parts []*partition) error
	// translate returns the offset in the target for a group's offset in the source.
	translate(p *partition, o offsetslog.GroupOffset) int64
	// confirm returns an error if the target no longer has what was copied to the partitions.
	confirm(ctx context.Context, parts []*partition) error
	groups() (groupStore, error)
	shares() (shareStore, error)
	// finish is called at the end of a copy without Options.Follow, to warn about open transactions.
	finish(ctx context.Context, parts []*partition) error
	close() error
}

// partition is a partition of the source during one session.
type partition struct {
	offsetslog.TopicPartition
	id     string // the topic id in the source, or "" if there is none
	log    Log
	bounds Bounds
	// active is true while the partition is attached, and has not failed.
	active bool
	// The next five fields are offsets in the source.
	first int64 // where this session started
	next  int64 // the next offset to copy
	stop  int64 // where the current round stops at the latest
	until int64 // the end of the records that can be copied now
	goal  int64 // where the copy ends; -1 if that is not known yet, and math.MaxInt64 if it has no end
	// misses counts consecutive reads that failed because retention or a truncation had removed their offset.
	misses int
	// oldestGroup is the lowest offset that any group has in this source partition. It is -1 until the groups
	// have been read, and math.MaxInt64 if no group has an offset here.
	oldestGroup int64
	// turn is the value of Copier.turn when the partition last advanced. A step begins with the partitions that
	// have the lowest value in this field, so that none starves.
	turn int
	// lastBatch is the size in bytes of the source batch that contains the last copied record. It is 0 if
	// unknown.
	lastBatch int
	// ratio is packer.ratio after the last batch for a cluster. It is 0 if unknown.
	ratio float64
	// prefetched means that the records below the offset `stop` are already in memory.
	prefetched bool
}

func (p *partition) String() string { return fmt.Sprintf("%s-%d", p.Topic, p.Partition) }

// Totals count what a Copier has done.
type Totals struct {
	Topics, Partitions int
	// Records and Bytes count what was written. The field Groups counts the groups for which the copy has
	// committed an offset in the target.
	Records, Bytes int64
	Groups         int
}

// Copier is one copy. The method Run may be called once. The methods Totals and Err may be called from any
// goroutine.
type Copier struct {
	source Source
	target Target
	opts   Options

	parts          map[offsetslog.TopicPartition]*partition
	topics         []Topic
	inflows        inflows
	relist         bool
	turn           int // counts the advances of partitions
	failedSessions int // counts the sessions that have failed since the copy last made progress
	pace           waiting.Pace
	it             record.Iterator
	warned         map[string]bool
	movedGroups    map[string]bool                    // the names of the groups counted in Totals.Groups
	begun          map[offsetslog.TopicPartition]bool // the partitions that have been active in this run

	mu       sync.Mutex
	totals   Totals
	failures map[offsetslog.TopicPartition]failure
	groupErr error
	trouble  error
}

// New returns a Copier. The Copier closes the source when Run ends.
func New(source Source, target Target, opts Options) *Copier {
	opts.Interval = cmp.Or(opts.Interval, DefaultInterval)
	return &Copier{
		source: source, target: target, opts: opts, pace: waiting.Pace{BytesPerSecond: opts.BytesPerSecond},
		warned: map[string]bool{}, movedGroups: map[string]bool{}, begun: map[offsetslog.TopicPartition]bool{},
		failures: map[offsetslog.TopicPartition]failure{},
	}
}

// Totals returns what was done so far.
func (c *Copier) Totals() Totals {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.totals
}

// Err returns the current errors. The result `failures` lists the errors of the partitions and groups that
// could not be copied. The result `trouble` is the error after which Run is retrying, or nil.
func (c *Copier) Err() (failures []error, trouble error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, tp := range slices.SortedFunc(maps.Keys(c.failures), compare) {
		if f := c.failures[tp]; f.waiting.IsZero() {
			failures = append(failures, f.err)
		}
	}
	if c.groupErr != nil {
		failures = append(failures, c.groupErr)
	}
	return failures, c.trouble
}

func compare(a, b offsetslog.TopicPartition) int {
	return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
}

// errRestart ends a session, and makes the next session start at once. It is returned after a problem that the
// next session can avoid. For example, the target has refused the records of one partition, and the other
// partitions can continue without that partition. Or the copy has changed a codec, a size limit or the number of
// transactional ids that it uses.
var errRestart = errors.New("the session must begin again")

// errStale ends a session because the target no longer matches the session's view of it. The next session
// reads the target again and finds the cause.
var errStale = errors.New("the target has changed")

// ErrHanging means that the state topic has records of an earlier transaction of the copy, but no marker for
// that transaction. The position is then unknown. Either the target's transaction coordinator has already ended
// the transaction, or the transaction is still open under a transactional id that this session has not fenced.
// Run retries after this error, because the marker may still appear. For example, the marker may exist but not
// yet be visible on a newly elected leader.
var ErrHanging = errors.New("the target has a hanging transaction")

// isTransient reports whether a new session may succeed after the error.
func isTransient(err error) bool {
	return kafka.IsPassing(err) || errors.Is(err, errStale) || errors.Is(err, ErrHanging)
}

// Run copies until the target has everything that the source had at the start. With Options.Follow, it copies
// until ctx ends. Without Options.Follow, a partition that fails does not stop the others, and Run returns the
// errors of all failed partitions.
func (c *Copier) Run(ctx context.Context) error {
	defer c.it.Close()
	for {
		err := c.session(ctx)
		c.failedSessions++
		switch {
		case ctx.Err() != nil:
			return waiting.Err(ctx)
		case err == errRestart:
			c.failedSessions = 0
			continue
		case err == nil:
			failures, _ := c.Err()
			return errors.Join(failures...)
		case errors.Is(err, ErrFenced), !c.opts.Persist && !isTransient(err):
			return err
		case !c.opts.Follow && (c.failedSessions >= maxSessions || errors.Is(err, kafka.ErrUnreachable)):
			return err
		}
		c.setTrouble(err)
		if err := waiting.Sleep(ctx, c.opts.Interval*time.Duration(min(1<<min(c.failedSessions-1, 8), maxPause))); err != nil {
			return err
		}
	}
}

func (c *Copier) setTrouble(err error) {
	c.mu.Lock()
	before := c.trouble
	c.trouble = err
	c.mu.Unlock()
	if c.opts.Trouble != nil && fmt.Sprint(before) != fmt.Sprint(err) {
		c.opts.Trouble(err)
	}
}

// session opens the source and the target, and copies until the copy is complete or an error occurs.
func (c *Copier) session(ctx context.Context) (err error) {
	defer c.source.Close()
	c.parts = map[offsetslog.TopicPartition]*partition{}
	if err := c.list(ctx); err != nil {
		return err
	}
	s, err := c.target.open(ctx, c)
	if err != nil {
		return err
	}
	defer func() {
		if closed := s.close(); closed != nil {
			err = errors.Join(err, closed)
		}
	}()
	groups := newGroupMover(c, s)
	for listed := time.Now(); ; {
		if c.opts.Follow && (c.relist || time.Since(listed) > listEvery*c.opts.Interval) {
			if err := c.list(ctx); err != nil {
				return err
			}
			listed = time.Now()
		}
		// Read the groups' offsets before the step. The records below those offsets are then copied before
		// the groups are moved.
		if err := groups.read(ctx); err != nil {
			return err
		}
		more, err := c.step(ctx, s)
		awaited := c.firstWaiting()
		if err == nil && (c.opts.Follow || !more && awaited == nil) {
			err = groups.move(ctx)
		}
		if err != nil {
			return err
		}
		failures, _ := c.Err()
		if gaveUp := slices.ContainsFunc(failures, mustWait); awaited != nil || !gaveUp {
			c.setTrouble(awaited)
		}
		switch {
		case c.opts.Follow && !c.opts.Persist && len(failures) > 0:
			return nil
		case more:
		case !c.opts.Follow && awaited == nil:
			return s.finish(ctx, c.where(func(p *partition) bool { return p.active }))
		default:
			if err := waiting.Sleep(ctx, c.opts.Interval); err != nil {
				return err
			}
		}
	}
}

// list reads the source's topics, and updates c.topics and c.parts to match them.
func (c *Copier) list(ctx context.Context) (err error) {
	c.topics, err = c.source.Topics(ctx)
	if err != nil {
		return err
	}
	before := c.parts
	c.parts, c.relist = map[offsetslog.TopicPartition]*partition{}, false
	for _, t := range c.topics {
		for n, log := range t.Logs {
			tp := offsetslog.TopicPartition{Topic: t.Name, Partition: n}
			c.parts[tp] = before[tp]
			if before[tp] == nil || before[tp].log != log {
				c.parts[tp] = &partition{TopicPartition: tp, id: idText(t.ID), log: log, goal: -1, oldestGroup: -1}
			}
		}
	}
	for tp, p := range before {
		if c.parts[tp] == nil {
			c.warnf("the topic %s was deleted in the source, with any records that were not copied; its copy stays", p.Topic)
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	maps.DeleteFunc(c.failures, func(tp offsetslog.TopicPartition, _ failure) bool { return c.parts[tp] == nil })
	c.totals.Topics, c.totals.Partitions = len(c.topics), len(c.parts)
	return nil
}

// where returns the partitions that match the predicate, sorted by topic and partition number.
func (c *Copier) where(wanted func(*partition) bool) (parts []*partition) {
	for _, p := range c.parts {
		if wanted(p) {
			parts = append(parts, p)
		}
	}
	slices.SortFunc(parts, func(a, b *partition) int { return compare(a.TopicPartition, b.TopicPartition) })
	return parts
}

// step attaches the inactive partitions that are due (see Copier.due), and copies a bounded amount of data.
// It reports whether there is more to copy right away.
func (c *Copier) step(ctx context.Context, s sink) (more bool, err error) {
	parts, err := c.refresh(ctx, c.where(func(p *partition) bool {
		// Include a failed partition even if it has nothing left to copy, so that this step can clear its
		// failure.
		_, failed := c.failures[p.TopicPartition]
		return c.due(p) || p.active && (p.next < p.goal || failed)
	}))
	if err != nil {
		return false, err
	}
	_, toCluster := s.(*clusterSink)
	if toCluster && slices.ContainsFunc(parts, func(p *partition) bool { return !p.active || p.next != p.bounds.Stable }) {
		if err := c.readInflows(ctx); err != nil {
			return false, err
		}
	}
	if err := c.attach(ctx, s, parts); err != nil {
		return false, err
	}
	parts = slices.DeleteFunc(parts, func(p *partition) bool {
		if !p.active {
			return true
		}
		if p.goal < 0 {
			p.goal = math.MaxInt64
		}
		p.until = min(p.goal, s.limit(p.bounds))
		if !c.opts.Follow {
			p.goal = p.until
		}
		idle := p.until <= p.next && p.bounds.End >= p.next
		if hanging := p.heldUp(); toCluster && idle && hanging != nil {
			_ = c.fail(ctx, hanging, p) // it fails only if ctx has ended, which the next call finds too
		} else if idle {
			c.succeed(p)
		}
		return idle
	})
	written := c.totals.Bytes
	slices.SortStableFunc(parts, func(a, b *partition) int { return cmp.Compare(a.turn, b.turn) })
	if err := s.copy(ctx, parts); err != nil {
		return false, err
	}
	c.failedSessions = 0
	c.reportProgress()
	more = slices.ContainsFunc(parts, func(p *partition) bool { return p.active && p.next < p.until || !c.opts.Follow && c.due(p) })
	return more, c.pace.Take(ctx, int(c.totals.Bytes-written))
}

// heldUp returns an error if a transaction that nothing will end keeps p from its goal.
func (p *partition) heldUp() error {
	if log := p.log.local(); log != nil && p.until <= p.next {
		return log.Hooks().CheckHanging(min(p.goal, p.next+1))
	}
	return nil
}

// topicsAtOnce is how many topics one call of sink.prepare gets.
const topicsAtOnce = 200

// attach attaches those of the partitions that are not active.
func (c *Copier) attach(ctx context.Context, s sink, parts []*partition) error {
	unattached := map[string][]*partition{}
	for _, p := range parts {
		if !p.active {
			unattached[p.Topic] = append(unattached[p.Topic], p)
		}
	}
	topics := slices.DeleteFunc(slices.Clone(c.topics), func(t Topic) bool { return unattached[t.Name] == nil })
	for some := range slices.Chunk(topics, topicsAtOnce) {
		if source, remote := c.source.(*clusterSource); remote {
			source.prefetchSettings(ctx, some)
		}
		if err := s.prepare(ctx, some); err != nil {
			return err
		}
		for _, t := range some {
			if err := c.fail(ctx, s.attach(ctx, t, unattached[t.Name]), unattached[t.Name]...); err != nil {
				return err
			}
		}
	}
	return nil
}

// refresh reads the bounds of partitions, and returns those that have not failed. It deactivates a partition whose log
// may have been truncated, so that attaching it again checks the position. The bounds do not show a truncation once the
// log has grown again.
func (c *Copier) refresh(ctx context.Context, parts []*partition) (good []*partition, err error) {
	logs := make([]Log, len(parts))
	for i, p := range parts {
		logs[i] = p.log
	}
	if err := c.source.Refresh(ctx, logs); err != nil {
		return nil, err
	}
	for _, p := range parts {
		lowerings := p.bounds.lowerings
		p.bounds, err = p.log.Bounds()
		if err == nil && c.opts.Follow && p.bounds.lowerings != lowerings {
			p.active = false
		}
		if err == nil && p.goal < 0 && c.opts.To != nil {
			p.goal = p.seek(c.opts.To)
		}
		if err == nil {
			good = append(good, p)
		} else if err := c.failSource(ctx, err, p); err != nil {
			return nil, err
		}
	}
	return good, nil
}

// begin makes a partition active. `next` is the source offset at which the copy continues.
func (c *Copier) begin(p *partition, next int64) {
	if !c.begun[p.TopicPartition] {
		c.failedSessions = 0
	}
	p.active, p.first, p.next, c.begun[p.TopicPartition] = true, next, next, true
	if c.opts.Advanced != nil {
		c.opts.Advanced(p.log, next, p.bounds.lowerings)
	}
}

// advance notes that the target has stored everything below the source offset `next`, and updates the totals.
func (c *Copier) advance(p *partition, next, records, bytes int64) {
	c.turn++
	p.next, p.misses, p.turn = next, 0, c.turn
	c.succeed(p)
	c.count(records, bytes)
	if c.opts.Advanced != nil {
		c.opts.Advanced(p.log, next, p.bounds.lowerings)
	}
}

func (c *Copier) count(records, bytes int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.totals.Records += records
	c.totals.Bytes += bytes
}

// maxWarnings limits how many warnings are remembered to suppress duplicates. After that many, earlier
// warnings may be repeated.
const maxWarnings = 10000

func (c *Copier) warnf(format string, args ...any) {
	text := fmt.Sprintf(format, args...)
	if c.warned[text] || c.opts.Warn == nil {
		return
	}
	if len(c.warned) >= maxWarnings {
		clear(c.warned)
	}
	c.warned[text] = true
	c.opts.Warn(text)
}

func (c *Copier) reportProgress() {
	if c.opts.Progress == nil {
		return
	}
	var done, all float64
	for _, p := range c.parts {
		if p.active && p.until > p.first {
			done, all = done+float64(p.next-p.first), all+float64(p.until-p.first)
		}
	}
	var total int64
	if done > 0 && !c.opts.Follow {
		total = int64(float64(c.totals.Bytes) * all / done)
	}
	c.opts.Progress(c.totals.Bytes, total)
}
