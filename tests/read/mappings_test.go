package read_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/testkit/effort"
	"github.com/seglog/seglog/internal/testkit/mappedtest"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/segment"
)

// inChild runs a test in a child process, because these tests change the limits of the process and read its mappings.
func inChild(t *testing.T, rest func(t *testing.T)) {
	if _, err := os.Stat("/proc/self/smaps"); err != nil || runtime.GOOS != "linux" || segment.NewPlaces(1) == nil {
		t.Skip("this system has no /proc, or does not map log files")
	}
	mappedtest.InChild(t, rest)
}

// A sealed segment of openSegments has this many records of 1,000 bytes.
const perSegment = 100

// openSegments returns a log that was just opened, with sealed segments of about 100 KiB.
func openSegments(t *testing.T, dir string, segments int, opts seglog.Options) *seglog.Log {
	opts.Sync = seglog.SyncNever
	l := testkit.OpenLog(t, dir, opts)
	for range segments {
		appendNumbered(t, l, perSegment)
		testkit.Roll(t, l)
	}
	testkit.CloseLog(t, l)
	return testkit.OpenLog(t, dir, opts)
}

func appendNumbered(t *testing.T, l *seglog.Log, n int) {
	for range n {
		testkit.AppendEach(t, l, seglog.Record{Value: fmt.Appendf(nil, "%01000d", l.Offsets().End)})
	}
}

// getNumbered makes n gets at random offsets in [from, to).
func getNumbered(t *testing.T, l *seglog.Log, n int, from, to int64) {
	for range n {
		offset := from + rand.Int64N(to-from)
		if r, err := l.Get(offset); err != nil || string(r.Value) != fmt.Sprintf("%01000d", offset) {
			t.Errorf("offset %d: %q, %v", offset, r.Value, err)
			return
		}
	}
}

// logMapping is a read-only mapping of a .log file.
type logMapping struct {
	name     string
	from, to uintptr
}

func logMappings(t *testing.T) (all []logMapping, bytes int64) {
	maps, err := os.ReadFile("/proc/self/maps")
	require.NoError(t, err)
	for line := range strings.Lines(string(maps)) {
		if strings.HasSuffix(line, ".log\n") && strings.Contains(line, " r--s ") {
			m := logMapping{name: filepath.Base(strings.TrimSpace(line))}
			_, err := fmt.Sscanf(line, "%x-%x", &m.from, &m.to)
			require.NoError(t, err)
			all, bytes = append(all, m), bytes+int64(m.to-m.from)
		}
	}
	return all, bytes
}

func TestMappingsStayWithinTheLimitsAndMoveToTheSegmentsInUse(t *testing.T) {
	for name, limits := range map[string]seglog.MappingLimits{"bytes": {Bytes: 550 << 10}, "count": {Count: 5}} {
		t.Run(name, func(t *testing.T) {
			inChild(t, func(t *testing.T) {
				l := openSegments(t, t.TempDir(), 30, seglog.Options{})
				getNumbered(t, l, 1000, 0, 30*perSegment)
				mappings, _ := logMappings(t)
				require.Len(t, mappings, 30)

				require.Equal(t, int64(8<<30), seglog.SetMappingLimits(limits).Bytes)
				var readers sync.WaitGroup
				for range 4 {
					readers.Go(func() { getNumbered(t, l, 3000, 0, 20*perSegment) })
				}
				readers.Wait()
				mappings, _ = logMappings(t)
				require.Len(t, mappings, 5)

				getNumbered(t, l, 10_000, 20*perSegment, 25*perSegment)
				mappings, _ = logMappings(t)
				require.Len(t, mappings, 5)
				for _, m := range mappings {
					require.Regexp(t, "^0*2[0-4]00.log$", m.name)
				}

				seglog.SetMappingLimits(seglog.MappingLimits{Bytes: -1})
				getNumbered(t, l, 1000, 0, 30*perSegment)
				mappings, _ = logMappings(t)
				require.Empty(t, mappings)
				testkit.CloseLog(t, l)
				require.Zero(t, vfs.MapBudgetUsed())
			})
		})
	}
}

func TestAGrowingSegmentHasOneMappingForReads(t *testing.T) {
	inChild(t, func(t *testing.T) {
		w := openSegments(t, t.TempDir(), 0, seglog.Options{})
		r := testkit.OpenLog(t, w.Dir(), seglog.Options{ReadOnly: true})
		for range 100 {
			appendNumbered(t, w, 40)
			require.NoError(t, r.Refresh())
			end := w.Offsets().End
			getNumbered(t, w, 3, end-40, end)
			getNumbered(t, r, 3, end-40, end)
			mappings, bytes := logMappings(t)
			require.Len(t, mappings, 2, "one for each Log")
			require.GreaterOrEqual(t, bytes, 2*1000*end)
		}
	})
}

