package read_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/testkit/effort"
	"github.com/seglog/seglog/logtest"
	"github.com/seglog/seglog/record"
)

// flippable is a log in which every byte will be flipped: a sealed segment of three
// batches, an active one of two, and an index entry for each batch but the first.
type flippable struct {
	disk *logtest.Disk
	opts seglog.Options
	end  int64

	killed bool
}

func flippableRecord(offset int64) seglog.Record {
	return seglog.Record{Offset: offset, Timestamp: 1000 + 10*offset, Key: fmt.Append(nil, "k", offset), Value: fmt.Append(nil, "value ", offset)}
}

// newFlippable writes the log and closes it, or leaves it as a killed process does.
func newFlippable(t *testing.T, killed bool) flippable {
	f := flippable{disk: logtest.NewDisk(logtest.DiskOptions{}),
		opts: seglog.Options{SegmentIndexBytes: 64, IndexIntervalBytes: 1, LeaderEpoch: 5}}
	l := f.open(t, f.disk, false)
	for _, n := range []int{2, 1, 2, 0, 1, 2} {
		if n == 0 {
			_, err := l.Roll()
			require.NoError(t, err)
			continue
		}
		var records []seglog.Record
		for ; n > 0; n-- {
			records = append(records, flippableRecord(f.end))
			f.end++
		}
		_, err := l.Append(records, nil)
		require.NoError(t, err)
	}
	testkit.Eventually(t, func() bool {
		state, err := f.disk.ReadFile("log/seglog.state")
		return err == nil && strings.Contains(string(state), "recovery-point 5\n")
	})
	f.killed = killed
	if killed {
		f.disk = f.disk.Kill()
	} else {
		require.NoError(t, l.Close())
	}
	f.disk.SyncAll()
	return f
}

func (f *flippable) open(t *testing.T, disk *logtest.Disk, readOnly bool) *seglog.Log {
	l, err := f.tryOpen(disk, readOnly)
	require.NoError(t, err)
	return l
}

func (f *flippable) tryOpen(disk *logtest.Disk, readOnly bool) (*seglog.Log, error) {
	o := f.opts
	o.FS, o.ReadOnly = disk.FS(), readOnly
	return seglog.Open("log", o)
}

// files returns the names of the log's files that end in suffix.
func (f *flippable) files(t *testing.T, suffix string) (names []string) {
	all, err := f.disk.ReadDir("log")
	require.NoError(t, err)
	for _, name := range all {
		if strings.HasSuffix(name, suffix) {
			names = append(names, name)
		}
	}
	require.NotEmpty(t, names)
	return names
}

// flip describes one flipped bit and its observed effects.
type flip struct {
	name     string
	at, bit  int
	verify   []seglog.Problem // excluding notes
	reported []string         // read errors and recovery reports
	cut      bool             // opening for writing truncated the log
	lost     []string         // records missing from a scan, or from Get without ErrCorrupt
	wrong    []string         // records and lookup results that differ from what was appended
}

func (p flip) String() string {
	return fmt.Sprintf("byte %d bit %d of %s: verify %v, reported %q, lost %q, wrong %q", p.at, p.bit, p.name, p.verify, p.reported, p.lost, p.wrong)
}

// eachFlip flips each bit of a file in turn. It verifies the log, opens it read-only and for writing, and
// passes the results to check.
func (f *flippable) eachFlip(t *testing.T, name string, check func(flip)) {
	f.eachBit(t, name, func(bad *logtest.Disk, at, bit int) {
		p := flip{name: name, at: at, bit: bit, verify: damageOf(t, bad)}
		f.read(t, &p, bad, true)
		f.read(t, &p, bad, false)
		check(p)
	})
}

// eachBit calls use once for each bit of a file, with a copy of the disk on which that bit is flipped. In
// padding, which consists of dots, only the first two bytes are flipped.
func (f *flippable) eachBit(t *testing.T, name string, use func(bad *logtest.Disk, at, bit int)) {
	content, err := f.disk.ReadFile("log/" + name)
	require.NoError(t, err)
	for at := range content {
		if at > 1 && string(content[at-2:at+1]) == "..." {
			continue
		}
		for bit := range 8 {
			// Indexes are not sampled: they are small, and their test counts the flips that Verify misses.
			if !testkit.InSample(8*at+bit) && !strings.HasSuffix(name, "index") {
				continue
			}
			content[at] ^= 1 << bit
			bad := f.disk.Kill()
			require.NoError(t, bad.WriteFile("log/"+name, content))
			content[at] ^= 1 << bit
			use(bad, at, bit)
		}
	}
}

