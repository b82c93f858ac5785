package dir_test

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/vfs"
)

// syncTree is "rsync -a" without --delete.
func syncTree(t *testing.T, from, to string) {
	testkit.CopyDir(t, from, to)
	entries, err := os.ReadDir(from)
	require.NoError(t, err)
	for _, e := range entries {
		if e.IsDir() {
			syncTree(t, filepath.Join(from, e.Name()), filepath.Join(to, e.Name()))
		}
	}
}

// putKeys appends n records in batches of one, and rolls after every `each`.
func putKeys(t *testing.T, l *seglog.Log, value string, n, each int) {
	for i := range n {
		if i > 0 && i%each == 0 {
			testkit.Roll(t, l)
		}
		testkit.Put(t, l, fmt.Sprint("k", i), value)
	}
}

// requireExtraSetAside checks a log that has extra segments beside the records `want`.
func requireExtraSetAside(t *testing.T, path string, want []string) {
	_, err := seglog.Open(path, seglog.Options{})
	require.ErrorIs(t, err, seglog.ErrCorrupt)
	require.ErrorContains(t, err, "never had it")
	report, err := seglog.Verify(t.Context(), path, seglog.VerifyOptions{})
	require.NoError(t, err)
	require.Positive(t, report.Damage)
	for _, p := range report.Problems {
		require.True(t, p.Severity == seglog.Note || p.Kind == "segment_extra", p)
	}
	reader := testkit.OpenLog(t, path, seglog.Options{ReadOnly: true})
	require.Equal(t, want, testkit.Contents(t, reader))
	require.Len(t, testkit.Stats(t, reader).Recovery.Damaged, report.Damage)
	testkit.CloseLog(t, reader)

	for _, apply := range []bool{false, true} {
		repaired, err := seglog.Repair(t.Context(), path, seglog.RepairOptions{Apply: apply})
		require.NoError(t, err)
		require.Len(t, repaired.SetAside, report.Damage)
		require.Empty(t, repaired.Removed)
		require.Empty(t, repaired.Left)
	}
	report, err = seglog.Verify(t.Context(), path, seglog.VerifyOptions{})
	require.NoError(t, err)
	require.Zero(t, report.Damage+report.Warnings, report.Problems)
	require.Equal(t, want, testkit.Contents(t, testkit.OpenLog(t, path, seglog.Options{})))
}

func TestSegmentsOfAnEarlierLogOfTheSameNameAreExtra(t *testing.T) {
	// The earlier log has segments at 0, 4 and 8.
	for _, later := range []struct{ records, each int }{{0, 9}, {2, 9}, {4, 9}, {6, 9}, {7, 3}, {12, 6}} {
		for _, inDir := range []bool{true, false} {
			t.Run(fmt.Sprint(later, inDir), func(t *testing.T) {
				root, moved := t.TempDir(), t.TempDir()
				path := filepath.Join(root, "q-0")
				create := func() (*seglog.Log, func() error) {
					if !inDir {
						l := testkit.OpenLog(t, path, seglog.Options{})
						return l, l.Close
					}
					d := testkit.OpenDir(t, root, testkit.Manual)
					if len(d.Partitions()) > 0 {
						require.NoError(t, d.DeletePartition("q", 0))
					}
					return testkit.Create(t, d, "q", 0), d.Close
				}
				l, stop := create()
				putKeys(t, l, "old", 10, 4)
				testkit.WaitForRecoveryPoint(t, l, 8)
				syncTree(t, root, moved)
				testkit.Age(t, filepath.Join(moved, "q-0"), time.Minute)
				require.NoError(t, stop())
				if !inDir {
					require.NoError(t, os.RemoveAll(path))
				}
				l, stop = create()
				putKeys(t, l, "new", later.records, later.each)
				want := testkit.Contents(t, l)
				require.NoError(t, stop())
				syncTree(t, root, moved)
				requireExtraSetAside(t, filepath.Join(moved, "q-0"), want)
			})
		}
	}
}

func TestSegmentsThatWereCompactedAwayAreExtra(t *testing.T) {
	for _, killed := range []bool{false, true} {
		t.Run(fmt.Sprint("killed ", killed), func(t *testing.T) {
			moved := t.TempDir()
			l := testkit.OpenLog(t, t.TempDir(), seglog.Options{CleanupPolicy: seglog.CleanupCompact})
			putKeys(t, l, "old", 12, 4)
			testkit.WaitForRecoveryPoint(t, l, 8)
			syncTree(t, l.Dir(), moved)
			for i := 3; i < 11; i++ {
				testkit.Put(t, l, fmt.Sprint("k", i), "new")
			}
			testkit.Compact(t, l, &seglog.CompactOptions{Active: true, Full: true})
			want := testkit.Contents(t, l)
			if !killed {
				testkit.CloseLog(t, l)
			}
			syncTree(t, l.Dir(), moved)
			requireExtraSetAside(t, moved, want)
		})
	}
}

