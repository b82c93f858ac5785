package backup

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/seglog/seglog/internal/base/waiting"
)

const (
	// maxGather limits the delay of a shipment, which is also at most a tenth of the previous one's duration.
	maxGather = 10 * time.Millisecond
	// gatherGap is the longest pause between two appends of one burst.
	gatherGap = 2 * time.Millisecond
)

// gatherer delays a shipment briefly, until the producers that the previous one has released have appended again.
// Otherwise the first append would start a shipment alone, and the others would wait for two. That halves the rate
// of a producer with several requests in flight. A producer with one request in flight is not delayed.
type gatherer struct {
	appends  atomic.Int64 // all batches so far
	appended chan struct{}

	// The remaining fields describe the previous shipment. atStart and atEnd are values of `appends`.
	atStart, atEnd int64
	batches        int64
	began, ended   time.Time
}

func (g *gatherer) noteAppend() {
	g.appends.Add(1)
	waiting.Nudge(g.appended)
}

// measure calls ship. It ignores a shipment that has no new batches.
func (g *gatherer) measure(ship func()) {
	appends := g.appends.Load()
	began := time.Now()
	ship()
	if appends == g.atStart {
		return
	}
	g.batches = appends - g.atStart
	g.atStart = appends
	g.began = began
	g.ended = time.Now()
}

// noteRelease is called just before a shipment releases its producers.
func (g *gatherer) noteRelease() { g.atEnd = g.appends.Load() }

// wait returns when the next shipment should begin.
func (g *gatherer) wait(ctx context.Context) {
	took := g.ended.Sub(g.began)
	if time.Since(g.ended) >= took {
		return
	}
	deadline := time.Now().Add(min(took/10, maxGather))
	for {
		returned := g.appends.Load() - g.atEnd
		pause := time.Until(deadline)
		if returned >= g.batches || pause <= 0 {
			return
		}
		if returned > 0 {
			pause = min(pause, gatherGap)
		}
		select {
		case <-g.appended:
		case <-time.After(pause):
			return
		case <-ctx.Done():
			return
		}
	}
}
