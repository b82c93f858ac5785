package journal

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/vfs"
)

// Replayed says what a replay has done to one partition.
type Replayed struct {
	Dir string
	// Writes counts the appends that the log had lost, and Bytes is their size.
	Writes, Bytes int64
	// Stranded counts the lost appends that come after a hole, that is, after an append that is in
	// neither the log nor the journal. Recovery ends the log at the hole. A power loss can strand
	// only appends that were never acknowledged, but damage to the journal can strand any append.
	Stranded int64
	// Overtaken is true if a broker has loaded the log without a replay of the journal. Nothing is
	// restored, since the broker may have assigned the same offsets to other records.
	Overtaken bool
	Err       error

	tags []tag
	lost map[string][]patch // by file name: what Writes counts, if it was not restored
}

// Exists reports whether a log directory has a journal.
func Exists(fsys vfs.FS, root string) bool {
	_, err := fsys.Stat(filepath.Join(root, layout.JournalDirName))
	return !errors.Is(err, fs.ErrNotExist)
}

// HasFile is like Exists, but returns false if the journal's directory has no journal file.
func HasFile(fsys vfs.FS, root string) bool {
	if !Exists(fsys, root) {
		return false
	}
	files, err := listFiles(fsys, root)
	return err != nil || len(files) > 0
}

// Replay restores the writes that the partitions of a log directory have lost, and removes the
// journal. If a partition fails or is missing (see KeptFor), the other partitions are still replayed and
// the journal is kept. If dryRun is set, Replay only counts the lost writes. The caller must have locked
// the directory.
func Replay(fsys vfs.FS, root string, dryRun bool) ([]Replayed, error) {
	if !Exists(fsys, root) {
		return nil, nil
	}
	logs, err := taggedLogs(fsys, root)
	if err != nil {
		return nil, err
	}
	files, err := replay(fsys, root, logs, dryRun)
	if err != nil || dryRun {
		return logs, err
	}
	files, err = unneeded(fsys, root, files)
	if err != nil || slices.ContainsFunc(logs, func(log Replayed) bool { return log.Err != nil }) {
		return logs, err
	}
	return logs, removeFiles(fsys, root, files...)
}

// ReplayOne is like Replay, but replays only the log in dir, and keeps the journal. The caller must
// have locked that log.
func ReplayOne(fsys vfs.FS, root, dir string) error {
	if !Exists(fsys, root) {
		return nil
	}
	logs := []Replayed{findTags(fsys, dir)}
	if len(logs[0].tags) == 0 {
		return logs[0].Err
	}
	_, err := replay(fsys, root, logs, false)
	return errors.Join(err, logs[0].Err)
}

// taggedLogs returns the partitions that have tags or cannot be listed.
func taggedLogs(fsys vfs.FS, root string) (logs []Replayed, err error) {
	entries, err := fsys.ReadDir(root)
	for _, e := range entries {
		if name, err := layout.ParseDir(e.Name()); err != nil || name.State != layout.Live || e.Type().IsRegular() {
			continue
		}
		if log := findTags(fsys, filepath.Join(root, e.Name())); log.Err != nil || len(log.tags) > 0 {
			logs = append(logs, log)
		}
	}
	return logs, err
}

func findTags(fsys vfs.FS, dir string) Replayed {
	entries, err := fsys.ReadDir(dir)
	log := Replayed{Dir: dir, Err: err, Overtaken: err == nil}
	for _, e := range entries {
		if t, ok := parseTag(e.Name()); ok {
			log.tags = append(log.tags, t)
		}
		log.Overtaken = log.Overtaken && e.Name() != layout.UntouchedName
	}
	return log
}

func listFiles(fsys vfs.FS, root string) (paths []string, err error) {
	dir := filepath.Join(root, layout.JournalDirName)
	entries, err := fsys.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) { // a running writer has retired the journal
		return nil, nil
	}
	for _, e := range entries {
		if name := e.Name(); strings.HasPrefix(name, "v") && strings.HasSuffix(name, fileSuffix) {
			paths = append(paths, filepath.Join(dir, name))
		}
	}
	return paths, err
}

