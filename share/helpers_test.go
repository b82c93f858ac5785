package share

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/logtest"
	"github.com/seglog/seglog/offsetslog"
	"github.com/seglog/seglog/record"
)

var ctx = context.Background()

// dirTopics is the topics of a Dir.
type dirTopics struct{ dir *seglog.Dir }

func (d dirTopics) Names() []string { return d.dir.Topics() }

func (d dirTopics) Lookup(name string) (id [16]byte, partitions int32) {
	for d.dir.Incarnation(name, partitions).Serial != 0 {
		partitions++
	}
	if partitions == 0 {
		return id, 0
	}
	return cmp.Or(d.dir.Incarnation(name, 0).TopicID, checkpoint.TopicIDFor(name)), partitions
}

func (d dirTopics) Name(id [16]byte) string {
	for _, name := range d.Names() {
		if other, _ := d.Lookup(name); other == id {
			return name
		}
	}
	return ""
}

// world is a directory with the topic "jobs" and the group "g".
type world struct {
	*Coordinator
	t       testing.TB
	path    string
	dirOpts seglog.DirOptions
	given   Options
	ids     byte
	disk    *logtest.Disk
	own     Settings
}

func newWorld(t testing.TB, set Settings, edits ...func(*world)) *world {
	w := &world{t: t, own: set, dirOpts: seglog.DirOptions{ManualMaintenance: true}, given: Options{Partitions: 2, PruneInterval: -1}}
	for _, edit := range edits {
		edit(w)
	}
	if w.path == "" {
		w.path = t.TempDir()
	}
	w.open()
	t.Cleanup(func() { _ = w.shut() }) // the test may have broken the disk
	w.create("jobs", nil)
	return w
}

var fromStart = Settings{Lookback: -1}

func (w *world) open() {
	dir, err := seglog.OpenDir(w.path, w.dirOpts)
	require.NoError(w.t, err)
	store, err := offsetslog.Open(dir, offsetslog.Options{Partitions: 1, RetentionCheckInterval: -1, Topics: dirTopics{dir}, Sync: w.given.Sync})
	require.NoError(w.t, err)
	w.given.GroupSettings = func(string) Settings { return w.own }
	w.Coordinator, err = Open(dir, store, w.given)
	require.NoError(w.t, err)
}

func (w *world) shut() error { return cmp.Or(w.Close(), w.store.Close(), w.dir.Close()) }

func (w *world) reopen() {
	require.NoError(w.t, w.shut())
	w.open()
}

func (w *world) create(topic string, settings map[string]string) *seglog.Log {
	w.ids++
	require.NoError(w.t, w.dir.StoreTopicSettings(topic, settings))
	log, err := w.dir.CreatePartition(topic, 0, &seglog.CreateOptions{TopicID: [16]byte{1, w.ids}})
	require.NoError(w.t, err)
	return log
}

func (w *world) log(topic string) *seglog.Log {
	log, err := w.dir.Partition(topic, 0)
	require.NoError(w.t, err)
	return log
}

func (w *world) jobs() Partition {
	id, _ := w.topics.Lookup("jobs")
	return Partition{TopicID: id}
}

// add appends a batch of each size. The key and the value of a record name its offset.
func (w *world) add(sizes ...int) {
	for _, n := range sizes {
		w.addAs(nil, n)
	}
}

func (w *world) addAs(producer *seglog.Producer, n int) {
	log, records := w.log("jobs"), make([]seglog.Record, n)
	for i := range records {
		offset := log.Offsets().End + int64(i)
		records[i] = seglog.Record{Key: fmt.Append(nil, "k", offset), Value: fmt.Append(nil, "v", offset)}
	}
	_, err := log.Append(records, &seglog.AppendOptions{Producer: producer})
	require.NoError(w.t, err)
	require.NoError(w.t, log.Sync())
}

