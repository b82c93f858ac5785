// Package losses_test loses files of a partition, alone and in pairs, and checks what the library then
// serves and ships. It uses a simulated disk, a simulated store and the fake clock of testing/synctest.
// README.md describes the cases and the rules.
package losses_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/embedded"
	"github.com/seglog/seglog/internal/testkit/simstore"
	"github.com/seglog/seglog/logtest"
	"github.com/seglog/seglog/offsetslog"
	"github.com/seglog/seglog/server"
	"github.com/seglog/seglog/txn"
)

const (
	topic     = "orders"
	root      = "data"
	partition = root + "/" + topic + "-0"
)

// owner says what opens the partition.
type owner string

const (
	aLog owner = "log"
	aDir owner = "dir"
	// aFormattedDir has a meta.properties, so a Kafka broker could start on it.
	aFormattedDir owner = "formatted-dir"
	anEmbedded    owner = "embedded"
	aServer       owner = "served"
	// aBrokersDir is a Dir on a directory in which a Kafka broker has run.
	aBrokersDir owner = "brokers-dir"
)

// shipping says how the owner uses a store.
type shipping string

const (
	noStore shipping = "no-store"
	ships   shipping = "ships"
	syncs   shipping = "syncs" // with RemoteOptions.Sync
	tiers   shipping = "tiers" // the oldest segments are offloaded
)

// world is one machine with one partition, its store, and the model of both.
type world struct {
	t *testing.T
	setup
	model

	disk   *logtest.Disk
	store  *simstore.Store // nil for noStore
	client *simstore.Client
	away   bool // the store fails every request

	// olderPartition and olderSegment are earlier states of the disk, which are never changed.
	olderPartition, olderSegment *logtest.Disk

	dir *seglog.Dir
	log *seglog.Log
	// groups is nil unless the owner has coordinators. closeDir closes them and the Dir.
	groups   *offsetslog.Store
	closeDir func() error
	padding  int // is added to each value
	// step names what the test is doing, for the message of a failure.
	step string
}

// advanceClock advances the fake clock and waits until background work is idle.
func advanceClock(d time.Duration) {
	time.Sleep(d) // takes no real time
	synctest.Wait()
}

func (w *world) must(err error) {
	if err != nil {
		w.t.Helper()
		w.t.Fatalf("%s: the test cannot continue: %v", w.step, err)
	}
}

// connect gives the next process its own connection to the store.
func (w *world) connect() {
	if w.store != nil {
		w.client = w.store.Client()
		w.setAway(w.away)
	}
}

func (w *world) setAway(away bool) {
	if w.store == nil {
		return
	}
	w.away = away
	w.client.SetFaults(nil)
	if away {
		w.client.SetFaults(func(simstore.Request) simstore.Fault { return simstore.Fail })
	}
}

func (w *world) storeAnswers() bool { return w.store != nil && !w.away }

func (w *world) remoteOptions() seglog.RemoteOptions {
	if w.store == nil {
		return seglog.RemoteOptions{}
	}
	return seglog.RemoteOptions{Store: w.client, Sync: w.shipping == syncs, Interval: 5 * time.Second, Timeout: 2 * time.Second}
}

func (w *world) logOptions() seglog.Options {
	opts := seglog.Options{Sync: seglog.SyncAlways, SegmentBytes: 1 << 20, SegmentIndexBytes: 256, FileDeleteDelay: -1, RetentionTime: -1}
	if w.shipping == tiers {
		opts.Tiered, opts.LocalRetentionBytes = true, 1700
	} else {
		opts.CleanupPolicy = seglog.CleanupCompactDelete
	}
	return opts
}

// open starts the owner if it is not running, and returns the error that an application gets for the partition.
func (w *world) open() error {
	passed := w.dir == nil && w.log == nil && w.passesVerify()
	err := w.openPartition()
	if passed && err != nil && !w.onlyTheStoreKnows(err) {
		w.violate(verifyAgrees, "verify finds no damage, but the open fails: %v", err)
	}
	return err
}

