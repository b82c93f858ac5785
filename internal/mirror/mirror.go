// Package mirror copies topics and the offsets of groups from a source to a cluster or a directory.
// logtool copy and package forward use it.
//
// The target alone stores how far the copy is. A run is a series of sessions: each reads that position,
// and any error ends it. So a kill, an outage and a lost answer all take the same path.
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
	"github.com/seglog/seglog/internal/kafka"
	"github.com/seglog/seglog/internal/waiting"
	"github.com/seglog/seglog/offsetslog"
	"github.com/seglog/seglog/record"
)

const (
	// DefaultInterval is the default of Options.Interval.
	DefaultInterval = 200 * time.Millisecond
	// The times between two listings of topics, and two copies of groups, in intervals.
	listEvery, groupsEvery = 10, 10
	// The pause before the next attempt for a failed partition doubles from firstRetry to lastRetry intervals.
	firstRetry, lastRetry = 2, 150
	// maxPause limits the pause between two sessions, in intervals.
	maxPause = 25
	// maxSessions is how many sessions in a row may fail without Follow.
	maxSessions = 3
)

// Options are the settings of a Copier. Callbacks run in the goroutine of Run, and may be nil.
type Options struct {
	// Follow continues as records and topics arrive, and waits out outages.
	Follow bool
	// Persist makes Follow continue after every error but ErrFenced. Failed partitions are tried again.
	Persist bool
	// Interval is the pause when Follow has caught up. Default: 200 ms.
	Interval time.Duration
	// From returns where a partition begins if the target has no position for it. To returns where it ends.
	From, To func(Seeker) (int64, error)
	// BytesPerSecond limits the bytes that are written to the target. 0 means no limit.
	BytesPerSecond int64
	// Force names the topics that continue after ErrOvertaken, ErrRecreated and ErrDiverged.
	Force    Patterns
	NoGroups bool

	// Warn gets each warning once.
	Warn func(text string)
	// Trouble gets an error that Run waits out, and nil when a later session has begun.
	Trouble func(error)
	// Advanced says that the target has all of a log below an offset.
	Advanced func(l Log, next int64)
	// Progress gets the bytes so far, and an estimate of their total or 0.
	Progress func(done, total int64)
}

// Target is what a copy writes: see ToCluster and ToDir.
type Target interface {
	open(context.Context, *Copier) (sink, error)
}

// sink is a target during one session. An error of a method ends the session. Errors of single
// partitions go to Copier.fail.
type sink interface {
	// attach prepares a topic, and calls Copier.begin for each of its partitions that can be copied.
	attach(ctx context.Context, t Topic, parts []*partition) error
	// limit returns the offset up to which a log can be copied.
	limit(Bounds) int64
	// copy copies a part of what the partitions lack, and calls Copier.advance once it is stored.
	copy(ctx context.Context, parts []*partition) error
	// translate returns the offset in the target for a group's offset in the source.
	translate(p *partition, o offsetslog.GroupOffset) int64
	// confirm returns an error if the target no longer has what was copied to the partitions.
	confirm(ctx context.Context, parts []*partition) error
	groups() (groupStore, error)
	shares() (shareStore, error)
	// finish ends a complete copy.
	finish(parts []*partition) error
	close() error
}

// partition is a partition of the source during one session.
type partition struct {
	offsetslog.TopicPartition
	id     string // of its topic
	log    Log
	bounds Bounds
	// active is true while the partition is attached, and has not failed.
	active bool
	// It is copied from first to next in this session. until is the end for now, and goal for good.
	first, next, until, goal int64
	// misses counts the reads in a row whose offset had just left the log.
	misses int
	// oldestGroup is the lowest offset that a group has committed, or -1 before the groups are known.
	oldestGroup int64
}

func (p *partition) String() string { return fmt.Sprintf("%s-%d", p.Topic, p.Partition) }

// Totals count what a Copier has done.
type Totals struct {
	Topics, Partitions int
	// Records and Bytes are what was written. Groups counts those of which an offset was moved.
	Records, Bytes int64
	Groups         int
}

// Copier is one copy. Run may be called once. Totals and Err may be called from any goroutine.
type Copier struct {
	source Source
	target Target
	opts   Options

	parts    map[offsetslog.TopicPartition]*partition
	topics   []Topic
	inflows  inflows
	relist   bool
	turn     int // rotates the partitions, so that none starves
	sessions int // that have failed since the last progress
	pace     waiting.Pace
	it       record.Iterator
	warned   map[string]bool
	moved    map[string]bool                    // groups
	begun    map[offsetslog.TopicPartition]bool // in any session

	mu       sync.Mutex
	totals   Totals
	failures map[offsetslog.TopicPartition]failure
	groupErr error
	trouble  error
}

