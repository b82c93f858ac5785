package backup

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/seglog/seglog/internal/base/waiting"
	"github.com/seglog/seglog/internal/engine/condition"
)

const (
	// minPreload is the size of the smallest compacted segment that Preload uploads. A smaller segment is
	// shipped in the payload of the next point's entry.
	minPreload = 1 << 20
	// outageReport is the interval between two warnings that shipping fails.
	outageReport = time.Minute
	// lastTry is how long Finish keeps trying if shipping has been failing.
	lastTry = 3 * time.Second
)

// Shipper runs a Writer in the background. It calls Ship at an interval and on request, and calls Tidy.
type Shipper struct {
	*Writer
	live     Live
	interval time.Duration
	// Stopped is called once if the writer is fenced. Set it before Start.
	Stopped func(error)

	requested, tidyDue chan struct{}
	progressed         chan struct{} // Status.Entries has changed
	gatherer           gatherer
	ctx                context.Context // ends with Stop
	stop               context.CancelCauseFunc
	running            sync.WaitGroup

	// See catch_up.go.
	attempted chan struct{} // has a value once a shipment has succeeded, a request has failed, or shipping has ended
	catchesUp atomic.Bool

	mu struct {
		sync.Mutex
		Status
		next         *round    // the next round, which has not begun yet
		firstShipped time.Time // when the first shipment ended
		reported     time.Time // when the current outage was last logged
	}
}

// round is one shipment that callers can wait for. It retries Writer.Ship until a call succeeds.
type round struct {
	done chan struct{}
	err  error // not nil only if the shipper has stopped
}

// Status describes a Shipper.
type Status struct {
	// Current is when the last successful shipment began. The store has everything that the directory held at
	// that time. Before the first shipment, Current is when the Shipper was created.
	Current time.Time
	// Point is the time of the newest point, or zero if it is not known yet.
	Point   time.Time
	Entries int64 // the number of the newest entry
	Gaps    []Gap
	// Err is the latest error of shipping, or nil if a shipment has succeeded since. TidyErr is the
	// error of the latest call of Tidy.
	Err, TidyErr error

	Requests, Failures, Uploaded int64
}

// NewShipper returns a shipper that has made no request yet.
func NewShipper(c Config, live Live, interval time.Duration) *Shipper {
	s := &Shipper{Writer: NewWriter(c), live: live, interval: interval, requested: make(chan struct{}, 1), tidyDue: make(chan struct{}, 1)}
	s.mu.Current, s.mu.next = time.Now(), &round{done: make(chan struct{})}
	s.progressed = make(chan struct{}, 1)
	s.attempted = make(chan struct{}, 1)
	s.gatherer.appended = make(chan struct{}, 1)
	if c.Urgent {
		s.hedger = newHedger(c.Store)
	}
	s.failed = s.noteFailure
	s.ctx, s.stop = waiting.WithStop(context.Background())
	s.replaced = s.stop
	if c.Heartbeat != nil {
		c.Heartbeat.writer.Store(s.Writer)
	}
	return s
}

// Start starts the background work. The first shipment claims the store, unless Claim has done so.
func (s *Shipper) Start() {
	ctx := s.ctx
	s.Request()
	s.running.Go(func() { s.keepShipping(ctx) })
	s.running.Go(func() { s.keepTidy(ctx) })
	s.running.Go(func() { s.keepYielding(ctx) })
}

// Request makes the next shipment begin as soon as possible.
func (s *Shipper) Request() {
	waiting.Nudge(s.requested)
}

// NoteAppend counts a batch that a producer may wait for.
func (s *Shipper) NoteAppend() { s.gatherer.noteAppend() }

// Wait returns once the store has everything that the directory held when Wait was called.
func (s *Shipper) Wait(ctx context.Context) error {
	s.mu.Lock()
	r := s.mu.next
	s.mu.Unlock()
	s.Request()
	select {
	case <-r.done:
		return r.err
	case <-ctx.Done():
		return s.WithCause(waiting.Err(ctx))
	}
}