func (w *world) beat(member string, epoch int32, topics ...string) (offsetslog.ShareHeartbeatResult, error) {
	result, _, err := w.Heartbeat(ctx, offsetslog.ShareHeartbeatRequest{Group: "g", Member: offsetslog.Member{ID: member, Generation: epoch}, Topics: topics})
	return result, err
}

func (w *world) join(member string) offsetslog.ShareHeartbeatResult {
	result, err := w.beat(member, offsetslog.JoinEpoch, "jobs")
	require.NoError(w.t, err)
	return result
}

func (w *world) leave(member string) {
	_, err := w.beat(member, offsetslog.LeaveEpoch)
	require.NoError(w.t, err)
}

func (w *world) request(member string, records int) FetchRequest {
	return FetchRequest{Group: "g", Member: member, Partitions: []Partition{w.jobs()}, MaxRecords: records, MaxBytes: 1 << 20}
}

// run fetches, and checks that the batches have every acquired record, and that no batch is useless.
func (w *world) run(r FetchRequest) []Acquired {
	w.t.Helper()
	results, _ := w.Fetch(ctx, r)
	f, sent := results[0], map[int64]bool{}
	require.NoError(w.t, f.Err)
	for rest := f.Batches; len(rest) > 0; {
		b, err := record.Parse(rest)
		require.NoError(w.t, err)
		require.NoError(w.t, b.Check())
		useful := false
		for r, err := range b.Records(new(record.Iterator)) {
			require.NoError(w.t, err)
			require.False(w.t, sent[r.Offset], "offset %d is sent twice", r.Offset)
			sent[r.Offset] = true
			for _, a := range f.Acquired {
				useful = useful || a.First <= r.Offset && r.Offset <= a.Last
			}
		}
		require.True(w.t, useful, "the batch at %d has no acquired record", b.BaseOffset())
		rest = rest[b.Size():]
	}
	for _, a := range f.Acquired {
		for offset := a.First; offset <= a.Last; offset++ {
			require.True(w.t, sent[offset], "offset %d is acquired and not sent", offset)
		}
	}
	return f.Acquired
}

func (w *world) fetch(member string, records int) []Acquired {
	w.t.Helper()
	return w.run(w.request(member, records))
}

func (w *world) try(member string, acks ...Ack) error {
	return w.Acknowledge(ctx, "g", member, []Acks{{w.jobs(), acks}})[0]
}

func (w *world) ack(member string, first, last int64, types ...int8) {
	w.t.Helper()
	require.NoError(w.t, w.try(member, Ack{first, last, types}))
}

func (w *world) at() Progress {
	w.t.Helper()
	all, err := w.Progress(ctx, "g")
	require.NoError(w.t, err)
	require.Len(w.t, all, 1)
	require.NoError(w.t, all[0].Err)
	return all[0]
}

// letters returns the headers of each dead letter without their prefix, and its key and value.
func (w *world) letters() (all []map[string]string) {
	for r, err := range w.log("dlq.jobs").Records(ctx, 0, nil) {
		require.NoError(w.t, err)
		letter := map[string]string{"key": string(r.Key), "value": string(r.Value)}
		for _, h := range r.Headers {
			letter[h.Key[len("__dlq.errors."):]] = string(h.Value)
		}
		all = append(all, letter)
	}
	return all
}

var acceptsLetters = map[string]string{enableDeadLetters: "true"}

func newDisk() *logtest.Disk { return logtest.NewDisk(logtest.DiskOptions{}) }

// on puts a world on a disk in memory.
func on(disk *logtest.Disk) func(*world) {
	return func(w *world) {
		w.disk, w.path, w.dirOpts.FS = disk, "data", disk.FS()
		w.dirOpts.Log.SegmentIndexBytes, w.dirOpts.ReserveBytes = 4<<10, -1
	}
}

// cutPower goes on with the nth of the disks that a power loss may leave now.
func (w *world) cutPower(n int) {
	left := slices.Collect(w.disk.States(n+1, 1))
	_ = w.shut() // this disk is not used again
	on(left[len(left)-1])(w)
	w.open()
}
