package console

import (
	"cmp"
	"errors"
	"math"
	"path/filepath"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/browse"
	"github.com/seglog/seglog/cmd/logtool/internal/logdir"
	"github.com/seglog/seglog/cmd/logtool/internal/logreader"
	"github.com/seglog/seglog/cmd/logtool/internal/selection"
	"github.com/seglog/seglog/cmd/logtool/internal/website"
	"github.com/seglog/seglog/internal/engine/logfiles"
	"github.com/seglog/seglog/internal/files/brokermeta"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/offsetslog"
)

// This file lists and opens the partitions of a server, a directory, a store or a broker.

// unnamedLog is the topic of a log whose directory is not named TOPIC-NUMBER.
const unnamedLog = "log"

func (r *request) targets() (all []logdir.Target, err error) {
	if r.live == nil {
		s, err := selection.SelectWhole(r.run, []string{r.path}, nil)
		if err != nil {
			return nil, err
		}
		r.hasGroups = len(s.Dirs) > 0 && slices.ContainsFunc(s.Logs, func(t logdir.Target) bool { return t.Topic == offsetslog.Topic })
		r.dirs = s.Dirs
		return s.Logs, nil
	}
	for _, p := range r.live.Dir.Partitions() {
		if p.State == seglog.PartitionLive {
			all = append(all, logdir.Target{Dir: layout.Dir{Topic: p.Topic, Partition: p.Partition}, Path: filepath.Join(r.live.Dir.Path(), p.Name)})
		}
	}
	slices.SortFunc(all, func(a, b logdir.Target) int {
		return cmp.Or(strings.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
	})
	return all, nil
}

// topics returns the topics that the user may see, sorted. It opens no log.
func (r *request) topics() ([]*browse.Topic, error) {
	if r.all != nil {
		return r.all, nil
	}
	targets, err := r.targets()
	if err != nil {
		return nil, err
	}
	all := []*browse.Topic{}
	for i, t := range targets {
		if t.Topic == "" {
			t.Topic, t.Partition = unnamedLog, int32(i)
		}
		if len(all) == 0 || all[len(all)-1].Name != t.Topic {
			all = append(all, &browse.Topic{Name: t.Topic, Internal: brokermeta.IsInternal(t.Topic)})
		}
		last := all[len(all)-1]
		last.Partitions = append(last.Partitions, &browse.Partition{Target: t})
	}
	r.all = slices.DeleteFunc(all, func(t *browse.Topic) bool { return !r.may(describe, onTopic, t.Name) })
	return r.all, nil
}

// topicNamed returns nil if there is no such topic, or if the user may not see it.
func (r *request) topicNamed(name string) (*browse.Topic, error) {
	all, err := r.topics()
	if i, found := slices.BinarySearchFunc(all, name, func(t *browse.Topic, name string) int { return strings.Compare(t.Name, name) }); found {
		return all[i], nil
	}
	return nil, err
}

// topic returns the topic of the URL, if the user has the given right on it.
func (r *request) topic(op kmsg.ACLOperation) (*browse.Topic, error) {
	name := r.http.PathValue("topic")
	if err := r.require(op, onTopic, name); err != nil {
		return nil, err
	}
	t, err := r.topicNamed(name)
	if t == nil && err == nil {
		err = app.NotFoundf("there is no topic %.249q", name)
	}
	return t, err
}

func partitionIn(t *browse.Topic, text string) (*browse.Partition, error) {
	n, err := website.Number("the partition", text, 0, math.MaxInt32)
	if err != nil {
		return nil, err
	}
	if p := t.Numbered(int32(n)); p != nil {
		return p, nil
	}
	return nil, app.NotFoundf("topic %q has no partition %d here", t.Name, n)
}

// partition opens the partition of the URL, if the user has the given right on its topic. The caller
// checks its Err.
func (r *request) partition(op kmsg.ACLOperation) (*browse.Partition, error) {
	t, err := r.topic(op)
	if err != nil {
		return nil, err
	}
	p, err := partitionIn(t, r.http.PathValue("partition"))
	if err != nil {
		return nil, err
	}
	return r.open(p), nil
}

// open opens a partition until the end of the request, and returns it. A failure is in its Err, so that
// a page can show it and go on.
func (r *request) open(p *browse.Partition) *browse.Partition {
	if p.Reader != nil || p.Err != nil {
		return p
	}
	p.OnDamage = func(offset int64, cause error) { r.checks.Add(r.run, p, offset, cause) }
	r.opened[p.Path] = true
	var reader logreader.Reader
	if r.live != nil {
		reader, p.Err = r.live.Dir.Partition(p.Topic, p.Partition)
	} else {
		reader, p.Err = logreader.OpenReader(r.run, p.Target)
	}
	if p.Err != nil {
		p.Met(-1, p.Err)
		return p
	}
	if r.live == nil {
		r.closers = append(r.closers, func() { reader.Close() })
	}
	if err := p.Use(reader, r.live != nil && r.Server.Sync == seglog.SyncAlways); err != nil {
		r.notef("%s: its open transactions are unknown: %v", p.Name(), err)
		p.Met(-1, err)
	}
	if p.Log != nil {
		stats, _ := p.Log.Stats() // a read reports the error
		for _, m := range stats.Recovery.Missing {
			p.OnDamage(m.First, errors.New(logfiles.DescribeMissing(vfs.OS, p.Log.Dir(), m)))
		}
	}
	return p
}
