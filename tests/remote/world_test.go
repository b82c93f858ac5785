// Package remote_test ships directories on a simulated disk to a simulated store. Most tests run
// on the fake clock of testing/synctest, where a sleep takes no time and ends only when all
// background work is idle.
package remote_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/testkit/simstore"
	"github.com/seglog/seglog/logtest"
	"github.com/seglog/seglog/remote"
)

// window gives a snapshot every two seconds.
const window = 48 * time.Second

// advanceClock advances the fake clock and waits until background work is idle.
func advanceClock(d time.Duration) {
	time.Sleep(d) // takes no real time
	synctest.Wait()
}

func dirOptions(disk *logtest.Disk, store remote.Store) seglog.DirOptions {
	opts := seglog.AppDirOptions()
	opts.FS, opts.ManualMaintenance = disk.FS(), true
	opts.Log.SegmentBytes, opts.Log.SegmentIndexBytes, opts.Log.Sync, opts.Log.FileDeleteDelay = 3000, 1024, seglog.SyncNever, -1
	opts.Cleaner.MapBytes = 1 << 20
	opts.Log.ProducerIDExpiration = 20 * 24 * time.Hour // a long test lets more than the default of a day pass
	opts.Remote = seglog.RemoteOptions{Store: store, Window: window}
	return opts
}

// view is everything that a program can observe in a directory.
type view map[string]partitionView

type partitionView struct {
	Start, End, Stable int64
	Records            []seglog.Record
	Committed          []int64
	Producers          []string
	Settings           map[string]string
	TopicID            [16]byte
}

func viewOf(t *testing.T, d *seglog.Dir) view {
	t.Helper()
	all := view{}
	for _, p := range d.Partitions() {
		if p.Name != fmt.Sprintf("%s-%d", p.Topic, p.Partition) {
			continue // deleted
		}
		l := testkit.Partition(t, d, p.Topic, p.Partition)
		at := l.Offsets()
		pic := partitionView{
			Start: at.Start, End: at.End, Stable: testkit.Stable(t, l), Records: testkit.ReadAll(t, l, at.Start),
			Committed: testkit.ReadCommitted(t, l, at.Start), Settings: d.TopicSettings(p.Topic), TopicID: d.Incarnation(p.Topic, p.Partition).TopicID,
		}
		producers, err := l.Producers()
		require.NoError(t, err)
		for _, p := range producers {
			pic.Producers = append(pic.Producers, fmt.Sprint(p.ID, p.Epoch, p.LastSequence, p.TransactionStart))
		}
		all[p.Name] = pic
	}
	return all
}

// restored restores the point at the given time and returns its view.
func restored(t *testing.T, store remote.Store, at time.Time) view {
	t.Helper()
	disk := logtest.NewDisk(logtest.DiskOptions{})
	_, err := seglog.RestoreFrom(t.Context(), store, "copy", seglog.RestoreFromOptions{At: at, FS: disk.FS()})
	require.NoError(t, err)
	return viewAt(t, disk, "copy")
}

// restoredLazily is like restored, but reads the tiered segments from the store.
func restoredLazily(t *testing.T, store remote.Store, at time.Time) view {
	t.Helper()
	disk := logtest.NewDisk(logtest.DiskOptions{})
	_, err := seglog.RestoreFrom(t.Context(), store, "copy", seglog.RestoreFromOptions{At: at, FS: disk.FS(), KeepRemote: true})
	require.NoError(t, err)
	opts := dirOptions(disk, store)
	opts.Remote.NoShipping = true
	return viewWith(t, "copy", opts)
}

func viewAt(t *testing.T, disk *logtest.Disk, path string) view {
	t.Helper()
	return viewWith(t, path, dirOptions(disk, nil))
}

func viewWith(t *testing.T, path string, opts seglog.DirOptions) view {
	t.Helper()
	d, err := seglog.OpenDir(path, opts)
	require.NoError(t, err)
	defer func() { require.NoError(t, d.Close()) }()
	return viewOf(t, d)
}

func requireValidBackup(t *testing.T, store *simstore.Store) seglog.BackupReport {
	t.Helper()
	report, err := seglog.VerifyBackup(t.Context(), store.Client(), seglog.VerifyBackupOptions{})
	require.NoError(t, err)
	require.Empty(t, report.Damage)
	return report
}

func storeBytes(store *simstore.Store, prefix string) (objects, size int) {
	for key, data := range store.Objects() {
		if strings.HasPrefix(key, prefix) {
			objects, size = objects+1, size+len(data)
		}
	}
	return objects, size
}

