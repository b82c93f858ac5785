package testkit

import (
	"context"
	"fmt"
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/logtest"
	"github.com/seglog/seglog/record"
)

// Driver runs operations on a log and records them in the model.
type Driver struct {
	T     testing.TB
	Disk  *logtest.Disk
	Log   *seglog.Log
	Model *logtest.Model
	next  int
	Opts  seglog.Options
	// Remote is the store of a tiered log, or nil.
	Remote *Remote
}

func (d *Driver) record() seglog.Record {
	d.next++
	return seglog.Record{Key: fmt.Appendf(nil, "k%d", d.next), Value: fmt.Appendf(nil, "value %d %0*d", d.next, d.next%200, 0),
		Timestamp: int64(1000 + d.next)}
}

// Replicate appends one record at a given offset.
func (d *Driver) Replicate(offset int64) {
	r := d.record()
	r.Offset = offset
	a := d.Model.Attempt(offset, r)
	never := seglog.SyncNever
	_, err := d.Log.AppendReplicated(BatchAt(d.T, record.BuilderOptions{BaseOffset: offset}, r), &seglog.AppendOptions{Sync: &never})
	require.NoError(d.T, err)
	a.Appended(offset)
}

func (d *Driver) Reopen() {
	require.NoError(d.T, d.Log.Close())
	d.Remote.Connect(&d.Opts)
	l, err := seglog.Open("log", d.Opts)
	require.NoError(d.T, err)
	d.Log = l
	d.Model.Durable(l.Offsets().Durable)
	require.NoError(d.T, d.Model.Check(d.T.Context(), l))
}

func (d *Driver) Append(n int, policy seglog.SyncPolicy) {
	records := make([]seglog.Record, n)
	for i := range records {
		records[i] = d.record()
	}
	base := d.Log.Offsets().End
	at, err := d.Model.Append(d.Log, records, &seglog.AppendOptions{Sync: &policy})
	require.NoError(d.T, err)
	require.Equal(d.T, base, at.BaseOffset)
	if policy == seglog.SyncAlways {
		require.Greater(d.T, d.Log.Offsets().Durable, at.LastOffset)
	}
	d.tick()
}

// tick writes to a dummy file to add a crash point, because a write through mmap does not create one.
func (d *Driver) tick() {
	if d.Opts.AheadBytes <= 0 {
		return
	}
	f, err := d.Disk.FS().OpenFile("tick", os.O_CREATE|os.O_RDWR, 0o644)
	require.NoError(d.T, err)
	_, err = f.WriteAt([]byte{1}, 0)
	require.NoError(d.T, err)
	require.NoError(d.T, f.Close())
}

func (d *Driver) Sync() {
	require.NoError(d.T, d.Log.Sync())
	d.Model.Durable(d.Log.Offsets().End)
}

func (d *Driver) Roll() {
	_, err := d.Log.Roll()
	require.NoError(d.T, err)
}

// Offload seals the active segment, and calls Log.Offload.
func (d *Driver) Offload() {
	d.Roll()
	require.NoError(d.T, d.Log.Offload(d.T.Context()))
	d.Model.Durable(d.Log.Offsets().Durable)
}

// Retain ships a tiered log, because retention keeps what is not shipped, and applies retention.
func (d *Driver) Retain() {
	require.NoError(d.T, d.Log.Ship(d.T.Context()))
	done := d.Model.Deleting(d.Log.Offsets().End)
	res, err := d.Log.ApplyRetention(d.T.Context())
	require.NoError(d.T, err)
	done(res.Start)
}

func (d *Driver) Truncate(offset int64) {
	d.Remote.Settle()
	if d.Log.Offsets().Start < offset && offset < d.Log.Tiers().LocalStart {
		require.ErrorIs(d.T, d.Log.TruncateTo(offset), seglog.ErrOffloaded)
		return
	}
	done := d.Model.Truncating(offset)
	require.NoError(d.T, d.Log.TruncateTo(offset))
	done(nil)
}

// DeleteBefore calls Log.DeleteBefore, and checks that the new log start offset is durable when that
// call returns.
func (d *Driver) DeleteBefore(offset int64) {
	done := d.Model.Deleting(offset)
	require.NoError(d.T, d.Log.DeleteBefore(offset))
	done(offset)
	for state := range d.Disk.States(5, 1) {
		opts := d.Opts
		opts.FS, opts.Remote.NoShipping = state.FS(), true
		l, err := seglog.Open("log", opts)
		require.NoError(d.T, err)
		require.GreaterOrEqual(d.T, l.Offsets().Start, offset, "%s", state)
		require.NoError(d.T, l.Close())
	}
}

// RequireSurvived opens the log on a disk after a power loss or a process kill, and compares it with
// the model. It requires that no durable record is missing, that every record found was really
// appended, and that the log accepts new appends.
func RequireSurvived(t testing.TB, c logtest.Crash, opts seglog.Options, what string) {
	RequireVerifyAgrees(t, c.Disk, "log", what)
	opts.FS = c.Disk.FS()
	l, err := seglog.Open("log", opts)
	require.NoError(t, err, what)
	require.NoError(t, c.Check(context.Background(), l), what)
	last := l.Offsets().End - 1
	at, err := l.Append([]seglog.Record{{Value: []byte("after the crash")}}, nil)
	require.NoError(t, err, what)
	require.Greater(t, at.BaseOffset, last, what)
	r, err := l.GetUncommitted(at.BaseOffset)
	require.NoError(t, err, what)
	require.Equal(t, "after the crash", string(r.Value), what)
	require.NoError(t, l.Close(), what)
	l, err = seglog.Open("log", opts)
	require.NoError(t, err, what)
	require.True(t, l.Offsets().End == at.BaseOffset+1, what)
	require.NoError(t, l.Close(), what)
	require.Zero(t, c.Disk.Open()+c.Disk.Mapped()+c.Disk.Locked(), what)
}

var Small = seglog.Options{SegmentBytes: 2000, SegmentIndexBytes: 256, IndexIntervalBytes: 200}

// BothWays returns two variants of opts. With the first, the log is written with pwrite. With the
// second, it is written through mmap almost from the first byte.
func BothWays(opts seglog.Options) []seglog.Options {
	calls, memory := opts, opts
	calls.AheadBytes, memory.AheadBytes = -1, 4096
	return []seglog.Options{calls, memory}
}
