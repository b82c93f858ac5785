package backup

import (
	"context"
	"time"

	"github.com/seglog/seglog/internal/waiting"
)

// A writer that ships without a pause takes each entry number before another process has learned
// that the number is next, so a claim would never succeed. The other process therefore creates the
// object yieldKey, and a busy writer that finds it pauses. Only progress depends on this: the
// conditional write still decides who the writer is.

const (
	// yieldKey sorts among the packs, so that the clean-up removes a request that was left behind.
	yieldKey = packsPrefix + "00000000000000000000-yield"
	// yieldCheck is how often a busy writer looks for yieldKey.
	yieldCheck = time.Second
	// busyEntries is how many entries within yieldCheck make a writer busy.
	busyEntries = 3
	// yieldPause is how long a writer adds no entry after it has found yieldKey.
	yieldPause = 2 * time.Second
)

func (w *Writer) askToYield(ctx context.Context) error {
	if err := w.createBytes(ctx, yieldKey, []byte("yield")); !isExists(err) {
		return err
	}
	return nil
}

// keepYielding pauses the writer whenever another process asks for it. It makes no request unless
// the writer is busy.
func (s *Shipper) keepYielding(ctx context.Context) {
	for seen := s.Status().Entries; waiting.Sleep(ctx, yieldCheck) == nil; {
		before := seen
		if seen = s.Status().Entries; before == 0 || seen-before < busyEntries {
			continue
		}
		if _, err := s.readAll(ctx, yieldKey, 0, 1); err != nil { // usually there is no such object
			continue
		}
		s.Logger.Warn("another process is taking the store over; shipping pauses", "for", yieldPause)
		_ = s.delete(ctx, []string{yieldKey}) // if the object stays, the writer pauses again
		_ = s.inTurn(ctx, func() error { return waiting.Sleep(ctx, yieldPause) })
	}
}