func damageOf(t *testing.T, disk *logtest.Disk) (found []seglog.Problem) {
	report, err := seglog.Verify(t.Context(), "log", seglog.VerifyOptions{FS: disk.FS(), Jobs: 1})
	require.NoError(t, err)
	for _, p := range report.Problems {
		if p.Severity > seglog.Note {
			found = append(found, p)
		}
	}
	return found
}

// read reads every record by scan, by offset and by timestamp, and stores the results in p.
func (f *flippable) read(t *testing.T, p *flip, disk *logtest.Disk, readOnly bool) {
	l, err := f.tryOpen(disk, readOnly)
	if err != nil {
		require.ErrorIs(t, err, seglog.ErrCorrupt, p)
		p.reported = append(p.reported, err.Error())
		return
	}
	defer l.Close()
	if r := testkit.Stats(t, l).Recovery; len(r.Cut)+len(r.Damaged)+len(r.SetAside) > 0 {
		p.reported = append(p.reported, fmt.Sprint(r.Cut, r.Damaged, r.SetAside))
		p.cut = p.cut || !readOnly && len(r.Cut) > 0
	}
	found := map[int64]bool{}
	for r, err := range l.Records(context.Background(), l.Offsets().Start, &seglog.IterOptions{SkipDamaged: true}) {
		if err != nil {
			require.ErrorIs(t, err, seglog.ErrCorrupt, p)
			p.reported = append(p.reported, err.Error())
			continue
		}
		p.compare(r)
		found[r.Offset] = true
	}
	for offset := range f.end {
		r, err := l.Get(offset)
		switch {
		case err == nil:
			p.compare(r)
		case errors.Is(err, seglog.ErrCorrupt):
			p.reported = append(p.reported, err.Error())
		default:
			p.lost = append(p.lost, err.Error())
		}
		if !found[offset] {
			p.lost = append(p.lost, fmt.Sprint("offset ", offset))
		}
	}
	for offset := range f.end {
		at, ok, err := l.OffsetForTime(flippableRecord(offset).Timestamp - 5)
		if err != nil {
			require.ErrorIs(t, err, seglog.ErrCorrupt, p)
			p.reported = append(p.reported, err.Error())
			continue
		}
		// Expect the first readable record, because a corrupt header may make the lookup skip its batch.
		want := offset
		for want < f.end && !found[want] {
			want++
		}
		if ok != (want < f.end) || ok && at.Offset != want {
			p.wrong = append(p.wrong, fmt.Sprintf("looking up the time of offset %d gives %+v, %v", offset, at, ok))
		}
	}
}

func (p *flip) compare(r seglog.Record) {
	want := flippableRecord(r.Offset)
	if r.Timestamp != want.Timestamp || string(r.Key) != string(want.Key) || string(r.Value) != string(want.Value) {
		p.wrong = append(p.wrong, fmt.Sprintf("offset %d holds %q", r.Offset, r.Value))
	}
}

// eachState runs a test for a log that was closed and for one whose process was
// killed.
func eachState(t *testing.T, test func(t *testing.T, f flippable)) {
	for what, killed := range map[string]bool{"closed": false, "killed": true} {
		t.Run(what, func(t *testing.T) {
			t.Parallel()
			test(t, newFlippable(t, killed))
		})
	}
}

