package storefs

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/base/waiting"
	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/store/tier"
	"github.com/seglog/seglog/remote"
	"github.com/seglog/seglog/segment"
)

// parallelRequests is how many manifests are read at a time.
const parallelRequests = 32

// withTopicID matches TOPIC-ID: the folder of a topic, and the name under which a deleted topic is shown.
var withTopicID = regexp.MustCompile(`^(.+)-[\w-]{22}$`)

// findUploads finds the partitions in a cluster's store. If the argument `only` has a topic, other
// partitions may be omitted.
func (v *View) findUploads(only layout.Dir) error {
	start, partition := "", int32(-1)
	if only.Topic != "" {
		start, partition = only.Topic+"-", only.Partition
	}
	l, err := v.list(start, partition)
	if m := withTopicID.FindStringSubmatch(only.Topic); err == nil && m != nil && l.topics[only.Topic] == nil {
		only.Topic = m[1]
		l, err = v.list(only.Topic+"-", -1)
	} else if err == nil && len(l.topics[only.Topic]) > 1 {
		l, err = v.list(start, -1) // every partition may show which id is the newest
	}
	if err != nil {
		return err
	}
	v.deeper, v.old = l.deeper, l.old
	for _, topic := range slices.Sorted(maps.Keys(l.topics)) {
		if only.Topic == "" || topic == only.Topic {
			if err := v.addTopic(topic, l.topics[topic]); err != nil {
				return err
			}
		}
	}
	return nil
}

// addTopic adds the partitions of a topic. If the topic was deleted and created again, its name stands
// for the id with the latest upload, and each earlier id is shown as the topic TOPIC-ID.
func (v *View) addTopic(topic string, byID map[string]map[int32][]objects) error {
	ids, latest := slices.Sorted(maps.Keys(byID)), map[string]int64{}
	for id, partitions := range byID {
		var last []objects
		for n, all := range partitions {
			// The plugin writes the manifest last, so an upload without one is unfinished.
			if all = slices.DeleteFunc(all, func(o objects) bool { return o.manifest == noObject }); len(all) == 0 {
				delete(partitions, n)
			} else if partitions[n] = all; len(ids) > 1 {
				last = append(last, all[len(all)-1])
			}
		}
		times := make([]int64, len(last))
		err := waiting.InParallel(v.ctx, parallelRequests, len(last), func(ctx context.Context, i int) error {
			data, err := v.manifest(ctx, last[i])
			times[i] = uploadTime(data)
			return err
		})
		if err != nil {
			return err
		}
		latest[id] = slices.Max(append(times, 0))
	}
	slices.SortStableFunc(ids, func(a, b string) int { return cmp.Compare(latest[b], latest[a]) })
	for i, id := range ids {
		name := topic
		if i > 0 && len(byID[id]) > 0 {
			name += "-" + id
			v.warn("the store also has segments of an earlier topic %s; name it as the topic %s", topic, name)
		} else if i > 0 {
			continue
		}
		for n, all := range byID[id] {
			dir := fmt.Sprintf("%s-%d", name, n)
			v.add(dir, func() (*Partition, error) { return v.loadUploads(dir, id, all) })
		}
	}
	return nil
}

// manifest downloads a manifest. It returns nil if the manifest has been deleted since it was listed.
func (v *View) manifest(ctx context.Context, o objects) (data []byte, err error) {
	err = v.reader.Read(ctx, o.key+tier.ManifestSuffix, 0, max(1, min(o.manifest, maxManifest)), func(r io.Reader) (err error) {
		data, err = io.ReadAll(io.LimitReader(r, maxManifest))
		return err
	})
	if errors.Is(err, remote.ErrNotFound) {
		return nil, nil
	}
	return data, err
}

// readUploads reads the manifests of a partition. It reports an unusable segment as damage, and omits it.
func (v *View) readUploads(all []objects) ([]upload, error) {
	uploads, unusable := make([]upload, len(all)), make([]error, len(all))
	err := waiting.InParallel(v.ctx, parallelRequests, len(all), func(ctx context.Context, i int) error {
		data, err := v.manifest(ctx, all[i])
		if data == nil || err != nil {
			return err
		}
		if uploads[i], unusable[i] = parseManifest(all[i], data); errors.Is(unusable[i], ErrEncrypted) {
			return fmt.Errorf("%s: %w", all[i].key+tier.LogSuffix, ErrEncrypted)
		}
		return nil
	})
	for i, cause := range unusable {
		if err == nil && cause != nil {
			v.damage = append(v.damage, seglog.Problem{
				Severity: seglog.Damage, Kind: "manifest_bad", File: path.Base(all[i].key) + tier.ManifestSuffix, Position: -1, Offset: all[i].base, Entry: -1,
				Detail: strings.ReplaceAll(cause.Error(), "\n", "; "),
			})
		}
	}
	return slices.DeleteFunc(uploads, func(u upload) bool { return u.Segment == nil }), err
}

// loadUploads reads the manifests of one partition, and joins its uploads into a log.
func (v *View) loadUploads(name, topicID string, all []objects) (*Partition, error) {
	uploads, err := v.readUploads(all)
	if err != nil {
		return nil, err
	}
	uploads = chain(uploads)
	p := &Partition{files: folder{}, shortened: map[int64]bool{}}
	segments := make([]*tier.Segment, len(uploads))
	err = waiting.InParallel(v.ctx, parallelRequests, len(uploads), func(ctx context.Context, i int) (err error) {
		if segments[i] = uploads[i].Segment; uploads[i].end < uploads[i].Next {
			segments[i], err = shorten(ctx, v.cache, segments[i], uploads[i].end)
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	for _, u := range uploads {
		p.shortened[u.BaseOffset] = u.end < u.Next
	}
	if segments = slices.DeleteFunc(segments, func(s *tier.Segment) bool { return s == nil }); len(segments) == 0 {
		return nil, fmt.Errorf("%w: no segment of %s is usable", segment.ErrCorrupt, name)
	}
	for i, s := range segments[:len(segments)-1] {
		s.Next = segments[i+1].BaseOffset
		if s.LastOffset+1 < s.Next {
			v.warn("%s: the store lacks %v", name, segment.OffsetRange{First: s.LastOffset + 1, Next: s.Next})
		}
	}
	last := segments[len(segments)-1]
	p.Start, p.End = segments[0].BaseOffset, last.Next
	if id, ok := checkpoint.ParseUUID(topicID); ok && !id.IsZero() {
		p.files[layout.PartitionMetadataName] = nodeOf(checkpoint.AppendPartitionMetadata(nil, checkpoint.PartitionMetadata{TopicID: id}))
	}
	if last.Sections[tier.ProducerSnapshot].Size > 0 { // it lists the transactions that are open at the end
		p.files[layout.SnapshotName(p.End)] = sectionNode(v.ctx, v.cache, last, tier.ProducerSnapshot)
	}
	p.files[layout.LeaderEpochCheckpointName] = nodeOf(epochsOf(uploads))
	v.complete(p, tier.NewList(tier.Origin{Store: v.Store.String()}, p.Start, segments), checkpoint.State{Producers: true})
	return p, nil
}
