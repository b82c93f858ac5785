package appending

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"

	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/brokerclient"
	"github.com/seglog/seglog/cmd/logtool/internal/selection"
	"github.com/seglog/seglog/internal/cluster/kafka"
)

// connect gives the appender a lane for each partition that a kafka:// URL names. The lanes write until
// sending ends.
func (o *appendOptions) connect(sending context.Context, a *appender, url string) error {
	if u, err := kafka.ParseURL(url); err == nil && (u.Topic == "" || strings.ContainsAny(u.Topic, "*?[")) {
		return app.UsageErrorf("append needs one topic, as in %s/orders", u.Cluster())
	}
	c, u, err := brokerclient.Connect(o.app, url)
	if err != nil {
		return err
	}
	ctx := o.app.Context()
	if o.create {
		if _, err = c.Topic(ctx, u.Topic); errors.As(err, new(*kafka.MissingError)) {
			if o.DryRun {
				a.lanes = []*lane{{log: &dryRunSink{}}}
				return nil
			}
			_, err = c.CreateTopic(ctx, u.Topic, -1, -1, nil)
		}
		if err != nil && !kafka.IsExisting(err) {
			return err
		}
	}
	parts, err := selection.Partitions(o.app, c, u)
	if missing := (*kafka.MissingError)(nil); errors.As(err, &missing) && missing.Partition < 0 {
		return app.Hint(missing, "the same command with --create, or logtool topics list "+c.URL)
	} else if err != nil {
		return err
	} else if len(parts) == 0 {
		return fmt.Errorf("topic %q has no partition yet", u.Topic)
	}
	if o.DryRun {
		if err := c.Refresh(ctx, parts); err != nil {
			return err
		}
	}
	limit, growth := batchLimits(ctx, c, parts[0].Topic)
	if o.fixedBatch {
		growth = 0
	}
	a.fitBatches(limit)
	a.sender = newSender(sending, c, len(parts), growth)
	for _, p := range parts {
		l := &lane{partition: p}
		if o.DryRun {
			l.log, err = &dryRunSink{end: p.Offsets().End}, errors.Join(err, p.Err)
		}
		a.lanes = append(a.lanes, l)
	}
	a.turn = rand.N(len(a.lanes))
	return err
}

// batchLimits returns the topic's limit for a batch, but at most appendMaxBytes, and sender.growth. That is 0 if the limit
// is unknown, because the topic may refuse larger batches.
func batchLimits(ctx context.Context, c *kafka.Client, topic string) (limit, growth int) {
	all, _ := c.Settings(ctx, topic) // a producer need not have the right to see them
	limit, room := appendMaxBytes, maxGrown
	for _, s := range all[topic] {
		switch n, err := strconv.Atoi(s.Value); {
		case err != nil || n <= 0:
		case s.Name == "max.message.bytes":
			limit, growth = min(n, limit), maxGrown
		case s.Name == "segment.bytes", s.Name == "seglog.max.bytes":
			room = min(room, n/16)
		}
	}
	return limit, min(growth, room)
}