// A checksum protects every bit of a .log file except the base offset (bytes 0 to 7 of a batch) and the
// leader epoch (bytes 12 to 15). The base offset is checked against the neighbouring batches and the indexes.
//
// After a flip that the checksum detects, every read of the batch returns an error and none of its records.
// The log is truncated there only after an unclean shutdown, when the batch is not known to be durable.
//
// After a flip in a base offset, reads of that batch return an error. Only after an unclean shutdown, the last
// batch of the log may be returned at wrong offsets. Verify reports that as damage, unless the batch moved by
// less than its record count. After an unclean shutdown, Open may also blame the following batch. A move within
// an offset gap is not detected; see TestABaseOffsetChangedWithinAGapIsNotDetected.
//
// A flip in a leader epoch changes no returned record. Verify warns if an epoch is above the next one or
// below the previous one. It cannot detect a lower epoch in the first batch or a higher one in the last.
func TestEveryFlippedBitOfALogIsFound(t *testing.T) {
	eachState(t, func(t *testing.T, f flippable) {
		names := f.files(t, ".log")
		if f.killed {
			names = names[1:] // a sealed segment is the same in both
		}
		for _, name := range names {
			content, err := f.disk.ReadFile("log/" + name)
			require.NoError(t, err)
			starts := startsOf(t, content)
			f.eachFlip(t, name, func(p flip) {
				batch := 0
				for batch+1 < len(starts) && starts[batch+1] <= p.at {
					batch++
				}
				switch field := p.at - starts[batch]; {
				case field < 8:
					if f.killed && batch == len(starts)-1 && field == 7 && p.bit == 0 && len(p.verify) == 0 {
						break // a batch of two records moved from offset 6 to 7, which is not detectable
					}
					requireDamage(t, p)
					if f.killed {
						break
					}
					b, err := record.Parse(content[starts[batch]:])
					require.NoError(t, err)
					require.NotEmpty(t, p.reported, p)
					require.Empty(t, p.wrong, p)
					opens := 2
					if batch == len(starts)-1 && name == "00000000000000000005.log" {
						opens = 1 // an open for writing fails
					}
					require.Len(t, p.lost, opens*int(b.Count()), "%s: other batches are lost", p)
				case field >= 12 && field < 16:
					require.Empty(t, p.reported, p)
					require.Empty(t, p.lost, p)
					require.Empty(t, p.wrong, p)
					higher := p.bit+8*(15-field) < 31 && 5&(1<<(p.bit+8*(15-field))) == 0
					first := batch == 0 && name == "00000000000000000000.log"
					last := batch == 1 && name == "00000000000000000005.log"
					require.Equal(t, first && !higher && p.bit+8*(15-field) < 31 || last && higher, len(p.verify) == 0, p)
				default:
					requireDamage(t, p)
					require.NotEmpty(t, p.reported, p)
					require.Empty(t, p.wrong, p)
				}
				require.False(t, p.cut && !f.killed, "%s: durable data was truncated", p)
			})
		}
	})
}

func requireDamage(t *testing.T, p flip) {
	t.Helper()
	for _, problem := range p.verify {
		if problem.Severity == seglog.Damage {
			return
		}
	}
	require.Fail(t, "Verify finds no damage", "%s", p)
}

func kinds(p flip) (list []string) {
	for _, problem := range p.verify {
		list = append(list, problem.Kind)
	}
	return list
}

func startsOf(t *testing.T, content []byte) (starts []int) {
	for pos := 0; pos < len(content); {
		b, err := record.Parse(content[pos:])
		require.NoError(t, err)
		starts = append(starts, pos)
		pos += b.Size()
	}
	return starts
}

// A lookup compares each index entry with the batch that it points to, and scans from an earlier position if
// they disagree. An inconsistent index is rebuilt by a writable log and ignored by a read-only one.
//
// Verify reports every flip that makes an entry invalid. An offset index entry stays valid if its offset is
// in the batch at its position, or before the next entry's batch. A time index entry stays valid if its
// timestamp is not below that of any record up to its offset, or if its offset is in the same batch or an
// older one.
func TestNoFlippedBitOfAnIndexChangesALookupResult(t *testing.T) {
	effort.Slow(t)
	eachState(t, func(t *testing.T, f flippable) {
		for _, name := range f.files(t, "index") {
			flips, silent := 0, 0
			f.eachFlip(t, name, func(p flip) {
				require.Empty(t, p.reported, p)
				require.Empty(t, p.lost, p)
				require.Empty(t, p.wrong, p)
				flips++
				if len(p.verify) == 0 {
					silent++
				}
			})
			require.Less(t, silent, flips/20, "%s: Verify misses too much", name)
		}
	})
}

// A flip in the entry with the segment's largest timestamp must not make retention remove the segment, or
// change a lookup.
func TestAFlippedBitInATimeIndexExpiresNoSegment(t *testing.T) {
	effort.Slow(t)
	f := flippable{disk: logtest.NewDisk(logtest.DiskOptions{}), opts: seglog.Options{SegmentIndexBytes: 64}}
	l := f.open(t, f.disk, false)
	now := time.Now().UnixMilli()
	for i := range int64(2) {
		_, err := l.Append([]seglog.Record{{Timestamp: now + i}}, nil)
		require.NoError(t, err)
		_, err = l.Roll()
		require.NoError(t, err)
	}
	require.NoError(t, l.Close())
	f.disk.SyncAll()
	f.eachBit(t, "00000000000000000000.timeindex", func(bad *logtest.Disk, at, bit int) {
		l := f.open(t, bad, false)
		res, err := l.ApplyRetention(t.Context())
		require.NoError(t, err)
		require.Zero(t, res.Segments, "byte %d bit %d", at, bit)
		newest, found, err := l.OffsetForTime(seglog.MaxTimestamp)
		require.NoError(t, err)
		require.True(t, found)
		require.Equal(t, seglog.TimestampOffset{Timestamp: now + 1, Offset: 1}, newest, "byte %d bit %d", at, bit)
		require.NoError(t, l.Close())
		require.Empty(t, damageOf(t, bad), "byte %d bit %d: the index was not rebuilt", at, bit)
	})
}