// world is a directory that ships to a store.
type world struct {
	*testing.T
	*seglog.Dir
	store  *simstore.Store
	client *simstore.Client
	disk   *logtest.Disk
	change func(*seglog.DirOptions) // may be nil
	rand   *rand.Rand

	tiered  bool        // step also changes tiered topics
	viewing atomic.Bool // true while the view method runs

	shortened map[string]bool // the logs that have lost records in a power loss, by directory
}

// link is the store as the Dir of a world sees it.
type link struct {
	*simstore.Client
	viewing *atomic.Bool
	sound   *simstore.Client
}

func (l link) Read(ctx context.Context, key string, position, length int64) (io.ReadCloser, error) {
	if l.viewing.Load() {
		return l.sound.Read(ctx, key, position, length)
	}
	return l.Client.Read(ctx, key, position, length)
}

// view returns the Dir's current view. Its reads of offloaded segments bypass fault injection and are
// not counted.
func (w *world) view() view {
	w.Helper()
	w.viewing.Store(w.tiered)
	defer w.viewing.Store(false)
	defer synctest.Wait() // for the read-ahead
	return viewOf(w.T, w.Dir)
}

func newWorld(t *testing.T, seed uint64, change func(*seglog.DirOptions)) *world {
	w := &world{T: t, store: simstore.New(), disk: logtest.NewDisk(logtest.DiskOptions{}), change: change, rand: rand.New(rand.NewPCG(seed, 1))}
	w.client, w.shortened = w.store.Client(), map[string]bool{}
	t.Cleanup(w.killProcess)
	return w
}

func started(t *testing.T, change func(*seglog.DirOptions)) *world {
	w := newWorld(t, 1, change)
	require.NoError(t, w.open())
	return w
}

// other returns another machine with an empty disk, for the same store.
func (w *world) other() *world {
	o := newWorld(w.T, w.rand.Uint64(), w.change)
	o.store, o.client, o.tiered = w.store, w.store.Client(), w.tiered
	return o
}

func (w *world) open() (err error) {
	opts := dirOptions(w.disk, link{w.client, &w.viewing, w.store.Client()})
	if w.change != nil {
		w.change(&opts)
	}
	w.Dir, err = seglog.OpenDir("data", opts)
	return err
}

func (w *world) takeOver() error {
	_, err := seglog.TakeOver(w.Context(), w.client, "data", seglog.RestoreFromOptions{FS: w.disk.FS()})
	if err != nil {
		return err
	}
	return w.open()
}

// killProcess simulates a process kill. The disk and the store keep their current contents.
func (w *world) killProcess() {
	w.client.Kill()
	after := w.disk.Kill()
	if w.Dir != nil {
		_ = w.Close() // it cannot reach the store
	}
	w.Dir, w.disk, w.client = nil, after, w.store.Client()
}

// losePower kills the process, and leaves one of the disks that a power loss may leave.
func (w *world) losePower() {
	before := w.view()
	var after *logtest.Disk
	for state := range w.disk.States(3, w.rand.Uint64()) {
		after = state
	}
	w.killProcess()
	w.disk = after
	left := viewAt(w.T, after.Kill(), "data")
	for name, p := range before {
		if left[name].End < p.End {
			w.shortened[name] = true
		}
	}
}

func (w *world) log(topic string, n int32) *seglog.Log {
	l, err := w.Partition(topic, n)
	if errors.Is(err, seglog.ErrNoPartition) {
		var id [16]byte
		copy(id[:], fmt.Sprint(topic, time.Now().Unix()))
		l, err = w.CreatePartition(topic, n, &seglog.CreateOptions{TopicID: id})
	}
	require.NoError(w, err)
	return l
}

func (w *world) records(n int) (records []seglog.Record) {
	for range n {
		records = append(records, seglog.Record{Key: fmt.Append(nil, w.rand.IntN(12)), Value: fmt.Appendf(nil, "%0*d", 20+w.rand.IntN(150), w.rand.Uint64())})
	}
	return records
}

func (w *world) write(l *seglog.Log, batches int) {
	for range batches {
		_, err := l.Append(w.records(1+w.rand.IntN(3)), nil)
		require.NoError(w, err)
	}
}

func (w *world) ship() { require.NoError(w, w.Ship(w.Context())) }

