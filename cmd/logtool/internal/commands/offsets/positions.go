package offsets

import (
	"cmp"
	"context"
	"errors"

	"github.com/seglog/seglog/offsetslog"
)

// Position says how far a group had come in a partition.
type Position struct {
	Group string
	// Offset is its committed offset, or the start offset of a share group. If the partition has lost its end, it is the
	// offset from before that loss.
	Offset int64
}

// Positions returns the positions of all groups. After an error it has those that could be read.
func (d *Dir) Positions(ctx context.Context) (map[offsetslog.TopicPartition][]Position, error) {
	all := map[offsetslog.TopicPartition][]Position{}
	groups, unreadable := d.Groups(ctx)
	for _, g := range groups {
		fetched, err := d.Fetch(ctx, offsetslog.FetchRequest{Group: g.Group})
		if g.Type == offsetslog.ShareGroup {
			fetched, err = d.fetchShare(ctx, g.Group)
		}
		unreadable = cmp.Or(unreadable, err)
		for _, f := range fetched {
			if unreadable = cmp.Or(unreadable, f.Err); f.Err == nil && f.Offset >= 0 {
				all[f.TopicPartition] = append(all[f.TopicPartition], Position{g.Group, max(f.Offset, f.RewoundFrom)})
			}
		}
	}
	if st := d.store.Stats(); unreadable == nil && st.Damaged+st.Undecodable > 0 {
		unreadable = errors.New(offsetslog.Topic + " is damaged")
	}
	unreadable = cmp.Or(unreadable, d.unreadShares)
	if unreadable == nil && d.Missing() > 0 {
		unreadable = errors.New(d.omitted())
	}
	return all, unreadable
}
