package repair_test

import (
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/testkit/effort"
	"github.com/seglog/seglog/internal/testkit/specimen"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/internal/vfs/crashfs"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/segment"
)

// batchesIn returns the good batches of a directory, by segment, as bytes.
func batchesIn(t testing.TB, dir string) map[int64][]string {
	t.Helper()
	all := map[int64][]string{}
	for name, data := range specimen.Contents(t, dir, "*.log") {
		file, ok := layout.ParseFile(name)
		require.True(t, ok)
		var w segment.Walker
		w.Reset(strings.NewReader(data), file.Base, 0, int64(len(data)))
		for w.Next() {
			if p := w.Part(); p.Kind == segment.Whole {
				all[file.Base] = append(all[file.Base], data[p.Position:p.Position+p.Size])
			}
		}
		require.NoError(t, w.Err())
	}
	return all
}

func TestARecoveredLogHoldsWhatTheOldOneDid(t *testing.T) {
	for _, segmentBytes := range []int64{0, 400} {
		v := specimen.New(t, 20, 3, segmentBytes)
		out, r := v.Recovered(seglog.RecoverOptions{IndexIntervalBytes: 1})
		want, got := specimen.Contents(t, v.Dir, "*"), specimen.Contents(t, out.Dir, "*")
		require.Contains(t, got, layout.ManifestName)
		got[layout.ManifestName] = want[layout.ManifestName]                 // each has its own id
		for _, name := range []string{"seglog.state", "seglog.state.copy"} { // copied batches may have wrong largest timestamps
			want[name], _, _ = strings.Cut(want[name], "padding")
			got[name], _, _ = strings.Cut(strings.Replace(got[name], "timed-above 61", "timed-above 1", 1), "padding")
		}
		require.Equal(t, want, got)
		require.Equal(t, []seglog.OffsetRange{{First: 0, Next: 60}}, r.Kept)
		require.Empty(t, r.LeftOut)
		require.False(t, r.Stopped)
	}
}

// A broker's log comes with all that the broker keeps beside it, and that still
// means something.
func TestARecoveredLogIsTheBrokers(t *testing.T) {
	t.Parallel()
	for _, root := range append(specimen.KafkaDirs, testkit.Kafka("legacy")) {
		for _, from := range specimen.Partitions(t, root) {
			v := specimen.Log{T: t, Dir: from}
			out, r := v.Recovered(seglog.RecoverOptions{})
			want, err := seglog.Verify(t.Context(), from, seglog.VerifyOptions{})
			require.NoError(t, err)
			if filepath.Base(from) == "deleted-0" {
				require.Equal(t, int64(61), r.Start)
			} else {
				require.Equal(t, specimen.Contents(t, from, "*.log"), specimen.Contents(t, out.Dir, "*.log"), from)
				require.Equal(t, want.Records, r.Records)
			}
			require.Equal(t, want.ReadableBelow, r.End, from)
			require.Empty(t, r.LeftOut)
			require.Equal(t, specimen.Contents(t, from, "*.txnindex"), specimen.Contents(t, out.Dir, "*.txnindex"), from)
			require.Equal(t, specimen.Contents(t, from, "partition.metadata"), specimen.Contents(t, out.Dir, "partition.metadata"))
			if filepath.Base(from) != "deleted-0" {
				if epochs := specimen.Contents(t, from, "leader-epoch-checkpoint"); len(epochs) > 0 { // a log gets one
					require.Equal(t, epochs, specimen.Contents(t, out.Dir, "leader-epoch-checkpoint"))
				}
				require.Equal(t, specimen.Contents(t, from, "*.snapshot"), specimen.Contents(t, out.Dir, "*.snapshot"), from)
			}
		}
	}
}

// Of what a killed broker left, all is kept that the broker kept.
func TestWhatABrokerRecoversIsRecovered(t *testing.T) {
	for _, from := range specimen.Partitions(t, testkit.Kafka("4.3.1-killed")) {
		name := filepath.Base(from)
		out, r := specimen.Log{T: t, Dir: from}.Recovered(seglog.RecoverOptions{})
		want := batchesIn(t, testkit.Kafka("4.3.1-recovered", name))
		require.Equal(t, want, batchesIn(t, out.Dir), name)
		require.Equal(t, name != "killed-0" && name != "open-txn-0", len(r.LeftOut) == 1, name)
		require.Equal(t, name == "flipped-0", r.Stopped, name)
	}
}