func TestSegmentsThatWereTruncatedAwayAreExtra(t *testing.T) {
	moved := t.TempDir()
	l := testkit.OpenLog(t, t.TempDir(), seglog.Options{})
	putKeys(t, l, "old", 12, 4)
	testkit.WaitForRecoveryPoint(t, l, 8)
	syncTree(t, l.Dir(), moved)
	testkit.Age(t, moved, time.Minute)
	require.NoError(t, l.TruncateTo(3))
	testkit.Put(t, l, "k3", "new")
	want := testkit.Contents(t, l)
	testkit.CloseLog(t, l)
	syncTree(t, l.Dir(), moved)
	requireExtraSetAside(t, moved, want)
}

func TestTheJournalAndTheNoteOfAnEarlierPassAreVoid(t *testing.T) {
	root, moved := t.TempDir(), t.TempDir()
	opts := testkit.Manual
	opts.Journal = true
	d := testkit.OpenDir(t, root, opts)
	putKeys(t, testkit.Create(t, d, "q", 0), "old", 5, 9)
	syncTree(t, root, moved)
	require.NoError(t, d.DeletePartition("q", 0))
	l := testkit.Create(t, d, "q", 0)
	putKeys(t, l, "new", 2, 9)
	want := testkit.Contents(t, l)
	require.NoError(t, d.Close())
	syncTree(t, root, moved)

	for _, opts := range []seglog.DirOptions{{ReadOnly: true}, opts} {
		d = testkit.OpenDir(t, moved, opts)
		require.Equal(t, want, testkit.Contents(t, testkit.Partition(t, d, "q", 0)))
		require.NoError(t, d.Close())
	}
}

func TestADeletedKeyDoesNotReturnWithASegmentInAGap(t *testing.T) {
	moved := t.TempDir()
	l := testkit.OpenLog(t, t.TempDir(), seglog.Options{CleanupPolicy: seglog.CleanupCompact, SegmentBytes: 700})
	putKeys(t, l, "old", 12, 4)
	testkit.WaitForRecoveryPoint(t, l, 8)
	syncTree(t, l.Dir(), moved)
	for i := 4; i < 8; i++ {
		testkit.AppendEach(t, l, seglog.Record{Key: fmt.Append(nil, "k", i)})
	}
	testkit.Compact(t, l, &seglog.CompactOptions{Active: true, Full: true})
	require.Equal(t, []int64{0, 8, 16}, testkit.Bases(t, l))
	want := testkit.Contents(t, l)
	testkit.CloseLog(t, l)
	syncTree(t, l.Dir(), moved)
	requireExtraSetAside(t, moved, want)
}

// afterRename calls a function once, after the first rename to a name with a suffix.
type afterRename struct {
	vfs.FS
	suffix string
	do     func()
}

func (a *afterRename) Rename(from, to string) error {
	err := a.FS.Rename(from, to)
	if do := a.do; do != nil && strings.HasSuffix(to, a.suffix) {
		a.do = nil
		do()
	}
	return err
}

// requireSameLog checks that a reader and a writer find in the copy what the original has.
func requireSameLog(t *testing.T, path string, want []string, producers []seglog.ProducerInfo) {
	for _, opts := range []seglog.Options{{ReadOnly: true}, {}, {}} {
		l := testkit.OpenLog(t, path, opts)
		got, err := l.Producers()
		require.NoError(t, err)
		require.Equal(t, producers, got)
		require.Equal(t, want, testkit.Contents(t, l))
		testkit.CloseLog(t, l)
	}
	report, err := seglog.Verify(t.Context(), path, seglog.VerifyOptions{})
	require.NoError(t, err)
	require.Zero(t, report.Damage, report.Problems)
}

