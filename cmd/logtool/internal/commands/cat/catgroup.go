package cat

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/logdir"
	"github.com/seglog/seglog/cmd/logtool/internal/logreader"
	"github.com/seglog/seglog/cmd/logtool/internal/selection"
	"github.com/seglog/seglog/internal/cluster/kafka"
	"github.com/seglog/seglog/offsetslog"
)

// group is the consumer group of --group. cat does not join it: like a consumer with manually assigned
// partitions, it reads them all and commits from outside. A nil group does nothing.
type group struct {
	app       *app.App
	name      string
	groups    *kafka.Groups
	committed map[offsetslog.TopicPartition]place
	// stored has the offsets that the broker had at the start, or has got from this run.
	stored  map[offsetslog.TopicPartition]int64
	sources []*source
}

// place is a committed offset. Its leader epoch tells whether the records below it have been replaced since.
type place struct {
	offset int64
	epoch  int32
}

func partitionOf(t logdir.Target) offsetslog.TopicPartition {
	return offsetslog.TopicPartition{Topic: t.Topic, Partition: t.Partition}
}

// openGroup reads the group's offsets. It refuses a group with members and a share group, because no commit would succeed.
func openGroup(ctx context.Context, s *selection.Selection, name string) (*group, error) {
	if len(s.Logs) == 0 {
		return nil, nil
	}
	first := s.Logs[0].Broker
	if slices.ContainsFunc(s.Logs, func(t logdir.Target) bool { return t.Broker == nil || t.Broker.Client != first.Client }) {
		return nil, app.Hint(app.UsageErrorf("--group needs the topics of one running broker"), "kafka://HOST:PORT/TOPIC")
	}
	g := &group{app: s.App, name: name, groups: first.Client.Groups(), committed: map[offsetslog.TopicPartition]place{}, stored: map[offsetslog.TopicPartition]int64{}}
	if d, err := g.groups.DescribeGroup(ctx, name); err == nil && d.Type == offsetslog.ShareGroup { // CheckEmpty meets an error again
		return nil, app.Hint(app.NotFoundf("--group %s: it is a share group, which has no committed offsets", name),
			"another group; or --from with a start offset that logtool offsets list shows")
	} else if errors.Is(err, offsetslog.ErrGroupNotFound) {
		g.warnOfTypo(ctx)
	}
	if err := g.groups.CheckEmpty(ctx, name); err != nil {
		return nil, fmt.Errorf("--group %s: %w", name, err)
	}
	fetched, err := g.groups.Fetch(ctx, offsetslog.FetchRequest{Group: name})
	for _, f := range fetched {
		if f.Offset >= 0 {
			g.committed[f.TopicPartition] = place{f.Offset, f.LeaderEpoch}
			g.stored[f.TopicPartition] = f.Offset
		}
	}
	return g, err
}

// start returns where a source begins: at the committed offset, or else at from.
func (g *group) start(s *source, from app.OffsetFlag) (app.OffsetFlag, error) {
	if g == nil {
		return from, nil
	}
	g.sources = append(g.sources, s)
	committed, ok := g.committed[partitionOf(s.Target)]
	if !ok {
		return from, nil
	}
	if s.span.From.IsSet() {
		g.app.WarnOnce("--from applies only to partitions in which group %q has no offset; see logtool offsets reset", g.name)
	}
	check, err := s.log.CheckPosition(committed.offset, logreader.BrokerRevision(committed.epoch))
	if err != nil {
		return from, err
	}
	if at := s.log.Offsets(); committed.offset < at.Start || committed.offset > at.End {
		g.app.Warnf("the group's offset %d is outside of %s, which holds [%d, %d): starting at %d", committed.offset, s.Name(), at.Start, at.End, check.Offset)
	} else if check.Offset != committed.offset {
		g.app.Warnf("%s was truncated below the group's offset %d: starting at %d", s.Name(), committed.offset, check.Offset)
	}
	if check.Offset != committed.offset { // the next commit must replace the epoch, even if it has the same offset
		delete(g.committed, partitionOf(s.Target))
	}
	return app.OffsetFlag{Base: app.OffsetAbsolute, N: check.Offset}, nil
}

// commit writes the output, and then commits what was read. If the output fails, nothing is committed.
func (g *group) commit(ctx context.Context) error {
	if g == nil {
		return nil
	}
	if err := g.app.Out.Flush(); err != nil {
		return err
	}
	r := offsetslog.CommitRequest{Group: g.name}
	var read []logdir.Target
	for _, s := range g.sources {
		if before, ok := g.committed[partitionOf(s.Target)]; s.consumed >= 0 && (!ok || before.offset != s.consumed) {
			r.Offsets = append(r.Offsets, offsetslog.Commit{TopicPartition: partitionOf(s.Target), Offset: s.consumed, LeaderEpoch: s.epoch})
			read = append(read, s.Target)
		}
	}
	ctx, cancel := kafka.Lingering(ctx)
	defer cancel()
	err := checkTopics(ctx, read)
	if err == nil {
		err = g.checkUnmoved(ctx, r.Offsets)
	}
	if err == nil {
		err = g.groups.Commit(ctx, r)
	}
	if err != nil {
		g.sources = nil // the run ends, and must not report this twice
		return fmt.Errorf("--group %s: the last records were printed, but are not committed: %w", g.name, err)
	}
	for _, o := range r.Offsets {
		g.committed[o.TopicPartition] = place{o.Offset, o.LeaderEpoch}
		g.stored[o.TopicPartition] = o.Offset
	}
	return nil
}

// checkUnmoved keeps a commit from undoing a reset. The broker allows one, because cat is no member of the group.
func (g *group) checkUnmoved(ctx context.Context, offsets []offsetslog.Commit) error {
	r := offsetslog.FetchRequest{Group: g.name}
	for _, o := range offsets {
		r.Partitions = append(r.Partitions, o.TopicPartition)
	}
	if r.Partitions == nil {
		return nil
	}
	fetched, err := g.groups.Fetch(ctx, r)
	for _, f := range fetched {
		if was, had := g.stored[f.TopicPartition]; f.Offset >= 0 && (!had || f.Offset != was) { // an offset that is gone may have expired
			return fmt.Errorf("the offset of %s was set to %d meanwhile; run cat again to continue there", f.TopicPartition, f.Offset)
		}
	}
	return err
}

// warnOfTypo warns if the name of a new group is near that of an existing one.
func (g *group) warnOfTypo(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, app.NamesTimeout)
	defer cancel()
	listed, _ := g.groups.Groups(ctx) // after an error there is just no suggestion
	var names []string
	for _, l := range listed {
		names = append(names, l.Group)
	}
	if near := app.Nearest(g.name, names); near != "" {
		g.app.Warnf("group %q is new; did you mean %q?", g.name, near)
	}
}
