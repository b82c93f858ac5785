package manifest

import (
	"bytes"
	"errors"
	"fmt"
	"hash/crc32"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog/internal/testkit/doccomment"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/internal/vfs/crashfs"
	"github.com/seglog/seglog/internal/vfs/faultfs"
)

const fileName = "seglog.manifest"

// text returns a file with these lines and their checksums.
func text(lines ...string) string {
	all := []byte("version 2\n")
	for _, line := range lines {
		all = fmt.Appendf(all, "%s %08x\n", line, crc32.Checksum([]byte(line), crc32.MakeTable(crc32.Castagnoli)))
	}
	return string(all)
}

func diskWith(t testing.TB, content string) *crashfs.FS {
	disk := crashfs.New(crashfs.Options{})
	require.NoError(t, vfs.WriteFileAtomic(disk, fileName, []byte(content)))
	return disk
}

func read(t testing.TB, disk vfs.FS) *File {
	f := &File{FS: disk, Path: fileName}
	require.NoError(t, f.Read(1))
	return f
}

func record(t testing.TB, f *File, edits ...Edit) {
	f.Note(true, edits...)
	require.NoError(t, f.Flush())
}

// begun returns the synced file of a new log.
func begun(t testing.TB, disk vfs.FS) *File {
	f := read(t, disk)
	f.Note(false, edit(opLog, id, 1), Start(0, false))
	require.NoError(t, f.Flush())
	f.owed = true
	require.NoError(t, errors.Join(f.Flush(), disk.SyncDir(".")))
	return f
}

// content returns the lines of the file, and the number of zeros after them.
func content(t *testing.T, f *File) (lines string, zeros int) {
	data, err := vfs.ReadFile(f.FS, f.Path, 1<<20)
	require.NoError(t, err)
	lines = string(bytes.TrimRight(data, "\x00"))
	return lines, len(data) - len(lines)
}

// outdate writes as many outdated edits as the file may have. One more makes Flush replace it.
func outdate(t *testing.T, f *File) {
	for i := range int64(slack - 2) {
		f.Note(true, Start(i, false))
	}
	require.NoError(t, f.Flush())
}

// requireOneOf requires that a power cut now would leave one of the manifests.
func requireOneOf(t *testing.T, disk *crashfs.FS, want ...Manifest) {
	t.Helper()
	for state := range disk.States(30, 1) {
		require.Contains(t, want, copyOf(read(t, state.FS()).Manifest()), state.String())
	}
}

func TestAManifestWithoutContentsIsRead(t *testing.T) {
	const ofVersion050 = `version 1
log 50308357340083990 1; start ffb21f9b
segment 0 1200 1200 1048511 9d5818d0
segment 1200 2400 2400 1048490 d8f67e27
swap 0 2391 2400 20114; rewritten 2 0 2400 038f8ed6
swapped 1 9d6b0640
`
	require.Equal(t, []Segment{sealed(0, 2391, 2400, 20114)}, read(t, diskWith(t, ofVersion050)).Manifest().Segments)
}

func TestThePackageCommentHasAValidExample(t *testing.T) {
	example := doccomment.Example(t, "doc.go", "version 2\n")
	compacted := Segment{0, 2391, 2400, 20114, Content{1502276930, 2209871455, 19240}, 1798761720904417362}
	want := Manifest{ID: 50308357340083990, Number: 2, Segments: []Segment{compacted}, Changes: []Change{{Rewritten, 2, 0, 2400, false, false}}}
	require.Equal(t, want, copyOf(read(t, diskWith(t, example)).Manifest()))

	f := read(t, crashfs.New(crashfs.Options{}))
	f.Note(false, edit(opLog, want.ID, 1), Start(0, false))
	require.NoError(t, f.Flush())
	record(t, f, List(Segment{0, 1200, 1200, 1048511, Content{2864051702, 917340266, 1047637}, 1798761600113204518}))
	record(t, f, List(Segment{1200, 2400, 2400, 1048490, Content{40177315, 3310958841, 1047616}, 1798761660271530077}))
	record(t, f, Swap(want.Segments[0]), f.Manifest().Change(Rewritten, 0, 2400))
	record(t, f, Swapped(true))
	lines, _ := content(t, f)
	require.Equal(t, example, lines)
}

