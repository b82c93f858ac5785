package backup

import (
	"context"
	"errors"
	"strconv"
	"time"

	"github.com/seglog/seglog/internal/waiting"
)

// A writer that ships without a pause takes each entry number before another process has learned
// that the number is next, so a claim would never succeed. The other process therefore creates the
// object yieldKey(0), and a busy writer that finds it pauses. Only progress depends on this: the
// conditional write still decides who the writer is.
//
// The writer deletes the object. If it may not, the next request has the next number.

const (
	// yieldCheck is how often a busy writer looks for a request.
	yieldCheck = time.Second
	// busyEntries is how many entries within yieldCheck make a writer busy.
	busyEntries = 3
	// yieldPause is how long a writer adds no entry after it has found a request.
	yieldPause = 2 * time.Second
)

// yieldKey sorts among the packs, so that the clean-up removes a request that was left behind.
func yieldKey(n int64) string {
	key := packsPrefix + "00000000000000000000-yield"
	if n > 0 {
		key += "-" + strconv.FormatInt(n, 10)
	}
	return key
}

// yieldRequest is the last request of a process that claims the store.
type yieldRequest struct {
	key  string
	time time.Time
}

// askToYield creates the first request that does not exist, unless the last one may still take effect.
func (w *Writer) askToYield(ctx context.Context, last *yieldRequest) error {
	if time.Since(last.time) < yieldCheck+yieldPause {
		return nil
	}
	for n := int64(0); ; n++ {
		if err := w.createBytes(ctx, yieldKey(n), []byte("yield")); !isExists(err) {
			*last = yieldRequest{yieldKey(n), time.Now()}
			return err
		}
	}
}

// skipYieldRequests removes or skips the requests from before this writer's claim. `uploads` is the result
// of listUploads.
func (w *Writer) skipYieldRequests(ctx context.Context, uploads map[string]int64) {
	var keys []string
	for n := int64(0); uploads[yieldKey(n)] > 0; n++ {
		keys = append(keys, yieldKey(n))
	}
	if errors.Is(w.delete(ctx, keys), ErrDeletionRefused) { // after another failure the writer pauses once
		w.yielded.Store(int64(len(keys)))
	}
}

// keepYielding pauses the writer whenever another process asks for it. It makes no request unless
// the writer is busy.
func (s *Shipper) keepYielding(ctx context.Context) {
	for seen := s.Status().Entries; waiting.Sleep(ctx, yieldCheck) == nil; {
		before := seen
		if seen = s.Status().Entries; before == 0 || seen-before < busyEntries {
			continue
		}
		key := yieldKey(s.yielded.Load())
		if _, err := s.readAll(ctx, key, 0, 1); err != nil { // usually there is no such object
			continue
		}
		s.Logger.Warn("another process is taking the store over; shipping pauses", "for", yieldPause)
		if errors.Is(s.delete(ctx, []string{key}), ErrDeletionRefused) { // after another failure the writer pauses again
			s.yielded.Add(1)
		}
		_ = s.inTurn(ctx, func() error { return waiting.Sleep(ctx, yieldPause) })
	}
}
