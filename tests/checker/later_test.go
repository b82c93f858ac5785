package checker

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/embedded"
	"github.com/seglog/seglog/schedule"
	"github.com/seglog/seglog/table"
)

// This file has jobs for later, and a table with conditional writes and keys that expire. The history does not have
// their records.

const (
	reminders = "reminders" // the target of the jobs
	sessions  = "sessions"  // the log of the table
)

// later is what the application was told of its jobs and keys.
type later struct {
	mu   sync.Mutex // guards the map
	jobs map[string]*laterJob
	keys []*laterKeys
}

type laterJob struct {
	put, cancel operation // cancel is zero unless a Cancel may have taken effect
	notBefore   time.Time
	// erase is zero unless an erasure was tried. No loss may bring an erased job back.
	erase operation
}

// laterKeys has the writes of one round, whose keys begin with its name.
type laterKeys struct {
	name    string
	creates [2]operation // by two writers, of one key
	updates [4]operation // each adds its index to one key
	expires time.Time    // of a key that is left alone, and of one that is renewed
	renewal operation
}

// attempt runs a call. A conflict is its only certain failure.
func (m *machine) attempt(call func() error) operation {
	op := operation{sent: time.Now()}
	err := m.alive(call())
	if op.answered = time.Now(); err == nil {
		op.outcome = done
	} else if errors.Is(err, seglog.ErrConflict) {
		op.outcome = failed
	}
	return op
}

func (m *machine) isCertain(op operation) bool { return op.outcome == done && !m.history.mayBeLost(op) }

func (m *machine) putJob(delay time.Duration) (id string, j *laterJob) {
	j = &laterJob{notBefore: time.Now().Add(delay)}
	m.later.mu.Lock()
	id = fmt.Sprint("job-", len(m.later.jobs))
	m.later.jobs[id] = j
	m.later.mu.Unlock()
	j.put = m.attempt(func() error {
		return m.node.Schedule().Put(m.t.Context(), schedule.Job{ID: id, At: j.notBefore, Topic: reminders, Key: []byte("key of " + id), Value: []byte(id)})
	})
	return id, j
}

// useSchedule lets Cancel and Move race with the delivery.
func (m *machine) useSchedule(random *rand.Rand) {
	for range 3 {
		id, j := m.putJob(time.Duration(random.IntN(4)) * time.Millisecond)
		switch random.IntN(3) {
		case 0:
			var waiting bool
			j.cancel = m.attempt(func() (err error) {
				waiting, err = m.node.Schedule().Cancel(m.t.Context(), id)
				return err
			})
			if j.cancel.outcome == done && !waiting {
				j.cancel = operation{}
			}
		case 1:
			_, _ = m.node.Schedule().Move(m.t.Context(), id, j.notBefore.Add(5*time.Millisecond))
		}
	}
}

// eraseJob erases a job by its key, and moves it meanwhile.
func (m *machine) eraseJob() (err error) {
	id, j := m.putJob(time.Hour)
	if j.put.outcome != done {
		return nil
	}
	var moving sync.WaitGroup
	defer moving.Wait()
	moving.Go(func() { _, _ = m.node.Schedule().Move(m.t.Context(), id, time.Now().Add(time.Hour)) })
	j.erase = m.attempt(func() error {
		_, err = m.node.Dir().Erase(m.t.Context(), []seglog.PartitionInfo{{Topic: schedule.Topic}}, &seglog.EraseOptions{Keys: [][]byte{[]byte("key of " + id)}})
		return err
	})
	return err
}

func (m *machine) openSessions() (*table.Table[string], *seglog.Log, error) {
	log, err := m.node.Dir().Partition(sessions, 0)
	if err != nil {
		return nil, nil, err
	}
	t, err := table.Open(m.t.Context(), log, table.JSON[string](), nil)
	return t, log, err
}

