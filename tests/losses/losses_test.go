package losses_test

import (
	"encoding/binary"
	"os"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/seglog/seglog/logtest"
)

// loss removes or damages files of the stopped directory, or replaces them by older versions.
type loss struct {
	name string
	// touches has a letter for each thing that the loss changes. Two losses that share one are not paired.
	// f, m and l are the first, middle and last segment.
	touches string
	// applies is nil if the loss applies to every setup.
	applies func(setup) bool
	apply   func(w *world, s segments)
}

// segments has the paths of three local .log files, as they were before any loss.
type segments struct{ first, middle, last string }

// everything is the touches value of a loss that affects the whole partition directory.
const everything = "fmlDSMTP"

var losses = []loss{
	{"first-segment", "f", nil, func(w *world, s segments) { w.removeSegment(s.first) }},
	{"first-log", "f", nil, func(w *world, s segments) { w.removeFiles(s.first) }},
	{"middle-segment", "m", nil, func(w *world, s segments) { w.removeSegment(s.middle) }},
	{"middle-log", "m", nil, func(w *world, s segments) { w.removeFiles(s.middle) }},
	{"middle-cut-at-batch", "m", nil, func(w *world, s segments) { w.cut(s.middle, 0) }},
	{"middle-cut-in-batch", "m", nil, func(w *world, s segments) { w.cut(s.middle, 30) }},
	{"middle-damaged", "m", nil, func(w *world, s segments) { w.damage(s.middle) }},
	{"last-segment", "l", nil, func(w *world, s segments) { w.removeSegment(s.last) }},
	{"last-log", "l", nil, func(w *world, s segments) { w.removeFiles(s.last) }},
	{"last-cut-at-batch", "l", nil, func(w *world, s segments) { w.cut(s.last, 0) }},
	{"last-cut-in-batch", "l", nil, func(w *world, s segments) { w.cut(s.last, 30) }},
	{"last-damaged", "l", nil, func(w *world, s segments) { w.damage(s.last) }},
	{"older-last-segment", "l", nil, func(w *world, s segments) { w.putBack(w.olderSegment, stem(s.last)) }},
	{"all-segments", "fmlP", nil, func(w *world, _ segments) { w.removeFiles(w.files("0000000000")...) }},
	{"deleted-files", "D", nil, func(w *world, _ segments) {
		w.removeFiles(w.files(".deleted")...)
		w.lost.manifest = w.lost.manifest || w.owner == aBrokersDir // it looks as if the broker had changed the log
	}},
	{"snapshots", "P", nil, func(w *world, _ segments) { w.removeFiles(w.files(".snapshot")...) }},
	{"state", "S", nil, func(w *world, _ segments) {
		w.removeFiles(w.files("seglog.state")...)
		w.lost.state = true
	}},
	{"older-state", "S", nil, func(w *world, _ segments) {
		w.putBack(w.olderPartition, "seglog.state")
		w.lost.state = true
	}},
	{"manifest", "M", nil, func(w *world, _ segments) {
		w.removeFiles(w.files("seglog.manifest")...)
		w.lost.manifest = true
	}},
	{"older-manifest", "M", nil, func(w *world, _ segments) {
		w.putBack(w.olderPartition, "seglog.manifest")
		w.lost.manifest = true
	}},
	{"tier-list", "T", func(s setup) bool { return s.shipping == tiers }, func(w *world, _ segments) {
		w.removeFiles(w.files("seglog.tiers")...)
		w.lost.tierList = true
	}},
	{"partition", everything, nil, func(w *world, _ segments) {
		w.removePartition()
		w.lost.state, w.lost.manifest, w.lost.directory, w.lost.partition = true, true, true, true
	}},
	{"older-partition", everything, nil, func(w *world, _ segments) {
		w.putBack(w.olderPartition, "")
		w.lost.state, w.lost.manifest, w.lost.directory = true, true, true
	}},
	{"partition-list", "L", func(s setup) bool { return s.owner != aLog }, func(w *world, _ segments) {
		w.removeFiles(root + "/seglog.partitions")
		w.lost.partitionList = true
	}},
}