// A clean close records the log end offset. Open fails if the base offset of the last batch contradicts it.
func TestOpenRejectsALogWhoseEndOffsetChangedSinceItsClose(t *testing.T) {
	f := newFlippable(t, false)
	name := "log/00000000000000000005.log"
	content, err := f.disk.ReadFile(name)
	require.NoError(t, err)
	last := startsOf(t, content)[1]
	content[last+7] ^= 1
	require.NoError(t, f.disk.WriteFile(name, content))
	for range 2 {
		_, err := f.tryOpen(f.disk, false)
		require.ErrorIs(t, err, seglog.ErrCorrupt)
		require.ErrorContains(t, err, "ends at offset 9, but ended at 8 when it was closed")
	}
	found := damageOf(t, f.disk)
	require.Len(t, found, 1)
	require.Equal(t, "end_offset", found[0].Kind)
	require.Equal(t, int64(last), found[0].Position)
	content[last+7] ^= 1
	require.NoError(t, f.disk.WriteFile(name, content))
	l := f.open(t, f.disk, false)
	require.True(t, testkit.Stats(t, l).Recovery.Clean)
	require.NoError(t, l.Close())
}

// A checksum covers the whole state file, and the file has a copy.
func TestAFlippedBitOfTheStateFileIsDetectedAndLosesNothing(t *testing.T) {
	effort.Slow(t)
	eachState(t, func(t *testing.T, f flippable) {
		for _, name := range []string{"seglog.state", "seglog.state.copy"} {
			f.eachFlip(t, name, func(p flip) {
				require.Equal(t, []string{"checkpoint_bad"}, kinds(p), p)
				require.Empty(t, p.reported, p)
				require.Empty(t, p.lost, p)
				require.Empty(t, p.wrong, p)
			})
		}
	})
}

// The files were written by a broker. A checksum covers the whole snapshot. Verify compares each transaction
// index entry with the transaction's batches and marker, but can only check the bounds of two fields: the
// first offset, if compaction removed the batches (bytes 10 to 17), and the last stable offset (bytes 26 to
// 33).
func TestVerifyDetectsFlippedBitsInTransactionIndexesAndSnapshots(t *testing.T) {
	effort.Slow(t)
	f := flippable{disk: logtest.NewDisk(logtest.DiskOptions{})}
	dir := testkit.Kafka("4.3.1", "compacted-txn-0")
	entries, err := os.ReadDir(dir)
	require.NoError(t, err)
	for _, e := range entries {
		require.NoError(t, f.disk.WriteFile("log/"+e.Name(), testkit.ReadFile(t, filepath.Join(dir, e.Name()))))
	}
	before := len(damageOf(t, f.disk))
	for _, name := range []string{"00000000000000000060.txnindex", "00000000000000000060.snapshot"} {
		f.eachBit(t, name, func(bad *logtest.Disk, at, bit int) {
			if len(damageOf(t, bad)) > before {
				return
			}
			field := at % 34
			require.True(t, strings.HasSuffix(name, ".txnindex") && (field >= 10 && field < 18 || field >= 26), "%s: byte %d bit %d", name, at, bit)
		})
	}
}

// The log was closed with an empty active segment. That segment is not mistaken for the leftover of a failed
// roll, even though the previous segment now appears to end after it.
func TestAnEmptyActiveSegmentRevealsACorruptBaseOffsetBeforeIt(t *testing.T) {
	dir := t.TempDir()
	l := testkit.OpenLog(t, dir, seglog.Options{})
	for range 5 {
		_, err := testkit.AppendStamped(l, 1)
		require.NoError(t, err)
	}
	testkit.Roll(t, l)
	require.NoError(t, l.Close())
	testkit.Edit(t, testkit.SegmentFile(dir, 0, ".log"), func(b []byte) []byte {
		b[len(b)/5*4+7] ^= 8 // offset 4 is 12 now
		return b
	})
	report, err := seglog.Verify(t.Context(), dir, seglog.VerifyOptions{})
	require.NoError(t, err)
	require.NotZero(t, report.Damage)
	require.EqualValues(t, 5, testkit.OpenLog(t, dir, seglog.Options{}).Offsets().End)
}
