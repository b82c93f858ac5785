package costs_test

import (
	"bytes"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/internal/vfs/faultfs"
)

// counts is what a workload has cost, while its logs are still open.
type counts struct {
	Mappings    int64 // of the workload's files
	ResidentKiB int64 // of those mappings
	HeapKiB     int64 // reachable, beyond what was before the workload
	Descriptors int64
	Fsyncs      int64 // of files, mappings and directories
	WrittenKiB  int64 // by system calls, to files other than segments and that of the leader epochs
	// Kafka's leader-epoch-checkpoint is rewritten for each new epoch, so these bytes grow with the square of the epochs.
	EpochsKiB   int64 `growth:"square"`
	OwnFilesKiB int64 // the size of all files that are not Kafka's segments and indexes
	IdleCPUms   int64 // during idleTime
}

const idleTime = 200 * time.Millisecond

// meter counts the costs of the files below one directory.
type meter struct {
	dir  string
	disk *faultfs.FS

	fsyncs, written, epochs atomic.Int64
	heapBefore              int64
}

func newMeter(t *testing.T) *meter {
	dir, err := filepath.EvalSymlinks(t.TempDir())
	require.NoError(t, err)
	m := &meter{dir: dir, disk: faultfs.New(vfs.OS), heapBefore: reachableHeap()}
	m.disk.Do(faultfs.Op(faultfs.Sync, faultfs.SyncDir, faultfs.Flush), func(faultfs.Call) error {
		m.fsyncs.Add(1)
		return nil
	})
	m.disk.Do(faultfs.Op(faultfs.Write), func(c faultfs.Call) error {
		if strings.Contains(c.Name, "leader-epoch-checkpoint") {
			m.epochs.Add(c.Size)
		} else if !isSegmentFile(c.Name) {
			m.written.Add(c.Size)
		}
		return nil
	})
	return m
}

func isSegmentFile(name string) bool {
	return strings.Contains(filepath.Base(name), ".log") || strings.Contains(filepath.Base(name), "index")
}

// restart forgets the fsyncs and writes so far, which have only prepared the workload.
func (m *meter) restart() {
	m.fsyncs.Store(0)
	m.written.Store(0)
	m.epochs.Store(0)
}

func (m *meter) read(t *testing.T) (c counts) {
	c.HeapKiB = max(0, reachableHeap()-m.heapBefore) >> 10
	c.IdleCPUms = idleCPU(t).Milliseconds()
	c.Mappings, c.ResidentKiB = m.mappings(t)
	c.Descriptors = m.descriptors(t)
	c.Fsyncs, c.WrittenKiB, c.EpochsKiB = m.fsyncs.Load(), m.written.Load()>>10, m.epochs.Load()>>10
	c.OwnFilesKiB = m.ownFiles(t) >> 10
	return c
}

func reachableHeap() int64 {
	runtime.GC()
	runtime.GC() // empties the pools
	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	return int64(stats.HeapAlloc)
}

// idleCPU returns the lowest of up to five samples, because the workload's background tasks may not have ended yet.
func idleCPU(t *testing.T) time.Duration {
	used := func() time.Duration {
		stat, err := os.ReadFile("/proc/self/stat")
		require.NoError(t, err)
		afterName := strings.Fields(string(stat[bytes.LastIndexByte(stat, ')'):]))
		var user, system time.Duration // in hundredths of a second
		_, err = fmt.Sscan(afterName[12]+" "+afterName[13], &user, &system)
		require.NoError(t, err)
		return (user + system) * 10 * time.Millisecond
	}
	lowest := time.Hour
	for try := 0; try < 5 && lowest > 0; try++ {
		before := used()
		time.Sleep(idleTime) // the CPU time during this wait is what is measured
		lowest = min(lowest, used()-before)
	}
	return lowest
}

func (m *meter) mappings(t *testing.T) (n, residentKiB int64) {
	smaps, err := os.ReadFile("/proc/self/smaps")
	require.NoError(t, err)
	ours := false
	for line := range strings.Lines(string(smaps)) {
		switch fields := strings.Fields(line); {
		case !strings.HasSuffix(fields[0], ":"):
			ours = strings.Contains(line, m.dir+"/")
			if ours {
				n++
			}
		case ours && fields[0] == "Rss:":
			kib, err := strconv.ParseInt(fields[1], 10, 64)
			require.NoError(t, err)
			residentKiB += kib
		}
	}
	return n, residentKiB
}

func (m *meter) descriptors(t *testing.T) (n int64) {
	links, err := filepath.Glob("/proc/self/fd/*")
	require.NoError(t, err)
	for _, link := range links {
		if target, _ := os.Readlink(link); strings.HasPrefix(target, m.dir) { // it may be closed by now
			n++
		}
	}
	return n
}

func (m *meter) ownFiles(t *testing.T) (size int64) {
	require.NoError(t, filepath.WalkDir(m.dir, func(path string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() || isSegmentFile(path) {
			return nil // a background task may have removed the file
		}
		if info, err := e.Info(); err == nil {
			size += info.Size()
		}
		return nil
	}))
	return size
}
