package dir_test

import (
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/testkit/effort"
	"github.com/seglog/seglog/logtest"
)

// claims holds, by partition, what a Dir has acknowledged to its caller. Simulated crashes read it in
// the middle of a call.
type claims struct {
	sync.Mutex
	partitions map[string]*claim
}

type claim struct {
	appended []appended
	exists   bool // the partition must exist
	absent   bool // the partition must not exist
}

// appended is a value that was appended, in order; offset is -1 until it is known to be
// durable.
type appended struct {
	value  string
	offset int64
	must   bool // the record must exist
	gone   bool // the record must not exist
}

func (c *claims) set(name string, change func(*claim)) {
	c.Lock()
	defer c.Unlock()
	if c.partitions[name] == nil {
		c.partitions[name] = &claim{}
	}
	change(c.partitions[name])
}

func (c *claims) copy() map[string]claim {
	c.Lock()
	defer c.Unlock()
	all := map[string]claim{}
	for name, c := range c.partitions {
		all[name] = claim{slices.Clone(c.appended), c.exists, c.absent}
	}
	return all
}

// dirDriver runs operations on a Dir and records which were acknowledged. It continues after errors.
type dirDriver struct {
	t      testing.TB
	dir    *seglog.Dir
	claims *claims
	errs   []error
	next   int
}

func (d *dirDriver) succeeded(err error) bool {
	if err != nil {
		d.errs = append(d.errs, err)
	}
	return err == nil
}

func (d *dirDriver) create(topic string) {
	d.claims.set(topic, func(c *claim) { c.absent = false })
	if _, err := d.dir.CreatePartition(topic, 0, nil); d.succeeded(err) {
		d.claims.set(topic, func(c *claim) { c.exists = true })
	}
}

func (c *claim) allowDeletion() {
	c.exists = false
	for i := range c.appended {
		c.appended[i].must = false
	}
}

func (d *dirDriver) delete(topic string) {
	d.claims.set(topic, (*claim).allowDeletion)
	if d.succeeded(d.dir.DeletePartition(topic, 0)) {
		d.claims.set(topic, func(c *claim) { *c = claim{absent: true} })
	}
}

// wide are the partitions of the topic "m", which are created and deleted together.
var wide = []string{"m", "m-1", "m-2"}

// partitionOf returns the partition of a claim: "m-1", or "m" for partition 0.
func partitionOf(name string) (topic string, n int32) {
	topic, number, _ := strings.Cut(name, "-")
	i, _ := strconv.Atoi(number)
	return topic, int32(i)
}

func (d *dirDriver) claimWide(change func(*claim)) {
	for _, name := range wide {
		d.claims.set(name, change)
	}
}

func (d *dirDriver) createWide() {
	d.claimWide(func(c *claim) { c.absent = false })
	if d.succeeded(d.dir.CreatePartitions("m", numbersBelow(int32(len(wide))), &seglog.CreateOptions{TopicID: [16]byte{1}})) {
		d.claimWide(func(c *claim) { c.exists = true })
	}
}

func (d *dirDriver) deleteWide() {
	d.claimWide((*claim).allowDeletion)
	if d.succeeded(d.dir.DeletePartitions("m", numbersBelow(int32(len(wide))))) {
		d.claimWide(func(c *claim) { *c = claim{absent: true} })
	}
}

func (d *dirDriver) log(topic string) *seglog.Log {
	l, err := d.dir.Partition(partitionOf(topic))
	d.succeeded(err)
	return l
}

func (d *dirDriver) append(topic string, n int) {
	l := d.log(topic)
	if l == nil {
		return
	}
	for range n {
		d.next++
		value := fmt.Sprint(topic, " ", d.next)
		d.claims.set(topic, func(c *claim) { c.appended = append(c.appended, appended{value: value, offset: -1}) })
		at, err := l.Append([]seglog.Record{{Value: []byte(value), Timestamp: int64(1000 + d.next)}}, nil)
		d.claims.set(topic, func(c *claim) {
			last := &c.appended[len(c.appended)-1]
			if d.succeeded(err) {
				last.offset, last.must = at.BaseOffset, true
			} else if !errors.Is(err, seglog.ErrFailed) {
				last.gone = true
			}
		})
	}
}

