package monitor

import (
	"context"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/seglog/seglog/record"
)

var (
	shareInFlight = describe("seglog_share_records_in_flight", "Records of a topic that the members of a share group hold.", "group", "topic")
	shareOldest   = describe("seglog_share_oldest_unfinished_seconds", "Age of the oldest record of a topic that a share group has not finished, or 0.", "group", "topic")
	deadLetters   = describe("seglog_share_dead_letters_total", "Records that share groups with a dead-letter topic have given up on.", "result")
	givenUp       = describe("seglog_share_given_up_total", "Records that share groups have given up at their delivery limit.")
)

func (s *Subject) collectShareGroup(ctx context.Context, out scrape, group string) {
	type sums struct{ lag, inFlight, age int64 }
	byTopic, now := map[string]sums{}, time.Now().UnixMilli()
	all, _ := s.srv.Shares().Progress(ctx, group)
	for _, p := range all {
		if p.Lag < 0 {
			continue
		}
		sum := byTopic[p.Topic]
		if oldest := p.Oldest(ctx); oldest != record.NoTimestamp {
			sum.age = max(sum.age, now-oldest)
		}
		byTopic[p.Topic] = sums{sum.lag + p.Lag, sum.inFlight + p.InFlight, sum.age}
	}
	for topic, sum := range byTopic {
		out.gauge(groupLag, float64(sum.lag), group, topic)
		out.gauge(shareInFlight, float64(sum.inFlight), group, topic)
		out.gauge(shareOldest, float64(sum.age)/1000, group, topic)
	}
}

func (s *Subject) collectDeadLetters(out scrape) {
	written, dropped := s.srv.Shares().DeadLetters()
	out <- prometheus.MustNewConstMetric(deadLetters, prometheus.CounterValue, float64(written), "written")
	out <- prometheus.MustNewConstMetric(deadLetters, prometheus.CounterValue, float64(dropped), "dropped")
	out <- prometheus.MustNewConstMetric(givenUp, prometheus.CounterValue, float64(s.srv.Shares().GivenUp()))
}
