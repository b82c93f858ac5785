//go:build !race

package read_test

import (
	"os"
	"regexp"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/testkit/mappedtest"
	"github.com/seglog/seglog/internal/vfs"
)

// inLockingChild runs a test that calls lockFutureMemory in a process of its own.
func inLockingChild(t *testing.T, test func(*testing.T)) {
	var limit unix.Rlimit
	require.NoError(t, unix.Getrlimit(unix.RLIMIT_MEMLOCK, &limit))
	if limit.Cur < 8<<20 || os.Getenv("SEGLOG_EMULATED") != "" {
		t.Skip("it needs a ulimit -l of 8 MiB, and the kernel's own list of mappings")
	}
	mappedtest.InChild(t, test)
}

// lockFutureMemory calls mlockall. The Go runtime ends the process if ulimit -l then keeps it from growing, so the heap and the
// threads grow first.
func lockFutureMemory(t *testing.T) {
	runtime.GOMAXPROCS(2)
	runtime.KeepAlive(make([]byte, 128<<20))
	runtime.GC()
	ready, done := make(chan struct{}), make(chan struct{})
	var threads sync.WaitGroup
	for range 16 {
		threads.Go(func() {
			runtime.LockOSThread()
			defer runtime.UnlockOSThread()
			ready <- struct{}{}
			<-done
		})
		<-ready
	}
	close(done)
	threads.Wait()
	require.NoError(t, unix.Mlockall(unix.MCL_FUTURE))
}

func TestMlockallLocksNoFileOfALog(t *testing.T) {
	inLockingChild(t, func(t *testing.T) {
		dir := t.TempDir()
		opts := testkit.Quick
		opts.SegmentBytes = 4 << 20
		l := testkit.OpenLog(t, dir, opts)
		lockFutureMemory(t)
		for range 9000 {
			_, err := l.Append([]seglog.Record{{Value: make([]byte, 1000)}}, nil)
			require.NoError(t, err)
		}
		for range 10 {
			for _, offset := range []int64{10, 1500, 3000} {
				r, err := l.Get(offset)
				require.NoError(t, err)
				require.Equal(t, offset, r.Offset)
			}
		}
		smaps, err := os.ReadFile("/proc/self/smaps")
		require.NoError(t, err)
		const first = "00000000000000000000.log"
		var names []string
		for _, m := range regexp.MustCompile(regexp.QuoteMeta(dir)+`/(\S+)(?s:.*?)\nRss: +(\d+) kB(?s:.*?)\nVmFlags:(.*)`).FindAllStringSubmatch(string(smaps), -1) {
			names = append(names, m[1])
			assert.NotContains(t, strings.Fields(m[3]), "lo", "%s is locked", m[1])
			if resident, _ := strconv.Atoi(m[2]); strings.HasSuffix(m[1], "index") {
				assert.Less(t, resident, 5<<10, "KiB of %s", m[1])
			}
		}
		require.Contains(t, names, first)
		require.Regexp(t, `\.index.*\.timeindex|\.timeindex.*\.index`, strings.Join(names, " "))
	})
}

// A locked mapping would load the pages about which these calls ask.
func TestMlockallLoadsNoPageForAProbe(t *testing.T) {
	inLockingChild(t, func(t *testing.T) {
		f, err := vfs.OS.OpenFile(t.TempDir()+"/sparse", os.O_RDWR|os.O_CREATE, 0o644)
		require.NoError(t, err)
		defer f.Close()
		const size = 256 << 20 // above the usual ulimit -l
		require.NoError(t, f.Truncate(size))
		lockFutureMemory(t)
		m, err := f.Map(size, false)
		require.NoError(t, err)
		defer m.Unmap()
		vfs.WillNeed(f, size/4, 0)
		_, err = vfs.ReadUncached(f, make([]byte, 1<<20), size/2)
		require.NoError(t, err)
		for _, position := range []int{size / 4, size / 2, size / 4 * 3} {
			pages, known := vfs.ResidentPages(m.Bytes()[position:][:vfs.PageSize()])
			require.True(t, known)
			assert.Zero(t, pages, "at %d", position)
		}
	})
}