func (w *world) openPartition() (err error) {
	if w.owner == aLog {
		if w.log == nil {
			opts := w.logOptions()
			opts.FS, opts.Remote = w.disk.FS(), w.remoteOptions()
			w.log, err = seglog.Open(partition, opts)
		}
		return err
	}
	if err := w.openDir(); err != nil {
		return err
	}
	w.log, err = w.dir.EnsurePartition(topic, 0)
	return err
}

func (w *world) openDir() (err error) {
	if w.dir != nil {
		return nil
	}
	opts := seglog.DirOptions{FS: w.disk.FS(), Log: w.logOptions(), Remote: w.remoteOptions(), ManualMaintenance: true}
	opts.Cleaner.MapBytes = 1 << 20
	if w.owner == aFormattedDir {
		opts.Identity = &seglog.Identity{ClusterID: "MkU3OEVBNTcwNTJENDM2Qg", NodeID: 1}
	}
	groups, transactions := offsetslog.Options{Partitions: 1}, txn.Options{Partitions: 1}
	if w.owner == anEmbedded {
		node, err := embedded.Open(root, func(o *embedded.Options) {
			*o = embedded.Options{Dir: opts, Groups: groups, Transactions: transactions}
		})
		if err == nil {
			w.dir = node.Dir()
			w.groups = node.Groups()
			w.closeDir = node.Close
		}
		return err
	}
	dir, err := seglog.OpenDir(root, opts)
	if err != nil {
		return err
	}
	w.closeDir = dir.Close
	if w.owner == aServer {
		s, err := server.New(dir, server.Options{Groups: groups, Transactions: transactions})
		if err != nil {
			return errors.Join(err, dir.Close())
		}
		w.groups = s.Groups()
		w.closeDir = func() error { return errors.Join(s.Shutdown(context.Background()), dir.Close()) }
	}
	w.dir = dir
	return nil
}

// stop closes the owner. The error says, for example, that the store lacks records.
func (w *world) stop() (err error) {
	if w.dir != nil {
		err = w.closeDir()
	} else if w.log != nil {
		err = w.log.Close()
	}
	w.dir, w.log = nil, nil
	time.Sleep(time.Second) // gives the files of the next process a later time
	return err
}

// kill ends the process. The disk and the store stay as they were at that moment.
func (w *world) kill() {
	if w.dir == nil && w.log == nil {
		return
	}
	if w.store != nil {
		w.client.Kill()
	}
	after := w.disk.Kill()
	_ = w.stop() // it reaches neither the store nor the copy of the disk
	w.disk = after
	w.connect()
}

// write appends one batch with one record, and adds it to the model if it is acknowledged.
func (w *world) write(r entry, p *seglog.Producer) error {
	r.id = fmt.Sprint("r", w.written)
	w.written++
	if r.key == "" {
		r.key = r.id
	}
	record := seglog.Record{Key: []byte(r.key), Headers: []seglog.Header{{Key: r.id}}}
	if !r.tombstone {
		record.Value = append([]byte("value"), make([]byte, w.padding)...)
	}
	result, err := w.log.Append([]seglog.Record{record}, &seglog.AppendOptions{Producer: p})
	if err == nil {
		r.offset = result.BaseOffset
		w.entries = append(w.entries, r)
	}
	return err
}

// compact compacts twice. The second compaction is late enough for tombstones to expire.
func (w *world) compact() error {
	w.allowCompaction()
	opts := seglog.CompactOptions{Full: true, MapBytes: 1 << 12, SegmentBytes: 700, DeleteRetention: time.Millisecond}
	_, first := w.log.Compact(w.t.Context(), &opts)
	time.Sleep(10 * time.Millisecond) // takes no real time
	_, second := w.log.Compact(w.t.Context(), &opts)
	return errors.Join(first, second)
}

// source is the directory that ships.
func (w *world) source() string {
	if w.owner == aLog {
		return partition
	}
	return root
}

// backUp adds a point for the stopped Dir to its own store.
func (w *world) backUp() error {
	_, err := seglog.BackupTo(w.t.Context(), root, w.client, seglog.BackupOptions{FS: w.disk.FS(), Timeout: 2 * time.Second})
	return err
}