func TestRecoverStopsAtTheFirstBadBatchOrSkipsIt(t *testing.T) {
	for _, tt := range []struct {
		name   string
		damage func(pos int64) func([]byte) []byte
		kind   string
	}{
		{"a flipped bit", func(p int64) func([]byte) []byte { return specimen.Flip(p+70, 3) }, "crc_mismatch"},
		{"a length beyond the file and a wrong checksum", func(p int64) func([]byte) []byte {
			return specimen.Put(p+8, 0x7f, 0xff, 0xff, 0xff, 0, 0, 0, 0, 2, 1, 2, 3, 4)
		}, "bad_size"},
		{"zeros", func(p int64) func([]byte) []byte { return specimen.Put(p, make([]byte, 40)...) }, "bad_size"},
		{"an offset of another segment", func(p int64) func([]byte) []byte { return specimen.Put(p, 1) }, "offset_range"},
		{"an offset too high", func(p int64) func([]byte) []byte { return specimen.Put(p+6, 3) }, "offset_order"},
		{"an offset too low", func(p int64) func([]byte) []byte { return specimen.Put(p+7, 1) }, "offset_order"},
		{"a count that lies", func(p int64) func([]byte) []byte {
			return func(b []byte) []byte { return specimen.Seal(p)(specimen.Put(p+57, 0, 0, 0, 9)(b)) }
		}, "bad_header"},
		{"a record that lies", func(p int64) func([]byte) []byte {
			return func(b []byte) []byte { return specimen.Seal(p)(specimen.Put(p+61, 9)(b)) }
		}, "bad_record"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			v := specimen.New(t, 10, 2, 0)
			clean := batchesIn(t, v.Dir)[0]
			starts := specimen.Positions(t, v.Read(specimen.FirstLog))
			v.Edit(specimen.FirstLog, tt.damage(starts[4]))
			want := seglog.DamagedRange{
				File: specimen.FirstLog, Position: starts[4], Length: starts[5] - starts[4], FirstOffset: 8, LastOffset: 9, Kind: tt.kind,
			}

			out, r := v.Recovered(seglog.RecoverOptions{})
			require.Equal(t, clean[:4], batchesIn(t, out.Dir)[0])
			require.True(t, r.Stopped)
			require.Equal(t, int64(5), r.Behind)
			require.Equal(t, []seglog.OffsetRange{{First: 0, Next: 8}}, r.Kept)
			require.Len(t, r.LeftOut, 1)
			require.NotEmpty(t, r.LeftOut[0].Reason)
			require.Equal(t, want, withoutReason(r.LeftOut[0]))
			require.Equal(t, fmt.Sprintf("%s: position %d, %d bytes, offsets 8 to 9: %s", specimen.FirstLog, starts[4], want.Length, r.LeftOut[0].Reason), r.LeftOut[0].String())

			out, r = v.Recovered(seglog.RecoverOptions{SkipBadBatches: true})
			require.Equal(t, slices.Delete(slices.Clone(clean), 4, 5), batchesIn(t, out.Dir)[0])
			require.False(t, r.Stopped)
			require.Zero(t, r.Behind)
			require.Equal(t, []seglog.OffsetRange{{First: 0, Next: 8}, {First: 10, Next: 20}}, r.Kept)
			require.Equal(t, want, withoutReason(r.LeftOut[0]))
		})
	}
}

func withoutReason(d seglog.DamagedRange) seglog.DamagedRange {
	d.Reason = ""
	return d
}