// lose applies the losses of these names.
func (w *world) lose(names ...string) {
	logs := w.files(".log")
	logs = slices.DeleteFunc(logs, func(name string) bool { return !strings.HasSuffix(name, ".log") })
	if len(logs) < 3 {
		w.t.Fatalf("the partition has only the segments %v", logs)
	}
	s := segments{logs[0], logs[(len(logs)-1)/2], logs[len(logs)-1]}
	for _, name := range names {
		losses[slices.IndexFunc(losses, func(l loss) bool { return l.name == name })].apply(w, s)
	}
	w.disk.SyncAll()
	w.lost.lastBase = w.baseOf(s.last)
	w.lost.lastLog = !slices.Contains(w.files(""), s.last)
	w.lost.lastIndexes = len(w.files(stem(s.last)+"index")) == 0
	if w.owner == aBrokersDir && slices.Contains(names, "deleted-files") { // the broker may have truncated the log
		w.lost.lastIndexes = true
	}
}

// stem returns the common prefix of a segment's file names.
func stem(logFile string) string { return strings.TrimSuffix(path.Base(logFile), "log") }

func (w *world) baseOf(logFile string) int64 {
	base, err := strconv.ParseInt(path.Base(logFile)[:20], 10, 64)
	w.must(err)
	return base
}

// files returns the sorted paths of the partition's files whose names contain a text.
func (w *world) files(text string) []string { return filesOn(w.disk, text) }

func filesOn(disk *logtest.Disk, text string) (paths []string) {
	entries, _ := disk.FS().ReadDir(partition) // a lost directory has no files
	for _, e := range entries {
		if !e.IsDir() && strings.Contains(e.Name(), text) {
			paths = append(paths, partition+"/"+e.Name())
		}
	}
	slices.Sort(paths)
	return paths
}

func (w *world) removeFiles(paths ...string) {
	for _, name := range paths {
		w.must(w.disk.FS().Remove(name))
	}
}

func (w *world) removeSegment(logFile string) { w.removeFiles(w.files(stem(logFile))...) }

func (w *world) removePartition() { w.removeTree(partition) }

func (w *world) removeTree(name string) {
	entries, _ := w.disk.FS().ReadDir(name) // a file has no entries
	for _, e := range entries {
		w.removeTree(name + "/" + e.Name())
	}
	if err := w.disk.FS().Remove(name); !os.IsNotExist(err) {
		w.must(err)
	}
}

// putBack replaces the files whose names contain a text by those of an older disk, with their times.
func (w *world) putBack(older *logtest.Disk, text string) {
	w.removeFiles(w.files(text)...)
	for _, name := range filesOn(older, text) {
		data, err := older.ReadFile(name)
		w.must(err)
		info, err := older.FS().Stat(name)
		w.must(err)
		w.must(w.disk.WriteFile(name, data))
		w.must(w.disk.FS().SetModTime(name, info.ModTime()))
	}
}

// edit changes a .log file but keeps its mtime, as a failing disk does. change gets the end position of
// the first batch.
func (w *world) edit(name string, change func(data []byte, firstEnd int) []byte) {
	data, err := w.disk.ReadFile(name)
	w.must(err)
	info, err := w.disk.FS().Stat(name)
	w.must(err)
	w.must(w.disk.WriteFile(name, change(data, 12+int(binary.BigEndian.Uint32(data[8:])))))
	w.must(w.disk.FS().SetModTime(name, info.ModTime()))
}

// cut keeps the first batch of a segment, and some bytes of the second.
func (w *world) cut(name string, extra int) {
	w.edit(name, func(data []byte, firstEnd int) []byte { return data[:firstEnd+extra] })
}

// damage changes a byte in the first batch of a segment.
func (w *world) damage(name string) {
	w.edit(name, func(data []byte, firstEnd int) []byte {
		data[firstEnd-3] ^= 0x55
		return data
	})
}