// inLimitedChild keeps the C library from reserving 64 MiB for each thread of the child.
func inLimitedChild(t *testing.T, rest func(t *testing.T)) {
	const noLimit = 1<<64 - 1
	if err := errors.Join(mappedtest.LimitAddressSpace(noLimit-1), mappedtest.LimitAddressSpace(noLimit)); err != nil {
		t.Skip("cannot change RLIMIT_AS:", err)
	}
	t.Setenv("MALLOC_ARENA_MAX", "1")
	inChild(t, rest)
}

// limitAddressSpace leaves the process this many more bytes.
func limitAddressSpace(t *testing.T, bytes uint64) {
	statm, err := os.ReadFile("/proc/self/statm")
	require.NoError(t, err)
	var pages uint64
	_, err = fmt.Sscan(string(statm), &pages)
	require.NoError(t, err)
	require.NoError(t, mappedtest.LimitAddressSpace(pages*uint64(os.Getpagesize())+bytes))
}

func TestLookUpsTakeNoAddressSpaceThatTheHeapMayNeed(t *testing.T) {
	inLimitedChild(t, func(t *testing.T) {
		l := openSegments(t, t.TempDir(), 20, seglog.Options{})
		getNumbered(t, l, 500, 0, 10*perSegment)
		limitAddressSpace(t, 512<<20)
		getNumbered(t, l, 500, 10*perSegment, 20*perSegment)
		mappings, _ := logMappings(t)
		require.Len(t, mappings, 10)
		testkit.Roll(t, l)
		appendNumbered(t, l, 1)
		testkit.Roll(t, l) // maps two indexes
		mappings, _ = logMappings(t)
		require.Empty(t, mappings)
	})
}

func openIndexes(t *testing.T) (n int) {
	links, err := filepath.Glob("/proc/self/fd/*")
	require.NoError(t, err)
	for _, link := range links {
		if target, _ := os.Readlink(link); strings.HasSuffix(target, ".index") {
			n++
		}
	}
	return n
}

// The indexes of these partitions need 4 GiB.
func TestIdleSegmentsCloseWhenTheAddressSpaceIsShort(t *testing.T) {
	const partitions = 200
	for name, open := range map[string]func(t *testing.T, dir string) ([]*seglog.Log, func() error){
		"topics": func(t *testing.T, dir string) (logs []*seglog.Log, _ func() error) {
			d, err := seglog.OpenDir(dir, seglog.DirOptions{})
			require.NoError(t, err)
			for n := range partitions {
				l, err := d.EnsurePartition(fmt.Sprint("topic-", n), 0)
				require.NoError(t, err)
				logs = append(logs, l)
			}
			return logs, d.Close
		},
		"one topic": func(t *testing.T, dir string) (logs []*seglog.Log, _ func() error) {
			d, err := seglog.OpenDir(dir, seglog.DirOptions{})
			require.NoError(t, err)
			if len(d.Partitions()) == 0 {
				var numbers []int32
				for n := range int32(partitions) {
					numbers = append(numbers, n)
				}
				require.NoError(t, d.CreatePartitions("orders", numbers, nil))
			}
			for n := range int32(partitions) {
				l, err := d.Partition("orders", n)
				require.NoError(t, err)
				logs = append(logs, l)
			}
			return logs, d.Close
		},
		"logs": func(t *testing.T, dir string) (logs []*seglog.Log, _ func() error) {
			for n := range partitions {
				logs = append(logs, testkit.OpenLog(t, filepath.Join(dir, fmt.Sprint(n)), seglog.Options{}))
			}
			return logs, func() error {
				for _, l := range logs {
					testkit.CloseLog(t, l)
				}
				return nil
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			inLimitedChild(t, func(t *testing.T) {
				dir := t.TempDir()
				limitAddressSpace(t, 2<<30)
				for run := range int64(2) {
					logs, closeAll := open(t, dir)
					if run == 0 && name != "one topic" { // whose partitions are not synced yet at the shortage
						require.Less(t, openIndexes(t), partitions-20, "no idle segment was closed")
					}
					for _, l := range logs {
						appendNumbered(t, l, 1)
					}
					for _, l := range logs {
						getNumbered(t, l, 3, run, run+1)
					}
					require.NoError(t, closeAll())
				}
			})
		})
	}
}

func TestAnIndexThatDoesNotFitIntoTheAddressSpaceIsCopied(t *testing.T) {
	inLimitedChild(t, func(t *testing.T) {
		limitAddressSpace(t, 1<<30)
		l := testkit.OpenLog(t, t.TempDir(), seglog.Options{Sync: seglog.SyncNever, SegmentIndexBytes: 1 << 30})
		appendNumbered(t, l, 100)
		getNumbered(t, l, 100, 0, 100)
		testkit.CloseLog(t, l)
		require.EqualValues(t, 24*8, testkit.FileSize(t, testkit.SegmentFile(l.Dir(), 0, ".index")))

		f, err := vfs.OS.OpenFile(testkit.SegmentFile(l.Dir(), 0, ".log"), os.O_RDONLY, 0)
		require.NoError(t, err)
		defer f.Close()
		_, err = f.Map(1<<30, false)
		require.ErrorContains(t, err, "no room for 1024 MiB in an address space of")
	})
}

