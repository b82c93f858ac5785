package logreader

import (
	"context"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/record"
)

// Bookmark identifies the last batch that was read. A reader that opens a log again uses it to find out
// whether the log is still the same, whatever stores it.
type Bookmark struct {
	next int64 // 0 if nothing was read
	crc  uint32
}

// BookmarkOf returns the Bookmark of a batch.
func BookmarkOf(b record.Batch) Bookmark { return Bookmark{b.NextOffset(), b.CRC()} }

// Holds reports whether the log still has the batch. A truncation, a compaction, retention and the deletion
// of the topic can each take it away. The zero Bookmark does not hold.
func (m Bookmark) Holds(ctx context.Context, log Reader) (bool, error) {
	if at := log.Offsets(); m.next <= at.Start || m.next > at.End {
		return false, nil
	}
	for b, err := range log.Batches(ctx, m.next-1, &seglog.IterOptions{To: m.next, Isolation: seglog.ReadUncommitted}) {
		return err == nil && BookmarkOf(b) == m, err
	}
	return false, nil
}
