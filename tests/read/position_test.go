package read_test

import (
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/files/manifest"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/logtest"
)

// changing is a log with the keys k0 to k5 at the offsets 0 to 5, and a reader at offset 4.
type changing struct {
	*testing.T
	log   *seglog.Log
	older string // a copy with three records, as after a kill
}

func (c *changing) put(keys ...string) {
	for _, key := range keys {
		testkit.Put(c, c.log, key, fmt.Sprint("at ", c.log.Offsets().End))
	}
}

func (c *changing) remove(key string) { testkit.AppendEach(c, c.log, seglog.Record{Key: []byte(key)}) }

func (c *changing) compact(retention time.Duration) {
	testkit.Compact(c, c.log, &seglog.CompactOptions{Active: true, DeleteRetention: retention})
}

func (c *changing) erase(key string) {
	_, err := c.log.Erase(c.Context(), &seglog.EraseOptions{Keys: [][]byte{[]byte(key)}})
	require.NoError(c, err)
}

// replace closes the log, and opens what `fill` leaves in its place.
func (c *changing) replace(fill func(dir string)) {
	if runtime.GOOS == "windows" {
		c.Skip("Windows removes no directory in which a reader has a file open")
	}
	dir := c.log.Dir()
	require.NoError(c, c.log.Close())
	require.NoError(c, os.RemoveAll(dir))
	fill(dir)
	c.log = testkit.OpenLog(c, dir, testkit.Compacted)
}

func (c *changing) backUp() (restore func(string)) {
	backup := filepath.Join(c.TempDir(), "backup")
	_, err := c.log.Backup(c.Context(), backup)
	require.NoError(c, err)
	return func(dir string) {
		_, err := seglog.Restore(c.Context(), backup, dir, nil)
		require.NoError(c, err)
	}
}

// revisionOf090 returns the text that release 0.9.0 has for a position, if the batch before it begins at `first`.
func revisionOf090(t *testing.T, l *seglog.Log, first, position int64) string {
	f := manifest.File{FS: vfs.OS, Path: filepath.Join(l.Dir(), "seglog.manifest")}
	require.NoError(t, f.Read(0))
	var batch, last []byte
	for _, r := range testkit.ReadAll(t, l, first)[:position-first] {
		last = fmt.Appendf(nil, "%d %d %s%s", r.Timestamp, len(r.Key), r.Key, r.Value)
		batch = append(batch, last...)
	}
	return fmt.Sprint(f.Manifest().ID, f.Manifest().Truncations, position-1, crc32.ChecksumIEEE(batch), l.LeaderEpochAt(position-1),
		crc32.ChecksumIEEE(last), first, position-first)
}

func checkPosition(t *testing.T, l *seglog.Log, position int64, revision string) seglog.PositionCheck {
	t.Helper()
	check, err := l.CheckPosition(position, revision)
	require.NoError(t, err)
	return check
}

