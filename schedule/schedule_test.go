package schedule_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/consumer"
	"github.com/seglog/seglog/embedded"
	"github.com/seglog/seglog/logtest"
	"github.com/seglog/seglog/schedule"
	"github.com/seglog/seglog/table"
)

// The sleeps of these tests are in a bubble.

// node is an application with the topics "a" and "b".
type node struct {
	*embedded.Node
	*schedule.Scheduler
	t    *testing.T
	disk *logtest.Disk
}

func open(t *testing.T, disk *logtest.Disk, configure ...func(*embedded.Options)) *node {
	small := func(o *embedded.Options) {
		o.Dir.FS, o.Dir.Logger, o.Dir.ManualMaintenance, o.Dir.AutoJournal = disk.FS(), slog.New(slog.DiscardHandler), true, false
		o.Dir.Log.SegmentIndexBytes, o.Dir.Log.AheadBytes, o.Groups.Partitions, o.Transactions.Partitions = 4096, -1, 1, 1
		o.Transactions.CheckInterval = time.Hour
	}
	opened, err := embedded.Open("data", append([]func(*embedded.Options){small}, configure...)...)
	require.NoError(t, err)
	t.Cleanup(func() { opened.Close() })
	n := &node{opened, opened.Schedule(), t, disk}
	n.log("a")
	n.log("b")
	return n
}

func inBubble(t *testing.T, test func(context.Context, *testing.T, *node), configure ...func(*embedded.Options)) {
	synctest.Test(t, func(t *testing.T) {
		test(t.Context(), t, open(t, logtest.NewDisk(logtest.DiskOptions{}), configure...))
	})
}

func (n *node) log(topic string) *seglog.Log {
	log, err := n.Dir().EnsurePartition(topic, 0)
	require.NoError(n.t, err)
	return log
}

// job has its id as its value.
func job(id, topic string, delay time.Duration) schedule.Job {
	return schedule.Job{ID: id, At: time.Now().Add(delay), Topic: topic, Value: []byte(id)}
}

func (n *node) put(jobs ...schedule.Job) { require.NoError(n.t, n.Put(n.t.Context(), jobs...)) }

func (n *node) records(topic string) (all []seglog.Record) {
	for r, err := range n.log(topic).Records(n.t.Context(), seglog.FromStart, nil) {
		require.NoError(n.t, err)
		all = append(all, r.Clone())
	}
	return all
}

// after returns the values in a topic after some time.
func (n *node) after(d time.Duration, topic string) (values []string) {
	time.Sleep(d)
	synctest.Wait()
	for _, r := range n.records(topic) {
		values = append(values, string(r.Value))
	}
	return values
}

// ids marks those of malformed jobs with "!".
func (n *node) ids() (ids []string) {
	for j, err := range n.List(n.t.Context()) {
		if err != nil {
			require.ErrorIs(n.t, err, schedule.ErrMalformed)
			j.ID += "!"
		}
		ids = append(ids, j.ID)
	}
	return ids
}

func (n *node) problems() string { return fmt.Sprint(n.Dir().HealthProblems()) }

func (n *node) is(want bool) func(bool, error) {
	return func(got bool, err error) {
		n.t.Helper()
		require.NoError(n.t, err)
		require.Equal(n.t, want, got)
	}
}

func TestJobsAreMovedCancelledAndListed(t *testing.T) {
	inBubble(t, func(ctx context.Context, t *testing.T, n *node) {
		n.is(false)(n.Cancel(ctx, "x"))
		n.is(false)(n.Move(ctx, "x", time.Now()))
		require.Empty(t, n.ids())
		require.NotContains(t, n.Dir().Topics(), schedule.Topic)

		n.put(job("late", "a", 3*time.Hour), job("early", "a", time.Hour), job("moved", "a", time.Minute), job("cancelled", "a", time.Minute), job("replaced", "a", time.Minute))
		n.is(true)(n.Move(ctx, "moved", time.Now().Add(2*time.Hour)))
		n.is(true)(n.Cancel(ctx, "cancelled"))
		n.is(false)(n.Cancel(ctx, "cancelled"))
		n.put(job("replaced", "b", time.Hour))
		require.Equal(t, []string{"early", "replaced", "moved", "late"}, n.ids())

		require.Empty(t, n.after(time.Hour-time.Nanosecond, "a"))
		require.Equal(t, []string{"early"}, n.after(time.Nanosecond, "a"))
		require.Equal(t, []string{"replaced"}, n.after(0, "b"))
		n.is(false)(n.Cancel(ctx, "early"))
		n.is(false)(n.Move(ctx, "early", time.Now()))
		count, err := n.Len(ctx)
		require.NoError(t, err)
		require.Equal(t, 2, count)
		require.Equal(t, []string{"early", "moved", "late"}, n.after(9*24*time.Hour, "a"))
		n.put(job("early", "a", -time.Hour)) // the transactional id has expired by now
		require.Equal(t, []string{"early", "moved", "late", "early"}, n.after(0, "a"))
		require.Equal(t, "[]", n.problems())
	})
}

