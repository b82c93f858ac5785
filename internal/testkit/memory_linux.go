//go:build !race

package testkit

import (
	"flag"
	"fmt"
	"os"
	"runtime"
	"runtime/debug"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
)

// CapMemory limits the process to 256 MiB of additional memory, plus an allowance for thread stacks,
// until the test ends. If the process exceeds the limit, Go dies with "out of memory". Call CapMemory
// in a test that is not parallel, or at the start of a fuzz target, which every fuzz worker also runs.
func CapMemory(tb testing.TB) {
	if coordinatesFuzzing(tb) {
		return
	}
	const room, stack = 256 << 20, 8 << 20
	percent := debug.SetGCPercent(100) // override the higher value that package effort sets
	var before syscall.Rlimit
	require.NoError(tb, syscall.Getrlimit(syscall.RLIMIT_DATA, &before))
	limit := min(before.Cur, dataBytes(tb)+room+stack*uint64(runtime.NumCPU()+16))
	require.NoError(tb, syscall.Setrlimit(syscall.RLIMIT_DATA, &syscall.Rlimit{Cur: limit, Max: before.Max}))
	tb.Cleanup(func() {
		debug.SetGCPercent(percent)
		require.NoError(tb, syscall.Setrlimit(syscall.RLIMIT_DATA, &before))
		// Check the limit explicitly too. Go reserves address space before it maps memory, so Linux
		// allows the mapping that exceeds the limit and refuses only the next mapping.
		require.LessOrEqual(tb, dataBytes(tb), limit, "out of memory")
	})
}

// coordinatesFuzzing reports whether this process only hands inputs to fuzz workers. Its memory grows with
// the coverage data that they return, and says nothing about the code under test.
func coordinatesFuzzing(tb testing.TB) bool {
	_, isTarget := tb.(*testing.F)
	return isTarget && flag.Lookup("test.fuzz").Value.String() != "" && flag.Lookup("test.fuzzworker").Value.String() != "true"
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