func TestCheckPosition(t *testing.T) {
	truncated, deleted, expired, erased := seglog.ErrTruncated, seglog.ErrOffsetOutOfRange, seglog.ErrTombstoneExpired, seglog.ErrErased
	for _, tt := range []struct {
		name           string
		change         func(*changing)
		advice         seglog.Advice
		offset, unread int64
		causes         []error
	}{
		{"nothing", func(*changing) {}, seglog.GoOn, 4, 4, nil},
		{"a compaction that keeps the tombstone", func(c *changing) { c.put("k3"); c.remove("k1"); c.compact(0) }, seglog.GoOn, 4, 4, nil},
		{"retention of what was read", func(c *changing) { testkit.DeleteBefore(c, c.log, 4) }, seglog.GoOn, 4, 4, nil},
		{"a truncation of what was not read", func(c *changing) { require.NoError(c, c.log.TruncateTo(4)); c.put("x") }, seglog.GoOn, 4, 4, nil},
		{"an erasure of what was not read", func(c *changing) { c.erase("k4") }, seglog.GoOn, 4, 4, nil},
		{"an erasure without a match", func(c *changing) { c.erase("nobody") }, seglog.GoOn, 4, 4, nil},
		{"a restore of everything", func(c *changing) { c.replace(c.backUp()); c.put("x") }, seglog.GoOn, 4, 4, nil},
		{"a truncation", func(c *changing) { require.NoError(c, c.log.TruncateTo(2)); c.put("x", "y", "z") }, seglog.GoBack, 2, 2, []error{truncated}},
		{"an older copy that was closed, so no epoch shows where it differs", func(c *changing) {
			require.NoError(c, testkit.OpenLog(c, c.older, seglog.Options{ManualEpochs: true}).Close())
			c.replace(func(dir string) { testkit.CopyDir(c, c.older, dir) })
		}, seglog.ReadAgain, 0, 0, []error{truncated}},
		{"a lost end that has grown again", func(c *changing) {
			c.replace(func(dir string) { testkit.CopyDir(c, c.older, dir) })
			c.put("x", "y")
		}, seglog.GoBack, 3, 3, []error{truncated}},
		{"another log", func(c *changing) { c.replace(func(string) {}); c.put("k0", "k1", "k2", "k3", "k4") }, seglog.ReadAgain, 0, 0, []error{seglog.ErrRecreated, deleted}},
		{"retention", func(c *changing) { testkit.DeleteBefore(c, c.log, 5) }, seglog.ReadAgain, 5, 5, []error{deleted}},
		{"an expired tombstone", func(c *changing) { c.remove("k1"); c.compact(-1) }, seglog.ReadAgain, 0, 4, []error{expired}},
		{"the same after its retention", func(c *changing) {
			c.remove("k1")
			c.compact(0)
			testkit.Compact(c, c.log, &seglog.CompactOptions{Now: time.Now().Add(2 * testkit.Day)})
		}, seglog.ReadAgain, 0, 4, []error{expired}},
		{"the same in a restored copy", func(c *changing) { c.remove("k1"); c.compact(-1); c.replace(c.backUp()) }, seglog.ReadAgain, 0, 4, []error{expired}},
		{"an erasure", func(c *changing) { c.erase("k3") }, seglog.ReadAgain, 0, 4, []error{erased}},
		{"two erasures", func(c *changing) { c.erase("k3"); c.erase("k5") }, seglog.ReadAgain, 0, 4, []error{erased}},
		{"an erasure of a key whose value was replaced", func(c *changing) { c.put("k1"); c.compact(0); c.erase("k1") }, seglog.ReadAgain, 0, 4, []error{erased}},
		{"an erasure of a key that retention has removed", func(c *changing) { testkit.DeleteBefore(c, c.log, 2); c.erase("k1") }, seglog.ReadAgain, 2, 4, []error{erased}},
		{"an erasure and a truncation", func(c *changing) { c.erase("k0"); require.NoError(c, c.log.TruncateTo(3)) }, seglog.ReadAgain, 0, 3, []error{erased, truncated}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			c := &changing{T: t, log: testkit.OpenLog(t, filepath.Join(t.TempDir(), "log"), testkit.Compacted)}
			begin := checkPosition(t, c.log, seglog.FromStart, "")
			c.put("k0", "k1", "k2")
			c.older = testkit.Crash(t, c.log)
			c.put("k3", "k4", "k5")
			running := testkit.OpenBeside(t, c.log, seglog.Options{})
			revisions := []string{
				checkPosition(t, c.log, 4, begin.Revision).Revision, c.log.Revision(4), running.Revision(4),
				revisionOf090(t, c.log, 3, 4),
			}
			tt.change(c)
			require.NoError(t, running.Refresh())
			requireAdvice := func(l *seglog.Log) {
				for _, revision := range revisions {
					check := checkPosition(t, l, 4, revision)
					require.Equal(t, []any{tt.advice, tt.offset, tt.unread}, []any{check.Advice, check.Offset, check.Unread}, "%q: %v", revision, check.Cause)
					for _, cause := range []error{truncated, deleted, expired, erased, seglog.ErrRecreated} {
						if strings.Contains(fmt.Sprint(tt.causes), cause.Error()) {
							require.ErrorIs(t, check.Cause, cause)
						} else {
							require.NotErrorIs(t, check.Cause, cause)
						}
					}
					for position := check.Offset; position <= l.Offsets().End; position++ { // a reader that follows the advice
						check = checkPosition(t, l, position, check.Revision)
						require.NoError(t, check.Cause, "at %d", position)
					}
				}
			}
			requireAdvice(c.log)
			requireAdvice(running)
			requireAdvice(testkit.Reopen(t, c.log, testkit.Compacted))
		})
	}
}