func TestARecordIsDeliveredAsItWasGiven(t *testing.T) {
	inBubble(t, func(ctx context.Context, t *testing.T, n *node) {
		at := time.Now().Add(48 * time.Hour)
		jobs := []schedule.Job{
			{Key: []byte("deleted")},
			{Key: []byte{}, Value: []byte{}},
			{Value: []byte("v"), Headers: []seglog.Header{{Key: "h"}, {Key: "seglog.due.v1", Value: []byte("7")}}},
		}
		for i := range jobs {
			jobs[i].ID, jobs[i].At, jobs[i].Topic = fmt.Sprint(i), at, "a"
			n.put(jobs[i])
			n.is(true)(n.Move(ctx, jobs[i].ID, at))
			got, waiting, err := n.Get(ctx, jobs[i].ID)
			n.is(true)(waiting, err)
			require.True(t, at.Equal(got.At))
			got.At = at
			require.Equal(t, jobs[i], got)
		}
		require.Equal(t, []seglog.Header{{Key: "seglog.job.key.v1", Value: []byte("deleted")}, {Key: "seglog.job.v1", Value: []byte("a 0 null")},
			{Key: "seglog.due.v1", Value: fmt.Append(nil, at.UnixMilli())}}, n.records(schedule.Topic)[0].Headers, "the stored format")
		require.Len(t, n.after(48*time.Hour, "a"), len(jobs))
		for i, r := range n.records("a") {
			require.Equal(t, seglog.Record{Offset: int64(i), Timestamp: at.UnixMilli(), Key: jobs[i].Key, Value: jobs[i].Value, Headers: jobs[i].Headers}, r)
		}
	})
}

func TestPutRefusesWhatCannotBeDelivered(t *testing.T) {
	inBubble(t, func(ctx context.Context, t *testing.T, n *node) {
		require.NoError(t, n.Dir().UpdateTopicSettings("b", map[string]string{"cleanup.policy": "compact"}))
		n.put(job("first", "a", 0))
		largest := job("largest", "a", 0)
		largest.Value = make([]byte, n.Dir().TopicOptions("a").MaxMessageBytes-72)
		large := largest
		large.Value = append(large.Value, 0)
		for want, jobs := range map[error][]schedule.Job{
			seglog.ErrNoPartition:     {job("x", "missing", 0), job("x", "", 0), {ID: "x", At: time.Now(), Topic: "a", Partition: -1}},
			seglog.ErrMessageTooLarge: {large},
			seglog.ErrOption:          {job("", "a", 0), {ID: "x", Topic: "a"}, job("x", "b", 0), job("x", schedule.Topic, 0), job("x", "__transaction_state", 0)},
		} {
			for _, j := range jobs {
				require.ErrorIs(t, n.Put(ctx, job("beside", "a", 0), j), want)
			}
		}
		_, err := n.Move(ctx, "x", time.Time{})
		require.ErrorIs(t, err, seglog.ErrOption)
		n.put(largest)
		require.Len(t, n.after(0, "a"), 2)
	})
}

