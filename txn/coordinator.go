package txn

import (
	"cmp"
	"container/list"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"math"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"
	"unicode/utf8"
	"weak"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/base/waiting"
	"github.com/seglog/seglog/offsetslog"
)

// Coordinator runs the transactions of a Dir. A Dir must have only one. You may call its
// methods from any goroutine. A context can stop a call before it begins; a call that has
// begun waits for the disk. With seglog.RemoteOptions.Sync it also waits for the remote store, and
// returns ErrNotAvailable after that option's Timeout.
type Coordinator struct {
	dir     *seglog.Dir
	store   *offsetslog.Store // nil in AbortStored
	opts    Options
	logger  *slog.Logger
	ids     *ProducerIDs
	state   *stateLog
	cluster cluster
	remote  *waiting.Limit // nil unless the Dir has Remote.Sync

	// Lock order: alarms.turn, rewinds.turn, entry.mu, the hold of a partition, rewinds.mu, then mu or the locks of
	// the state log, the store and the logs.
	mu      sync.RWMutex
	entries map[string]*entry
	idle    idleIDs

	rewinds                      rewinds
	orphans                      orphans
	alarms                       alarms
	committed, aborted, timedOut atomic.Int64

	closed     atomic.Bool
	close      func() error
	stop       context.CancelFunc
	background sync.WaitGroup
}

// Hooks returns the methods that only seglog's own packages call. A program does not need them, and they may change in
// any release.
func (c *Coordinator) Hooks() coordinatorHooks { return coordinatorHooks{c} }

type coordinatorHooks struct{ *Coordinator }

// entry is one transactional id. Its lock is held for the whole of a request, so that no
// record slips in between a decision and its markers.
type entry struct {
	mu sync.Mutex
	// Metadata is the last record appended to log. It counts once log is on disk up to end.
	Metadata
	log    *seglog.Log
	end    int64
	offset int64 // of the record that append wrote last

	// started and updated are Started and Updated on the monotonic clock, so that a step of
	// the wall clock neither ends a transaction nor keeps it open.
	started, updated time.Time
	idle             *list.Element // in Coordinator.idle, whose lock guards it
	// summary is for Stats, which must not wait for mu during an outage of the remote store.
	summary summary

	// written holds what must be on disk before the next step: the records of an ongoing
	// transaction, or the markers of a prepared one.
	written positions
	// spans holds the offsets of the ongoing transaction. It is nil if an earlier process began that.
	spans map[TopicPartition]span
	// outcomes are the headers for the records of the decision and the end.
	outcomes []seglog.Header
	// marked holds the partitions that got their marker in a round that failed elsewhere.
	marked map[TopicPartition]bool
	// renewed is the session that asked for the present epoch. It may ask again.
	renewed Session
	// sessionEnded says that a rewind has ended the session. Its producer is answered as if the id had expired.
	sessionEnded bool
	alarmed      bool
	removed      bool
	buf          []byte
}

// Open loads the transactions of a Dir. store is the Dir's store of offsets.
//
// Open finishes the transactions that have a decision. It aborts those that have timed out,
// and those that a Producer of an earlier process left open. Kafka clients may continue
// theirs. A transaction that cannot be finished yet does not fail Open: see Events.Failed.
//
// If the directory may lack acknowledged writes, after a restore or a loss in a partition, the Coordinator
// aborts all transactions, ends all sessions and removes the members of all groups, so that no client builds on
// a lost write.
//
// Close the Coordinator first, then the store, then the Dir.
func Open(dir *seglog.Dir, store *offsetslog.Store, opts Options) (*Coordinator, error) {
	if dir == nil {
		return nil, errNoDir
	}
	if store == nil {
		return nil, &seglog.OptionError{Field: "store", Value: "nil", Want: "the result of offsetslog.Open"}
	}
	if _, taken := inUse.LoadOrStore(weak.Make(dir), nil); taken {
		return nil, fmt.Errorf("open transactions: %w: the Dir has a Coordinator already; share that one, or close it first", seglog.ErrLocked)
	}
	c, err := load(dir, store, opts)
	if err == nil {
		err = c.resetAfterRestore()
	}
	if err != nil {
		inUse.Delete(weak.Make(dir))
		return nil, fmt.Errorf("open transactions: %w", err)
	}
	ctx, stop := context.WithCancel(context.Background())
	c.stop, c.close = stop, sync.OnceValue(c.closeOnce)
	dir.Hooks().OnOpenTransaction(c.willEnd)
	store.Hooks().Rewinds().Watchers.Store(c, func() { _ = c.followRewinds() }) // Maintain tries again and reports
	c.report(errors.Join(c.problems()...))
	c.report(errors.Join(c.each(c.abortLocal), c.Maintain(ctx)))
	if c.opts.CheckInterval > 0 {
		c.background.Go(func() { c.maintainOnTheClock(ctx) })
	}
	return c, nil
}