// repairWithoutStore repairs the stopped partition without its store.
func (w *world) repairWithoutStore() error {
	defer w.checkBytesKept(w.disk.Kill())
	report, err := seglog.Repair(w.t.Context(), partition, seglog.RepairOptions{Apply: true, Jobs: 1, FS: w.disk.FS()})
	w.noteRepair(report, err)
	return err
}

// repair repairs the partition with its store, if it has one. It uses Dir.Repair if the Dir is open.
func (w *world) repair() error {
	ctx, opts := w.t.Context(), seglog.RepairOptions{Apply: true, Jobs: 1, FS: w.disk.FS()}
	if w.dir != nil {
		defer w.checkBytesKept(w.disk.Kill())
		report, err := w.dir.Repair(ctx, topic, 0, opts)
		w.noteRepair(report, err)
		return err
	}
	_ = w.stop() // a log that has failed returns its failure
	if w.store != nil {
		opts.Remote = w.client
	}
	if w.owner == aLog && w.lost.directory {
		return w.replaceLog()
	}
	defer w.checkBytesKept(w.disk.Kill())
	report, err := seglog.Repair(ctx, partition, opts)
	w.noteRepair(report, err)
	return err
}

// replaceLog is used instead of a repair for a standalone log whose directory is missing or outdated.
// Such a log has lost its claim to the store, so the operator discards the directory and calls TakeOver.
func (w *world) replaceLog() error {
	if !w.storeAnswers() {
		return nil
	}
	w.removePartition()
	for i := range w.entries {
		w.entries[i].accepted = !w.entries[i].stored
	}
	opts := seglog.RestoreFromOptions{FS: w.disk.FS(), Timeout: 2 * time.Second, Logger: slog.New(slog.DiscardHandler)}
	_, err := seglog.TakeOver(w.t.Context(), w.client, partition, opts)
	return err
}

// view is what a reader gets from a log.
type view struct {
	from, stable int64
	all          map[string]int64 // the offsets of the records by id, with ReadUncommitted
	committed    map[string]int64 // the same with ReadCommitted
	err          error            // the first error of a read
}

func (v view) has(r *entry) bool {
	offset, found := v.all[r.id]
	return found && offset == r.offset
}

// read reads a log from an offset. It continues after a corrupt batch.
func (w *world) read(l *seglog.Log, from int64) view {
	v := view{from: from}
	collect := func(isolation seglog.Isolation) map[string]int64 {
		found := map[string]int64{}
		for r, err := range l.Records(w.t.Context(), from, &seglog.IterOptions{Isolation: isolation, SkipDamaged: v.err == nil && isolation == seglog.ReadUncommitted}) {
			if err == nil {
				found[r.Headers[0].Key] = r.Offset
			} else if v.err == nil {
				v.err = err
			}
		}
		return found
	}
	v.all, v.committed = collect(seglog.ReadUncommitted), collect(seglog.ReadCommitted)
	v.stable, _ = l.LastStableOffset() // after an error, no record counts as stable
	return v
}

// readServed reads the open partition. During a store outage it skips the offloaded segments.
func (w *world) readServed() view {
	from := w.log.Offsets().Start
	if t := w.log.Tiers(); w.away && t.OffloadedSegments > 0 {
		return w.read(w.log, max(from, t.LocalStart))
	}
	v := w.read(w.log, from)
	v.from = 0
	return v
}

// readStore restores the newest point and reads it.
func (w *world) readStore() view {
	disk := logtest.NewDisk(logtest.DiskOptions{})
	opts := seglog.RestoreFromOptions{FS: disk.FS(), Logger: slog.New(slog.DiscardHandler)}
	if _, err := seglog.RestoreFrom(w.t.Context(), w.store.Client(), w.source(), opts); err != nil {
		return view{err: err}
	}
	l, err := seglog.Open(partition, seglog.Options{FS: disk.FS(), ReadOnly: true})
	if err != nil {
		return view{err: err}
	}
	defer l.Close()
	return w.read(l, l.Offsets().Start)
}
