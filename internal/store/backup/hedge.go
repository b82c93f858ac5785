package backup

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/seglog/seglog/internal/base/waiting"
	"github.com/seglog/seglog/remote"
)

// This file has hedged requests. If a request takes much longer than usual, a second copy runs beside it, and the
// first answer counts. With HTTP/1.1, each copy has a connection of its own.

const (
	maxCopies     = 3
	minHedgeDelay = 50 * time.Millisecond
	hedgeSamples  = 64
	// requestOverhead is added to each size, because a small body hardly changes the duration of a request.
	requestOverhead = 8 << 10

	// Each extra copy adds hedgeCost to a debt, and each request repays 1. A hedged entry also needs a listing, so
	// hedging adds 2 requests in 40. The debt that is allowed covers a burst of slow requests.
	hedgeCost = 40
	maxDebt   = 10 * hedgeCost
	// lossCost is added if the first copy wins after all, as it does on a saturated link.
	lossCost = 2 * hedgeCost
)

// hedger decides when to send another copy of a request. A nil hedger never does.
type hedger struct {
	running sync.WaitGroup // includes the canceled copies

	mu      sync.Mutex
	samples []sample // the latest answers
	debt    int
}

type sample struct {
	size int64 // with requestOverhead
	took time.Duration
}

// delay returns how long a request may show no progress before it is hedged. It returns 0 if that is not known.
func (h *hedger) delay(size int64) time.Duration {
	h.mu.Lock()
	defer h.mu.Unlock()
	var all, similar []time.Duration
	for _, s := range h.samples {
		// Assume the narrowest link that explains the sample: a larger request takes longer in proportion.
		ratio := float64(size+requestOverhead) / float64(s.size)
		expected := time.Duration(min(float64(s.took)*max(1, ratio), float64(time.Hour)))
		all = append(all, expected)
		if ratio >= 0.25 && ratio <= 2 {
			similar = append(similar, expected)
		}
	}
	if len(similar) >= 3 {
		all = similar
	}
	if len(all) == 0 {
		return 0
	}
	slices.Sort(all)
	median := all[(len(all)-1)/2]
	p95 := all[(len(all)-1)*95/100]
	return max(minHedgeDelay, 2*median, min(p95+p95/4, 4*median))
}

// spend reports whether the budget allows one more copy.
func (h *hedger) spend() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.debt+hedgeCost > maxDebt {
		return false
	}
	h.debt += hedgeCost
	return true
}

func (h *hedger) noteAnswer(size int64, took time.Duration, inVain bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if len(h.samples) == hedgeSamples {
		h.samples = slices.Delete(h.samples, 0, 1)
	}
	h.samples = append(h.samples, sample{size + requestOverhead, took})
	h.debt = max(0, h.debt-1)
	if inVain {
		h.debt += lossCost
	}
}

// wait returns when all canceled copies have ended.
func (h *hedger) wait() {
	if h != nil {
		h.running.Wait()
	}
}

// prepareCopy returns the function that sends copy n of a request. That function calls `moved` whenever it transfers
// bytes.
type prepareCopy func(ctx context.Context, n int, moved func()) (send func() error)

// race sends a request, and more copies of it while it is slow. It returns the first answer, and the number of the
// copy that got it. It cancels the other copies, but does not wait for them, and they may still take effect.
//
// A failure counts only if no other copy is running. So a store may refuse concurrent writes to one key, as Amazon
// does with 409 and other providers do with 429.
func (h *hedger) race(ctx context.Context, size int64, prepare prepareCopy) (winner int, err error) {
	if h == nil {
		return 0, prepare(ctx, 0, func() {})()
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	type result struct {
		n    int
		took time.Duration
		err  error
	}
	results := make(chan result, maxCopies)
	moved := make(chan struct{}, 1)
	var started, failed int
	start := func() {
		n := started
		started++
		send := prepare(ctx, n, func() { waiting.Nudge(moved) })
		h.running.Go(func() {
			began := time.Now()
			err := send()
			results <- result{n, time.Since(began), err}
		})
	}
	start()
	delay := h.delay(size)
	slow := time.NewTimer(delay)
	defer slow.Stop()
	for {
		select {
		case <-moved: // while bytes flow, another copy would only compete with them
			slow.Reset(delay)
		case <-slow.C:
			if delay > 0 && started < maxCopies && ctx.Err() == nil && h.spend() {
				start()
				delay *= 2
				slow.Reset(delay)
			}
		case r := <-results:
			if r.err == nil || isExists(r.err) || errors.Is(r.err, remote.ErrNotFound) {
				h.noteAnswer(size, r.took, started > 1 && r.n == 0)
				return r.n, r.err
			}
			failed++
			if failed == started {
				return r.n, r.err
			}
		}
	}
}