func load(dir *seglog.Dir, store *offsetslog.Store, opts Options) (*Coordinator, error) {
	given := opts.IDExpiration
	opts, err := opts.withDefaults()
	if err != nil {
		return nil, err
	}
	expiration, err := dir.Hooks().RememberedLimit("transactional.id.expiration.ms", given, opts.IDExpiration)
	if err != nil {
		return nil, err
	}
	opts.IDExpiration = cmp.Or(expiration, opts.IDExpiration)
	ids, err := OpenProducerIDs(dir)
	if err != nil {
		return nil, err
	}
	topic := dir.TopicOptions(Topic)
	if p := topic.CleanupPolicy; !p.Compacts() || p.Deletes() {
		return nil, &seglog.OptionError{Field: "CleanupPolicy of " + Topic, Value: p.String(), Want: "compact: remove the policy from the settings of the topic"}
	}
	cluster := clusterOf(dir)
	state, loaded := loadStateLog(dir, cluster, opts)
	c := &Coordinator{
		dir: dir, store: store, opts: opts, ids: ids, state: state, cluster: cluster, entries: map[string]*entry{},
		logger: dir.Hooks().ReportingLogger(topic.Logger),
	}
	if remote := dir.Hooks().RemoteOptions(); remote.Sync {
		c.remote = waiting.NewLimit(remote.Timeout, seglog.ErrNotShipped)
	}
	slices.SortFunc(loaded, func(a, b Metadata) int { return cmp.Or(cmp.Compare(a.Updated, b.Updated), compareIDs(a, b)) })
	c.orphans.inherit(loaded)
	now := time.Now()
	for _, m := range loaded {
		// A killed process may have left its last records unsynced.
		log := state.logs[state.partitionFor(m.ID)]
		e := &entry{Metadata: m, log: log, end: log.Offsets().End, started: monotonic(now, m.Started), updated: monotonic(now, m.Updated)}
		c.entries[m.ID] = e
		c.idle.update(e)
		e.summarize()
	}
	return c, nil
}

// monotonic returns a stored time with the monotonic reading of now. A time in the future
// counts as now: the clock has stepped back since.
func monotonic(now time.Time, millis int64) time.Time {
	return now.Add(-max(0, now.Sub(time.UnixMilli(millis))))
}

// Dir returns the directory that Open was given.
func (c *Coordinator) Dir() *seglog.Dir { return c.dir }

// Options returns the options in effect, with their defaults filled in.
func (c *Coordinator) Options() Options { return c.opts }

// Store returns the store of offsets that Open was given.
func (c *Coordinator) Store() *offsetslog.Store { return c.store }

// ProducerIDs returns the source of ids for producers without transactions.
func (c *Coordinator) ProducerIDs() *ProducerIDs { return c.ids }

// Close waits for running calls and aborts the open transactions of Producers. Those of
// Kafka clients stay open. A second Close returns the result of the first.
func (c *Coordinator) Close() error { return c.close() }

func (c *Coordinator) closeOnce() error {
	defer inUse.Delete(weak.Make(c.Dir()))
	defer c.dir.Hooks().OnOpenTransaction(nil)
	c.stop()
	c.remote.EndAfter(closeGrace)
	c.background.Wait()
	c.closed.Store(true)
	c.store.Hooks().Rewinds().Watchers.Delete(c)
	c.rewinds.turn.Lock()
	defer c.rewinds.turn.Unlock()
	return errors.Join(c.each(c.abortLocal), c.state.ends().sync())
}

func (c *Coordinator) abortLocal(e *entry) error {
	if !e.local || e.State != Ongoing {
		return nil
	}
	return c.fence(e)
}

// each calls do with every id locked in turn. It goes on when one fails.
func (c *Coordinator) each(do func(*entry) error) error {
	c.mu.RLock()
	entries := slices.Collect(maps.Values(c.entries))
	c.mu.RUnlock()
	var errs []error
	for _, e := range entries {
		e.mu.Lock()
		if e.exists() && !e.removed {
			if err := do(e); err != nil {
				errs = append(errs, fmt.Errorf("transactional id %q: %w", e.ID, err))
			}
		}
		e.mu.Unlock()
	}
	slices.SortFunc(errs, compareErrors)
	return errors.Join(errs...)
}