type failure struct {
	err   error
	at    time.Time
	pause time.Duration // before the next attempt
}

// New returns a Copier. It closes the source when Run ends.
func New(source Source, target Target, opts Options) *Copier {
	opts.Interval = cmp.Or(opts.Interval, DefaultInterval)
	return &Copier{
		source: source, target: target, opts: opts, pace: waiting.Pace{BytesPerSecond: opts.BytesPerSecond},
		warned: map[string]bool{}, moved: map[string]bool{}, begun: map[offsetslog.TopicPartition]bool{},
		failures: map[offsetslog.TopicPartition]failure{},
	}
}

// Totals returns what was done so far.
func (c *Copier) Totals() Totals {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.totals
}

// Err returns the errors of partitions and groups that are not copied, and the error that Run is waiting out.
func (c *Copier) Err() (failures []error, trouble error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, tp := range slices.SortedFunc(maps.Keys(c.failures), compare) {
		failures = append(failures, c.failures[tp].err)
	}
	if c.groupErr != nil {
		failures = append(failures, c.groupErr)
	}
	return failures, c.trouble
}

func compare(a, b offsetslog.TopicPartition) int {
	return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
}

// errRestart ends a session whose transaction has failed for one partition. The others need a new one.
var errRestart = errors.New("the session must begin again")

// errStale ends a session because the target is not as the session knows it. The next one finds the cause.
var errStale = errors.New("the target has changed")

// ErrHanging means that the target's coordinator has ended a transaction of the copy, but the state topic has no
// marker for it. The position is then unknown. It is retried, because a new leader may not show the marker yet.
var ErrHanging = errors.New("the target has a hanging transaction")

func isPassing(err error) bool {
	return kafka.IsPassing(err) || errors.Is(err, errStale) || errors.Is(err, ErrHanging)
}

// Run copies until the target has what the source had at the start, or with Follow until ctx ends. Without
// Follow, a partition that fails does not stop the others, and Run returns the errors of all.
func (c *Copier) Run(ctx context.Context) error {
	defer c.it.Close()
	for {
		err := c.session(ctx)
		c.sessions++
		switch {
		case ctx.Err() != nil:
			return waiting.Err(ctx)
		case err == errRestart:
			c.sessions = 0
			continue
		case err == nil:
			failures, _ := c.Err()
			return errors.Join(failures...)
		case errors.Is(err, ErrFenced), !c.opts.Persist && !isPassing(err):
			return err
		case !c.opts.Follow && (c.sessions >= maxSessions || errors.Is(err, kafka.ErrUnreachable)):
			return err
		}
		c.setTrouble(err)
		if err := waiting.Sleep(ctx, c.opts.Interval*time.Duration(min(1<<min(c.sessions-1, 8), maxPause))); err != nil {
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
		// Groups are read before the records, so that the records below their offsets are copied first.
		if err := groups.read(ctx); err != nil {
			return err
		}
		behind, err := c.step(ctx, s)
		if err == nil && (c.opts.Follow || !behind) {
			err = groups.move(ctx)
		}
		if err != nil {
			return err
		}
		c.setTrouble(nil)
		switch failures, _ := c.Err(); {
		case c.opts.Follow && !c.opts.Persist && len(failures) > 0:
			return nil
		case behind:
		case !c.opts.Follow:
			return s.finish(c.where(func(p *partition) bool { return p.active }))
		default:
			if err := waiting.Sleep(ctx, c.opts.Interval); err != nil {
				return err
			}
		}
	}
}

// list brings the partitions up to date with the source's topics.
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

// where returns some of the partitions, sorted.
func (c *Copier) where(wanted func(*partition) bool) (parts []*partition) {
	for _, p := range c.parts {
		if wanted(p) {
			parts = append(parts, p)
		}
	}
	slices.SortFunc(parts, func(a, b *partition) int { return compare(a.TopicPartition, b.TopicPartition) })
	return parts
}

// due reports whether a partition is to be attached.
func (c *Copier) due(p *partition) bool {
	f, failed := c.failures[p.TopicPartition] // only this goroutine changes the map
	return !p.active && (!failed || c.opts.Persist && time.Since(f.at) > f.pause)
}

// step copies a bounded amount. It reports whether there is more to copy right away.
func (c *Copier) step(ctx context.Context, s sink) (behind bool, err error) {
	parts, err := c.refresh(ctx, c.where(func(p *partition) bool { return c.due(p) || p.active && p.next < p.goal }))
	if err != nil {
		return false, err
	}
	_, toCluster := s.(*clusterSink)
	if toCluster && slices.ContainsFunc(parts, func(p *partition) bool { return !p.active || p.next != p.bounds.Stable }) {
		if err := c.readInflows(ctx); err != nil {
			return false, err
		}
	}
	fresh := map[string][]*partition{}
	for _, p := range parts {
		if !p.active {
			fresh[p.Topic] = append(fresh[p.Topic], p)
		}
	}
	for _, t := range c.topics {
		if fresh[t.Name] != nil {
			if err := c.fail(ctx, s.attach(ctx, t, fresh[t.Name]), fresh[t.Name]...); err != nil {
				return false, err
			}
		}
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
		if idle {
			c.succeed(p)
		}
		return idle
	})
	written := c.totals.Bytes
	first := c.turn % max(1, len(parts))
	if err := s.copy(ctx, slices.Concat(parts[first:], parts[:first])); err != nil {
		return false, err
	}
	c.sessions = 0
	c.reportProgress()
	behind = slices.ContainsFunc(parts, func(p *partition) bool { return p.active && p.next < p.until || !c.opts.Follow && c.due(p) })
	return behind, c.pace.Take(ctx, int(c.totals.Bytes-written))
}

