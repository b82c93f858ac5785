package erase_test

import (
	"fmt"
	"iter"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/testkit/simstore"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/logtest"
)

// This file tests the statements of an erasure's result and documentation.

func notesOf(res seglog.EraseResult) string { return strings.Join(res.Remains.Notes(), "\n") }

func TestTheResultNamesStandbysIfTheLogHasAStore(t *testing.T) {
	t.Parallel()
	opts := seglog.DirOptions{Log: small}
	l := testkit.Create(t, testkit.OpenDir(t, t.TempDir(), opts), "orders", 0)
	require.NotContains(t, notesOf(erase(t, l, byKey(victim))), "standby")
	opts.Remote.Store = simstore.New().Client()
	l = testkit.Create(t, testkit.OpenDir(t, t.TempDir(), opts), "orders", 0)
	require.Contains(t, notesOf(erase(t, l, byKey(victim))), "a standby that is stopped")
}

func TestTheResultNamesTheTopicsOfRetriesAndDeadLetters(t *testing.T) {
	t.Parallel()
	d := testkit.OpenDir(t, t.TempDir(), seglog.DirOptions{Log: small})
	named := []string{"dlq.jobs", "failed", "jobs.eu.workers.retry.12", "jobs.workers.dead", "jobs.workers.retry.1"}
	others := []string{"jobs.dead", "jobs.workers.retry.x", "jobs2.workers.dead", "mail.workers.dead"}
	for _, topic := range append(others, named...) {
		testkit.Create(t, d, topic, 0)
	}
	require.NoError(t, d.UpdateTopicSettings("failed", map[string]string{"errors.deadletterqueue.group.enable": "true"}))
	notes := notesOf(erase(t, testkit.Create(t, d, "jobs", 0), byKey(victim)))
	require.Contains(t, notes, "retries and dead letters in the topics "+strings.Join(named, ", ")+"\n")
}

func TestTheResultSaysThatATombstoneWasErased(t *testing.T) {
	t.Parallel()
	l := testkit.OpenLog(t, t.TempDir(), small)
	for _, r := range [][2]string{{"a", "1"}, {"b", "2"}, {"b", ""}, {"c", ""}} {
		testkit.Put(t, l, r[0], r[1])
	}
	require.NotContains(t, notesOf(erase(t, l, byKey("a"))), "tombstone")
	require.Contains(t, notesOf(erase(t, l, byKey("b"))), "had not read the erased tombstone at offset 2")
}

// scarceFS reports no free space, but has some.
type scarceFS struct{ vfs.FS }

func (scarceFS) FreeSpace(string) (int64, error) { return 0, nil }

// fillSegments gives the log 20 segments of ten records, of which the second is the victim's.
func fillSegments(t *testing.T, l *seglog.Log, valueBytes int) (victims []int64) {
	for offset := range int64(200) {
		if offset%10 == 1 {
			victims = append(victims, offset)
		}
		r := recordAt(offset, victims)
		r.Value = append(r.Value, make([]byte, valueBytes)...)
		testkit.AppendEach(t, l, r)
		if offset%10 == 9 && offset < 199 {
			testkit.Roll(t, l)
		}
	}
	return victims
}

func TestAnErasureNeedsRoomForOneSegmentBesideAReaderInAnotherProcess(t *testing.T) {
	t.Parallel()
	for _, inDir := range []bool{false, true} {
		disk := logtest.NewDisk(logtest.DiskOptions{Capacity: 1 << 30})
		opts := seglog.Options{Sync: seglog.SyncNever, SegmentIndexBytes: 4096, FileDeleteDelay: time.Hour}
		var l *seglog.Log
		if inDir {
			l = testkit.Create(t, testkit.OpenDir(t, "data", seglog.DirOptions{FS: disk.FS(), Log: opts, ManualMaintenance: true}), "orders", 0)
		} else {
			opts.FS = disk.FS()
			l = testkit.OpenLog(t, "orders", opts)
		}
		victims := fillSegments(t, l, 20_000)
		want := stored(t, l, victims...)
		reader := testkit.OpenLog(t, l.Dir(), seglog.Options{FS: disk.FS(), ReadOnly: true})
		for _, offset := range victims {
			_, err := reader.Get(offset)
			require.NoError(t, err)
		}
		free, err := disk.FS().FreeSpace(l.Dir())
		require.NoError(t, err)
		disk.SetCapacity(1<<30 - free + 300_000) // a segment has 200 kB

		require.Equal(t, victims, offsetsOf(erase(t, l, byKey(victim))))
		require.Equal(t, want, stored(t, reader))
	}
}