func compareErrors(a, b error) int { return cmp.Compare(a.Error(), b.Error()) }

// lock returns the locked entry of an id. Without create, an unknown id is ErrNotFound.
func (c *Coordinator) lock(id string, create bool) (*entry, error) {
	if id == "" || len(id) > math.MaxInt16 || !utf8.ValidString(id) {
		return nil, ErrInvalidID
	}
	if err := c.state.broken[c.state.partitionFor(id)]; err != nil {
		return nil, unavailable(err)
	}
	for !c.closed.Load() {
		e := c.find(id, create)
		if e == nil && create {
			if err := c.evict(); err != nil {
				return nil, err
			}
			continue
		}
		if e == nil {
			return nil, ErrNotFound
		}
		e.mu.Lock()
		switch {
		case e.removed || c.closed.Load():
			e.mu.Unlock()
		case !create && !e.exists():
			e.mu.Unlock()
			return nil, ErrNotFound
		default:
			return e, nil
		}
	}
	return nil, errClosed
}

func (c *Coordinator) find(id string, create bool) *entry {
	c.mu.RLock()
	e := c.entries[id]
	c.mu.RUnlock()
	if e != nil || !create {
		return e
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if e = c.entries[id]; e == nil && !c.fullLocked() {
		e = &entry{Metadata: newMetadata(strings.Clone(id))} // id may point into a request
		c.entries[e.ID] = e
	}
	return e
}

func (c *Coordinator) remove(e *entry) {
	c.mu.Lock()
	defer c.mu.Unlock()
	e.removed = true
	delete(c.entries, e.ID)
}

// append makes next the state of e, or writes a tombstone if next is Dead. It does not sync.
func (c *Coordinator) append(e *entry, next Metadata) (err error) {
	if e.log == nil {
		e.log, err = c.state.logFor(e.ID)
		if err != nil {
			return unavailable(err)
		}
	}
	now := time.Now()
	next.Updated = now.UnixMilli()
	e.buf = appendKey(e.buf[:0], e.ID)
	r := seglog.Record{Timestamp: next.Updated, Key: e.buf}
	if next.State != Dead {
		e.buf = next.appendValue(e.buf)
		r.Value = e.buf[len(r.Key):]
	}
	if next.State.prepared() || next.State == CompleteCommit || next.State == CompleteAbort {
		r.Headers = e.outcomes
	}
	// If only the store had a commit after a power loss, this directory would abort the transaction. A later
	// restore would then commit records that consumers have already skipped.
	opts := seglog.AppendOptions{Sync: &never, ShipAfterSync: next.State == PrepareCommit && c.opts.Sync != seglog.SyncNever}
	at, err := e.log.Append([]seglog.Record{r}, &opts)
	if err != nil {
		return unavailable(err)
	}
	e.offset = at.LastOffset
	if next.State.Open() && !e.State.Open() {
		e.started = now
	}
	e.Metadata, e.renewed, e.updated = next, Session{}, now
	c.idle.update(e)
	e.summarize()
	return nil
}

// write is append, and waits for the disk. If only the wait fails, the state has changed
// and the next request waits again.
func (c *Coordinator) write(e *entry, next Metadata) error {
	if err := c.append(e, next); err != nil {
		return err
	}
	e.end = e.log.Offsets().End
	return c.settle(e)
}

func (c *Coordinator) settle(e *entry) error {
	if e.end == 0 {
		return nil
	}
	if c.opts.Sync != seglog.SyncNever {
		if err := c.awaitStore(e.log, e.end); err != nil {
			return unavailable(err)
		}
	}
	return c.settleLocally(e)
}

// settleLocally is settle for a record that no client relies on before a later write is shipped.
func (c *Coordinator) settleLocally(e *entry) error {
	settle := syncTo
	if c.opts.Sync == seglog.SyncNever {
		settle = func(log *seglog.Log, end int64) error { return log.Hooks().OrderShipment(end) }
	}
	if err := settle(e.log, e.end); err != nil {
		return unavailable(err)
	}
	e.end = 0
	return nil
}

func (e *entry) wrote(log *seglog.Log, end int64) {
	if e.written == nil {
		e.written = positions{}
	}
	e.written[log] = max(e.written[log], end)
}

func (c *Coordinator) syncWritten(e *entry) error {
	if c.opts.Sync == seglog.SyncNever {
		return e.written.order()
	}
	return e.written.sync()
}

// inUse has a key for each Dir with an open Coordinator. A second one would abort the
// transactions of the first.
var inUse sync.Map