// useTable writes through two tables of one log, which both expire keys.
func (m *machine) useTable() {
	ctx, k := m.t.Context(), &laterKeys{name: fmt.Sprint(len(m.later.keys)), expires: time.Now().Add(3 * time.Millisecond)}
	m.later.keys = append(m.later.keys, k)
	var writers sync.WaitGroup
	for w := range 2 {
		writers.Go(func() {
			t, _, err := m.openSessions()
			if err != nil {
				return
			}
			defer t.Close()
			k.creates[w] = m.attempt(func() error { return errorOf(t.Create(ctx, k.name+" created", fmt.Sprint(w))) })
			for i := w; i < len(k.updates); i += 2 {
				k.updates[i] = m.attempt(func() error {
					return errorOf(t.Update(ctx, k.name+" updated", func(old string, _ bool) (string, error) { return fmt.Sprint(old, i), nil }))
				})
			}
			key := k.name + []string{" expired", " renewed"}[w]
			if _, err := t.Put(ctx, key, "", table.Until(k.expires)); err == nil && w == 1 {
				k.renewal = m.attempt(func() error { return errorOf(t.Put(ctx, key, "renewed")) })
			}
		})
	}
	writers.Wait()
}

// finishLater lets all jobs and keys come due, and compares the result with what was promised.
func (m *machine) finishLater() {
	ctx, s := m.t.Context(), m.node.Schedule()
	for j, err := range s.List(ctx) {
		m.must(err)
		if time.Until(j.At) > time.Minute {
			m.later.jobs[j.ID].notBefore = time.Now()
			m.must(errorOf(s.Move(ctx, j.ID, time.Now())))
		}
	}
	if !eventually(func() bool { left, err := s.Len(ctx); return left == 0 && err == nil }) {
		m.found.add(stuck, "jobs stay undelivered: %v", m.node.Dir().HealthProblems())
	}
	log, err := m.node.Dir().Partition(reminders, 0)
	m.must(err)
	// The last delivery may have ended in the topic of the jobs, and not yet in its target.
	if !eventually(func() bool { stable, err := log.LastStableOffset(); return stable == log.Offsets().End && err == nil }) {
		m.found.add(stuck, "a delivery does not end: %v", m.node.Dir().HealthProblems())
	}
	counts := map[string]int{}
	for r, err := range log.Records(ctx, seglog.FromStart, nil) {
		m.must(err)
		counts[string(r.Value)]++
		if j := m.later.jobs[string(r.Value)]; j == nil || r.Timestamp < j.notBefore.UnixMilli() {
			m.found.add(invented, "%s was delivered before its time", r.Value)
		}
	}
	for id, j := range m.later.jobs {
		switch count := counts[id]; {
		case count > 1:
			m.found.add(doubled, "%s was delivered %d times", id, count)
		case count == 1 && j.erase.outcome == done:
			m.found.add(unerased, "%s was delivered", id)
		case count == 1 && m.isCertain(j.cancel):
			m.found.add(changeLost, "%s was cancelled, and delivered", id)
		case count == 0 && m.isCertain(j.put) && j.cancel.sent.IsZero() && j.erase.sent.IsZero():
			m.found.add(lost, "%s was never delivered", id)
		}
	}
	m.checkSessions()
}

func (m *machine) checkSessions() {
	t, log, err := m.openSessions()
	m.must(err)
	defer t.Close()
	stored := func(key string) string { // "" if it is deleted
		r, _, err := log.LatestByKey(m.t.Context(), []byte(key))
		m.must(err)
		return string(r.Value)
	}
	for _, k := range m.later.keys {
		for w, op := range k.creates {
			if got := stored(k.name + " created"); m.isCertain(op) && got != fmt.Sprintf(`"%d"`, w) || op.outcome == failed && got == fmt.Sprintf(`"%d"`, w) {
				m.found.add(changeLost, "round %s: the creations ended as %v, and the key has %s", k.name, k.creates, got)
			}
		}
		for i, op := range k.updates {
			if got := stored(k.name + " updated"); m.isCertain(op) && !strings.Contains(got, fmt.Sprint(i)) || strings.Count(got, fmt.Sprint(i)) > 1 {
				m.found.add(changeLost, "round %s: %s does not have update %d once", k.name, got, i)
			}
		}
		if !eventually(func() bool { return stored(k.name+" expired") == "" }) {
			m.found.add(stuck, "round %s: an expired key gets no tombstone", k.name)
		}
		if m.isCertain(k.renewal) && stored(k.name+" renewed") != `"renewed"` {
			m.found.add(changeLost, "round %s: a renewed key has expired", k.name)
		}
	}
}