func (d *dirDriver) deleteBefore(topic string, offset int64) {
	l := d.log(topic)
	if l == nil {
		return
	}
	d.claims.set(topic, func(c *claim) {
		for i := range c.appended {
			c.appended[i].must = c.appended[i].must && c.appended[i].offset >= offset
		}
	})
	d.succeeded(l.DeleteBefore(offset))
}

func (d *dirDriver) truncate(topic string, offset int64) {
	l := d.log(topic)
	if l == nil {
		return
	}
	d.claims.set(topic, func(c *claim) {
		for i := range c.appended {
			c.appended[i].must = c.appended[i].must && c.appended[i].offset < offset
		}
	})
	if d.succeeded(l.TruncateTo(offset)) {
		d.claims.set(topic, func(c *claim) {
			for i := range c.appended {
				c.appended[i].gone = c.appended[i].gone || c.appended[i].offset >= offset
			}
		})
	}
}

var dirOptions = seglog.DirOptions{ManualMaintenance: true, MaxOpenSegments: 2,
	Log: seglog.Options{SegmentBytes: 400, SegmentIndexBytes: 256, IndexIntervalBytes: 100, RetentionTime: -1, FileDeleteDelay: -1}}

func (d *dirDriver) run(t testing.TB, disk *logtest.Disk) {
	opts := dirOptions
	opts.FS = disk.FS()
	for round := range 2 {
		dir, err := seglog.OpenDir("logs", opts)
		if !d.succeeded(err) {
			return
		}
		d.dir = dir
		if round == 0 {
			d.create("a")
			d.create("b")
			d.createWide()
			d.append("m-1", 2)
		}
		d.append("a", 5)
		d.append("b", 4)
		d.succeeded(dir.Maintain(t.Context()))
		d.deleteBefore("a", 3)
		d.succeeded(dir.Maintain(t.Context()))
		d.truncate("a", 2)
		d.append("a", 2)
		if round == 0 {
			d.delete("b")
			d.create("b")
			d.create("c")
			d.append("c", 1)
		} else {
			d.delete("c")
			d.deleteWide()
			d.createWide()
			d.append("m-1", 1)
			d.succeeded(dir.Maintain(t.Context()))
		}
		d.append("b", 3)
		d.succeeded(dir.Close())
		if errors.Is(errors.Join(d.errs...), seglog.ErrFailed) {
			return // the page cache hides lost writes until a reboot
		}
	}
}

// requireDirSurvived opens the directory after a crash and checks it against the claims.
func requireDirSurvived(t testing.TB, disk *logtest.Disk, acked map[string]claim, what string) {
	testkit.RequireVerifyAgreesInDir(t, disk, "logs", what)
	opts := dirOptions
	opts.FS = disk.FS()
	requireDirReadable(t, disk, acked, what)
	d, err := seglog.OpenDir("logs", opts)
	require.NoError(t, err, what)
	for topic, c := range acked {
		l, err := d.Partition(partitionOf(topic))
		if err != nil {
			require.ErrorIs(t, err, seglog.ErrNoPartition, "%s: %s", what, topic)
			require.False(t, c.exists, "%s: %s is gone", what, topic)
			continue
		}
		require.False(t, c.absent, "%s: %s has come back", what, topic)
		requireClaimed(t, l, c, what+": "+topic)
	}
	require.NoError(t, d.Maintain(t.Context()), what)
	require.NoError(t, d.Load(t.Context(), nil), what)
	require.Zero(t, d.Stats().SetAside, what)
	require.NoError(t, d.Close(), what)
	require.Zero(t, disk.Open()+disk.Mapped()+disk.Locked(), what)

	d, err = seglog.OpenDir("logs", opts)
	require.NoError(t, err, what)
	require.True(t, d.Stats().Clean, what)
	require.NoError(t, d.Close(), what)
}