func TestFlushAppendsInPlace(t *testing.T) {
	disk := crashfs.New(crashfs.Options{})
	f := begun(t, disk)
	var ops []crashfs.Kind
	disk.OnOp(func(op crashfs.Op) { ops = append(ops, op.Kind) })
	require.NoError(t, f.Flush())
	require.Empty(t, ops)

	f.Note(false, List(sealed(0, 10, 10, AnySize)))
	require.NoError(t, f.Flush())
	require.Equal(t, []crashfs.Kind{crashfs.Write}, ops, "a roll costs no fsync")

	ops = nil
	f.Note(true, edit(Rewritten, 2, 0, 10))
	require.EqualValues(t, 1, f.Durable)
	require.NoError(t, f.Flush())
	require.EqualValues(t, 2, f.Durable)
	require.Equal(t, []crashfs.Kind{crashfs.Write, crashfs.Sync}, ops)
	lines, _ := content(t, f)
	require.Equal(t, text("log 7 1; start", "segment 0 10 10 -1", "rewritten 2 0 10"), lines)

	for base := int64(10); base < 3000; base += 10 {
		record(t, f, List(sealed(base, base+10, base+10, 1<<20)))
		_, zeros := content(t, f)
		require.GreaterOrEqual(t, zeros, 1024)
	}
	require.NotContains(t, ops, crashfs.Rename, "no line is outdated")
}

func TestRead(t *testing.T) {
	valid := Manifest{ID: id, Number: 1, Start: 5}
	for name, c := range map[string]struct {
		content string
		want    Manifest // with an ID of 0, the other fields do not matter
	}{
		"valid":                  {text("log 7 1", "start 5"), valid},
		"with zeros":             {text("log 7 1", "start 5") + strings.Repeat("\x00", 2000), valid},
		"zeros before a line":    {text("log 7 1", "start 5") + "\x00\x00" + text("start 9")[len(header):], valid},
		"no number":              {text("log 7 1", "start 5", "start 8; start x", "start 9"), valid},
		"too large a number":     {text("log 7 1", "start 5", "start 9223372036854775808"), valid},
		"an empty line":          {text("log 7 1", "start 5", "", "start 9"), valid},
		"empty":                  {"", Manifest{}},
		"only zeros":             {strings.Repeat("\x00", 4096), Manifest{}},
		"only the version":       {text(), Manifest{}},
		"a later version":        {strings.Replace(text("log 7 1"), "1", "2", 1), Manifest{}},
		"no first line":          {text("start 5"), Manifest{}},
		"an unknown edit":        {text("log 7 1", "shredded 2 0 9"), Manifest{}},
		"an unknown edit, early": {text("log 7 1", "shredded 2 0 9; start 5", "start 9"), Manifest{}},
	} {
		t.Run(name, func(t *testing.T) {
			if m := read(t, diskWith(t, c.content)).Manifest(); c.want.ID == 0 {
				require.Zero(t, m.ID)
			} else {
				require.Equal(t, c.want, copyOf(m))
			}
		})
	}
}

func TestAnUnreadableFileIsNotAMissingOne(t *testing.T) {
	require.Zero(t, read(t, crashfs.New(crashfs.Options{})).Manifest().ID)
	disk := faultfs.New(diskWith(t, text("log 7 1"))).Fail(faultfs.Op(faultfs.Read), syscall.EIO)
	require.ErrorIs(t, (&File{FS: disk, Path: fileName}).Read(1), syscall.EIO)
}

// The next line is as long as the damaged one, so the line after that would be valid again if it stayed.
func TestADamagedLineEndsTheFile(t *testing.T) {
	lines := []string{"log 7 1", "start 5; rewritten 2 0 9", "truncated 3 7 1"}
	good := text(lines...)
	for at := len(text(lines[0])); at < len(text(lines[:2]...)); at++ {
		flipped := []byte(good)
		flipped[at] ^= 1
		for _, damaged := range []string{good[:at], good[:at] + strings.Repeat("\x00", 2000), string(flipped)} {
			f := read(t, diskWith(t, damaged))
			require.Equal(t, Manifest{ID: id, Number: 1}, copyOf(f.Manifest()), "%q", damaged)
			record(t, f, Start(6, false), edit(Rewritten, 2, 0, 8))
			got, _ := content(t, f)
			require.Equal(t, text(lines[0], "start 6; rewritten 2 0 8"), got)
		}
	}
}

