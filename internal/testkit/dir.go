package testkit

import (
	"fmt"
	"testing/synctest"
	"time"

	"github.com/seglog/seglog"
	"github.com/stretchr/testify/require"
)

// OpenDir opens a log directory and closes it when the test ends.
func OpenDir(t TB, path string, opts seglog.DirOptions) *seglog.Dir {
	t.Helper()
	d, err := seglog.OpenDir(path, opts)
	require.NoError(t, err)
	t.Cleanup(func() { d.Close() })
	return d
}

// Manual is for tests in which nothing happens on its own.
var Manual = seglog.DirOptions{ManualMaintenance: true, Log: seglog.Options{Sync: seglog.SyncNever, RetentionTime: -1}}

func Partition(t TB, d *seglog.Dir, topic string, n int32) *seglog.Log {
	t.Helper()
	l, err := d.Partition(topic, n)
	require.NoError(t, err)
	return l
}

func Create(t TB, d *seglog.Dir, topic string, n int32) *seglog.Log {
	t.Helper()
	l, err := d.CreatePartition(topic, n, nil)
	require.NoError(t, err)
	return l
}

// Dirty appends n segments in which keys are superseded.
func Dirty(t TB, l *seglog.Log, n int) {
	t.Helper()
	for i := range n {
		Put(t, l, "a", fmt.Sprint("value ", i))
		Put(t, l, fmt.Sprint("b", i), "value")
		Roll(t, l)
	}
}

func FirstDirty(t TB, l *seglog.Log) int64 {
	t.Helper()
	d, err := l.Dirtiness()
	require.NoError(t, err)
	return d.FirstDirty
}

// Maintain moves the clock of a synctest bubble, and waits until all that is due has happened.
func Maintain(d time.Duration) {
	time.Sleep(d) // in a bubble, where it takes no time
	synctest.Wait()
}
