package kafka

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/offsetslog"
	"github.com/seglog/seglog/record"
)

// Groups is the consumer groups of a cluster. Its methods are those of offsetslog.Store. The protocol does
// not tell when an offset was committed or when it expires, so those times are record.NoTimestamp.
type Groups struct {
	c      *Client
	topics map[string][]*Partition // nil for a missing topic
}

// Groups returns the cluster's consumer groups.
func (c *Client) Groups() *Groups { return &Groups{c, map[string][]*Partition{}} }

// list may return some groups with an error. See askCoordinators for `topic`.
func (g *Groups) list(ctx context.Context, topic string) (all []kmsg.ListGroupsResponseGroup, err error) {
	responses, err := askCoordinators(ctx, g.c, topic, "groups", func() kmsg.Request { return kmsg.NewPtrListGroupsRequest() },
		func(resp *kmsg.ListGroupsResponse) int16 { return resp.ErrorCode })
	for _, resp := range responses {
		all = append(all, resp.Groups...)
	}
	slices.SortFunc(all, func(a, b kmsg.ListGroupsResponseGroup) int { return cmp.Compare(a.Group, b.Group) })
	return slices.CompactFunc(all, func(a, b kmsg.ListGroupsResponseGroup) bool { return a.Group == b.Group }), err
}

// Groups lists the groups that the user may see, sorted by name. It may return some with an error.
func (g *Groups) Groups(ctx context.Context) (all []offsetslog.GroupListing, err error) {
	listed, err := g.list(ctx, offsetslog.Topic)
	for _, in := range listed {
		d, err := g.DescribeGroup(ctx, in.Group)
		if strings.EqualFold(in.GroupType, offsetslog.ConsumerGroup.String()) {
			d.Type = offsetslog.ConsumerGroup // seglog's server also describes such a group as if it were classic
		}
		if err == nil {
			all = append(all, d.GroupListing)
		} else if !errors.Is(err, offsetslog.ErrGroupNotFound) && !IsDenied(err) {
			return all, err
		}
	}
	return all, err
}

// Names returns the names of the groups that the user may see, sorted: those that commit offsets, and the
// share groups.
func (g *Groups) Names(ctx context.Context) (committing, shares []string, err error) {
	listed, err := g.list(ctx, offsetslog.Topic)
	for _, in := range listed {
		if strings.EqualFold(in.GroupType, offsetslog.ShareGroup.String()) {
			shares = append(shares, in.Group)
		} else {
			committing = append(committing, in.Group)
		}
	}
	return committing, shares, err
}

// DescribeGroup returns the listing of a group, and the names and partitions of its members.
func (g *Groups) DescribeGroup(ctx context.Context, group string) (d offsetslog.GroupDescription, err error) {
	for _, describe := range []func(context.Context, string) (offsetslog.GroupDescription, error){g.describeClassic, g.describeConsumer, g.describeShare, g.describeOther} {
		d, err = describe(ctx, group)
		if !errors.Is(err, offsetslog.ErrGroupNotFound) {
			break
		}
	}
	if err != nil {
		return d, fmt.Errorf("group %q: %w", group, err)
	}
	d.Group = group
	if d.Type == offsetslog.ShareGroup {
		return d, nil
	}
	fetched, err := g.Fetch(ctx, offsetslog.FetchRequest{Group: group})
	d.Offsets = len(fetched)
	return d, err
}

func (g *Groups) describeClassic(ctx context.Context, group string) (d offsetslog.GroupDescription, err error) {
	_, err = ask(ctx, g.c, &kmsg.DescribeGroupsRequest{Groups: []string{group}}, func(resp *kmsg.DescribeGroupsResponse) error {
		return only(resp.Groups, func(out *kmsg.DescribeGroupsResponseGroup) error {
			if out.ErrorCode == 0 && out.State == "Dead" {
				return offsetslog.ErrGroupNotFound
			}
			d = offsetslog.GroupDescription{}
			d.GroupListing = offsetslog.GroupListing{State: stateNamed(out.State), ProtocolType: out.ProtocolType, MemberCount: len(out.Members)}
			for _, m := range out.Members {
				var assigned offsetslog.Assignment
				if out.ProtocolType == offsetslog.ConsumerProtocol {
					assigned, _ = offsetslog.ParseAssignment(m.MemberAssignment) // it is empty during a rebalance
				}
				d.Members = append(d.Members, offsetslog.MemberDescription{ID: m.MemberID, ClientID: m.ClientID, ClientHost: m.ClientHost, Partitions: assigned.Partitions})
			}
			return refused(out.ErrorCode, out.ErrorMessage)
		})
	})
	return d, err
}

