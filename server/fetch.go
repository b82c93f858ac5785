package server

import (
	"cmp"
	"errors"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/broker/catalog"
)

const (
	// sectionBytes is the size from which sendfile beats a copy.
	sectionBytes = 32 << 10
	// maxSections bounds the descriptors that one response holds. The rest is copied.
	maxSections = 64
	// longWait is the wait after which it pays to watch whether the client hangs up.
	longWait = time.Second
)

// fetcher is what a connection keeps from one fetch to the next.
type fetcher struct {
	req     kmsg.FetchRequest
	session fetchSession
	single  fetchSession // scratch space of a fetch outside the session
	changed chan struct{}
	timer   *time.Timer
	watched []*seglog.Log
	repeats fetchRepeats
}

// fetchPartition is a partition that a client reads.
type fetchPartition struct {
	fetchKey
	offset    int64
	epoch     int32 // of the leader, as the client knows it
	lastEpoch int32 // of the last record that the client has
	maxBytes  int32
	told      bounds // in the session's last response
	fetched
}

// fetchKey has the topic's name or, from version 13, its id.
type fetchKey struct {
	fetchTopic
	partition int32
}

type fetchTopic struct {
	name string
	id   [16]byte
}

type bounds struct{ start, stable, high int64 }

var noBounds = bounds{-1, -1, -1}

// fetched is what a partition has for the response.
type fetched struct {
	bounds
	log      *seglog.Log
	diverged *seglog.EpochEnd // where the client must go back to
	code     int16
	aborted  []seglog.AbortedTransaction
	section  seglog.Section
	from, to int  // where the batches lie in the copy buffer, without a section
	more     bool // the log has records that did not fit
	blank    bool // the only batch is that of appendBlank, which does not end the wait
	pending  bool // the records are being downloaded
	away     bool // the remote store has failed, and code says so
	splice   int  // where the section belongs in the response
}

func (f *fetched) size() int { return f.section.Len() + f.to - f.from }

func (f *fetched) release() {
	f.section.Close()
	*f = fetched{}
}

func release(parts []fetchPartition) {
	for i := range parts {
		parts[i].release()
	}
}

func (c *conn) fetch(body []byte) error {
	f := &c.fetcher
	f.req = kmsg.FetchRequest{Topics: f.req.Topics[:0]}
	if err := c.decode(&f.req, body); err != nil {
		return err
	}
	r := c.planFetch()
	defer c.trimFetcher()
	defer release(r.parts)
	copied := borrow(&responses, &c.lease)
	defer copied.free()
	verify := !c.opts.NoFetchChecksums
	if r.code == 0 && c.readAll(r.parts, copied, verify) > 0 && len(r.parts) > 0 {
		// A fetch that collects MinBytes reads the same batches after each append, so it verifies them at the end.
		collects := f.req.MinBytes > 1
		c.awaitRecords(r.parts, copied, verify && !collects)
		if verify && collects {
			c.readAll(r.parts, copied, true)
		}
	}
	if err := cmp.Or(copied.hold(&c.lease), c.chargeFetch(&r)); err != nil {
		return err
	}
	if err := orderAborted(r.parts, copied.b); err != nil {
		return err
	}
	c.observeThrottle(r.throttle)
	if !verify {
		c.checkRepeatedFetches(r.parts)
	}
	err := c.sendFetch(r, copied.b)
	if r.sessionID != 0 {
		f.session.sent()
	}
	return err
}

// awaitRecords reads again whenever a log changes or a download ends, until there is enough or time
// is up.
func (c *conn) awaitRecords(parts []fetchPartition, copied *buffer, verify bool) {
	f := &c.fetcher
	f.watch(parts)
	defer f.unwatch()
	began, watchesPeer := time.Now(), false
	for wait := c.readAll(parts, copied, verify); ; {
		waited, until := time.Since(began), min(wait, c.opts.IdleTimeout)
		switch {
		case waited >= until:
			return
		case waited < longWait:
			until = min(until, longWait)
		case !watchesPeer:
			watchesPeer = true
			defer c.watchPeer()()
		}
		f.timer.Reset(until - waited)
		select {
		case <-f.changed:
			wait = c.readAll(parts, copied, verify)
		case <-f.timer.C:
		case <-c.ctx.Done():
			return
		}
	}
}

func (f *fetcher) watch(parts []fetchPartition) {
	if f.timer == nil {
		f.timer, f.changed = time.NewTimer(longWait), make(chan struct{}, 1)
	}
	for i := range parts {
		if log := parts[i].log; log != nil { // see errUnused
			log.Notify(f.changed)
			f.watched = append(f.watched, log)
		}
	}
}

func (f *fetcher) unwatch() {
	f.timer.Stop()
	for _, log := range f.watched {
		log.StopNotify(f.changed)
	}
	clear(f.watched)
	f.watched = f.watched[:0]
}

