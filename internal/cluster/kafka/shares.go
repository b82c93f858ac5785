package kafka

import (
	"cmp"
	"context"
	"encoding/binary"
	"fmt"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/seglog/seglog/internal/base/wire"
	"github.com/seglog/seglog/offsetslog"
	"github.com/seglog/seglog/share"
)

// This file has the methods of share.Coordinator for the share groups of a cluster, and their settings.

func (g *Groups) describeShare(ctx context.Context, group string) (d offsetslog.GroupDescription, err error) {
	_, err = ask(ctx, g.c, &kmsg.ShareGroupDescribeRequest{GroupIDs: []string{group}}, func(resp *kmsg.ShareGroupDescribeResponse) error {
		return only(resp.Groups, func(out *kmsg.ShareGroupDescribeResponseGroup) error {
			d = offsetslog.GroupDescription{}
			d.GroupListing = offsetslog.GroupListing{Type: offsetslog.ShareGroup, State: stateNamed(out.GroupState), ProtocolType: "share", MemberCount: len(out.Members)}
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

// Progress lists the partitions that a share group has read, sorted. InFlight is -1 unless the broker is seglog.
func (g *Groups) Progress(ctx context.Context, group string) (all []share.Progress, err error) {
	req := &kmsg.DescribeShareGroupOffsetsRequest{Groups: []kmsg.DescribeShareGroupOffsetsRequestGroup{{GroupID: group}}}
	req.Groups[0].UnknownTags.Set(wire.InFlightTag, nil)
	resp, err := ask(ctx, g.c, req, func(resp *kmsg.DescribeShareGroupOffsetsResponse) error {
		return only(resp.Groups, func(out *kmsg.DescribeShareGroupOffsetsResponseGroup) error {
			return refused(out.ErrorCode, out.ErrorMessage)
		})
	})
	if err != nil {
		return nil, fmt.Errorf("group %q: %w", group, err)
	}
	for _, t := range resp.Groups[0].Topics {
		for _, in := range t.Partitions {
			p := share.Progress{
				TopicPartition: offsetslog.TopicPartition{Topic: t.Topic, Partition: in.Partition}, TopicID: t.TopicID,
				Start: in.StartOffset, LeaderEpoch: in.LeaderEpoch, Lag: in.Lag, InFlight: -1, Err: refused(in.ErrorCode, in.ErrorMessage),
			}
			in.UnknownTags.Each(func(tag uint32, b []byte) {
				if tag == wire.InFlightTag && len(b) == 8 {
					p.InFlight = int64(binary.BigEndian.Uint64(b))
				}
			})
			all = append(all, p)
		}
	}
	slices.SortFunc(all, func(a, b share.Progress) int {
		return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
	})
	return all, nil
}

// SetStarts moves start offsets of a share group that has no members.
func (g *Groups) SetStarts(ctx context.Context, group string, starts []share.Start) error {
	req := &kmsg.AlterShareGroupOffsetsRequest{GroupID: group}
	for _, s := range starts {
		if n := len(req.Topics); n == 0 || req.Topics[n-1].Topic != s.Topic {
			req.Topics = append(req.Topics, kmsg.AlterShareGroupOffsetsRequestTopic{Topic: s.Topic})
		}
		t := &req.Topics[len(req.Topics)-1]
		t.Partitions = append(t.Partitions, kmsg.AlterShareGroupOffsetsRequestTopicPartition{Partition: s.Partition, StartOffset: s.Offset})
	}
	_, err := ask(ctx, g.c, req, func(resp *kmsg.AlterShareGroupOffsetsResponse) error {
		err := refused(resp.ErrorCode, resp.ErrorMessage)
		for _, t := range resp.Topics {
			for _, p := range t.Partitions {
				if failed := refused(p.ErrorCode, p.ErrorMessage); err == nil && failed != nil {
					err = fmt.Errorf("set the start offset of %s-%d: %w", t.Topic, p.Partition, failed)
				}
			}
		}
		return err
	})
	return err
}

// DeleteStarts removes the states that a share group without members has in the topics, and returns the topics.
func (g *Groups) DeleteStarts(ctx context.Context, group string, topics []string) ([]string, error) {
	req := &kmsg.DeleteShareGroupOffsetsRequest{GroupID: group}
	for _, topic := range topics {
		req.Topics = append(req.Topics, kmsg.DeleteShareGroupOffsetsRequestTopic{Topic: topic})
	}
	_, err := ask(ctx, g.c, req, func(resp *kmsg.DeleteShareGroupOffsetsResponse) error {
		err := refused(resp.ErrorCode, resp.ErrorMessage)
		for _, t := range resp.Topics {
			err = cmp.Or(err, refused(t.ErrorCode, t.ErrorMessage))
		}
		return err
	})
	return topics, err
}

// Settings returns a group's own settings.
func (g *Groups) Settings(ctx context.Context, group string) (map[string]string, error) {
	req, own := kmsg.NewPtrDescribeConfigsRequest(), map[string]string{}
	req.Resources = []kmsg.DescribeConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: group}}
	_, err := ask(ctx, g.c, req, func(resp *kmsg.DescribeConfigsResponse) error {
		return only(resp.Resources, func(r *kmsg.DescribeConfigsResponseResource) error {
			for _, s := range r.Configs {
				if s.Value != nil && s.Source == kmsg.ConfigSourceGroupConfig {
					own[s.Name] = *s.Value
				}
			}
			return refused(r.ErrorCode, r.ErrorMessage)
		})
	})
	return own, err
}

// AddSettings sets some settings of a group, all or none.
func (g *Groups) AddSettings(ctx context.Context, group string, settings map[string]string) error {
	in := kmsg.IncrementalAlterConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: group}
	for _, key := range slices.Sorted(maps.Keys(settings)) {
		in.Configs = append(in.Configs, kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: key, Op: kmsg.IncrementalAlterConfigOpSet, Value: kmsg.StringPtr(settings[key])})
	}
	req := &kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{in}}
	_, err := ask(ctx, g.c, req, func(resp *kmsg.IncrementalAlterConfigsResponse) error {
		return only(resp.Resources, func(r *kmsg.IncrementalAlterConfigsResponseResource) error {
			return refused(r.ErrorCode, r.ErrorMessage)
		})
	})
	return err
}

// HasTopic reports whether the cluster is known to have a topic, such as one for dead letters.
func (g *Groups) HasTopic(ctx context.Context, topic string) bool {
	_, err := g.c.Topic(ctx, topic)
	return err == nil
}
