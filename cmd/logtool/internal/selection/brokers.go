package selection

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/brokerclient"
	"github.com/seglog/seglog/cmd/logtool/internal/logdir"
	"github.com/seglog/seglog/internal/cluster/kafka"
	"github.com/seglog/seglog/internal/files/brokermeta"
	"github.com/seglog/seglog/internal/files/layout"
)

// Partitions returns the partitions that a URL names: all, those of a topic or a glob, or one. As in a
// directory, orders-0 names a partition, unless a topic has that name.
func Partitions(a *app.App, c *kafka.Client, u kafka.URL) (parts []*kafka.Partition, err error) {
	var topics []kafka.Topic
	if u.Topic == "" || strings.ContainsAny(u.Topic, "*?[") {
		topics, err = c.Topics(a.Context())
		topics = slices.DeleteFunc(topics, func(t kafka.Topic) bool {
			return u.Topic != "" && !matchesTopic(u.Topic, t.Name, brokermeta.IsInternal(t.Name))
		})
		if err == nil && len(topics) == 0 && u.Topic != "" {
			err = &kafka.MissingError{Topic: u.Topic, Partition: -1}
		}
	} else {
		topics = make([]kafka.Topic, 1)
		topics[0], err = c.Topic(a.Context(), u.Topic)
		if d, bad := layout.ParseDir(u.Topic); bad == nil && d.State == layout.Live && u.Partition < 0 && errors.As(err, new(*kafka.MissingError)) {
			if t, other := c.Topic(a.Context(), d.Topic); other == nil {
				topics[0], u.Partition, err = t, d.Partition, nil
			}
		}
	}
	if err != nil {
		return nil, brokerclient.ExplainMissing(err, c.URL)
	}
	for _, t := range topics {
		if u.Partition < 0 {
			parts = append(parts, t.Partitions...)
		} else if int(u.Partition) < len(t.Partitions) {
			parts = append(parts, t.Partitions[u.Partition])
		} else {
			return nil, app.Hint(&kafka.MissingError{Topic: t.Name, Partition: u.Partition}, fmt.Sprintf("logtool ls %s/%s", c.URL, t.Name))
		}
	}
	return parts, nil
}

// addBroker adds the partitions that a kafka:// argument names.
func (s *Selection) addBroker(arg string) error {
	c, u, err := brokerclient.Connect(s.App, arg)
	if err != nil {
		return err
	}
	parts, err := Partitions(s.App, c, u)
	for _, p := range parts {
		s.Logs = append(s.Logs, logdir.Target{Dir: layout.Dir{Topic: p.Topic, Partition: p.Number}, Path: p.URL(), Broker: p, Implicit: u.Topic == ""})
	}
	s.wholeBroker = s.wholeBroker || u.Topic == ""
	return err
}

// ByBroker groups those of the logs that are on brokers by their cluster.
func ByBroker(logs []logdir.Target) map[*kafka.Client][]*kafka.Partition {
	parts := map[*kafka.Client][]*kafka.Partition{}
	for _, t := range logs {
		if p := t.Broker; p != nil {
			parts[p.Client] = append(parts[p.Client], p)
		}
	}
	return parts
}

// CheckTopics sets the Err of those partitions on brokers whose topics were deleted, even if they were created again.
func CheckTopics(a *app.App, logs []logdir.Target) error {
	for c, parts := range ByBroker(logs) {
		if err := c.CheckTopics(a.Context(), parts); err != nil {
			return err
		}
	}
	return nil
}

// RefreshBrokers reads the offsets of those of the logs that are on brokers, all at once.
func RefreshBrokers(a *app.App, logs []logdir.Target) error {
	for c, parts := range ByBroker(logs) {
		if err := c.Refresh(a.Context(), parts); err != nil {
			return err
		}
	}
	return nil
}
