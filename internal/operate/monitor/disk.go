package monitor

import (
	"fmt"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/seglog/seglog/internal/vfs"
)

// This file reports the disk, and keeps a disk that hangs from delaying that report.

var (
	syncDuration = describe("seglog_sync_duration_seconds", "Time of each sync of a file or directory.")
	oldestCall   = describe("seglog_disk_oldest_call_seconds", "Age of the oldest running sync or write, or 0.")
)

func collectDisk(out scrape, disk *vfs.Watch) {
	if disk != nil {
		count, took, atMost := disk.Syncs()
		out <- prometheus.MustNewConstHistogram(syncDuration, count, took.Seconds(), atMost)
		out.gauge(oldestCall, disk.Oldest().Seconds())
	}
}

const (
	// slowDisk is the age of a sync or a write from which a caller does not wait for a check.
	slowDisk = time.Second
	// longestCheck is the same for the check itself, which can also hang in a read.
	longestCheck = 30 * time.Second
)

// check runs a function that may wait for the disk, or for a lock that is held during a sync. One call runs at a time.
type check[T any] struct {
	mu      sync.Mutex
	running chan struct{} // is closed at the end of the call, or nil
	began   time.Time
	last    T
}

// result returns the result of the function. While that waits for a slow disk, it returns the previous result, and `late`
// says so. The error is for a call that has taken longestCheck.
func (c *check[T]) result(disk *vfs.Watch, f func() T) (last T, late bool, err error) {
	c.mu.Lock()
	if c.running == nil {
		c.running, c.began = make(chan struct{}), time.Now()
		go func() {
			result := f()
			c.mu.Lock()
			defer c.mu.Unlock()
			close(c.running)
			c.running, c.last = nil, result
		}()
	}
	running, began := c.running, c.began
	c.mu.Unlock()
	tick := time.NewTicker(slowDisk / 2)
	defer tick.Stop()
	for done := false; !done && !late; {
		select {
		case <-running:
			done = true
		case <-tick.C:
			if age := time.Since(began); age >= longestCheck {
				err = fmt.Errorf("the checks of health have not finished for %v", age.Round(time.Second))
			}
			late = err != nil || disk.Oldest() >= slowDisk
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.last, late, err
}