func TestAReaderThatBeganAfterACompactionNeedsNoneOfItsTombstones(t *testing.T) {
	c := &changing{T: t, log: testkit.OpenLog(t, t.TempDir(), testkit.Compacted)}
	c.put("ann", "bob", "cy")
	early := checkPosition(t, c.log, 2, checkPosition(t, c.log, seglog.FromStart, "").Revision)
	c.remove("bob")
	c.compact(0)
	late := checkPosition(t, c.log, 1, checkPosition(t, c.log, seglog.FromStart, "").Revision)
	c.compact(-1)
	require.ErrorIs(t, checkPosition(t, c.log, 2, early.Revision).Cause, seglog.ErrTombstoneExpired)
	require.ErrorIs(t, checkPosition(t, c.log, 4, early.Revision).Cause, seglog.ErrTombstoneExpired, "it has read past the gap")
	require.NoError(t, checkPosition(t, c.log, 1, late.Revision).Cause)

	require.NoError(t, c.log.TruncateTo(2)) // the offsets of that tombstone are used again
	late = checkPosition(t, c.log, 1, late.Revision)
	c.remove("ann")
	c.compact(-1)
	require.ErrorIs(t, checkPosition(t, c.log, 1, late.Revision).Cause, seglog.ErrTombstoneExpired)
}

func TestAnOlderCopyIsFoundAfterTheLastRecordOfTheReaderIsGone(t *testing.T) {
	for name, remove := range map[string]func(*changing){
		"compaction": func(c *changing) { c.compact(0) },
		"erasure":    func(c *changing) { c.erase("y") },
		"retention":  func(c *changing) { testkit.DeleteBefore(c, c.log, 3) },
	} {
		c := &changing{T: t, log: testkit.OpenLog(t, filepath.Join(t.TempDir(), "log"), testkit.Compacted)}
		c.put("a")
		require.NoError(t, c.log.Close())
		older := testkit.CopyDir(t, c.log.Dir(), filepath.Join(t.TempDir(), "older"))
		c.log = testkit.OpenLog(t, c.log.Dir(), testkit.Compacted)
		c.put("b", "c")
		revision := c.log.Revision(3)
		c.replace(func(dir string) { testkit.CopyDir(t, older, dir) })
		c.put("x", "y", "x", "y")
		remove(c)
		require.ErrorIs(t, checkPosition(t, c.log, 3, revision).Cause, seglog.ErrTruncated, name)
	}
}

func TestATruncationAboveTheReaderCanChangeWhatItHasRead(t *testing.T) {
	l := testkit.OpenLog(t, t.TempDir(), testkit.Quick)
	testkit.Plain(t, l, 1)
	producer := &testkit.Producer{T: t, Log: l, ID: 1, Txn: true}
	producer.Send(2)
	producer.End(seglog.Commit)
	revision := l.Revision(3)
	require.NoError(t, l.TruncateTo(3))
	producer.End(seglog.Abort)
	for _, reader := range []*seglog.Log{l, testkit.OpenBeside(t, l, seglog.Options{})} {
		check := checkPosition(t, reader, 3, revision)
		require.Equal(t, []any{seglog.GoBack, int64(1)}, []any{check.Advice, check.Offset})
		require.NoError(t, checkPosition(t, reader, 4, check.Revision).Cause)
	}

	c := &changing{T: t, log: testkit.OpenLog(t, t.TempDir(), testkit.Compacted)}
	c.put("ann", "bob")
	revision = c.log.Revision(2)
	c.remove("bob")
	c.put("cy", "bob")
	c.compact(0)
	require.NoError(t, c.log.TruncateTo(4))
	check := checkPosition(t, c.log, 2, revision)
	require.Equal(t, seglog.ReadAgain, check.Advice)
	require.ErrorIs(t, check.Cause, seglog.ErrTruncated)
	require.NotErrorIs(t, check.Cause, seglog.ErrTombstoneExpired)
	require.ErrorContains(t, check.Cause, "truncated after a compaction")
}