// refresh reads the bounds of partitions, and returns those that have not failed.
func (c *Copier) refresh(ctx context.Context, parts []*partition) (good []*partition, err error) {
	logs := make([]Log, len(parts))
	for i, p := range parts {
		logs[i] = p.log
	}
	if err := c.source.Refresh(ctx, logs); err != nil {
		return nil, err
	}
	for _, p := range parts {
		p.bounds, err = p.log.Bounds()
		if err == nil && p.goal < 0 && c.opts.To != nil {
			p.goal, err = c.seek(ctx, p, c.opts.To)
		}
		if err == nil {
			good = append(good, p)
		} else if err := c.failSource(ctx, err, p); err != nil {
			return nil, err
		}
	}
	return good, nil
}

// begin makes a partition active.
func (c *Copier) begin(p *partition, next int64) {
	if !c.begun[p.TopicPartition] {
		c.sessions = 0
	}
	p.active, p.first, p.next, c.begun[p.TopicPartition] = true, next, next, true
	if c.opts.Advanced != nil {
		c.opts.Advanced(p.log, next)
	}
}

// warnIfFromIgnored is called for a partition in which the target has a position.
func (c *Copier) warnIfFromIgnored(p *partition) {
	if c.opts.From != nil && !c.begun[p.TopicPartition] {
		c.warnf("the topic %s continues where an earlier copy has ended, so --from has no effect on it", p.Topic)
	}
}

// advance notes what the target has stored.
func (c *Copier) advance(p *partition, next, records, bytes int64) {
	p.next, p.misses = next, 0
	c.turn++
	c.succeed(p)
	c.mu.Lock()
	c.totals.Records += records
	c.totals.Bytes += bytes
	c.mu.Unlock()
	if c.opts.Advanced != nil {
		c.opts.Advanced(p.log, next)
	}
}

func (c *Copier) succeed(p *partition) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.failures, p.TopicPartition)
}

// failSource is fail for an error of reading the source, whose log may just have changed.
func (c *Copier) failSource(ctx context.Context, err error, p *partition) error {
	switch {
	case c.opts.Follow && isGone(err):
		p.active, c.relist = false, true
		return nil
	case p.active && p.misses < 3 && (errors.Is(err, seglog.ErrOffsetOutOfRange) || errors.Is(err, seglog.ErrTruncated)):
		p.misses++ // the checks of the next step show whether records are lost
		return nil
	}
	return c.fail(ctx, err, p)
}

// fail stops partitions because of an error, which may be nil. It returns an error that must end the session.
func (c *Copier) fail(ctx context.Context, err error, parts ...*partition) error {
	if err == nil || ctx.Err() != nil || isPassing(err) {
		return err
	}
	for _, p := range parts {
		wasActive := p.active
		p.active = false
		if wasActive && c.forced(p, err) {
			continue // attach moves its position
		}
		if c.opts.Follow && errors.Is(err, seglog.ErrOffline) {
			c.relist = true
			continue
		}
		named := fmt.Errorf("%s: %w", p, err)
		pause := min(max(2*c.failures[p.TopicPartition].pause, firstRetry*c.opts.Interval), lastRetry*c.opts.Interval)
		c.mu.Lock()
		c.failures[p.TopicPartition] = failure{named, time.Now(), pause}
		c.mu.Unlock()
		if c.opts.Persist {
			c.warnf("%v", named)
		}
	}
	return nil
}

func (c *Copier) forced(p *partition, err error) bool {
	return isForcible(err) && c.opts.Force.Match(p.Topic)
}

// maxWarnings limits the memory for warnings. After that many, earlier ones may be repeated.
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

// stepBytes returns how much one step may write, so that a rate limit holds over a fraction of a second.
func (c *Copier) stepBytes(most int) int {
	if rate := c.opts.BytesPerSecond; rate > 0 {
		return int(min(int64(most), rate/4+1))
	}
	return most
}