// flushes has each way in which Flush writes. Each function returns a synced file and the edits to record.
var flushes = map[string]func(*testing.T, vfs.FS) (*File, []Edit){
	"create": func(t *testing.T, disk vfs.FS) (*File, []Edit) {
		return read(t, disk), []Edit{edit(opLog, id, 1), Start(5, false)}
	},
	"rebuild": func(t *testing.T, disk vfs.FS) (*File, []Edit) {
		return begun(t, disk), []Edit{edit(opLog, otherID, 2, 1), Start(5, false)}
	},
	"append": func(t *testing.T, disk vfs.FS) (*File, []Edit) {
		return begun(t, disk), []Edit{Start(5, false), edit(Truncated, 2, 9, 1)}
	},
	"grow": func(t *testing.T, disk vfs.FS) (*File, []Edit) {
		edits := []Edit{edit(Rewritten, 2, 0, 9)}
		for base := int64(1e15); len(edits) < 70; base++ {
			edits = append(edits, List(sealed(base, base+1, base+1, 1<<30)))
		}
		return begun(t, disk), edits
	},
	"replace": func(t *testing.T, disk vfs.FS) (*File, []Edit) {
		f := begun(t, disk)
		outdate(t, f)
		return f, []Edit{Start(300, false), Start(301, false), edit(Truncated, 2, 400, 1)}
	},
}

func TestAPowerCutLeavesAllEditsOrNone(t *testing.T) {
	for name, prepare := range flushes {
		t.Run(name, func(t *testing.T) {
			disk := crashfs.New(crashfs.Options{})
			f, edits := prepare(t, disk)
			before := copyOf(f.Manifest())
			f.Note(true, edits...)
			after, renamed := copyOf(f.Manifest()), false
			disk.OnOp(func(op crashfs.Op) {
				renamed = renamed || op.Kind == crashfs.Rename
				requireOneOf(t, disk, before, after)
			})
			require.NoError(t, f.Flush())
			requireOneOf(t, disk, after)
			require.Equal(t, name != "append" && name != "grow", renamed)
		})
	}
}

// The faults include an fsync that fails and drops the data, and a disk that fills up.
func TestFlushSucceedsOnlyIfTheEditsAreDurable(t *testing.T) {
	for name, prepare := range flushes {
		t.Run(name, func(t *testing.T) {
			var setup int
			calls := faultfs.Record(crashfs.New(crashfs.Options{}), func(faulty *faultfs.FS) {
				f, edits := prepare(t, faulty)
				setup = faulty.Calls()
				record(t, f, edits...)
			})
			for fault := range faultfs.Faults(calls[setup:]) {
				t.Run(fault.String(), func(t *testing.T) {
					disk := crashfs.New(crashfs.Options{})
					faulty := faultfs.New(disk)
					fault.Arm(faulty)
					f, edits := prepare(t, faulty)
					before := copyOf(f.Manifest())
					f.Note(true, edits...)
					after := copyOf(f.Manifest())
					err := f.Flush()
					if faulty.Clear(); err != nil {
						require.Less(t, f.Durable, after.Number)
						require.True(t, f.Unwritten())
						requireOneOf(t, disk, before, after)
						require.NoError(t, f.Flush())
					}
					require.Equal(t, after.Number, f.Durable)
					requireOneOf(t, disk, after)
					record(t, f, Delete(3))
					requireOneOf(t, disk, copyOf(f.Manifest()))
					require.Zero(t, faulty.Open())
				})
			}
		})
	}
}