// replay applies all journal files, removes the tags, and returns the paths of the files. If there is no
// file, the tags stay, so that each log reports its missing journal.
func replay(fsys vfs.FS, root string, logs []Replayed, dryRun bool) ([]string, error) {
	files, err := listFiles(fsys, root)
	if err == nil {
		err = apply(fsys, files, logs, dryRun)
	}
	if err != nil || len(files) == 0 {
		return nil, err
	}
	for i := range logs {
		if log := &logs[i]; log.Err == nil && !dryRun {
			log.Err = removeTags(fsys, log.Dir, log.tags)
		}
	}
	return files, nil
}

// apply restores the entries of the journal files, one file at a time.
func apply(fsys vfs.FS, files []string, logs []Replayed, dryRun bool) error {
	for _, path := range files {
		found, err := readEntries(fsys, path, logs)
		if errors.Is(err, fs.ErrNotExist) { // a running writer has replayed or retired the file
			continue
		} else if err != nil {
			return fmt.Errorf("replay the journal: %w", err)
		}
		for i := range logs {
			log := &logs[i]
			for _, t := range log.tags {
				if err := log.restore(fsys, t, found[t.id], dryRun || log.Overtaken); err != nil {
					log.Err = fmt.Errorf("replay the journal: %w", err)
				}
			}
		}
	}
	return nil
}

func readEntries(fsys vfs.FS, path string, logs []Replayed) (map[uint64][]entry, error) {
	if !strings.HasPrefix(filepath.Base(path), versionPrefix) {
		return nil, fmt.Errorf("a newer seglog wrote %s; open the directory with that one: %w", path, errors.ErrUnsupported)
	}
	content, err := vfs.ReadFile(fsys, path, MaxBytes)
	found := map[uint64][]entry{}
	for _, log := range logs {
		for _, t := range log.tags {
			found[t.id] = nil
		}
	}
	collect(content, found)
	return found, err
}

// restore writes entries to their segment, and fsyncs it. It also rewrites entries that appear to
// be present: after a failed fsync, the page cache may hold data that the disk does not.
func (r *Replayed) restore(fsys vfs.FS, t tag, entries []entry, countOnly bool) (err error) {
	if len(entries) == 0 || checkpoint.HasOutdatedCopy(fsys, r.Dir) { // that close has removed the tag too
		return nil
	}
	mode := os.O_RDWR
	if countOnly {
		mode = os.O_RDONLY
	}
	f, err := fsys.OpenFile(filepath.Join(r.Dir, layout.LogName(t.segment)), mode, 0)
	if errors.Is(err, fs.ErrNotExist) {
		return nil // retention has removed the segment
	} else if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	slices.SortFunc(entries, func(a, b entry) int { return cmp.Compare(a.position, b.position) })
	switch unneeded := isUnneededInCopy(fsys, r.Dir, f, t, entries); {
	case unneeded && countOnly:
		return nil
	case unneeded:
		return f.Sync()
	case !countOnly:
		if err := checkpoint.RemoveDurableEndIfAhead(fsys, r.Dir); err != nil {
			return err
		}
	}
	present, end, stranded := make([]byte, maxUnawaited), entries[0].position, false
	var lost []entry
	for _, e := range entries {
		stranded = stranded || e.position > end && nothingAt(f, end)
		end = e.end()
		// An entry whose bytes cannot be read from the segment counts as lost.
		if n, _ := vfs.ReadFull(f, present[:len(e.data)], e.position); !bytes.Equal(present[:n], e.data) {
			r.Writes, r.Bytes = r.Writes+1, r.Bytes+int64(len(e.data))
			if stranded {
				r.Stranded++
			}
			if countOnly {
				lost = append(lost, entry{e.position, bytes.Clone(e.data)}) // a copy, so that the file's content is freed
			}
		}
		if countOnly {
			continue
		}
		if _, err := vfs.WriteFull(f, e.data, e.position); err != nil {
			return err
		}
	}
	if len(lost) > 0 {
		r.noteLost(fsys, t, lost)
	}
	if countOnly {
		return nil
	}
	return f.Sync()
}

// nothingAt reports whether the segment file ends, or contains zeros, at a position where a batch
// should begin.
func nothingAt(f vfs.File, position int64) bool {
	var offsetAndLength [12]byte
	_, err := vfs.ReadFull(f, offsetAndLength[:], position)
	return err != nil || offsetAndLength == [12]byte{}
}

// StrandedCause explains Replayed.Stranded to users.
const StrandedCause = "an earlier append is missing, so the log ends before them; either they were never acknowledged, or the journal is damaged"