func TestOpenDeliversWhatCameDueWhateverTheDefaultsAre(t *testing.T) {
	forgetful := func(o *embedded.Options) {
		o.Dir.Log.RetentionTime, o.Dir.Log.RetentionBytes, o.Dir.Log.MaxBytes = time.Minute, 1, 1<<20
	}
	inBubble(t, func(ctx context.Context, t *testing.T, n *node) {
		n.put(job("due", "a", time.Hour), job("later", "a", 1000*time.Hour))
		_, err := n.log(schedule.Topic).Roll()
		require.NoError(t, err)
		require.NoError(t, n.Node.Close())
		require.ErrorIs(t, n.Put(ctx, job("x", "a", 0)), seglog.ErrClosed)
		_, err = n.Cancel(ctx, "due")
		require.ErrorIs(t, err, seglog.ErrClosed)
		time.Sleep(500 * time.Hour)

		opts, err := seglog.DirOptionsFromProperties(seglog.DirOptions{FS: n.disk.FS(), Served: true}, map[string]string{"log.retention.ms": "1", "log.cleanup.policy": "delete"})
		require.NoError(t, err)
		served, err := seglog.OpenDir("data", opts)
		require.NoError(t, err)
		require.Equal(t, seglog.CleanupCompact, served.TopicOptions(schedule.Topic).CleanupPolicy)
		require.NoError(t, errors.Join(served.Load(ctx, nil), served.Maintain(ctx), served.Close()))

		n = open(t, n.disk, forgetful)
		require.Len(t, n.records("a"), 1)
		require.Equal(t, []string{"later"}, n.ids())
	}, forgetful)
}

func TestAJobThatCannotBeDeliveredHoldsUpNoOther(t *testing.T) {
	inBubble(t, func(ctx context.Context, t *testing.T, n *node) {
		n.log("deleted")
		n.put(job("orphan", "deleted", time.Second), job("refused", "b", time.Second), job("fine", "a", time.Second))
		good := n.records(schedule.Topic)[2].Headers
		with := func(id string, i int, value string) seglog.Record {
			headers := append([]seglog.Header{}, good...)
			headers[i].Value = []byte(value)
			return seglog.Record{Key: []byte(id), Value: []byte(id), Headers: headers}
		}
		_, err := n.log(schedule.Topic).Append([]seglog.Record{with("target", 1, "a"), with("time", 2, "soon"), {Key: []byte("bare"), Value: []byte{}}}, nil)
		require.NoError(t, err)
		require.NoError(t, n.Dir().DeletePartition("deleted", 0))
		require.NoError(t, n.Dir().UpdateTopicSettings("b", map[string]string{"seglog.max.bytes": "1000"}))
		for err == nil {
			_, err = n.log("b").Append([]seglog.Record{{}}, nil)
		}
		full := len(n.records("b"))

		require.Equal(t, []string{"fine"}, n.after(time.Second+time.Millisecond, "a"))
		require.Equal(t, []string{"fine"}, n.after(20*time.Minute, "a"))
		require.EqualValues(t, full, n.log("b").Offsets().End)
		require.Equal(t, []string{"orphan", "refused", "target!", "bare!", "time!"}, n.ids())
		for _, cause := range []string{"no such partition", "log is full", "want a topic and a partition", "no valid time"} {
			require.Contains(t, n.problems(), cause)
		}

		require.NoError(t, n.Dir().UpdateTopicSettings("b", nil, "seglog.max.bytes"))
		n.log("deleted")
		n.is(true)(n.Cancel(ctx, "bare"))
		require.Equal(t, []string{"orphan"}, n.after(5*time.Second, "deleted"))
		require.Equal(t, []string{"refused"}, n.after(0, "b")[full:])
		require.Contains(t, n.problems(), "soon")
		n.is(true)(n.Cancel(ctx, "time"))
		n.is(true)(n.Cancel(ctx, "target"))
		require.Equal(t, "[]", n.problems())
	})
}

func TestManyJobsKeepTheirOrderInSmallBatches(t *testing.T) {
	inBubble(t, func(ctx context.Context, t *testing.T, n *node) {
		require.NoError(t, n.Dir().UpdateTopicSettings("a", map[string]string{"max.message.bytes": "2000", "compression.type": "snappy"}))
		var jobs []schedule.Job
		var want []string
		for i := range 3000 {
			jobs = append(jobs, job(fmt.Sprint(i), "a", time.Second))
		}
		n.put(jobs...)
		for i, j := range jobs {
			if i%100 < 3 {
				n.is(true)(n.Cancel(ctx, j.ID))
			} else {
				want = append(want, j.ID)
			}
		}
		require.Equal(t, want, n.after(time.Second, "a"))
	})
}