func TestTheNextProcessRepeatsAFailedFsync(t *testing.T) {
	disk := crashfs.New(crashfs.Options{})
	faulty := faultfs.New(disk)
	f := begun(t, faulty)
	faulty.FailAndForget(faultfs.Op(faultfs.Sync), syscall.EIO)
	f.Note(true, edit(Truncated, 2, 9, 1))
	require.ErrorIs(t, f.Flush(), syscall.EIO)

	next := read(t, disk)
	require.EqualValues(t, 2, next.Manifest().Number, "the page cache has the line")
	require.EqualValues(t, 1, next.Durable)
	require.NoError(t, next.Flush())
	requireOneOf(t, disk, copyOf(f.Manifest()))
}

func TestAFullDiskHasRoomForRemovals(t *testing.T) {
	for _, long := range []bool{false, true} {
		disk := crashfs.New(crashfs.Options{})
		f := begun(t, disk)
		if long {
			outdate(t, f)
		}
		free, err := disk.FreeSpace(".")
		require.NoError(t, err)
		disk.SetCapacity(crashfs.DefaultCapacity - free)
		before, _ := content(t, f)
		for offset := int64(1000); err == nil; offset++ {
			require.Less(t, offset, int64(2000), "the disk is not full")
			f.Note(true, Start(offset, false))
			if err = f.Flush(); err == nil && offset%20 == 0 {
				requireOneOf(t, disk, copyOf(f.Manifest()))
			}
		}
		require.True(t, vfs.IsNoSpace(err), err)
		after, _ := content(t, f)
		require.Greater(t, len(after)-len(before), 1000)

		disk.SetCapacity(1 << 20)
		require.NoError(t, f.Flush())
		requireOneOf(t, disk, copyOf(f.Manifest()))
	}
}

// After the rename, a write in place would go to a file whose name a power cut can take back.
func TestAFullDiskFailsTheSyncOfTheNewName(t *testing.T) {
	disk := crashfs.New(crashfs.Options{})
	faulty := faultfs.New(disk)
	f, edits := flushes["replace"](t, faulty)
	faulty.Fail(faultfs.Op(faultfs.SyncDir), syscall.ENOSPC)
	f.Note(true, edits...)
	for range 2 {
		require.ErrorIs(t, f.Flush(), syscall.ENOSPC)
	}
	faulty.Clear()
	require.NoError(t, f.Flush())
	requireOneOf(t, disk, copyOf(f.Manifest()))
}

func TestAHardLinkKeepsItsContent(t *testing.T) {
	dir := t.TempDir()
	f, link := &File{FS: vfs.OS, Path: filepath.Join(dir, fileName)}, &File{FS: vfs.OS, Path: filepath.Join(dir, "copy")}
	record(t, f, edit(opLog, id, 1))
	require.NoError(t, os.Link(f.Path, link.Path))
	record(t, f, Start(5, false))
	for file, start := range map[*File]int64{f: 5, link: 0} {
		require.NoError(t, file.Read(1))
		require.Equal(t, Manifest{ID: id, Number: 1, Start: start}, copyOf(file.Manifest()))
	}
}

func TestFlushRestoresARemovedOrEmptiedFile(t *testing.T) {
	for _, lose := range []func(vfs.FS) error{
		func(disk vfs.FS) error { return disk.Remove(fileName) },
		func(disk vfs.FS) error { return vfs.WriteFileAtomic(disk, fileName, nil) },
	} {
		disk := crashfs.New(crashfs.Options{})
		f := begun(t, disk)
		require.NoError(t, lose(disk))
		record(t, f, Start(5, false))
		requireOneOf(t, disk, Manifest{ID: id, Number: 1, Start: 5})
	}
}

func TestALongFileIsRewritten(t *testing.T) {
	disk := crashfs.New(crashfs.Options{})
	f, r, renames := begun(t, disk), rand.New(rand.NewPCG(1, 4)), 0
	disk.OnOp(func(op crashfs.Op) {
		if op.Kind == crashfs.Rename {
			renames++
		}
	})
	for step := range 2000 {
		record(t, f, randomEdit(r, f.Manifest()))
		if step%50 == 0 {
			m := f.Manifest()
			lines, _ := content(t, f)
			require.LessOrEqual(t, strings.Count(lines, "\n"), 2*(len(m.Segments)+len(m.Changes))+slack+1)
			f = read(t, disk)
			require.Equal(t, copyOf(m), copyOf(f.Manifest()))
		}
	}
	require.Positive(t, renames)
	require.LessOrEqual(t, renames, 2000/(slack-10))
}

