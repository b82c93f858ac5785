package offsets

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/logdir"
	"github.com/seglog/seglog/cmd/logtool/internal/selection"
	"github.com/seglog/seglog/internal/engine/logfiles"
	"github.com/seglog/seglog/internal/files/brokermeta"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/files/partitionlist"
	"github.com/seglog/seglog/offsetslog"
)

// readOnlyLogs opens the logs of a directory read-only, on demand.
type readOnlyLogs struct {
	// OnlyInternal says that losses in other than the internal topics do not concern the command.
	OnlyInternal bool

	app     *app.App
	targets map[offsetslog.TopicPartition]logdir.Target
	open    map[offsetslog.TopicPartition]openedLog
	missing func() []layout.Dir // of the targets' log directories
}

// openedLog caches the result of opening a log, including an error, because thousands of offsets may
// refer to one log.
type openedLog struct {
	log *seglog.Log
	err error
}

// newReadOnlyLogs returns the logs of these partitions, and opens none of them yet.
func newReadOnlyLogs(a *app.App, targets map[offsetslog.TopicPartition]logdir.Target) *readOnlyLogs {
	missing := sync.OnceValue(func() (all []layout.Dir) {
		for _, d := range (&selection.Selection{Logs: slices.Collect(maps.Values(targets))}).Homes() {
			all = append(all, d.Missing()...)
		}
		return all
	})
	return &readOnlyLogs{app: a, targets: targets, missing: missing, open: map[offsetslog.TopicPartition]openedLog{}}
}

// Partition implements offsetslog.Logs. It detects a missing partition from the listing.
func (l *readOnlyLogs) Partition(topic string, n int32) (*seglog.Log, error) {
	tp := offsetslog.TopicPartition{Topic: topic, Partition: n}
	t, here := l.targets[tp]
	concerns := !l.OnlyInternal || brokermeta.IsInternal(topic)
	if !here {
		if slices.Contains(l.missing(), layout.Dir{Topic: topic, Partition: n}) {
			if concerns {
				l.app.Incomplete("the directory of %s is missing", tp)
			}
			return nil, fmt.Errorf("%w: its directory is %w", seglog.ErrNoPartition, partitionlist.ErrLost)
		}
		return nil, seglog.ErrNoPartition
	}
	found, tried := l.open[tp]
	if !tried {
		found.log, found.err = logdir.OpenAside(l.app, t)
		if found.err == nil && concerns {
			l.app.NoteLosses(t.Path, found.log)
		} else if concerns && errors.Is(found.err, logfiles.ErrEmptied) {
			l.app.Incomplete("%s: %v", t.Path, logfiles.ErrEmptied)
		}
		l.open[tp] = found
	}
	return found.log, found.err
}

// Incarnation lets the store hide the offsets of an earlier topic of the same name.
func (l *readOnlyLogs) Incarnation(topic string, n int32) seglog.Incarnation {
	home := l.targets[offsetslog.TopicPartition{Topic: topic, Partition: n}].Home
	if home == nil || home.Open() != nil {
		return seglog.Incarnation{}
	}
	return home.Logs.Incarnation(topic, n)
}

// RetentionGroups tells the store which offsets do not expire.
func (l *readOnlyLogs) RetentionGroups(topic string) []string {
	return l.targets[offsetslog.TopicPartition{Topic: topic}].RetentionGroups()
}

// Close closes the logs that were opened.
func (l *readOnlyLogs) Close() error {
	var errs []error
	for _, found := range l.open {
		if found.err == nil {
			errs = append(errs, found.log.Close())
		}
	}
	return errors.Join(errs...)
}
