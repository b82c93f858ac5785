package app

import (
	"fmt"
	"io"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"
)

// overlapCounter counts its writes, and those that begin during another one.
type overlapCounter struct{ active, writes, overlaps atomic.Int64 }

func (c *overlapCounter) Write(p []byte) (int, error) {
	if c.active.Add(1) > 1 {
		c.overlaps.Add(1)
	}
	runtime.Gosched()
	c.writes.Add(1)
	c.active.Add(-1)
	return len(p), nil
}

func TestNotesAndLogLinesReachStderrOneAtATime(t *testing.T) {
	var stderr overlapCounter
	a := New(Env{Stdout: io.Discard, Stderr: &stderr})
	var loggers sync.WaitGroup
	for range 1000 {
		loggers.Go(func() { fmt.Fprintln(a.Stderr, "a log line") })
		a.Notef("a note")
	}
	loggers.Wait()
	require.EqualValues(t, 2000, stderr.writes.Load())
	require.Zero(t, stderr.overlaps.Load())
}
