package offsets

import (
	"context"
	"errors"
	"slices"

	"github.com/seglog/seglog/cmd/logtool/internal/brokerclient"
	"github.com/seglog/seglog/internal/cluster/kafka"
	"github.com/seglog/seglog/offsetslog"
)

// coordinator keeps the offsets of groups. It is an *offsetslog.Store, or the *kafka.Groups of a running
// broker.
type coordinator interface {
	Groups(context.Context) ([]offsetslog.GroupListing, error)
	DescribeGroup(ctx context.Context, group string) (offsetslog.GroupDescription, error)
	Fetch(context.Context, offsetslog.FetchRequest) ([]offsetslog.Fetched, error)
	Lags(ctx context.Context, group string) ([]offsetslog.Lag, error)
	Reset(context.Context, offsetslog.ResetRequest) ([]offsetslog.ResetRow, error)
	Commit(context.Context, offsetslog.CommitRequest) error
	DeleteGroup(ctx context.Context, group string) error
	DeleteOffsets(ctx context.Context, group string, partitions []offsetslog.TopicPartition) error
}

// connect opens the offsets of the broker at a kafka:// URL. The partitions of topics are listed, so that
// a reset can name a whole topic.
func (f *offsetsFlags) connect(ctx context.Context, url string, topics []string) (*Dir, error) {
	c, err := brokerclient.ConnectWhole(f.app, url)
	if err != nil {
		return nil, err
	}
	d := &Dir{app: f.app, path: c.URL, cluster: c.Groups(), client: c}
	d.coordinator = d.cluster
	if len(topics) == 0 {
		return d, nil
	}
	all, err := c.Topics(ctx)
	for _, t := range all {
		for _, p := range t.Partitions {
			d.partitions = append(d.partitions, offsetslog.TopicPartition{Topic: t.Name, Partition: p.Number})
		}
	}
	return d, err
}

// onBroker returns a partition of the broker with its current offsets.
func (d *Dir) onBroker(tp offsetslog.TopicPartition) (*kafka.Partition, error) {
	p, err := d.cluster.Partition(d.app.Context(), tp)
	if err == nil {
		err = d.client.Refresh(d.app.Context(), []*kafka.Partition{p})
	}
	if err != nil {
		return nil, err
	}
	return p, p.Err
}

// Names lists the groups, sorted, with an error if the list is incomplete. A broker is not asked to describe each one.
func (d *Dir) Names(ctx context.Context) (names []string, err error) {
	if d.cluster != nil {
		committing, shares, err := d.cluster.Names(ctx)
		return slices.Sorted(slices.Values(append(committing, shares...))), err
	}
	groups, err := d.Groups(ctx)
	if err == nil && d.Missing() > 0 {
		err = errors.New(d.omitted())
	}
	for _, g := range groups {
		names = append(names, g.Group)
	}
	return names, err
}

// ResetGroup is Reset for a group of any kind. Only the groups of a running broker can be changed.
func (d *Dir) ResetGroup(ctx context.Context, r offsetslog.ResetRequest) ([]offsetslog.ResetRow, error) {
	if d.isShare(ctx, r.Group) {
		return d.resetShare(ctx, r, r.Execute)
	}
	return d.Reset(ctx, r)
}

// Delete deletes a group of any kind, or only its offsets in some partitions of one topic.
func (d *Dir) Delete(ctx context.Context, g offsetslog.GroupListing, only []offsetslog.TopicPartition) error {
	switch share := g.Type == offsetslog.ShareGroup; {
	case share && only == nil:
		return d.deleteShare(ctx, g.Group, nil)
	case share:
		return d.deleteShare(ctx, g.Group, []string{only[0].Topic})
	case only == nil:
		return d.DeleteGroup(ctx, g.Group)
	}
	return d.DeleteOffsets(ctx, g.Group, only)
}
