//go:build !race

package testkit

import (
	"fmt"
	"os"
	"runtime"
	"runtime/debug"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
)

// CapMemory has the kernel refuse the process more than 256 MiB of new memory until the test
// ends, besides the stacks of threads. Go then dies with "out of memory". Call it in a serial
// test, or at the start of a fuzz target: each worker runs that, too.
func CapMemory(tb testing.TB) {
	const room, stack = 256 << 20, 8 << 20
	percent := debug.SetGCPercent(100) // package effort lets more garbage pile up
	var before syscall.Rlimit
	require.NoError(tb, syscall.Getrlimit(syscall.RLIMIT_DATA, &before))
	limit := min(before.Cur, dataBytes(tb)+room+stack*uint64(runtime.NumCPU()+16))
	require.NoError(tb, syscall.Setrlimit(syscall.RLIMIT_DATA, &syscall.Rlimit{Cur: limit, Max: before.Max}))
	tb.Cleanup(func() {
		debug.SetGCPercent(percent)
		require.NoError(tb, syscall.Setrlimit(syscall.RLIMIT_DATA, &before))
		// Go reserves addresses first, so Linux refuses only the mapping after the one that is too large.
		require.LessOrEqual(tb, dataBytes(tb), limit, "out of memory")
	})
}

func dataBytes(tb testing.TB) uint64 {
	status, err := os.ReadFile("/proc/self/status")
	require.NoError(tb, err)
	_, rest, _ := strings.Cut(string(status), "VmData:")
	var kib uint64
	_, err = fmt.Sscan(rest, &kib)
	require.NoError(tb, err)
	return kib << 10
}