func TestAMarkerThatIsLostAndWrittenAgainConcernsAReaderOnlyIfItDiffers(t *testing.T) {
	for _, first := range []seglog.TransactionResult{seglog.Commit, seglog.Abort} {
		for _, again := range []seglog.TransactionResult{seglog.Commit, seglog.Abort} {
			c := newChanging(t)
			c.put("ann")
			producer := &testkit.Producer{T: t, Log: c.log, ID: 1}
			_, err := c.log.Append([]seglog.Record{testkit.KV("cy", "1")}, &seglog.AppendOptions{Producer: &seglog.Producer{ID: 1, Transactional: true}})
			require.NoError(t, err)
			c.put("bob")
			restore := c.backUp()
			producer.End(first)
			revision := c.log.Revision(3)
			c.replace(restore)
			require.EqualValues(t, 1, checkPosition(t, c.log, 3, revision).Offset, "the transaction is open")
			producer.Log = c.log
			producer.End(again)
			require.Equal(t, map[bool]int64{true: 3, false: 1}[first == again], checkPosition(t, c.log, 3, revision).Offset, "%v, then %v", first, again)
		}
	}
}

func TestAReaderThatBeganDuringAnErasureLearnsOfItAfterACrash(t *testing.T) {
	disk := logtest.NewDisk(logtest.DiskOptions{})
	l := testkit.OpenLog(t, "log", seglog.Options{FS: disk.FS()})
	testkit.AppendEach(t, l, testkit.KV("ann", "1"), testkit.KV("bob", "2"))
	testkit.Roll(t, l)
	require.NoError(t, l.Close())
	l = testkit.OpenLog(t, "log", seglog.Options{FS: disk.FS()})
	var kills []*logtest.Disk
	disk.OnOp(func(logtest.Op) { kills = append(kills, disk.Kill()) })
	_, err := l.Erase(t.Context(), &seglog.EraseOptions{Keys: [][]byte{[]byte("bob")}})
	require.NoError(t, err)
	disk.OnOp(nil)

	var last string // of the last reader that has seen bob
	for _, killed := range kills {
		reader := testkit.OpenLog(t, "log", seglog.Options{FS: killed.FS(), ReadOnly: true})
		if _, err := reader.Get(1); err == nil {
			last = reader.Revision(2)
		}
		require.NoError(t, reader.Close())
		writer := testkit.OpenLog(t, "log", seglog.Options{FS: killed.FS()})
		if _, err := writer.Get(1); err != nil {
			require.ErrorIs(t, checkPosition(t, writer, 2, last).Cause, seglog.ErrErased)
		}
		require.NoError(t, writer.Close())
	}
}

func TestACommittedReaderDoesNotEndBeforeADamagedMarker(t *testing.T) {
	for name, damage := range map[string]func([]byte, int64) []byte{
		"cut":     func(data []byte, marker int64) []byte { return data[:marker] },
		"flipped": func(data []byte, marker int64) []byte { data[marker+70] ^= 1; return data },
	} {
		disk := logtest.NewDisk(logtest.DiskOptions{})
		l := testkit.OpenLog(t, "log", seglog.Options{FS: disk.FS(), AheadBytes: -1})
		producer := &testkit.Producer{T: t, Log: l, ID: 1, Txn: true}
		producer.Send(2)
		producer.End(seglog.Commit)
		testkit.Plain(t, l, 1)
		require.NoError(t, l.Sync())
		killed, file := disk.Kill(), "log/00000000000000000000.log"
		data, err := killed.ReadFile(file)
		require.NoError(t, err)
		require.NoError(t, killed.WriteFile(file, damage(data, testkit.ParseAll(t, data)[1].Position)))

		reader := testkit.OpenLog(t, "log", seglog.Options{FS: killed.FS(), ReadOnly: true})
		for range 2 {
			_, err = reader.Count(t.Context(), 0, nil)
			require.ErrorIs(t, err, seglog.ErrCorrupt, name)
			err = nil
			for _, err = range reader.Records(t.Context(), 0, nil) {
				break
			}
			require.ErrorIs(t, err, seglog.ErrCorrupt, name)
			require.NoError(t, reader.Refresh())
		}
	}
}