// requireDirReadable opens the directory read-only after a crash. The reader must see all acknowledged
// records and must write nothing.
func requireDirReadable(t testing.TB, disk *logtest.Disk, acked map[string]claim, what string) {
	var ops atomic.Int64
	disk.OnOp(func(logtest.Op) { ops.Add(1) })
	defer disk.OnOp(nil)
	d, err := seglog.OpenDir("logs", seglog.DirOptions{ReadOnly: true, FS: disk.FS()})
	if errors.Is(err, fs.ErrNotExist) {
		return // a crash of the first OpenDir
	}
	require.NoError(t, err, what)
	for topic, c := range acked {
		l, err := d.Partition(partitionOf(topic))
		if err != nil { // the partition may not have been created yet
			require.False(t, c.exists, "%s: %s cannot be read: %v", what, topic, err)
			continue
		}
		require.False(t, c.absent, "%s: %s has come back", what, topic)
		requireRecordsMatch(t, l, c, what+": read-only: "+topic)
	}
	require.NoError(t, d.Refresh(), what)
	require.NoError(t, d.Close(), what)
	require.Zero(t, ops.Load(), "%s: a reader has changed something", what)
}

// requireClaimed checks that the log has all required records, in order, and no unexpected ones, and
// that it accepts an append.
func requireClaimed(t testing.TB, l *seglog.Log, c claim, what string) {
	requireRecordsMatch(t, l, c, what)
	end := l.Offsets().End
	at, err := l.Append([]seglog.Record{{Value: []byte("after the crash")}}, nil)
	require.NoError(t, err, what)
	require.Equal(t, end, at.BaseOffset, what)
}

func requireRecordsMatch(t testing.TB, l *seglog.Log, c claim, what string) {
	rest := c.appended
	for r, err := range l.Records(t.Context(), l.Offsets().Start, nil) {
		require.NoError(t, err, what)
		for {
			require.NotEmpty(t, rest, "%s: record %d, %q, was not appended there", what, r.Offset, r.Value)
			next := rest[0]
			rest = rest[1:]
			if next.value == string(r.Value) {
				require.False(t, next.gone, "%s: %q", what, r.Value)
				require.True(t, next.offset < 0 || next.offset == r.Offset, "%s: %q is at %d", what, r.Value, r.Offset)
				break
			}
			require.False(t, next.must, "%s: %q is missing", what, next.value)
		}
	}
	for _, missing := range rest {
		require.False(t, missing.must, "%s: %q is missing", what, missing.value)
	}
}

// After a crash at any operation, every partition still has everything that was acknowledged.
func TestADirSurvivesACrashAtEveryOperation(t *testing.T) {
	effort.Slow(t)
	t.Parallel()
	disk := logtest.NewDisk(logtest.DiskOptions{})
	d := &dirDriver{t: t, claims: &claims{partitions: map[string]*claim{}}}
	var points, states atomic.Int64
	var one sync.Mutex
	disk.OnOp(func(op logtest.Op) {
		one.Lock()
		defer one.Unlock()
		if !effort.Tries(int(op.N)) {
			return
		}
		acked := d.claims.copy()
		points.Add(1)
		requireDirSurvived(t, disk.Kill(), acked, fmt.Sprintf("killed before %s", op))
		for state := range disk.States(max(1, *testkit.CrashStates/10), uint64(op.N)) {
			states.Add(1)
			requireDirSurvived(t, state, acked, fmt.Sprintf("crash before %s, %s", op, state))
		}
	})
	d.run(t, disk)
	disk.OnOp(nil)
	require.Empty(t, d.errs)
	requireDirSurvived(t, disk, d.claims.copy(), "at the end")
	t.Logf("%d crash points, %d disk states", points.Load(), states.Load())
}