// The reader is in the old files when they are emptied, both during the erasure and after it.
func TestAReaderLosesNoOtherRecordWhenAnErasureEmptiesItsFiles(t *testing.T) {
	t.Parallel()
	for _, valueBytes := range []int{10, 150_000} { // scans read small segments at once, and map large ones
		opts := seglog.Options{FS: scarceFS{vfs.OS}, Sync: seglog.SyncNever}
		l := testkit.OpenLog(t, t.TempDir(), opts)
		victims := fillSegments(t, l, valueBytes)
		linked := filepath.Join(t.TempDir(), "linked")
		sixth := testkit.Segments(t, l)[5] // its file may still end in preallocated space
		require.NoError(t, os.Link(testkit.SegmentFile(l.Dir(), sixth.BaseOffset, ".log"), linked))

		type loop struct {
			next func() (seglog.Record, error, bool)
			at   int64
		}
		advance := func(it *loop, records int) {
			for ; records > 0 && it.at < 200; records-- {
				r, err, ok := it.next()
				require.NoError(t, err)
				require.True(t, ok, "the loop has ended before offset %d", it.at)
				if it.at%10 == 1 && r.Offset > it.at {
					it.at++
				}
				require.Equal(t, it.at, r.Offset)
				it.at++
			}
		}
		var loops []*loop
		for _, from := range []int64{0, 20, 190} {
			reader := testkit.OpenLog(t, l.Dir(), seglog.Options{ReadOnly: true})
			next, stop := iter.Pull2(reader.Records(t.Context(), from, nil))
			defer stop()
			loops = append(loops, &loop{next, from})
			advance(loops[len(loops)-1], 1)
		}
		getter := testkit.OpenLog(t, l.Dir(), seglog.Options{ReadOnly: true})
		testkit.Roll(t, l) // the readers take a segment for the active one that is not the last to be rewritten
		fill(t, l, 1, 1, 200)

		o := byKey(victim)
		o.Progress = func(p seglog.EraseProgress) {
			if p.Rewriting {
				advance(loops[0], 2)
				for offset := int64(2); offset < 200; offset += 10 {
					r, err := getter.Get(offset)
					require.NoError(t, err)
					require.True(t, strings.HasPrefix(string(r.Value), fmt.Sprint("public ", offset)))
				}
			}
		}
		require.Equal(t, append(victims, 200), offsetsOf(erase(t, l, o)))
		for _, it := range loops {
			advance(it, 200)
		}
		require.Equal(t, sixth.Size, testkit.FileSize(t, linked), "a file with another name is not emptied")
	}
}

func TestAToolThatHoldsTheEmptiedFilesNeitherSkipsRecordsNorReportsDamage(t *testing.T) {
	t.Parallel()
	for _, tool := range []string{"recover", "verify"} {
		l := testkit.OpenLog(t, t.TempDir(), seglog.Options{FS: scarceFS{vfs.OS}, Sync: seglog.SyncNever})
		fillSegments(t, l, 10)
		require.NoError(t, l.Sync())
		gate := testkit.NewGate(vfs.OS, logtest.Read, filepath.Base(testkit.SegmentFile(l.Dir(), 50, ".log")))
		ended := make(chan error)
		go func() {
			if tool == "recover" {
				_, err := seglog.Recover(t.Context(), l.Dir(), filepath.Join(t.TempDir(), "copy"), seglog.RecoverOptions{FS: gate, SkipBadBatches: true, Jobs: 1})
				ended <- err
				return
			}
			report, err := seglog.Verify(t.Context(), l.Dir(), seglog.VerifyOptions{FS: gate, Jobs: 1})
			if report.Damage > 0 {
				err = fmt.Errorf("%v", report.Problems)
			}
			ended <- err
		}()
		<-gate.Reached
		erase(t, l, byKey(victim))
		gate.Open()
		if err := <-ended; err != nil || tool == "recover" {
			require.ErrorContains(t, err, "an erasure has replaced the segment", tool)
		}
	}
}