func TestATornTailIsNoReasonToStop(t *testing.T) {
	v := specimen.New(t, 10, 2, 0)
	starts := specimen.Positions(t, v.Read(specimen.FirstLog))
	v.Edit(specimen.FirstLog, func(b []byte) []byte { return b[:starts[9]+30] })
	_, r := v.Recovered(seglog.RecoverOptions{})
	require.False(t, r.Stopped)
	require.Equal(t, []seglog.OffsetRange{{First: 0, Next: 18}}, r.Kept)
	require.Len(t, r.LeftOut, 1)
	require.Equal(t, seglog.DamagedRange{File: specimen.FirstLog, Position: starts[9], Length: 30, FirstOffset: 18, LastOffset: -1, Kind: "torn_tail"}, withoutReason(r.LeftOut[0]))
	require.Contains(t, r.LeftOut[0].String(), "30 bytes, offsets from 18 on: torn tail")
}

// Where the offsets on both sides follow each other no record is missing.
func TestJunkBetweenBatchesThatFollowEachOtherIsNoReasonToStop(t *testing.T) {
	v := specimen.New(t, 10, 2, 0)
	clean := batchesIn(t, v.Dir)
	starts := specimen.Positions(t, v.Read(specimen.FirstLog))
	v.Edit(specimen.FirstLog, func(b []byte) []byte {
		b = slices.Insert(b, int(starts[7]), b[starts[2]:starts[3]]...) // a batch once more
		return slices.Insert(b, int(starts[4]), []byte("something else entirely")...)
	})
	out, r := v.Recovered(seglog.RecoverOptions{})
	require.Equal(t, clean, batchesIn(t, out.Dir))
	require.False(t, r.Stopped)
	require.Len(t, r.LeftOut, 2)
	require.Equal(t, "no offsets", r.LeftOut[0].Offsets())
	require.Equal(t, []seglog.OffsetRange{{First: 0, Next: 20}}, r.Kept)
}

func TestNeighbouringBadBatchesAreOneRange(t *testing.T) {
	v := specimen.New(t, 10, 2, 0)
	starts := specimen.Positions(t, v.Read(specimen.FirstLog))
	for _, n := range []int64{3, 4, 5} {
		v.Edit(specimen.FirstLog, specimen.Flip(starts[n]+70, 1))
	}
	_, r := v.Recovered(seglog.RecoverOptions{SkipBadBatches: true})
	require.Len(t, r.LeftOut, 1)
	require.Equal(t, starts[6]-starts[3], r.LeftOut[0].Length)
	require.Equal(t, "offsets 6 to 11", r.LeftOut[0].Offsets())
	require.Contains(t, r.LeftOut[0].Reason, "the first of 3 damaged ranges")
}

func TestRecoverOfARange(t *testing.T) {
	v := specimen.New(t, 20, 3, 800)
	bases := segmentBases(t, vfs.OS, v.Dir)
	require.Greater(t, len(bases), 2)
	inside := bases[1] + 4
	_, r := v.Recovered(seglog.RecoverOptions{From: inside, To: inside + 1})
	require.Equal(t, int64(1), r.Batches, "the batch that holds it")
	require.Equal(t, inside, r.Start)
	require.Equal(t, bases[1]+6, r.End)
	require.Equal(t, []seglog.OffsetRange{{First: inside, Next: bases[1] + 6}}, r.Kept)

	_, r = v.Recovered(seglog.RecoverOptions{From: 1})
	require.Equal(t, [3]int64{20, 1, 60}, [3]int64{r.Batches, r.Start, r.End})
	_, r = v.Recovered(seglog.RecoverOptions{To: 60})
	require.Equal(t, int64(60), r.End)
	_, r = v.Recovered(seglog.RecoverOptions{From: 60})
	require.Equal(t, [3]int64{0, 60, 60}, [3]int64{r.Batches, r.Start, r.End}, "an empty log that goes on where the old one ends")

	dir := filepath.Join(t.TempDir(), "new")
	_, err := seglog.Recover(t.Context(), v.Dir, dir, seglog.RecoverOptions{From: 61})
	require.ErrorIs(t, err, seglog.ErrOffsetOutOfRange)
	for _, o := range []seglog.RecoverOptions{{From: -1}, {From: 5, To: 5}} {
		_, err := seglog.Recover(t.Context(), v.Dir, dir, o)
		require.ErrorIs(t, err, seglog.ErrOption)
	}
	require.NoDirExists(t, dir)

	// Damage outside of the range is of no concern.
	v.Edit(specimen.FirstLog, specimen.Flip(70, 1))
	v.Edit(layout.LogName(bases[2]), specimen.Flip(70, 1))
	_, r = v.Recovered(seglog.RecoverOptions{From: bases[1], To: bases[2]})
	require.Equal(t, []seglog.OffsetRange{{First: bases[1], Next: bases[2]}}, r.Kept)
	require.Empty(t, r.LeftOut)
	require.False(t, r.Stopped)
}