// Every file system call fails once, in each possible way. Acknowledged data survives, and no file stays
// open.
func TestDirSurvivesEveryFault(t *testing.T) {
	effort.Slow(t)
	t.Parallel()
	n := 0
	for disk := range logtest.Faults(logtest.NewDisk(logtest.DiskOptions{}), func(disk *logtest.Disk) {
		d := &dirDriver{t: t, claims: &claims{partitions: map[string]*claim{}}}
		d.run(t, disk)
		require.Empty(t, d.errs)
	}) {
		if n++; n%(*testkit.FaultsEvery*effort.Size(5, 1)) != 0 {
			continue
		}
		d := &dirDriver{t: t, claims: &claims{partitions: map[string]*claim{}}}
		d.run(t, disk)
		acked := d.claims.copy()
		require.Zero(t, disk.Open()+disk.Mapped()+disk.Locked(), "%s: something is left open", disk)
		requireDirSurvived(t, disk.Kill(), acked, fmt.Sprintf("after %s (%v)", disk, d.errs))
		for state := range disk.States(2, uint64(n)) {
			requireDirSurvived(t, state, acked, fmt.Sprintf("after %s, %s", disk, state))
		}
	}
	t.Logf("%d faults", n)
}

// Nothing is renamed or removed while it is open.
func TestADirWorksWhereOpenFilesCannotBeMoved(t *testing.T) {
	disk := logtest.NewDisk(logtest.DiskOptions{WindowsLike: true})
	d := &dirDriver{t: t, claims: &claims{partitions: map[string]*claim{}}}
	d.run(t, disk)
	require.Empty(t, d.errs)
	requireDirSurvived(t, disk, d.claims.copy(), "on a Windows-like disk")
}

// A full disk is not a permanent failure: reads still work, and writes resume once there is space.
func TestDirRecoversFromAFullDisk(t *testing.T) {
	disk := logtest.NewDisk(logtest.DiskOptions{})
	opts := dirOptions
	opts.FS = disk.FS()
	d, err := seglog.OpenDir("logs", opts)
	require.NoError(t, err)
	for _, topic := range []string{"a", "b"} {
		testkit.AppendEach(t, testkit.Create(t, d, topic, 0), testkit.Many(30, 1)...)
	}
	disk.SetCapacity(1)
	_, err = d.CreatePartition("c", 0, nil)
	require.ErrorIs(t, err, seglog.ErrNoSpace)
	_, err = d.Partition("c", 0)
	require.ErrorIs(t, err, seglog.ErrNoPartition)
	l := testkit.Partition(t, d, "a", 0)
	var full error
	for range 100 {
		if _, full = l.Append(testkit.Many(1, 1), nil); full != nil {
			break
		}
	}
	require.ErrorIs(t, full, seglog.ErrNoSpace)
	require.NotErrorIs(t, full, seglog.ErrFailed)
	require.GreaterOrEqual(t, len(testkit.ReadAll(t, l, 0)), 30)
	before, err := disk.ReadFile("logs/recovery-point-offset-checkpoint")
	require.NoError(t, err)
	require.ErrorIs(t, d.Maintain(t.Context()), seglog.ErrNoSpace)
	after, err := disk.ReadFile("logs/recovery-point-offset-checkpoint")
	require.NoError(t, err)
	require.Equal(t, string(before), string(after), "a checkpoint that cannot be written is unchanged")

	disk.SetCapacity(1 << 20)
	require.NoError(t, d.DeletePartition("b", 0))
	require.NoError(t, d.Maintain(t.Context()))
	testkit.AppendEach(t, l, testkit.Many(3, 1)...)
	testkit.Create(t, d, "c", 0)
	require.NoError(t, d.Close())
	require.Zero(t, disk.Open()+disk.Mapped()+disk.Locked())
}
