package monitor

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/seglog/seglog/consumer"
)

// These metrics exist only with a queue, or with a scheduler.
var (
	queueDepth  = describe("seglog_queue_depth", "Jobs of a queue that are not committed, including those that wait for a retry.", "group", "topic")
	queueDead   = describe("seglog_queue_dead_letters", "Dead letters of a queue that were not sent back.", "group", "topic")
	jobsWaiting = describe("seglog_jobs_waiting", "Jobs for later that are not delivered.")
	jobsOverdue = describe("seglog_jobs_overdue", "Jobs for later whose time has passed by more than a second.")
)

func (s *Subject) collectJobs(out scrape) {
	if s.scheduler != nil {
		waiting, overdue := s.scheduler.Hooks().Count(time.Now().Add(-time.Second))
		out.gauge(jobsWaiting, float64(waiting))
		out.gauge(jobsOverdue, float64(overdue))
	}
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	for _, q := range s.queues(ctx) {
		if stats, err := q.Stats(ctx, s.dir, s.groups); err == nil { // health has the damage
			out.gauge(queueDepth, float64(stats.Depth), q.Group, q.Topic)
			out.gauge(queueDead, float64(stats.DeadLetters), q.Group, q.Topic)
		}
	}
}

// queues finds the queues by their dead-letter topics, which they create at their start. If dots allow several readings of a
// name, it takes one whose group exists, or else the one with the longest topic.
func (s *Subject) queues(ctx context.Context) (all []consumer.Queue) {
	topics := s.dir.Topics()
	for _, dead := range topics {
		name, isDead := strings.CutSuffix(dead, ".dead")
		var found consumer.Queue
		for dot := 1; isDead && dot < len(name)-1; dot++ {
			if name[dot] != '.' || !slices.Contains(topics, name[:dot]) {
				continue
			}
			found = consumer.Queue{Topic: name[:dot], Group: name[dot+1:]}
			if _, err := s.groups.DescribeGroup(ctx, found.Group); err == nil {
				break
			}
		}
		if found.Topic != "" {
			all = append(all, found)
		}
	}
	return all
}