// For a few records of a log the rest of it is not read.
func TestRecoverOfARangeReadsTheSegmentsThatItLiesIn(t *testing.T) {
	v := specimen.New(t, 40, 3, 800)
	bases := segmentBases(t, vfs.OS, v.Dir)
	require.Greater(t, len(bases), 4)
	for _, row := range []struct {
		from, to    int64
		first, last int // segments
	}{
		{bases[2], bases[2] + 1, 2, 2},
		{bases[2] - 1, bases[2] + 1, 1, 2},
		{bases[2], bases[3], 2, 2},
		{bases[2] + 1, bases[3] + 1, 2, 3},
		{bases[len(bases)-1], 0, len(bases) - 1, len(bases) - 1},
		{0, 1, 0, 0},
	} {
		read := map[string]bool{}
		watch := readHook{FS: vfs.OS, read: func(b []byte, _ int64) (int, error) { return len(b), nil }, opened: func(name string) {
			if filepath.Dir(name) == v.Dir && filepath.Ext(name) == ".log" {
				read[filepath.Base(name)] = true
			}
		}}
		want := map[string]bool{}
		for _, base := range bases[row.first : row.last+1] {
			want[layout.LogName(base)] = true
		}
		_, err := seglog.Recover(t.Context(), v.Dir, filepath.Join(t.TempDir(), "new"), seglog.RecoverOptions{FS: watch, From: row.from, To: row.to, Jobs: 1})
		require.NoError(t, err)
		require.Equal(t, want, read)
	}
}

func TestOfALogWithoutAGoodBatchAnEmptyOneIsRecovered(t *testing.T) {
	v := specimen.New(t, 1, 2, 0)
	v.Edit(specimen.FirstLog, specimen.Flip(70, 1))
	_, r := v.Recovered(seglog.RecoverOptions{SkipBadBatches: true})
	require.Zero(t, r.Batches)
	require.Empty(t, r.Kept)
	require.Len(t, r.LeftOut, 1)
}

func TestRecoverLooksWhereItWritesTo(t *testing.T) {
	v := specimen.New(t, 10, 2, 0)
	before := specimen.Contents(t, v.Dir, "*")
	other := t.TempDir()
	require.NoError(t, os.WriteFile(filepath.Join(other, "a file"), nil, 0o644))
	for _, dir := range []string{v.Dir, filepath.Join(v.Dir, "new"), other, filepath.Join(other, "a file")} {
		_, err := seglog.Recover(t.Context(), v.Dir, dir, seglog.RecoverOptions{})
		require.Error(t, err)
		require.NoDirExists(t, filepath.Join(v.Dir, "new"))
	}
	_, err := seglog.Recover(t.Context(), v.Dir, other, seglog.RecoverOptions{})
	require.ErrorIs(t, err, os.ErrExist)
	require.Equal(t, before, specimen.Contents(t, v.Dir, "*"))
	require.Equal(t, map[string]string{"a file": ""}, specimen.Contents(t, other, "*"))
}

