package consumer

import (
	"errors"
	"fmt"
	"runtime/debug"
	"strings"
	"time"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/offsetslog"
)

// AppOptions returns the settings that suit a consumer inside an application. New partitions and members
// are noticed within a second.
func AppOptions(group string, store Coordinator) Options {
	return Options{
		Group: group, Coordinator: store,
		TopicRefresh: time.Second, HeartbeatInterval: time.Second / 2,
	}
}

// holdOffsetsLocked keeps the commits of a consumer that is no member from expiring, and from being reset. It replaces
// the earlier hold without a gap. No partitions end it.
func (c *Consumer) holdOffsetsLocked(partitions []offsetslog.TopicPartition) {
	earlier := c.mu.releaseOffsets
	c.mu.releaseOffsets = nil
	if store := c.opts.Coordinator; store != nil && len(partitions) > 0 && !c.mu.closed {
		unmark, release := store.MarkAssigned(c.opts.Group, c.owner, partitions), store.HoldOffsets(c.opts.Group)
		c.mu.releaseOffsets = func() {
			release()
			unmark()
		}
	}
	if earlier != nil {
		earlier()
	}
}

// explain marks an error of the coordinator as final if its store is closed.
func (c *Consumer) explain(err error) error {
	if errors.Is(err, offsetslog.ErrNotAvailable) && c.opts.Coordinator != nil && c.opts.Coordinator.Closed() {
		return fmt.Errorf("%w: %w", ErrStoreClosed, err)
	}
	return err
}

var errWithin = fmt.Errorf("%w: leave the loop of Records, or the Listener, before you call Close or Unsubscribe", ErrConcurrent)

// callOut notes that this goroutine is about to run the user's code while it holds turn.
func (c *Consumer) callOut() (done func()) {
	before := c.caller.Swap(goroutineID())
	return func() { c.caller.Store(before) }
}

// within reports whether waiting for turn would wait for the calling goroutine itself. Any
// other goroutine may wait, and only the id tells the two apart.
func (c *Consumer) within() bool {
	caller := c.caller.Load()
	return caller != 0 && caller == goroutineID()
}

// goroutineID returns 0 if the runtime's traces change their form. A coroutine of iter.Pull
// counts as the goroutine that has made it, since the two never run at once.
func goroutineID() (id uint64) {
	trace := string(debug.Stack())
	if _, creator, pulled := strings.Cut(trace, "\ncreated by iter.Pull"); pulled {
		_, trace, _ = strings.Cut(creator, " in ")
	}
	_, _ = fmt.Sscanf(trace, "goroutine %d", &id)
	return id
}

// refreshDue looks for what the writer of a read-only Dir has done. The caller holds turn.
func (c *Consumer) refreshDue() error {
	if !c.readOnly || time.Now().Before(c.refreshAt) {
		return nil
	}
	defer func() { c.refreshAt = time.Now().Add(c.opts.RefreshInterval) }()
	return c.dir.Refresh()
}

// notYetOpen reports whether err is about a partition that is being repaired or truncated, or whose writer, in
// another process, has made the directory and no segment yet. The consumer looks again later.
func (c *Consumer) notYetOpen(err error) bool {
	return errors.Is(err, seglog.ErrOffline) || errors.Is(err, errTruncating) ||
		c.readOnly && errors.Is(err, seglog.ErrNotALog) && !errors.Is(err, seglog.ErrCorrupt)
}
