package checker

import (
	"errors"
	"slices"
	"strings"
	"sync"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/offsetslog"
)

// This file has a topic whose retention would delete everything at once, so that only its group keeps its records.
// The history does not have them.

const (
	queued  = "queued"
	drainer = "drainer" // the group
)

var queuedPartition = offsetslog.TopicPartition{Topic: queued}

// openQueue names the group only when it creates the topic, so a fault that loses the setting is noticed. So is a start
// that loses it by replacing all settings.
func (m *machine) openQueue() {
	dir := m.node.Dir()
	if !slices.Contains(dir.Topics(), queued) {
		m.must(dir.UpdateTopicSettings(queued, map[string]string{"seglog.retention.groups": drainer}))
	} else {
		m.must(dir.StoreTopicSettings(queued, nil))
	}
	m.must(errorOf(dir.EnsurePartition(queued, 0)))
	m.checkQueue()
}

func (m *machine) queueState() (log *seglog.Log, committed int64, err error) {
	log, err = m.node.Dir().Partition(queued, 0)
	if err != nil {
		return nil, 0, err
	}
	fetched, err := m.node.Groups().Fetch(m.t.Context(), offsetslog.FetchRequest{Group: drainer, Partitions: []offsetslog.TopicPartition{queuedPartition}})
	if err != nil {
		return nil, 0, err
	}
	return log, max(fetched[0].Offset, 0), nil
}

// checkQueue checks that no crash or restore has kept a removal and lost the commit that allowed it.
func (m *machine) checkQueue() {
	m.must(m.node.Groups().Load(m.t.Context()))
	log, committed, err := m.queueState()
	m.must(err)
	if start := log.Offsets().Start; start > committed {
		m.found.add(skipped, "%s is at %d, but %s starts at %d", drainer, committed, queued, start)
	}
}

// useQueue consumes the backlog, and appends two expired segments while retention runs. It then consumes one of them.
func (m *machine) useQueue() error {
	log, _, err := m.queueState()
	if err != nil {
		return err
	}
	end := log.Offsets().End
	if err := m.commitQueue(end); err != nil {
		return err
	}
	var appending sync.WaitGroup
	var appendErr error
	appending.Go(func() {
		for i := 0; i < 2 && appendErr == nil; i++ {
			_, appendErr = log.AppendContext(m.t.Context(), []seglog.Record{{Timestamp: 1, Value: make([]byte, 800)}}, nil)
		}
	})
	for i := 0; i < 20 && err == nil && log.Offsets().End == end; i++ {
		_, err = log.ApplyRetention(m.t.Context())
	}
	appending.Wait()
	if start := log.Offsets().Start; start > end && !m.dead.Load() { // the next commit would hide it from checkQueue
		m.t.Errorf("%s is at %d, but retention has moved the start of %s to %d", drainer, end, queued, start)
	}
	if err := errors.Join(err, appendErr); err != nil {
		return err
	}
	if err := m.commitQueue(end + 1); err != nil {
		return err
	}
	return errorOf(log.ApplyRetention(m.t.Context()))
}

func (m *machine) commitQueue(offset int64) error {
	next := offsetslog.Commit{TopicPartition: queuedPartition, Offset: offset, LeaderEpoch: -1}
	return m.node.Groups().Commit(m.t.Context(), offsetslog.CommitRequest{Group: drainer, Offsets: []offsetslog.Commit{next}})
}

// finishQueue also checks that the consumed records go.
func (m *machine) finishQueue() {
	m.must(m.useQueue())
	if !m.alone {
		m.must(m.node.Dir().Ship(m.t.Context()))
	}
	log, committed, err := m.queueState()
	m.must(err)
	m.must(errorOf(log.ApplyRetention(m.t.Context())))
	m.checkQueue()
	if start := log.Offsets().Start; start < committed {
		m.found.add(stuck, "%s is at %d, but %s still starts at %d", drainer, committed, queued, start)
	}
}

// keepUntilConsumed consumes a topic record by record, with a kill and a lost disk in between.
func (w *world) keepUntilConsumed() {
	w.useSync("remote")
	w.run("topics create", w.server.url(), queued, "--partitions", 1,
		"--set", "seglog.retention.groups="+drainer, "--set", "retention.ms=1", "--set", "segment.bytes=1000")
	kill := func() {
		w.withoutAnswers(w.server.kill)
		w.start()
	}
	between := []func(){kill, w.loseDisk, func() {}}
	for range between {
		w.pipe(strings.Repeat("x", 800)+"\n", "append", w.server.url()+"/"+queued+"/0")
	}
	expect := func(want int) {
		var left int
		w.await("retention removes what is consumed", func() bool {
			// cat fails if retention removes the record that it is about to fetch.
			r := w.try("", "cat", w.server.url()+"/"+queued)
			left = strings.Count(r.stdout, "\n")
			return r.status == 0 && left <= want
		})
		if left < want {
			w.abandon(skipped, "%s has %d records, but %s has yet to consume %d", queued, left, drainer, want)
		}
	}
	for i, disturb := range between {
		disturb()
		w.progress(producer)
		expect(len(between) - i)
		w.run("offsets set", w.server.url(), drainer, queued, 0, "--offset", i+1)
	}
	expect(0)
	w.run("topics delete", w.server.url(), queued, "--yes")
}
