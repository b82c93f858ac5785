package main

import (
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/consumer"
	"github.com/seglog/seglog/embedded"
	"github.com/seglog/seglog/operate"
	"github.com/seglog/seglog/schedule"
	"github.com/seglog/seglog/table"
)

// This file has the rows of tables, of jobs for later, and of package operate.

// calls is the number of single calls in a trial.
const calls = 300

var textCodec = table.Codec[string]{
	Encode: func(s string) ([]byte, error) { return []byte(s), nil },
	Decode: func(b []byte) (string, error) { return string(b), nil },
}

var (
	syncedAppends = side{"a synced append", func(t *trial) {
		l := t.open(t.path("t-0"), seglog.Options{})
		t.eachCall(func(i int) { must(l.Append(t.records[i:i+1], nil)) })
	}}
	openTable = side{"`table.Open`", func(t *trial) {
		l := t.reader()
		var view *table.Table[string]
		t.measure(func() { view = t.table(l, nil) })
		expectCount(len(must(view.List(""))), t.keys)
	}}
	followToMap = side{"a follower with a map", func(t *trial) {
		l, latest := t.open(t.path("t-0"), seglog.Options{Sync: seglog.SyncNever}), map[string]string{}
		t.whileAppending(l, func() {
			for r, err := range l.Records(ctx, 0, &seglog.IterOptions{Follow: true}) {
				check(err)
				if latest[string(r.Key)] = string(r.Value); r.Offset == int64(t.n-1) {
					break
				}
			}
		})
	}}
)

// eachCall measures calls with the indexes of different records, which are spread over the input.
func (t *trial) eachCall(call func(i int)) {
	t.measure(func() {
		for i := range calls {
			call(i * (t.n / calls))
		}
	})
}

func (t *trial) whileAppending(l *seglog.Log, read func()) {
	t.measure(func() {
		var appending sync.WaitGroup
		appending.Go(func() { t.appendTo(l) })
		read()
		appending.Wait()
	})
}

func (t *trial) table(l *seglog.Log, opts *table.Options) *table.Table[string] {
	view := must(table.Open(ctx, l, textCodec, opts))
	t.atEnd(func() { check(view.Close()) })
	return view
}

func (t *trial) writableTable() *table.Table[string] {
	return t.table(must(t.node().Dir().Partition("t", 0)), nil)
}

func (in *input) job(i int, at time.Time) schedule.Job {
	return schedule.Job{ID: strconv.Itoa(i), At: at, Topic: "t", Key: in.records[i].Key, Value: in.records[i].Value}
}

// schedule makes a job of each record, 500 in a call. They are due at random within a time.
func (in *input) schedule(s *schedule.Scheduler, from time.Time, within time.Duration) {
	random := rand.New(rand.NewPCG(4, 5))
	var jobs []schedule.Job
	for i := range in.n {
		jobs = append(jobs, in.job(i, from.Add(time.Duration(random.Int64N(int64(within))))))
		if len(jobs) == pollRecords || i == in.n-1 {
			check(s.Put(ctx, jobs...))
			jobs = jobs[:0]
		}
	}
}

func tomorrow() time.Time { return time.Now().Add(24 * time.Hour) }

func (in *input) writeJobs() string {
	path := filepath.Join(in.root, "jobs")
	node := must(embedded.Open(path))
	must(node.Dir().EnsurePartition("t", 0))
	in.schedule(node.Schedule(), tomorrow(), time.Hour)
	check(node.Close())
	return path
}

func (t *trial) nodeAt(path string) *embedded.Node {
	node := must(embedded.Open(path))
	t.atEnd(func() { check(node.Close()) })
	return node
}

func (t *trial) nodeWithJobs() *embedded.Node { return t.nodeAt(copyTree(t.jobs(), t.path("jobs"))) }