func TestARecoverThatFailsLeavesNothing(t *testing.T) {
	v := specimen.New(t, 100, 2, 800)
	ctx, cancel := context.WithCancelCause(t.Context())
	why := errors.New("no more")
	dir := filepath.Join(t.TempDir(), "new")
	_, err := seglog.Recover(ctx, v.Dir, dir, seglog.RecoverOptions{Progress: func(done, total int64) {
		require.LessOrEqual(t, done, total)
		if done > total*3/4 {
			cancel(why)
		}
	}})
	require.ErrorIs(t, err, why)
	require.NoDirExists(t, dir)

	require.NoError(t, os.Mkdir(dir, 0o755))
	_, err = seglog.Recover(ctx, v.Dir, dir, seglog.RecoverOptions{})
	require.ErrorIs(t, err, why)
	require.DirExists(t, dir)
	require.Empty(t, specimen.Contents(t, dir, "*"))

	// A full disk, however much room there is.
	for room := int64(0); ; room += 4096 {
		disk := onDisk(t, 30, 800)
		free, err := disk.FreeSpace(".")
		require.NoError(t, err)
		disk.SetCapacity(crashfs.DefaultCapacity - free + room)
		_, err = seglog.Recover(t.Context(), "log", "new", seglog.RecoverOptions{FS: disk})
		if err == nil {
			require.Greater(t, room, int64(8192))
			break
		}
		require.ErrorIs(t, err, seglog.ErrNoSpace)
		_, err = disk.Stat("new")
		require.ErrorIs(t, err, os.ErrNotExist)
	}
}

func TestRecoverBesideAWriterTakesTheWholeBatches(t *testing.T) {
	v := specimen.New(t, 10, 2, 0)
	l, err := seglog.Open(v.Dir, seglog.Options{})
	require.NoError(t, err)
	defer l.Close()
	_, err = l.Append([]seglog.Record{{Timestamp: 2000, Value: []byte("new")}}, nil)
	require.NoError(t, err)
	f, err := os.OpenFile(v.Path(specimen.FirstLog), os.O_WRONLY|os.O_APPEND, 0)
	require.NoError(t, err)
	_, err = f.Write(v.Read(specimen.FirstLog)[:40]) // as if it were writing
	require.NoError(t, errors.Join(err, f.Close()))
	_, r := v.Recovered(seglog.RecoverOptions{})
	require.Equal(t, int64(21), r.Records)
	require.Empty(t, r.LeftOut)
	require.NoError(t, l.Close())
}

// A new log is there when Recover has returned, and whole as soon as it is there
// at all.
func TestAPowerCutDuringRecoverLeavesNoHalfALog(t *testing.T) {
	effort.Slow(t)
	t.Parallel()
	disk := onDisk(t, 20, 600)
	states := 0
	inspect := func(fsys *crashfs.FS, what string) int64 {
		states++
		if _, err := fsys.Stat("new"); err != nil {
			return 0
		}
		l, err := seglog.Open("new", seglog.Options{FS: fsys, SegmentIndexBytes: 4096})
		require.NoError(t, err, what)
		defer l.Close()
		r, err := seglog.Verify(t.Context(), "new", seglog.VerifyOptions{FS: fsys})
		require.NoError(t, err, what)
		require.Zero(t, r.Damage, what)
		require.Contains(t, []int64{0, 20}, r.Records, what)
		return r.Records
	}
	disk.OnOp(func(op crashfs.Op) {
		limit := 10
		if op.Kind == crashfs.Rename {
			limit = 60
		}
		for state := range disk.States(limit, uint64(op.N)) {
			inspect(state.FS(), fmt.Sprintf("crash before %s, %s", op, state))
		}
	})
	_, err := seglog.Recover(t.Context(), "log", "new", seglog.RecoverOptions{FS: disk, IndexIntervalBytes: 1})
	require.NoError(t, err)
	disk.OnOp(nil)
	for state := range disk.States(20, 1) {
		require.Equal(t, int64(20), inspect(state.FS(), "after Recover has returned"))
	}
	require.Greater(t, states, 500)
}

// A bit that flips on its way from the disk costs no batch.
func TestABatchThatIsOnlyReadWrongIsNotLost(t *testing.T) {
	v := specimen.New(t, 10, 2, 0)
	before := specimen.Contents(t, v.Dir, "*")
	at := specimen.Positions(t, v.Read(specimen.FirstLog))[4] + 70
	for _, call := range []func(vfs.FS) error{
		func(f vfs.FS) error {
			_, err := seglog.Repair(t.Context(), v.Dir, seglog.RepairOptions{FS: f, Apply: true})
			return err
		},
		func(f vfs.FS) error {
			_, err := seglog.Recover(t.Context(), v.Dir, filepath.Join(t.TempDir(), "new"), seglog.RecoverOptions{FS: f, SkipBadBatches: true})
			return err
		},
	} {
		once := false
		wrong := readHook{FS: vfs.OS, name: v.Path(specimen.FirstLog), read: func(b []byte, off int64) (int, error) {
			if !once && off <= at && at < off+int64(len(b)) {
				once = true
				b[at-off] ^= 1
			}
			return len(b), nil
		}}
		require.ErrorContains(t, call(wrong), "the log changed while it was read")
		require.Equal(t, before, specimen.Contents(t, v.Dir, "*"))
		require.NoError(t, call(vfs.OS))
	}
}

