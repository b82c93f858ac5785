package seglog

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/seglog/seglog/internal/brokermeta"
	"github.com/seglog/seglog/internal/logfiles"
	"github.com/seglog/seglog/internal/waiting"
)

// workOn calls work with a partition, and with a context that Close ends.
func (d *Dir) workOn(ctx context.Context, tp topicPartition, work func(context.Context, *partition) error) error {
	p, err := d.partition(tp)
	if err != nil {
		return fmt.Errorf("partition %.300s-%d: %w", tp.topic, tp.partition, err)
	}
	return d.untilClose(ctx, func(ctx context.Context) error { return work(ctx, p) })
}

// untilClose calls work with a context that Close ends. Close waits for work.
func (d *Dir) untilClose(ctx context.Context, work func(context.Context) error) error {
	if d.opts.ReadOnly {
		return ErrReadOnly
	}
	if err := d.begin(); err != nil {
		return err
	}
	defer d.working.Done()
	ctx, cancel := waiting.WithStop(ctx)
	defer cancel(nil)
	defer context.AfterFunc(d.running, func() { cancel(ErrClosed) })()
	return work(ctx)
}

func (p *partition) hasCoordinator() bool {
	return p.topic == brokermeta.OffsetsTopic || p.topic == brokermeta.TransactionsTopic || p.topic == brokermeta.ShareTopic
}

// changes says which files of a partition some work may change.
type changes int

const (
	changesNothing changes = iota
	changesIndexes
	changesRecords
)

// whileOffline closes the log, calls work, and opens the log again. The function `work` gets the file
// system through which package repair accepts the Dir's lock as its own.
//
// Unless the work changes records, shipments keep reading the closed log, and nothing waits for the store.
func (p *partition) whileOffline(ctx context.Context, what changes, work func(FS) error) (err error) {
	if err := waiting.Err(ctx); err != nil {
		return err
	}
	if p.hasCoordinator() {
		return fmt.Errorf("%s cannot be taken offline, because a coordinator keeps its content in memory: stop the server, or close the directory, first", p.topicPartition)
	}
	// Most of the wait for the store happens here, while the partition is online.
	began, answers := time.Now(), false
	if what == changesRecords {
		if answers, err = p.shipEnd(ctx, p.dir.opts.Remote.Timeout); err != nil {
			return err
		}
	}
	patience := time.Second + 2*time.Since(began)
	l, err := p.takeOffline()
	if err != nil {
		return fmt.Errorf("partition %s: %w", p.topicPartition, err)
	}
	defer func() {
		if failed := p.bringOnline(); err == nil && failed != nil && what != changesNothing {
			err = fmt.Errorf("partition %s does not open: %w", p.topicPartition, failed)
		}
	}()
	if answers {
		if _, err := p.shipEnd(ctx, patience); err != nil {
			return err
		}
	}
	wasAside := p.setAside.Swap(&setAside{ErrOffline, time.Now()}) != nil
	if what == changesRecords || wasAside {
		// From here on shipments skip the partition, and those that have captured its files start again.
		p.setPhase(phaseLive)
		if l != nil {
			l.publish(func(v *view) { v.truncate(l.end.Load()) })
			l.endWaits()
		}
	}
	return work(logfiles.Hosted{FS: p.dir.opts.FS, Host: p})
}

// endWaits makes the callers that wait on a closed log return an error.
func (l *Log) endWaits() {
	l.life.resumes.Store(false)
	l.arrivals.announce()
}

// takeOffline closes the log and returns it. It returns nil if the log was never opened.
func (p *partition) takeOffline() (*Log, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case p.gone:
		return nil, ErrNoPartition
	case p.online != nil:
		return nil, ErrOffline
	}
	p.online = make(chan struct{})
	p.setPhase(phaseDeleting) // a shipment now accepts the closed log, and does not open it again
	p.dir.logger().Warn("partition taken offline for a repair", "topic", p.topic, "partition", p.partition)
	l := p.log.Load()
	if l != nil && !l.closed() {
		l.life.offline.Store(true)
		l.life.resumes.Store(true)
		if err := l.close(); err != nil { // the repair and the next open treat a failed close as a crash
			l.endWaits()
		}
		l.arrivals.announce() // the close has synced the log
	}
	return l, nil
}

// shipEnd waits until the remote store has the end of the log. Otherwise later points could have the commit
// of a transaction without its records in this partition. It reports whether the store has answered within
// the limit. If not, only RemoteOptions.Sync makes that an error.
func (p *partition) shipEnd(ctx context.Context, limit time.Duration) (answers bool, _ error) {
	d, l := p.dir, p.log.Load()
	if d.remote.Shipper == nil || l == nil || p.setAside.Load() != nil || !l.hasUnshipped() {
		return true, nil
	}
	if !d.opts.Remote.Sync && d.remote.Status().Err != nil {
		return false, nil
	}
	limited, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	err := d.Ship(limited) // it succeeds if the partition cannot be read, which a repair may be about to fix
	if err != nil && d.opts.Remote.Sync && ctx.Err() == nil {
		return false, fmt.Errorf("%s cannot be taken offline: %w", p.topicPartition, errors.Join(ErrNotShipped, err))
	}
	return err == nil, waiting.Err(ctx)
}

func (p *partition) bringOnline() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	defer p.setPhase(phaseLive)
	close(p.online)
	p.online, p.brokerClosed = nil, false
	if _, err := p.openLocked(p.dir.TopicOptions(p.topic)); err != nil {
		if l := p.log.Load(); l != nil {
			l.endWaits()
		}
		return err
	}
	p.dir.logger().Warn("partition is online again", "topic", p.topic, "partition", p.partition)
	return nil
}

// lockOnline takes p.mu as soon as the partition is not offline.
func (p *partition) lockOnline() {
	for p.mu.Lock(); p.online != nil; p.mu.Lock() {
		online := p.online
		p.mu.Unlock()
		<-online
	}
}
