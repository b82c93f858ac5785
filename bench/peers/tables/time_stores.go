//go:build linux

package main

import (
	"context"
	"errors"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/embedded"
	"github.com/seglog/seglog/schedule"
	"github.com/seglog/seglog/table"
)

type scheduler struct {
	*embedded.Node
	target *seglog.Log
}

func openScheduler(dir string) (timedStore, error) {
	node, err := embedded.Open(dir)
	if err != nil {
		return nil, err
	}
	target, err := node.Dir().EnsurePartition("target", 0)
	if err != nil {
		return nil, errors.Join(err, node.Close())
	}
	return scheduler{node, target}, nil
}

func (s scheduler) add(first, count int, at time.Time) (time.Time, error) {
	jobs := make([]schedule.Job, count)
	for i := range jobs {
		id := keyOf(first + i)
		jobs[i] = schedule.Job{ID: id, At: at, Topic: "target", Key: []byte(id), Value: valueOf(first + i)}
	}
	return at, s.Schedule().Put(ctx, jobs...)
}

func (s scheduler) follow(acted func(string)) (func() error, error) {
	return followLog(s.target, false, acted), nil
}

// followLog calls acted for each tombstone, or for each other record.
func followLog(log *seglog.Log, tombstones bool, acted func(string)) (stop func() error) {
	following, cancel := context.WithCancel(ctx)
	records, ended := log.Records(following, log.Offsets().End, &seglog.IterOptions{Follow: true}), make(chan error, 1)
	go func() {
		defer close(ended)
		for r, err := range records {
			if err == nil && (r.Value == nil) == tombstones {
				acted(string(r.Key))
			} else if err != nil && following.Err() == nil {
				ended <- err
			}
		}
	}()
	return func() error {
		cancel()
		return <-ended
	}
}

func openExpiring(dir string) (timedStore, error) { return openTable(dir, seglog.SyncAlways) }

func (s seglogTable) add(first, count int, at time.Time) (time.Time, error) {
	_, err := s.Change(ctx, func(tx *table.Tx[[]byte]) (err error) {
		for i := first; i < first+count && err == nil; i++ {
			err = tx.Put(keyOf(i), valueOf(i), table.Until(at))
		}
		return err
	})
	return at, err
}

func (s seglogTable) follow(acted func(string)) (func() error, error) {
	return followLog(s.log, true, acted), nil
}

// natsTimes is a stream that is not synced. A new message replaces the one that its subject has.
type natsTimes struct {
	natsServer
	stream  jetstream.Stream
	expires bool
}

func openNATSSchedules(dir string) (timedStore, error) {
	return openNATSTimes(dir, jetstream.StreamConfig{AllowMsgSchedules: true})
}

func openNATSExpiring(dir string) (timedStore, error) {
	return openNATSTimes(dir, jetstream.StreamConfig{AllowMsgTTL: true, SubjectDeleteMarkerTTL: time.Hour, MaxMsgsPerSubject: 1})
}

func openNATSTimes(dir string, config jetstream.StreamConfig) (timedStore, error) {
	s, err := startNATS(dir, false)
	if err != nil {
		return nil, err
	}
	config.Name, config.Subjects = "times", []string{"account.>", "target.>"}
	stream, err := s.CreateStream(ctx, config)
	if err != nil {
		return nil, errors.Join(err, s.Close())
	}
	return natsTimes{s, stream, config.AllowMsgTTL}, nil
}

func (s natsTimes) add(first, count int, at time.Time) (time.Time, error) {
	ttl := (time.Until(at) + time.Second - 1).Truncate(time.Second)
	if s.expires {
		at = time.Now().Add(ttl)
	}
	return at, s.publish(count, func(i int) *nats.Msg {
		m := &nats.Msg{Subject: keyOf(first + i), Data: valueOf(first + i), Header: nats.Header{}}
		if s.expires {
			m.Header.Set(jetstream.MsgTTLHeader, ttl.String())
		} else {
			m.Header.Set(jetstream.ScheduleHeader, "@at "+at.UTC().Format(time.RFC3339Nano))
			m.Header.Set(jetstream.ScheduleTargetHeader, "target.all")
		}
		return m
	})
}

func (s natsTimes) follow(acted func(string)) (func() error, error) {
	consumer, err := s.stream.OrderedConsumer(ctx, jetstream.OrderedConsumerConfig{DeliverPolicy: jetstream.DeliverNewPolicy})
	if err != nil {
		return nil, err
	}
	consuming, err := consumer.Consume(func(m jetstream.Msg) {
		if m.Headers().Get(jetstream.MarkerReasonHeader) != "" {
			acted(m.Subject())
		} else if m.Subject() == "target.all" {
			acted(m.Headers().Get(jetstream.SchedulerHeader))
		}
	})
	return func() error {
		consuming.Stop()
		<-consuming.Closed()
		return nil
	}, err
}