// keepJobs gives the server a program's waiting jobs and expired keys. It must keep them through a lost disk, and act on
// none. A program that opens a restored copy then does.
func (w *world) keepJobs() {
	w.useSync("remote")
	const dead, retries = reminders + ".sender.dead", reminders + ".sender.retry.104"
	ctx, all := w.running, []string{schedule.Topic, reminders, sessions, dead}
	program, err := embedded.Open(w.newPath("program"))
	w.must(err)
	defer program.Close()
	due := time.Now().Add(time.Hour)
	w.must(errorOf(program.Dir().EnsurePartition(reminders, 0)))
	log, err := program.Dir().EnsurePartition(dead, 0)
	w.must(err)
	w.must(errorOf(log.Append([]seglog.Record{{Value: []byte("given up")}}, nil)))
	log, err = program.Dir().EnsurePartition(sessions, 0)
	w.must(err)
	for _, id := range []string{"kept", "cancelled"} {
		w.must(program.Schedule().Put(ctx, schedule.Job{ID: id, At: due, Topic: reminders, Value: []byte(id)}))
	}
	w.must(errorOf(program.Schedule().Cancel(ctx, "cancelled")))
	written, err := table.Open(ctx, log, table.JSON[string](), &table.Options{Passive: true})
	w.must(err)
	w.must(errors.Join(errorOf(written.Put(ctx, "expired", "", table.Until(due))), written.Close(), program.Schedule().Close()))

	client := w.connect(kgo.RecordPartitioner(kgo.ManualPartitioner()))
	defer client.Close()
	for _, topic := range all {
		args := []any{w.server.url(), topic, "--partitions", 1}
		for key, value := range program.Dir().TopicSettings(topic) {
			args = append(args, "--set", key+"="+value)
		}
		w.run("topics create", args...)
		for _, r := range w.recordsOf(ctx, program, topic) {
			sent := &kgo.Record{Topic: topic, Key: r.Key, Value: r.Value}
			for _, h := range r.Headers {
				if h.Key == "seglog.due.v1" { // it has come while the program was down
					h.Value = []byte("1")
				}
				sent.Headers = append(sent.Headers, kgo.RecordHeader(h))
			}
			w.must(client.ProduceSync(ctx, sent).FirstErr())
		}
	}
	w.loseDisk()
	if got := w.cat(w.server.url(), reminders, sessions); len(got) != 1 {
		w.abandon(wrongBehavior, "the server has acted on a job or an expiry: %v", got)
	}

	dir := w.newPath("restored")
	w.restore(dir)
	for range 2 {
		w.run("jobs retry", dir, "--topic", reminders, "--group", "sender")
	}
	restored, err := embedded.Open(dir, func(o *embedded.Options) { o.Dir.Logger = slog.New(slog.DiscardHandler) }) // it lacks the store
	w.must(err)
	defer restored.Close()
	log, err = restored.Dir().Partition(sessions, 0)
	w.must(err)
	expiring, err := table.Open(ctx, log, table.JSON[string](), nil)
	w.must(err)
	defer expiring.Close()
	w.await("the program acts on the restored copy", func() bool {
		return len(w.recordsOf(ctx, restored, sessions)) == 2 && len(w.recordsOf(ctx, restored, reminders)) > 0
	})
	if got := w.recordsOf(ctx, restored, reminders); len(got) != 1 || !slices.Equal(got[0].Value, []byte("kept")) {
		w.abandon(wrongBehavior, "the restored copy has delivered %v", got)
	}
	if got := w.recordsOf(ctx, restored, retries); len(got) != 1 || string(got[0].Value) != "given up" {
		w.abandon(wrongBehavior, "these dead letters were sent back: %v", got)
	}
	for _, topic := range all {
		w.run("topics delete", w.server.url(), topic, "--yes")
	}
}

func (w *world) recordsOf(ctx context.Context, node *embedded.Node, topic string) (all []seglog.Record) {
	log, err := node.Dir().Partition(topic, 0)
	w.must(err)
	for r, err := range log.Records(ctx, seglog.FromStart, nil) {
		w.must(err)
		all = append(all, r.Clone())
	}
	return all
}