// WithCause adds the current error of shipping to err, if shipping is failing.
func (s *Shipper) WithCause(err error) error {
	if cause := s.Status().Err; cause != nil && !errors.Is(err, cause) {
		return fmt.Errorf("%w: %w", err, cause)
	}
	return err
}

// Status returns the current status. It makes no request, and does not wait for a running request.
func (s *Shipper) Status() Status {
	s.mu.Lock()
	defer s.mu.Unlock()
	status := s.mu.Status
	status.Requests, status.Failures, status.Uploaded = s.requests.Load(), s.failures.Load(), s.Uploaded()
	return status
}

func (s *Shipper) keepShipping(ctx context.Context) {
	ticker := time.NewTicker(s.interval)
	defer ticker.Stop()
	defer waiting.Nudge(s.attempted)
	for ctx.Err() == nil && s.Fenced() == nil {
		select {
		case <-ctx.Done():
			continue
		case <-ticker.C:
		case <-s.requested:
		}
		s.gatherer.wait(ctx)
		select {
		case <-s.requested: // this round serves the requests so far
		default:
		}
		if s.Urgent { // a tick between two requests would cost a PUT, and delay the second request
			ticker.Reset(s.interval)
		}
		began := time.Now()
		point := s.Status().Point
		s.gatherer.measure(func() { s.shipRound(ctx) })
		waiting.Nudge(s.tidyDue)
		if left := s.MinInterval - time.Since(began); left > 0 && !s.Status().Point.Equal(point) {
			_ = waiting.Sleep(ctx, left)
		}
	}
	err := s.Fenced()
	if err != nil {
		condition.Covered.Error(s.Logger, "shipping has stopped", "cause", err)
		s.Stopped(err)
	} else {
		err = waiting.Err(ctx)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.next.err = err
	close(s.mu.next.done) // this round is never replaced, so later calls of Wait return too
	if s.Fenced() != nil {
		s.mu.Err = err
	}
}

// WithheldError is the result of Live.Capture if the only log must not be shipped until it is opened again.
type WithheldError struct{ Cause error }

func (e *WithheldError) Error() string { return e.Cause.Error() }
func (e *WithheldError) Unwrap() error { return e.Cause }

// shipRound ships until it succeeds, the only log is withheld, or the shipper stops.
func (s *Shipper) shipRound(ctx context.Context) {
	s.mu.Lock()
	r := s.mu.next
	s.mu.next = &round{done: make(chan struct{})}
	s.mu.Unlock()
	defer close(r.done)
	backoff := waiting.Backoff{First: firstBackoff, Max: maxBackoff}
	for {
		r.err = s.ship(ctx, false)
		if r.err == nil || ctx.Err() != nil || s.Fenced() != nil {
			return
		}
		s.noteFailure(r.err)
		if errors.As(r.err, new(*WithheldError)) {
			return
		}
		waiting.Nudge(s.tidyDue)
		r.err = waiting.Sleep(ctx, backoff.Next())
		if r.err != nil {
			return
		}
	}
}

func (s *Shipper) ship(ctx context.Context, closes bool) error {
	began := time.Now()
	var point Status
	err := s.Ship(ctx, observed{s.live, func() {
		s.gatherer.noteRelease()
		point = Status{Point: s.state.Time, Entries: s.state.Seq, Gaps: s.state.Gaps}
	}}, closes)
	if errors.Is(err, ErrTakenOver) || errors.Is(err, errForeign) { // the claim was refused
		return s.fence(err)
	} else if err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.mu.reported.IsZero() {
		condition.Notice.Warn(s.Logger, "shipping has caught up", "after", time.Since(s.mu.Current).Round(time.Second))
	}
	if point.Entries != s.mu.Entries {
		waiting.Nudge(s.progressed)
	}
	point.Current, point.TidyErr = began, s.mu.TidyErr
	s.mu.Status, s.mu.reported = point, time.Time{}
	if s.mu.firstShipped.IsZero() {
		s.mu.firstShipped = time.Now()
		waiting.Nudge(s.attempted)
	}
	return nil
}

// observed wraps a Live, and also calls the function `shipped` once the store has a Capture. The call happens
// while Writer.turn is held.
type observed struct {
	Live
	shipped func()
}

func (o observed) Capture(full bool) (Capture, error) {
	m, err := o.Live.Capture(full)
	inner := m.Shipped
	m.Shipped = func() {
		if o.shipped(); inner != nil {
			inner()
		}
	}
	return m, err
}

// noteFailure records the error for Status. If no shipment has succeeded for three intervals, it also logs a
// warning, at most once per outageReport.
func (s *Shipper) noteFailure(err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.Err = err
	waiting.Nudge(s.attempted)
	if since := time.Since(s.mu.Current); since > 3*s.interval && time.Since(s.mu.reported) > outageReport {
		s.mu.reported = time.Now()
		condition.Covered.Warn(s.Logger, "cannot ship to the remote store", "for", since.Round(time.Second), "cause", err)
	}
}

func (s *Shipper) keepTidy(ctx context.Context) {
	var check <-chan time.Time // keeps a long interval from delaying findLostEntries
	if s.Sync && s.interval > syncListPause {
		check = time.Tick(syncListPause)
	}
	for {
		select {
		case <-ctx.Done():
			return
		case <-s.tidyDue:
		case <-check:
		}
		if s.CatchesUp() {
			return
		}
		err := s.Tidy(ctx, s.Status().Err != nil)
		if ctx.Err() != nil || s.Fenced() != nil {
			s.Request() // wake keepShipping, which reports why shipping has ended
			return
		}
		if s.tidy.foundLoss.Swap(false) {
			s.Request()
		}
		s.mu.Lock()
		before := s.mu.TidyErr
		s.mu.TidyErr = err
		s.mu.Unlock()
		// Pause for one interval, so that frequent shipments do not make Tidy run more often. The Sleep below
		// caps every pause at outageReport.
		pause := s.interval
		// Wait longer after an error. A refused deletion is exempt, because it must not delay merging or
		// tiering.
		if err != nil && !errors.Is(err, ErrDeletionRefused) {
			pause = max(pause, min(s.period(), outageReport))
		}
		if err != nil && before == nil {
			condition.Notice.Warn(s.Logger, "cannot clean up the remote store", "cause", err)
		}
		_ = waiting.Sleep(ctx, min(pause, outageReport))
	}
}

// Preload is like Writer.Preload, but skips small segments, and uploads nothing while shipping fails.
func (s *Shipper) Preload(ctx context.Context, captured FolderCapture) (release func()) {
	var large []Source
	for _, source := range captured.Files {
		if source.Size >= minPreload {
			large = append(large, source)
		}
	}
	captured.Files = large
	if status := s.Status(); status.Err != nil || status.Point.IsZero() {
		captured.Files = nil
	}
	release, _ = s.Writer.Preload(ctx, captured) // the next point uploads what is missing
	return release
}

// Stop ends the background work. Pending calls of Wait return the error `reason`.
func (s *Shipper) Stop(reason error) {
	s.stop(reason)
	s.running.Wait()
	_ = s.whileTidying(context.Background(), func() error { return nil }) // wait for TierNow
}

// ShipNow ships one point. It may be called only before Start.
func (s *Shipper) ShipNow(ctx context.Context) error { return s.ship(ctx, false) }

// Finish ships the last point, after Stop. It tries only briefly if shipping has been failing.
func (s *Shipper) Finish() error {
	defer s.hedger.wait()
	defer s.Heartbeat.Stop()
	ctx := context.Background()
	if s.Status().Err != nil {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, lastTry)
		defer cancel()
	}
	return s.ship(ctx, true)
}