func TestLeftoversOfAnEarlierPassChangeNoRecord(t *testing.T) {
	type passes struct {
		*seglog.Log
		first func()              // makes the first pass
		at    func(suffix string) // makes it after the next rename to such a name
	}
	compact := func(t *testing.T, l passes) {
		putKeys(t, l.Log, "old", 6, 9)
		putKeys(t, l.Log, "older", 6, 9)
		l.at(".timeindex.swap")
		testkit.Compact(t, l.Log, &seglog.CompactOptions{Active: true})
	}
	for name, change := range map[string]func(*testing.T, passes){
		"a swap, and another compaction": func(t *testing.T, l passes) {
			compact(t, l)
			putKeys(t, l.Log, "new", 3, 9)
			testkit.Compact(t, l.Log, &seglog.CompactOptions{Active: true, Full: true})
		},
		"a swap, and a truncation": func(t *testing.T, l passes) {
			compact(t, l)
			require.NoError(t, l.TruncateTo(8))
			putKeys(t, l.Log, "new", 1, 9)
		},
		"the record of a truncation": func(t *testing.T, l passes) {
			_, err := l.Append(slices.Repeat([]seglog.Record{testkit.KV("k", "old")}, 4), nil)
			require.NoError(t, err)
			l.at(layout.TailName)
			require.NoError(t, l.TruncateTo(2))
			putKeys(t, l.Log, "new", 3, 9)
		},
		"a snapshot with an open transaction": func(t *testing.T, l passes) {
			open := &seglog.AppendOptions{Producer: &seglog.Producer{ID: 7, Transactional: true}}
			_, err := l.Append(slices.Repeat([]seglog.Record{testkit.KV("k", "old")}, 4), open)
			require.NoError(t, err)
			testkit.Roll(t, l.Log)
			testkit.WaitForRecoveryPoint(t, l.Log, 4)
			l.first()
			require.NoError(t, l.TruncateFullyAndStartAt(0))
			putKeys(t, l.Log, "new", 6, 4)
			testkit.WaitForRecoveryPoint(t, l.Log, 4)
		},
		"an empty segment inside a later one": func(t *testing.T, l passes) {
			putKeys(t, l.Log, "old", 3, 9)
			testkit.Roll(t, l.Log)
			l.first()
			require.NoError(t, l.TruncateTo(1))
			putKeys(t, l.Log, "new", 7, 5)
			testkit.WaitForRecoveryPoint(t, l.Log, 6)
		},
		"the journal's entries before a truncation": func(t *testing.T, l passes) {
			putKeys(t, l.Log, "old", 5, 9)
			l.first()
			require.NoError(t, l.TruncateTo(2))
			putKeys(t, l.Log, "a longer value", 2, 9)
		},
	} {
		for _, killed := range []bool{false, true} {
			t.Run(fmt.Sprint(name, ", killed ", killed), func(t *testing.T) {
				root, moved, fsys := t.TempDir(), t.TempDir(), &afterRename{FS: vfs.OS}
				d := testkit.OpenDir(t, root, seglog.DirOptions{
					FS: fsys, ManualMaintenance: true, Journal: true, JournalBytes: 1 << 20,
					Log: seglog.Options{CleanupPolicy: seglog.CleanupCompact, SegmentIndexBytes: 1024},
				})
				l := passes{Log: testkit.Create(t, d, "q", 0), first: func() {
					syncTree(t, root, moved)
					testkit.Age(t, filepath.Join(moved, "q-0"), time.Minute)
				}}
				l.at = func(suffix string) { fsys.suffix, fsys.do = suffix, l.first }
				change(t, l)
				require.DirExists(t, filepath.Join(moved, "q-0"))
				want := testkit.Contents(t, l.Log)
				if !killed {
					require.NoError(t, d.Close())
				}
				syncTree(t, root, moved)
				requireSameLog(t, filepath.Join(moved, "q-0"), want, []seglog.ProducerInfo{})
			})
		}
	}
}

func TestSegmentsAfterTheEndOfAKilledLogAreExtra(t *testing.T) {
	for _, end := range []int64{2, 4, 6} {
		moved := t.TempDir()
		l := testkit.OpenLog(t, t.TempDir(), seglog.Options{})
		putKeys(t, l, "old", 12, 4)
		testkit.WaitForRecoveryPoint(t, l, 8)
		syncTree(t, l.Dir(), moved)
		testkit.Age(t, moved, time.Minute)
		require.NoError(t, l.TruncateTo(1))
		putKeys(t, l, "new", int(end-1), 9)
		syncTree(t, l.Dir(), moved)
		requireExtraSetAside(t, moved, testkit.Contents(t, l))
	}
}

func TestTheCleanMarkerOfAnEarlierPassHidesNoTransaction(t *testing.T) {
	root, moved := t.TempDir(), t.TempDir()
	d := testkit.OpenDir(t, root, testkit.Manual)
	testkit.Plain(t, testkit.Create(t, d, "q", 0), 1)
	require.NoError(t, d.Close())
	syncTree(t, root, moved)
	l := testkit.Partition(t, testkit.OpenDir(t, root, testkit.Manual), "q", 0)
	(&testkit.Producer{T: t, Log: l, ID: 7, Txn: true}).Send(2)
	syncTree(t, root, moved)
	require.EqualValues(t, 1, testkit.Stable(t, testkit.OpenLog(t, filepath.Join(moved, "q-0"), seglog.Options{ReadOnly: true})))
}