func (g *Groups) describeConsumer(ctx context.Context, group string) (d offsetslog.GroupDescription, err error) {
	_, err = ask(ctx, g.c, &kmsg.ConsumerGroupDescribeRequest{Groups: []string{group}}, func(resp *kmsg.ConsumerGroupDescribeResponse) error {
		return only(resp.Groups, func(out *kmsg.ConsumerGroupDescribeResponseGroup) error {
			d = offsetslog.GroupDescription{}
			d.GroupListing = offsetslog.GroupListing{Type: offsetslog.ConsumerGroup, State: stateNamed(out.State), ProtocolType: offsetslog.ConsumerProtocol, MemberCount: len(out.Members)}
			for _, m := range out.Members {
				member := offsetslog.MemberDescription{ID: m.MemberID, ClientID: m.ClientID, ClientHost: m.ClientHost}
				for _, t := range m.Assignment.TopicPartitions {
					member.Partitions = appendPartitions(member.Partitions, t.Topic, t.Partitions)
				}
				d.Members = append(d.Members, member)
			}
			return refused(out.ErrorCode, out.ErrorMessage)
		})
	})
	if IsUnsupported(err) {
		err = offsetslog.ErrGroupNotFound
	}
	return d, err
}

func appendPartitions(all []offsetslog.TopicPartition, topic string, numbers []int32) []offsetslog.TopicPartition {
	for _, n := range numbers {
		all = append(all, offsetslog.TopicPartition{Topic: topic, Partition: n})
	}
	return all
}

// describeOther describes a streams group, or a share group of a broker before 4.1. It does not count their
// members.
func (g *Groups) describeOther(ctx context.Context, group string) (d offsetslog.GroupDescription, err error) {
	listed, err := g.list(ctx, "") // the group's coordinator has just answered, and the others do not matter
	for _, in := range listed {
		for _, kind := range []offsetslog.GroupType{offsetslog.ShareGroup, offsetslog.StreamsGroup} {
			if in.Group == group && strings.EqualFold(in.GroupType, kind.String()) {
				d.GroupListing = offsetslog.GroupListing{Type: kind, State: stateNamed(in.GroupState), ProtocolType: in.ProtocolType}
				return d, nil
			}
		}
	}
	return d, cmp.Or(err, error(offsetslog.ErrGroupNotFound))
}

// stateNamed returns Stable for an unknown state, because such a group has members.
func stateNamed(name string) offsetslog.State {
	for _, s := range []offsetslog.State{offsetslog.Empty, offsetslog.PreparingRebalance, offsetslog.CompletingRebalance, offsetslog.Assigning, offsetslog.Reconciling} {
		if s.String() == name {
			return s
		}
	}
	return offsetslog.Stable
}

// StopConsumers is the advice for a group that has members.
const StopConsumers = "stop its consumers first (one that has crashed stays a member until its session timeout)"

// CheckEmpty returns an error that matches offsetslog.ErrNonEmptyGroup if the group has members.
func (g *Groups) CheckEmpty(ctx context.Context, group string) error {
	d, err := g.DescribeGroup(ctx, group)
	switch {
	case errors.Is(err, offsetslog.ErrGroupNotFound):
		return nil
	case err == nil && d.State != offsetslog.Empty:
		return fmt.Errorf("%w: its state is %s; %s", offsetslog.ErrNonEmptyGroup, d.State, StopConsumers)
	}
	return err
}