// Offsets that an old broker has put into a segment they do not fit are good, and
// get one that they do (KIP-263).
func TestRecoverPartsASegmentWhoseOffsetsDoNotFit(t *testing.T) {
	v := specimen.New(t, 10, 2, 0)
	starts := specimen.Positions(t, v.Read(specimen.FirstLog))
	far := int64(math.MaxInt32) + 100
	v.Edit(specimen.FirstLog, func(b []byte) []byte {
		for n := range int64(4) {
			parsed, err := record.Parse(b[starts[6+n]:])
			require.NoError(t, err)
			parsed.SetBaseOffset(far + 2*n)
		}
		return b
	})
	// The last batch could be one of which only the offset is wrong.
	out, r := v.Recovered(seglog.RecoverOptions{})
	require.Equal(t, []seglog.OffsetRange{{First: 0, Next: far + 6}}, r.Kept)
	require.Equal(t, []int64{0, far}, segmentBases(t, vfs.OS, out.Dir))
	require.Len(t, r.LeftOut, 1)

	// But not if the next segment goes on there.
	v.Write(layout.LogName(far+8), nil)
	out, r = v.Recovered(seglog.RecoverOptions{})
	require.Equal(t, []seglog.OffsetRange{{First: 0, Next: far + 8}}, r.Kept)
	require.Empty(t, r.LeftOut)
	require.Equal(t, int64(10), r.Batches)
	require.Equal(t, []int64{0, far, far + 8}, segmentBases(t, vfs.OS, out.Dir))
}

// Two segments that claim the same offsets: the name of the second says where the
// first one ends.
func TestRecoverTakesOffsetsFromTheSegmentNamedAfterThem(t *testing.T) {
	v := specimen.New(t, 20, 2, 500)
	clean := batchesIn(t, v.Dir)
	bases := segmentBases(t, vfs.OS, v.Dir)
	v.Edit(specimen.FirstLog, func(b []byte) []byte { return append(b, v.Read(layout.LogName(bases[1]))...) })
	out, r := v.Recovered(seglog.RecoverOptions{})
	require.Equal(t, clean, batchesIn(t, out.Dir))
	require.Len(t, r.LeftOut, 1)
	require.Equal(t, "segment_overlap", r.LeftOut[0].Kind)
	require.Equal(t, "no offsets", r.LeftOut[0].Offsets())
}

func TestRecoverReadsASwapThatWasNotFinished(t *testing.T) {
	v := specimen.New(t, 20, 2, 500)
	clean := batchesIn(t, v.Dir)
	for _, kind := range []layout.Kind{layout.Log, layout.OffsetIndex, layout.TimeIndex} {
		name := layout.SegmentFileName(kind, 0, layout.Live)
		require.NoError(t, os.Rename(v.Path(name), v.Path(name+layout.SwapSuffix)))
	}
	out, _ := v.Recovered(seglog.RecoverOptions{})
	require.Equal(t, clean, batchesIn(t, out.Dir))
}

func TestTheLogStartIsRecovered(t *testing.T) {
	v := specimen.New(t, 20, 2, 500)
	l, err := seglog.Open(v.Dir, seglog.Options{})
	require.NoError(t, err)
	require.NoError(t, l.DeleteBefore(17))
	require.NoError(t, l.Close())
	out, r := v.Recovered(seglog.RecoverOptions{})
	require.Equal(t, int64(17), r.Start)
	state, err := (&checkpoint.StateFiles{FS: vfs.OS, Dir: out.Dir}).Read()
	require.NoError(t, err)
	require.Equal(t, int64(17), state.LogStartOffset)
}