// FuzzRead reads its input as a file, and as lines with valid checksums.
func FuzzRead(f *testing.F) {
	f.Add(text("log 7 1; start", "segment 0 10 10 500"))
	f.Add("log 7 1 1 1\nswap 0 5 9 -1; swapped -1\nswapped 9223372036854775807\nshipped 3; checked 4; deleted 2")
	f.Add("log 7\nsegment 9 5 -9223372036854775808\nsegment -5 0 9223372036854775807 1\nunlist -1; start 9223372036854775807")
	f.Add("log 7 1\n" + strings.Repeat("lost 2 -1 9; truncated 3 4 1; resumed 9 4 3; adopted 9; conflict 9 1 2\n", 30))
	f.Fuzz(func(t *testing.T, input string) {
		for _, data := range []string{input, text(strings.Split(input, "\n")...)} {
			disk := diskWith(t, data)
			var before, after runtime.MemStats
			runtime.ReadMemStats(&before)
			m := read(t, disk).Manifest()
			lost, _ := m.Explain(Point{}, span(0, 1<<62))
			m.Follows(Point{})
			runtime.ReadMemStats(&after)
			require.Less(t, after.TotalAlloc-before.TotalAlloc, uint64(4<<20+1000*len(data)))
			require.False(t, slices.ContainsFunc(lost, func(r Range) bool { return r.First >= r.Next }))
			require.LessOrEqual(t, len(m.Changes), maxChanges)
			for i := 1; i < len(m.Segments); i++ {
				require.LessOrEqual(t, m.Segments[i-1].Next, m.Segments[i].Base)
			}
		}
	})
}

func TestEachNumberOfASegmentIsReadBack(t *testing.T) {
	for _, n := range []int64{0, 1, -1, 1798761600113204518, math.MaxInt64, math.MinInt64} {
		want := List(Segment{1, 2, 3, n, Content{math.MaxUint32, 5, 6}, n})
		line := appendLine(nil, want)
		require.Equal(t, []Edit{want}, parseLine(nil, string(line), line))
	}
	for _, text := range []string{"9223372036854775808", "99999999999999999999", "1x", " 1", "-"} {
		_, _, ok := cutNumber(text)
		require.False(t, ok, text)
	}
}

func TestAFileOfVersion1GetsTheNewVersionInPlace(t *testing.T) {
	data := []byte(header1)
	for _, e := range []Edit{
		edit(opLog, 7, 1), edit(opSegment, 0, 10, 10, 99),
		edit(opSegment, 0, 10, 0, 5, 6), edit(opSegment, 0, 0, 0, 2, 77), edit(opSegment, 4, -1, 0, 123),
	} {
		data = appendLine(data, e)
	}
	f := File{FS: vfs.OS, Path: filepath.Join(t.TempDir(), "seglog.manifest")}
	require.NoError(t, os.WriteFile(f.Path, append(data, make([]byte, 2*reserve)...), 0o644))
	before, err := os.Stat(f.Path)
	require.NoError(t, err)
	for range 2 {
		require.NoError(t, f.Read(1))
		m := f.Manifest()
		require.Equal(t, []Segment{{End: 10, Next: 10, Size: 99}}, m.Segments)
		require.Equal(t, []Times{{0, 10, 5, 6}}, m.Times)
		require.Equal(t, []AbortedSum{{0, 2, 77}}, m.AbortedSums)
		require.Equal(t, []Writer{{4, 123}}, m.Writers)
		require.False(t, f.Unwritten() || f.IsOutdated())
		reader := File{FS: vfs.OS, Path: f.Path}
		require.NoError(t, reader.Read(1))
		require.NoError(t, f.Commit(Shipped(1)))
		require.True(t, reader.IsOutdated())
	}
	data, err = os.ReadFile(f.Path)
	require.NoError(t, err)
	require.Equal(t, header, string(data[:len(header)]))
	after, err := os.Stat(f.Path)
	require.NoError(t, err)
	require.True(t, os.SameFile(before, after))
}