// Fetch returns the offsets of r.Partitions in their order, or all of the group's offsets, sorted.
func (g *Groups) Fetch(ctx context.Context, r offsetslog.FetchRequest) (all []offsetslog.Fetched, err error) {
	none := offsetslog.Committed{Offset: -1, LeaderEpoch: -1, CommitTimestamp: record.NoTimestamp, ExpireTimestamp: record.NoTimestamp}
	committed := map[offsetslog.TopicPartition]offsetslog.Committed{}
	req := kmsg.NewPtrOffsetFetchRequest()
	req.Group = r.Group
	_, err = ask(ctx, g.c, req, func(resp *kmsg.OffsetFetchResponse) error {
		clear(committed)
		for _, t := range resp.Topics {
			for _, p := range t.Partitions {
				if err := refused(p.ErrorCode, nil); err != nil {
					return err
				}
				c := none
				c.Offset, c.LeaderEpoch = p.Offset, p.LeaderEpoch
				if p.Metadata != nil {
					c.Metadata = *p.Metadata
				}
				committed[offsetslog.TopicPartition{Topic: t.Topic, Partition: p.Partition}] = c
			}
		}
		return refused(resp.ErrorCode, nil)
	})
	if err != nil && !errors.Is(err, offsetslog.ErrGroupNotFound) {
		return nil, fmt.Errorf("group %q: %w", r.Group, err)
	}
	for _, tp := range r.Partitions {
		all = append(all, offsetslog.Fetched{TopicPartition: tp, Committed: cmp.Or(committed[tp], none)})
	}
	if r.Partitions == nil {
		for tp, c := range committed {
			all = append(all, offsetslog.Fetched{TopicPartition: tp, Committed: c})
		}
		slices.SortFunc(all, func(a, b offsetslog.Fetched) int {
			return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
		})
	}
	return all, nil
}

// Partition returns a partition, or a *MissingError. It does not refresh the partition.
func (g *Groups) Partition(ctx context.Context, tp offsetslog.TopicPartition) (*Partition, error) {
	parts, known := g.topics[tp.Topic]
	if !known {
		t, err := g.c.Topic(ctx, tp.Topic)
		if err != nil && !errors.As(err, new(*MissingError)) {
			return nil, err
		}
		parts, g.topics[tp.Topic] = t.Partitions, t.Partitions
	}
	switch {
	case parts == nil:
		return nil, &MissingError{tp.Topic, -1}
	case tp.Partition < 0 || int(tp.Partition) >= len(parts):
		return nil, &MissingError{tp.Topic, tp.Partition}
	}
	return parts[tp.Partition], nil
}

// Lags lists a group's committed offsets, and the distance from each to the end of its log.
func (g *Groups) Lags(ctx context.Context, group string) ([]offsetslog.Lag, error) {
	lags, _, err := g.measure(ctx, offsetslog.FetchRequest{Group: group})
	return lags, err
}

// measure reads the ends of the logs after the offsets, so that a running consumer never seems to be
// beyond the end. It also returns the partition of each lag, or nil for one that has an error.
func (g *Groups) measure(ctx context.Context, r offsetslog.FetchRequest) ([]offsetslog.Lag, []*Partition, error) {
	fetched, err := g.Fetch(ctx, r)
	if err != nil {
		return nil, nil, err
	}
	lags, parts := make([]offsetslog.Lag, len(fetched)), make([]*Partition, len(fetched))
	for i, f := range fetched {
		lags[i] = offsetslog.Lag{TopicPartition: f.TopicPartition, Committed: f.Committed, Start: -1, End: -1, Lag: -1}
		parts[i], err = g.Partition(ctx, f.TopicPartition)
		lags[i].Err = err
		if err != nil && !errors.Is(err, seglog.ErrNoPartition) && !IsDenied(err) {
			return nil, nil, err
		}
	}
	if err := g.c.Refresh(ctx, slices.DeleteFunc(slices.Clone(parts), func(p *Partition) bool { return p == nil })); err != nil {
		return nil, nil, err
	}
	for i, p := range parts {
		if p != nil && p.Err != nil {
			lags[i].Err = p.Err
		} else if p != nil {
			lags[i].Measure(p.start, p.end)
		}
	}
	return lags, parts, nil
}

