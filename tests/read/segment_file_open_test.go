package read_test

import (
	"maps"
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
	"github.com/seglog/seglog/segment"
)

// This file opens logs that have no durable end of their own, such as the directory of a segment.File.

func TestALogDropsNoDamagedBatchOfAFile(t *testing.T) {
	f, _ := busyFile(t, t.TempDir(), nil)
	require.NoError(t, f.Sync())
	last, err := f.Locate(f.NextOffset() - 1)
	require.NoError(t, err)
	before, err := f.Locate(f.NextOffset() - 2)
	require.NoError(t, err)
	states := map[string]map[string]string{"killed": contents(t, filepath.Dir(f.Path()))}
	require.NoError(t, f.Close())
	states["closed"] = contents(t, filepath.Dir(f.Path()))
	for state, files := range states {
		for name, damage := range map[string]func(log []byte) []byte{
			"the last value":    func(log []byte) []byte { log[last.Position+100] ^= 1; return log },
			"the last length":   func(log []byte) []byte { log[last.Position+9] ^= 1; return log },
			"the last magic":    func(log []byte) []byte { log[last.Position+16] ^= 4; return log },
			"an earlier value":  func(log []byte) []byte { log[before.Position+100] ^= 1; return log },
			"an earlier length": func(log []byte) []byte { clear(log[before.Position+8:][:4]); return log },
			"a cut":             func(log []byte) []byte { return log[:last.Position+100] },
			"a cut at a batch":  func(log []byte) []byte { return log[:last.Position] },
		} {
			log := damage([]byte(files[filepath.Base(f.Path())]))
			if state == "killed" && len(log) < int(f.Size()) {
				continue // a power loss may leave the same
			}
			t.Run(state+"/"+name, func(t *testing.T) {
				dir := filepath.Dir(withLog(t, t.TempDir(), files, log))
				want := contents(t, dir)
				reader := testkit.OpenLog(t, dir, seglog.Options{ReadOnly: true})
				_, found := testkit.OffsetsFrom(t, reader, f.Base())
				require.NotEmpty(t, found)
				require.NoError(t, reader.Close())

				for range 2 {
					_, err := seglog.Open(dir, seglog.Options{})
					require.ErrorIs(t, err, seglog.ErrCorrupt)
					require.ErrorContains(t, err, "logtool repair")
					_, err = seglog.Compact(t.Context(), dir, nil)
					require.ErrorIs(t, err, seglog.ErrCorrupt)
				}
				got := contents(t, dir)
				delete(got, layout.LockFileName)
				require.True(t, maps.Equal(want, got), "a file has changed")

				_, err := seglog.Repair(t.Context(), dir, seglog.RepairOptions{Apply: true})
				require.NoError(t, err)
				kept := 59
				if strings.HasSuffix(name, "length") { // the checksum shows the right one
					kept = 60
				}
				require.Len(t, testkit.ReadAll(t, testkit.OpenLog(t, dir, seglog.Options{}), f.Base()), kept)
			})
		}
	}
}

func TestALogOpensAndCompactsWhatAKilledFileLeaves(t *testing.T) {
	f, want := busyFile(t, t.TempDir(), nil)
	end, files := f.Size(), contents(t, filepath.Dir(f.Path()))
	whole := []byte(files[filepath.Base(f.Path())])[:end]
	begun := testkit.BatchOfSize(t, 3000, f.NextOffset(), 100)
	withoutLength := slices.Clone(begun)
	clear(withoutLength[8:12])
	zeros := make([]byte, 10_000)
	for _, tail := range [][]byte{zeros, slices.Concat(withoutLength, zeros), slices.Concat(begun[:1024-end%512], zeros), begun[:1000]} {
		for _, compact := range []bool{false, true} {
			dir := filepath.Dir(withLog(t, t.TempDir(), files, slices.Concat(whole, tail)))
			if compact {
				_, err := seglog.Compact(t.Context(), dir, nil)
				require.NoError(t, err)
			}
			for _, opts := range []seglog.Options{{ReadOnly: true}, {}} {
				require.Len(t, testkit.ReadAll(t, testkit.OpenLog(t, dir, opts), f.Base()), len(want))
			}
		}
	}
}

func TestAReaderReportsADamagedLastBatchInACopyOfARunningLog(t *testing.T) {
	l := testkit.OpenLog(t, t.TempDir(), seglog.Options{})
	testkit.Plain(t, l, 3)
	testkit.Plain(t, l, 3)
	dir := testkit.Crash(t, l)
	path := testkit.SegmentFile(dir, 0, ".log")
	testkit.Edit(t, path, func(b []byte) []byte {
		b[testkit.Segments(t, l)[0].Size-3] ^= 1
		return b
	})
	copied := time.Unix(1e9, 5) // before the note of the durable end
	require.NoError(t, os.Chtimes(path, copied, copied))
	found, damage := testkit.OffsetsFrom(t, testkit.OpenLog(t, dir, seglog.Options{ReadOnly: true}), 0)
	require.Equal(t, testkit.Span(0, 2), found)
	require.Len(t, damage, 1)
}

func TestAnIndexWithOneSlotOfZerosShowsNoLoss(t *testing.T) {
	for _, sizes := range [][2]int{{0, 12}, {8, 0}, {8, 12}} {
		dir := t.TempDir()
		testkit.WriteFile(t, testkit.SegmentFile(dir, 0, ".log"), testkit.PlainBatch(t, 0, 0))
		for suffix, size := range map[string]int{".log": 0, ".index": sizes[0], ".timeindex": sizes[1]} {
			testkit.WriteFile(t, testkit.SegmentFile(dir, 1, suffix), make([]byte, size))
		}
		require.NoError(t, verifyOnce(t, dir, nil))
		_, err := recordsOf(openFile(t, testkit.SegmentFile(dir, 1, ".log")), 1)
		require.NoError(t, err)
		f, err := segment.ResumeFile(testkit.SegmentFile(testkit.CopyDir(t, dir, t.TempDir()), 1, ".log"), nil)
		require.NoError(t, err)
		require.NoError(t, f.Close())
		for _, opts := range []seglog.Options{{ReadOnly: true}, {}} {
			require.Len(t, testkit.ReadAll(t, testkit.OpenLog(t, dir, opts), 0), 1)
		}
	}
}