// step makes one random change that shipping must capture.
func (w *world) step() {
	if w.tiered && w.rand.IntN(5) > 0 {
		w.tieredStep()
		return
	}
	topic := []string{"plain", "keyed", "txn"}[w.rand.IntN(3)]
	l := w.log(topic, w.rand.Int32N(2))
	w.write(l, 1+w.rand.IntN(12))
	at := l.Offsets()
	switch n := w.rand.IntN(8); {
	case topic == "txn":
		w.transact(l)
	case n < 4 && topic == "keyed":
		require.NoError(w, w.StoreTopicSettings(topic, map[string]string{"cleanup.policy": "compact", "segment.ms": fmt.Sprint(1e9 + w.rand.IntN(9))}))
		_, err := l.Compact(w.Context(), nil)
		require.NoError(w, err)
	case n < 2:
		require.NoError(w, l.DeleteBefore(at.Start+w.rand.Int64N(at.End-at.Start)))
	case n == 4 && topic == "plain":
		require.NoError(w, l.TruncateTo(at.Start+w.rand.Int64N(at.End-at.Start)))
		w.write(l, 3)
	case n == 5:
		w.log(topic, 0)
		require.NoError(w, w.DeletePartition(topic, 0))
	case n == 6:
		require.NoError(w, l.Close()) // the Dir opens it again
	}
}

// tieredLog returns a partition of a tiered topic.
func (w *world) tieredLog(topic string, n int32) *seglog.Log {
	l := w.log(topic, n)
	if len(w.TopicSettings(topic)) == 0 {
		w.setTiers(topic, false)
	}
	return l
}

func (w *world) setTiers(topic string, disabled bool) {
	settings := map[string]string{"remote.storage.enable": "true", "retention.bytes": "7000", "local.retention.bytes": "1"}
	if disabled {
		settings["remote.log.copy.disable"], settings["local.retention.bytes"] = "true", "-2"
	} else if w.rand.IntN(2) == 0 {
		settings["local.retention.bytes"] = "2000"
	}
	require.NoError(w, w.StoreTopicSettings(topic, settings))
}

// tieredStep adds segments to a tiered topic, and makes one more change. No time passes meanwhile.
func (w *world) tieredStep() {
	topic := []string{"cold", "coldtxn"}[w.rand.IntN(2)]
	l := w.tieredLog(topic, 0)
	for range 1 + w.rand.IntN(3) {
		if w.write(l, 1+w.rand.IntN(6)); topic == "coldtxn" {
			w.transact(l)
		}
		testkit.Roll(w, l)
	}
	w.write(l, 1)
	at, local := l.Offsets(), l.Tiers().LocalStart
	switch n := w.rand.IntN(12); {
	case n < 2:
		require.NoError(w, l.DeleteBefore(at.Start+w.rand.Int64N(at.End-at.Start)/2))
	case n < 5:
		_, err := l.ApplyRetention(w.Context())
		require.NoError(w, err)
	case n < 7 && topic == "cold":
		require.NoError(w, l.TruncateTo(local+w.rand.Int64N(at.End-local)))
		w.write(l, 3)
	case n == 7:
		require.NoError(w, w.DeletePartition(topic, 0))
		if w.rand.IntN(2) == 0 { // the same offsets again, before the store knows of the deletion
			l = w.tieredLog(topic, 0)
			w.write(l, 20)
		}
	case n == 8:
		require.NoError(w, l.Close()) // the Dir opens it again
	case n == 9:
		w.setTiers(topic, w.rand.IntN(2) == 0)
	}
}

// transact continues the transaction of a producer, and may end it. It aborts one that a power loss has put in doubt.
func (w *world) transact(l *seglog.Log) {
	p := seglog.Producer{ID: w.rand.Int64N(2), Transactional: true}
	known, err := l.Producers()
	require.NoError(w, err)
	for _, k := range known {
		if k.ID == p.ID {
			p.Sequence = k.LastSequence + 1
		}
	}
	_, err = l.Append(w.records(2), &seglog.AppendOptions{Producer: &p})
	if errors.Is(err, seglog.ErrInvalidTxnState) && w.shortened[filepath.Base(l.Dir())] {
		_, err = l.EndTransaction(p, seglog.Abort, nil)
		require.NoError(w, err)
		return
	}
	require.NoError(w, err)
	if n := w.rand.IntN(3); n < 2 {
		_, err = l.EndTransaction(p, []seglog.TransactionResult{seglog.Commit, seglog.Abort}[n], nil)
		require.NoError(w, err)
	}
}

// confirmedPoint is a point that Ship has confirmed.
type confirmedPoint struct {
	at   time.Time
	want view
}

// requireRestorable restores and checks every confirmed point within the window, and always the newest
// one.
func requireRestorable(t *testing.T, store *simstore.Store, confirmed []confirmedPoint) {
	t.Helper()
	tiered := slices.ContainsFunc(slices.Collect(maps.Keys(store.Objects())), func(key string) bool { return path.Ext(key) == ".indexes" })
	for i, p := range confirmed {
		if time.Since(p.at) < window || i == len(confirmed)-1 {
			require.Equal(t, p.want, restored(t, store.Client(), p.at), "point %d at %v", i, p.at)
			if tiered {
				require.Equal(t, p.want, restoredLazily(t, store.Client(), p.at), "point %d at %v, KeepRemote", i, p.at)
			}
		}
	}
}