// leaveMappings maps single pages until the process can make only this many more mappings.
func leaveMappings(t *testing.T, left int) {
	maps, err := os.ReadFile("/proc/self/maps")
	require.NoError(t, err)
	require.NoError(t, mappedtest.AddMappings(vfs.MapLimit()-strings.Count(string(maps), "\n")-left))
}

func TestLookUpsLeaveTheLastMappingsToTheProgram(t *testing.T) {
	effort.Slow(t)
	if vfs.MapLimit() > 1<<21 {
		t.Skip("vm.max_map_count is too large to reach")
	}
	inChild(t, func(t *testing.T) {
		const segments, left = 300, 200
		budget := vfs.SetMapBudget(vfs.MapBudget{}) // or the writer counts the mappings, and that count is valid for a second
		l := openSegments(t, t.TempDir(), segments, seglog.Options{})
		vfs.SetMapBudget(budget)
		leaveMappings(t, left)
		getNumbered(t, l, 5000, 0, segments*perSegment)
		mappings, _ := logMappings(t)
		require.Empty(t, mappings)
		appendNumbered(t, l, 1)
		testkit.Roll(t, l)
	})
}

func TestLookUpsGiveTheirMappingsUpWhenTheProgramHasMadeManyOfItsOwn(t *testing.T) {
	effort.Slow(t)
	if vfs.MapLimit() > 1<<21 {
		t.Skip("vm.max_map_count is too large to reach")
	}
	inChild(t, func(t *testing.T) {
		const segments = 10
		l := openSegments(t, t.TempDir(), segments, seglog.Options{})
		getNumbered(t, l, 500, 0, segments*perSegment)
		mappings, _ := logMappings(t)
		require.Len(t, mappings, segments)

		leaveMappings(t, 2000)
		other := t.TempDir()
		for deadline := time.Now().Add(time.Minute); len(mappings) > 0; mappings, _ = logMappings(t) {
			require.True(t, time.Now().Before(deadline), "the look-ups keep their mappings")
			time.Sleep(100 * time.Millisecond) // the mappings are counted again only after a second
			opened := testkit.OpenLog(t, other, seglog.Options{Sync: seglog.SyncNever})
			appendNumbered(t, opened, 1) // maps two indexes
			testkit.CloseLog(t, opened)
		}
	})
}

func TestPagesThatEachHaveANewCursorAreNotMapped(t *testing.T) {
	inChild(t, func(t *testing.T) {
		const segments = 20
		l := openSegments(t, t.TempDir(), segments, seglog.Options{})
		for from := int64(0); from < segments*perSegment; from++ {
			c := l.Cursor(nil)
			require.True(t, c.Seek(t.Context(), from))
			require.NoError(t, c.Close())
		}
		for to := int64(segments * perSegment); to > 0; to-- {
			for _, err := range l.RecordsBackward(t.Context(), to-1, &seglog.IterOptions{To: to}) {
				require.NoError(t, err)
			}
		}
		mappings, _ := logMappings(t)
		require.LessOrEqual(t, len(mappings), 1, "only the first page is a look-up")
	})
}

func TestLookUpsNoticeAnEvictionAfterAFewMajorFaults(t *testing.T) {
	effort.Slow(t)
	dir, err := os.MkdirTemp("/var/tmp", "seglog") // other temporary files are in memory
	if err != nil {
		t.Skip("no directory on a disk:", err)
	}
	t.Cleanup(func() { require.NoError(t, os.RemoveAll(dir)) })
	inChild(t, func(t *testing.T) {
		const segments = 400
		l := openSegments(t, dir, segments, seglog.Options{})
		getNumbered(t, l, 20_000, 0, segments*perSegment)
		smaps, err := os.ReadFile("/proc/self/smaps")
		require.NoError(t, err)
		require.NotRegexp(t, `VmFlags:.* rr `, string(smaps), "Linux evicts the pages of a mapping with MADV_RANDOM however often they are read")

		mappings, _ := logMappings(t)
		require.Len(t, mappings, segments)
		for _, m := range mappings {
			require.NoError(t, mappedtest.Evict(filepath.Join(dir, m.name), m.from, m.to))
		}
		before := vfs.MajorFaults()
		getNumbered(t, l, 2000, 0, segments*perSegment)
		t.Log("major faults:", vfs.MajorFaults()-before)
		require.Less(t, vfs.MajorFaults()-before, int64(200))
	})
}