// readAll reads every partition without waiting for the remote store. It returns how long after the
// request's arrival the response should go out, if nothing changes.
func (c *conn) readAll(parts []fetchPartition, copied *buffer, verify bool) (wait time.Duration) {
	req := &c.fetcher.req
	copied.b = copied.b[:0]
	opts := seglog.ReadOptions{
		Isolation: isolation(req.IsolationLevel), KeepAborted: true, Durable: c.durableReads(),
		SectionBytes: sectionBytes, NoWait: true, SkipChecksums: !verify,
	}
	limit, total, sections := int(max(0, min(req.MaxBytes, c.fetchLimit()))), 0, 0
	refused := cmp.Or(refuseReplica(max(req.ReplicaID, req.ReplicaState.ID)), c.injected())
	var t *catalog.Topic
	var missing error
	var ready, pending, away, blank bool
	for i := range parts {
		p := &parts[i]
		if i == 0 || p.fetchTopic != parts[i-1].fetchTopic {
			t, missing = c.topic(p.name, p.id, req.Version >= 13)
		}
		if p.away { // another read would start another download, and hide the error
			away = true
			continue
		}
		p.release()
		err := cmp.Or(refused, missing)
		if err == nil {
			p.log, err = c.partition(t, p.partition, p.epoch)
		}
		if errors.Is(err, errUnused) {
			if p.offset == 0 {
				continue
			}
			err = seglog.ErrOffsetOutOfRange
		}
		if err == nil {
			opts.HardLimit = total > 0 // the first batch goes out whatever its size (KIP-74)
			err = c.read(p, min(int(p.maxBytes), limit-total), &opts, copied)
		}
		if err != nil {
			p.code, p.bounds, p.away = c.fetchCode(err), noBounds, errors.Is(err, seglog.ErrRemoteUnavailable)
		}
		if p.section.Len() > 0 {
			if sections++; sections == maxSections {
				opts.SectionBytes = 0
			}
		}
		if !p.blank {
			total += p.size()
		}
		ready = ready || err != nil && !p.away || p.more || p.diverged != nil
		pending, away, blank = pending || p.pending, away || p.away, blank || p.blank
	}
	wait = millis(int64(req.MaxWaitMillis))
	switch {
	case copied.hold(&c.lease) != nil || ready:
		return 0
	case total == 0 && away: // the Java client retries at once, so the error waits
		return c.tuned.Load().RemoteFetchWait
	case total == 0 && pending:
		return max(wait, c.tuned.Load().RemoteFetchWait)
	case total == 0 && blank && wait > 0:
		return wait + blankMargin
	case away || total >= int(req.MinBytes):
		return 0
	}
	return wait
}

// fetchCode is code, but avoids the storage error in the versions whose clients do not retry it.
func (c *conn) fetchCode(err error) int16 {
	code := c.code(err)
	if code == kafkaStorageError && c.fetcher.req.Version < 6 {
		return notLeaderOrFollower
	}
	return code
}

func (s *Server) read(p *fetchPartition, maxBytes int, opts *seglog.ReadOptions, copied *buffer) error {
	if p.lastEpoch >= 0 {
		if err := s.compareEpochs(p); err != nil || p.diverged != nil {
			return err
		}
	}
	end := s.visibleEnd(p.log, opts.Isolation)
	opts.Buffer = copied.b[len(copied.b):]
	res, blank, err := readRecords(p.log, p.offset, maxBytes, opts)
	if err != nil {
		return err
	}
	p.from = len(copied.b)
	copied.b = append(copied.b, res.Batches...) // copies nothing if they fitted
	p.to, p.section, p.aborted = len(copied.b), res.Section, res.Aborted
	p.more, p.pending, p.blank = p.size() > 0 && !blank && res.NextOffset < end, res.Pending, blank
	p.bounds = s.boundsOf(p.log, res.Start)
	return nil
}

// boundsOf is called after a read and asks in this order, so that no bound lies below what it bounds.
func (s *Server) boundsOf(log *seglog.Log, start int64) bounds {
	return bounds{start, s.visibleEnd(log, seglog.ReadCommitted), s.visibleEnd(log, seglog.ReadUncommitted)}
}

// compareEpochs finds out whether the client has read records that the log has lost (KIP-595).
func (s *Server) compareEpochs(p *fetchPartition) error {
	switch shared, start := p.log.EndOffsetForEpoch(p.lastEpoch), p.log.Offsets().Start; {
	case shared.Epoch < 0 || p.offset < start:
		return seglog.ErrOffsetOutOfRange
	case shared.Epoch < p.lastEpoch || shared.EndOffset < p.offset:
		p.diverged, p.bounds = &shared, s.boundsOf(p.log, start)
	}
	return nil
}

// refuseReplica turns away brokers that want to follow. Consumers have negative ids.
func refuseReplica(id int32) error {
	if id >= 0 {
		return refuse(notLeaderOrFollower, "broker %d is not a replica", id)
	}
	return nil
}