func TestADirHasOneScheduler(t *testing.T) {
	inBubble(t, func(ctx context.Context, t *testing.T, n *node) {
		n.put(job("x", "a", time.Second))
		_, err := schedule.Open(n.Transactions())
		require.ErrorIs(t, err, seglog.ErrLocked)
		require.NoError(t, n.Scheduler.Close())
		require.Empty(t, n.after(time.Hour, "a"))
		second, err := schedule.Open(n.Transactions())
		require.NoError(t, err)
		defer second.Close()
		require.Equal(t, []string{"x"}, n.after(0, "a"))
	})
}

func TestDeliveryContinuesAfterAReindexAndADeletion(t *testing.T) {
	inBubble(t, func(ctx context.Context, t *testing.T, n *node) {
		n.put(job("1", "a", time.Minute), job("dropped", "a", time.Hour))
		_, err := n.Dir().Reindex(ctx, schedule.Topic, 0, seglog.ReindexOptions{})
		require.NoError(t, err)
		require.Equal(t, []string{"1"}, n.after(time.Minute, "a"))
		require.NoError(t, n.Dir().DeletePartition(schedule.Topic, 0))
		n.put(job("2", "a", time.Minute))
		require.Equal(t, []string{"1", "2"}, n.after(2*time.Hour, "a"))
		require.Equal(t, seglog.CleanupCompact, n.Dir().TopicOptions(schedule.Topic).CleanupPolicy)
		require.Equal(t, "[]", n.problems())
	})
}

func TestAQueueRunsADeliveredJob(t *testing.T) {
	inBubble(t, func(ctx context.Context, t *testing.T, n *node) {
		due := job("x", "a", time.Minute)
		n.put(due)
		running, stop := context.WithCancel(ctx)
		defer stop()
		var ran []string
		_ = consumer.Queue{Topic: "a", Group: "g"}.Run(running, n.Dir(), n.Groups(), func(_ context.Context, j consumer.Job) error {
			ran = append(ran, string(j.Value))
			stop()
			return nil
		})
		require.Equal(t, []string{"x"}, ran)
		require.WithinRange(t, time.Now(), due.At, due.At.Add(time.Second))
	})
}

func TestAnErasureReachesWaitingJobs(t *testing.T) {
	inBubble(t, func(ctx context.Context, t *testing.T, n *node) {
		of := func(id, key string) schedule.Job {
			j := job(id, "a", time.Hour)
			j.Key = []byte(key)
			return j
		}
		n.put(of("by-id", "bob"), of("moved", "secret"), of("now hers", "bob"), of("now his", "secret"), of("twice", "bob"), of("twice", "secret"))
		n.put(of("now hers", "secret"), of("now his", "bob"))
		n.is(true)(n.Move(ctx, "moved", time.Now().Add(time.Minute)))
		erase := &seglog.EraseOptions{Keys: [][]byte{[]byte("secret"), []byte("by-id")}}
		partial, err := n.log("a").Erase(ctx, erase)
		require.NoError(t, err)
		require.Contains(t, partial.Remains.Notes(), "jobs that wait in the topic _seglog_schedule")

		result, err := n.Dir().Erase(ctx, []seglog.PartitionInfo{{Topic: "a"}, {Topic: schedule.Topic}}, erase)
		require.NoError(t, err)
		require.Equal(t, []int64{5, 1}, result.KeyRecords)
		require.Equal(t, []string{"now his"}, n.ids())
		require.Equal(t, []string{"now his"}, n.after(time.Hour, "a"))
		for _, r := range n.records(schedule.Topic) {
			require.NotContains(t, fmt.Sprintf("%s %s", r.Key, r.Headers), "secret")
		}
		require.Equal(t, "[]", n.problems())
	}, func(o *embedded.Options) { o.Dir.Log.KeyIndex = true })
}

func TestAJobIsNotCopiedDuringItsErasure(t *testing.T) {
	inBubble(t, func(ctx context.Context, t *testing.T, n *node) {
		due := job("due", "a", time.Second)
		due.Key = []byte("moved")
		n.put(due, job("moved", "a", time.Hour), job("other", "b", time.Second))
		var moving sync.WaitGroup
		beside := sync.OnceFunc(func() {
			moving.Go(func() {
				waiting, err := n.Move(ctx, "moved", time.Now().Add(time.Minute))
				assert.NoError(t, err)
				assert.False(t, waiting)
			})
			time.Sleep(2 * time.Second)
		})
		_, err := n.log(schedule.Topic).Erase(ctx, &seglog.EraseOptions{Keys: [][]byte{due.Key}, Progress: func(seglog.EraseProgress) { beside() }})
		require.NoError(t, err)
		moving.Wait()
		require.Equal(t, []string{"other"}, n.after(time.Second, "b"))
		require.Empty(t, n.after(2*time.Hour, "a"))
	})
}