func tableRows() []row {
	return []row{
		{"table: `Put`", func(t *trial) {
			view := t.writableTable()
			t.eachCall(func(i int) { must(view.Put(ctx, string(t.records[i].Key), "new")) })
		}, syncedAppends, 0},
		{"table: `Update`", func(t *trial) {
			view := t.writableTable()
			t.eachCall(func(i int) {
				must(view.Update(ctx, string(t.records[i].Key), func(old string, _ bool) (string, error) { return old + "!", nil }))
			})
		}, syncedAppends, 0},
		{"table: `Watch` of appends", func(t *trial) {
			l := t.open(t.path("t-0"), seglog.Options{Sync: seglog.SyncNever})
			view := t.table(l, nil)
			t.whileAppending(l, func() {
				for e, err := range view.Watch(ctx, "") {
					if check(err); e.Offset == int64(t.n-1) {
						break
					}
				}
			})
		}, followToMap, 0},
		{"table: `Open` from a snapshot", func(t *trial) {
			l, opts := t.reader(), &table.Options{Snapshot: t.path("snapshot")}
			check(t.table(l, opts).Close())
			var view *table.Table[string]
			t.measure(func() { view = t.table(l, opts) })
			expectCount(len(must(view.List(""))), t.keys)
		}, openTable, 0},
		{"schedule: `Put`, 500 in a call", func(t *trial) {
			node := t.nodeAt(t.path("jobs"))
			must(node.Dir().EnsurePartition("t", 0))
			t.measure(func() { t.schedule(node.Schedule(), tomorrow(), time.Hour) })
			expectCount(must(node.Schedule().Len(ctx)), t.n)
		}, appendingScan, 0},
		{"schedule: `Move`", func(t *trial) {
			s := t.nodeWithJobs().Schedule()
			t.eachCall(func(i int) { expect(must(s.Move(ctx, strconv.Itoa(i), tomorrow())), "a waiting job") })
		}, syncedAppends, 0},
		{"schedule: `List`", func(t *trial) {
			s, n := t.nodeWithJobs().Schedule(), 0
			t.measure(func() {
				for _, err := range s.List(ctx) {
					check(err)
					n++
				}
			})
			expectCount(n, t.n)
		}, copyingScan, 0},
		{"schedule: `embedded.Open`", func(t *trial) {
			path := copyTree(t.jobs(), t.path("jobs"))
			var node *embedded.Node
			t.measure(func() { node = t.nodeAt(path) })
			expectCount(must(node.Schedule().Len(ctx)), t.n)
		}, scanToMap, 0},
		{"operate: health and metrics", func(t *trial) {
			op, metrics := operate.New(t.nodeWithJobs(), nil), prometheus.NewRegistry()
			t.atEnd(func() { check(op.Close()) })
			metrics.MustRegister(op.Collector())
			t.eachCall(func(int) {
				answer := httptest.NewRecorder()
				op.HealthHandler().ServeHTTP(answer, httptest.NewRequestWithContext(ctx, http.MethodGet, "/", nil))
				expect(answer.Code == http.StatusOK && len(must(metrics.Gather())) > 0, "health and metrics")
			})
		}, syncedAppends, 0},
		{"operate: `Queue.SendBack`", func(t *trial) {
			node, queue := t.node(), consumer.Queue{Topic: "t", Group: "g"}
			dead := must(node.Dir().EnsurePartition(queue.DeadLetterTopic(), 0))
			for letters := range slices.Chunk(t.records, pollRecords) {
				must(dead.Append(letters, nil))
			}
			t.measure(func() { expectCount(int(must(queue.SendBack(ctx, node.Transactions()))), t.n) })
		}, appendingScan, 0},
		{"operate: `Queue.Stats`", func(t *trial) {
			node, queue := t.node(), consumer.Queue{Topic: "t", Group: "g"}
			must(node.Dir().EnsurePartition(queue.DeadLetterTopic(), 0))
			t.measure(func() { expectCount(int(must(queue.Stats(ctx, node.Dir(), node.Groups())).Depth), t.n) })
		}, scan, 0},
	}
}