func TestADeletedMarkerIsNoMissedRecord(t *testing.T) {
	l := testkit.OpenLog(t, t.TempDir(), testkit.Quick)
	producer := &testkit.Producer{T: t, Log: l, ID: 1, Txn: true}
	producer.Send(2)
	producer.End(seglog.Commit)
	revision := l.Revision(2)
	testkit.Plain(t, l, 2)
	testkit.DeleteBefore(t, l, 3)
	check := checkPosition(t, l, 2, revision)
	require.NoError(t, check.Cause)
	require.EqualValues(t, 3, check.Offset)
	testkit.DeleteBefore(t, l, 4)
	require.ErrorIs(t, checkPosition(t, l, 2, revision).Cause, seglog.ErrOffsetOutOfRange)
}

func TestAPositionWithoutARevisionIsComparedWithTheBounds(t *testing.T) {
	l := testkit.OpenLog(t, t.TempDir(), testkit.Quick)
	testkit.Plain(t, l, 5)
	testkit.DeleteBefore(t, l, 2)
	require.ErrorIs(t, checkPosition(t, l, 1, "").Cause, seglog.ErrOffsetOutOfRange)
	require.NoError(t, checkPosition(t, l, 5, "").Cause)
	require.Equal(t, seglog.ReadAgain, checkPosition(t, l, 6, "").Advice)
	require.NoError(t, l.Close())
	_, err := l.CheckPosition(5, "")
	require.ErrorIs(t, err, seglog.ErrClosed)
}

func TestATombstoneWaitsForAHold(t *testing.T) {
	c := &changing{T: t, log: testkit.OpenLog(t, t.TempDir(), testkit.Compacted)}
	c.put("ann", "bob", "cy")
	c.remove("ann")
	c.remove("bob")
	hold, err := c.log.Hold("reader", 4, 0)
	require.NoError(t, err)
	later := &seglog.CompactOptions{Now: time.Now().Add(2 * testkit.Day)}
	c.compact(0)
	testkit.Compact(t, c.log, later)
	require.Equal(t, []int64{2, 4}, testkit.OffsetsOf(testkit.ReadAll(t, c.log, 0)))
	require.Zero(t, testkit.Compact(t, c.log, later).Passes, "the log is not rewritten while the hold stays")
	hold.Advance(5)
	testkit.Compact(t, c.log, later)
	require.Equal(t, []int64{2}, testkit.OffsetsOf(testkit.ReadAll(t, c.log, 0)))
}

func TestACursorThatHasMissedATombstoneFails(t *testing.T) {
	c := &changing{T: t, log: testkit.OpenLog(t, t.TempDir(), testkit.Compacted)}
	c.put("ann", "bob", "cy")
	c.remove("ann")
	c.put("dan")
	early, ahead, late := c.log.Cursor(nil), c.log.Cursor(nil), c.log.Cursor(nil)
	require.True(t, early.First(t.Context()))
	require.True(t, ahead.Seek(t.Context(), 3))
	c.compact(0)
	require.True(t, late.First(t.Context()))
	c.compact(-1)

	require.True(t, ahead.Next(t.Context()))
	require.True(t, late.Next(t.Context()))
	for range 2 {
		require.False(t, early.Next(t.Context()))
		require.ErrorIs(t, early.Err(), seglog.ErrTombstoneExpired)
	}
	require.True(t, early.First(t.Context()))
	require.True(t, early.Next(t.Context()))
}