// The clock is real here, so that Cancel and Move meet open deliveries.
func TestAJobIsEitherCancelledOrDelivered(t *testing.T) {
	ctx, n := t.Context(), open(t, logtest.NewDisk(logtest.DiskOptions{}))
	var writers sync.WaitGroup
	var cancelled sync.Map
	var kept atomic.Int64
	for w := range 8 {
		writers.Go(func() {
			for i := range 100 {
				j := job(fmt.Sprint(w, "-", i), "a", -time.Millisecond)
				assert.NoError(t, n.Put(ctx, j))
				_, err := n.Move(ctx, j.ID, j.At)
				assert.NoError(t, err)
				waiting := false
				if i%4 > 0 {
					waiting, err = n.Cancel(ctx, j.ID)
					assert.NoError(t, err)
				}
				if cancelled.Store(j.ID, waiting); !waiting {
					kept.Add(1)
				}
			}
		})
	}
	writers.Wait()
	require.NoError(t, n.Node.Close())
	n = open(t, n.disk)
	delivered := n.records("a")
	for _, r := range delivered {
		was, _ := cancelled.Swap(string(r.Value), true)
		require.False(t, was.(bool), "%s was cancelled, or delivered before", r.Value)
	}
	require.Len(t, delivered, int(kept.Load()))
	require.Empty(t, n.ids())
}

func TestADamagedTopicIsReportedAndCanBeRepaired(t *testing.T) {
	inBubble(t, func(ctx context.Context, t *testing.T, n *node) {
		n.put(job("damaged", "a", time.Minute))
		n.put(job("whole", "a", time.Minute))
		_, err := n.log(schedule.Topic).Roll()
		require.NoError(t, errors.Join(err, n.Node.Close()))
		const path = "data/" + schedule.Topic + "-0/00000000000000000000.log"
		data, err := n.disk.ReadFile(path)
		require.NoError(t, err)
		data[70] ^= 1
		require.NoError(t, n.disk.WriteFile(path, data))

		n = open(t, n.disk)
		require.Empty(t, n.after(time.Hour, "a"), "the damaged record may have cancelled a job")
		require.Contains(t, n.problems(), "no job is delivered")
		require.ErrorIs(t, n.Put(ctx, job("x", "a", 0)), seglog.ErrCorrupt)
		_, err = n.Dir().Repair(ctx, schedule.Topic, 0, seglog.RepairOptions{Apply: true})
		require.NoError(t, err)
		require.Equal(t, []string{"whole"}, n.after(time.Second, "a"))
		require.NotContains(t, n.problems(), "no job is delivered")
	})
}

func TestMoreUndeliverableJobsThanATransactionTakes(t *testing.T) {
	inBubble(t, func(_ context.Context, t *testing.T, n *node) {
		jobs := make([]schedule.Job, 20_000)
		for i := range jobs {
			jobs[i] = job(fmt.Sprint(i), "b", time.Second)
		}
		n.put(append(jobs, job("last", "a", time.Second))...)
		require.NoError(t, n.Dir().DeletePartition("b", 0))
		require.Equal(t, []string{"last"}, n.after(time.Second, "a"))
		n.log("b")
		require.Len(t, n.after(5*time.Second, "b"), len(jobs))
	})
}

func TestNeitherATableNorRetentionRemovesJobs(t *testing.T) {
	inBubble(t, func(ctx context.Context, t *testing.T, n *node) {
		for i := range 100 {
			n.put(job(fmt.Sprint(i), "a", time.Duration(1+i)*time.Second))
		}
		watcher, err := table.Open(ctx, n.log(schedule.Topic), table.JSON[int](), nil)
		require.NoError(t, err)
		defer watcher.Close()
		require.ErrorIs(t, n.Dir().UpdateTopicSettings(schedule.Topic, map[string]string{"cleanup.policy": "compact,delete"}), seglog.ErrOption)
		require.ErrorIs(t, n.Dir().UpdateTopicSettings(schedule.Topic, nil, "cleanup.policy", "retention.ms"), seglog.ErrOption)
		require.Len(t, n.after(2*time.Minute, "a"), 100)
	})
}