// Reset moves the committed offsets of a group that has no members.
func (g *Groups) Reset(ctx context.Context, r offsetslog.ResetRequest) ([]offsetslog.ResetRow, error) {
	if err := g.CheckEmpty(ctx, r.Group); err != nil {
		return nil, err
	}
	lags, parts, err := g.measure(ctx, offsetslog.FetchRequest{Group: r.Group, Partitions: r.Partitions})
	if err != nil {
		return nil, err
	}
	rows, commit := r.Plan(lags, func(i int, t time.Time) (seglog.TimestampOffset, bool, error) {
		return parts[i].OffsetForTime(ctx, t.UnixMilli())
	})
	if !r.Execute {
		return rows, nil
	}
	return rows, g.Commit(ctx, commit)
}

// Commit commits offsets from outside the group, which must have no members.
func (g *Groups) Commit(ctx context.Context, r offsetslog.CommitRequest) error {
	if len(r.Offsets) == 0 {
		return nil
	}
	req := kmsg.NewPtrOffsetCommitRequest()
	req.Group = r.Group
	for _, o := range r.Offsets {
		if n := len(req.Topics); n == 0 || req.Topics[n-1].Topic != o.Topic {
			req.Topics = append(req.Topics, kmsg.OffsetCommitRequestTopic{Topic: o.Topic})
		}
		in := kmsg.NewOffsetCommitRequestTopicPartition()
		in.Partition, in.Offset, in.LeaderEpoch, in.Metadata = o.Partition, o.Offset, o.LeaderEpoch, &o.Metadata
		t := &req.Topics[len(req.Topics)-1]
		t.Partitions = append(t.Partitions, in)
	}
	_, err := ask(ctx, g.c, req, func(resp *kmsg.OffsetCommitResponse) error {
		for _, t := range resp.Topics {
			for _, p := range t.Partitions {
				if p.ErrorCode == kerr.UnknownMemberID.Code {
					return fmt.Errorf("%w; %s", offsetslog.ErrNonEmptyGroup, StopConsumers)
				} else if err := refused(p.ErrorCode, nil); err != nil {
					return fmt.Errorf("commit the offset of %s-%d: %w", t.Topic, p.Partition, err)
				}
			}
		}
		return nil
	})
	return err
}

// DeleteGroup deletes a group that has no members, with its offsets.
func (g *Groups) DeleteGroup(ctx context.Context, group string) error {
	_, err := ask(ctx, g.c, &kmsg.DeleteGroupsRequest{Groups: []string{group}}, func(resp *kmsg.DeleteGroupsResponse) error {
		return only(resp.Groups, func(out *kmsg.DeleteGroupsResponseGroup) error { return refused(out.ErrorCode, nil) })
	})
	return err
}

// DeleteOffsets deletes some of a group's offsets.
func (g *Groups) DeleteOffsets(ctx context.Context, group string, tps []offsetslog.TopicPartition) error {
	req := &kmsg.OffsetDeleteRequest{Group: group}
	for _, tp := range tps {
		if n := len(req.Topics); n == 0 || req.Topics[n-1].Topic != tp.Topic {
			req.Topics = append(req.Topics, kmsg.OffsetDeleteRequestTopic{Topic: tp.Topic})
		}
		t := &req.Topics[len(req.Topics)-1]
		t.Partitions = append(t.Partitions, kmsg.OffsetDeleteRequestTopicPartition{Partition: tp.Partition})
	}
	_, err := ask(ctx, g.c, req, func(resp *kmsg.OffsetDeleteResponse) error {
		for _, t := range resp.Topics {
			for _, p := range t.Partitions {
				if err := refused(p.ErrorCode, nil); err != nil {
					return fmt.Errorf("delete the offset of %s-%d: %w", t.Topic, p.Partition, err)
				}
			}
		}
		return refused(resp.ErrorCode, nil)
	})
	return err
}
