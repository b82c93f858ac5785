package journal

import (
	"bytes"
	"encoding/binary"
	"path/filepath"
	"slices"

	"github.com/seglog/seglog/internal/base/crc32c"
	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/files/manifest"
	"github.com/seglog/seglog/internal/vfs"
)

// This file finds the tags and the records of truncations that an earlier pass of rsync has left in a copy of a log.
// A replay would write them over newer records. A file that cannot be read proves nothing.

// readManifest returns the manifest of the log in dir, or nil.
func readManifest(fsys vfs.FS, dir string) *manifest.Manifest {
	file := manifest.File{FS: fsys, Path: filepath.Join(dir, layout.ManifestName)}
	if file.Read(0) != nil || file.Manifest().ID == 0 {
		return nil
	}
	return file.Manifest()
}

// hasOutdatedTail reports whether the truncation of the log's Tail has ended. Until then the log is not closed, and its
// manifest counts more truncations than its note of the durable end.
func hasOutdatedTail(fsys vfs.FS, dir string) bool {
	if state, err := (&checkpoint.StateFiles{FS: fsys, Dir: dir}).Read(); err == nil && state.Clean != nil {
		return true
	}
	note := checkpoint.CopiedNote(fsys, dir)
	if note == nil {
		return false
	}
	m := readManifest(fsys, dir)
	return m != nil && (note.Manifest != m.ID || uint32(note.Truncations) == uint32(m.Truncations))
}

// isUnneededInCopy reports whether the log in dir is a copy whose segment f has all of a tag's entries, or has been
// changed since the tag was removed. The entries are sorted by position.
func isUnneededInCopy(fsys vfs.FS, dir string, f vfs.File, t tag, entries []entry) bool {
	note := checkpoint.CopiedNote(fsys, dir)
	if note == nil {
		return false
	}
	present := make([]byte, maxUnawaited)
	i := slices.IndexFunc(entries, func(e entry) bool {
		n, _ := vfs.ReadFull(f, present[:len(e.data)], e.position)
		return !bytes.Equal(present[:n], e.data)
	})
	if i < 0 {
		return true
	}
	if m := readManifest(fsys, dir); m != nil {
		sealed, listed := m.At(t.segment)
		if note.Manifest != m.ID || listed && sealed.Size != manifest.AnySize && entries[len(entries)-1].end() > sealed.Size {
			return true
		}
	}
	return contradicts(f, entries[i])
}

// The places of a batch's fields. The length counts the bytes after it, and the checksum covers those after it.
const batchLengthEnd, batchCRCEnd = 12, 21

// contradicts reports whether the segment has an intact batch with other bytes than the entry in its place. A crash
// leaves only the entry's own batches there, or damage.
func contradicts(f vfs.File, e entry) bool {
	info, err := f.Stat()
	if err != nil {
		return false
	}
	var header [batchCRCEnd]byte
	for at, next := int64(0), int64(0); at < e.end(); at = next {
		if _, err := vfs.ReadFull(f, header[:], at); err != nil {
			return false
		}
		next = at + batchLengthEnd + int64(binary.BigEndian.Uint32(header[batchLengthEnd-4:]))
		if next <= at+batchCRCEnd || next > info.Size() {
			return false
		} else if next <= e.position {
			continue
		}
		batch := make([]byte, next-at)
		if _, err := vfs.ReadFull(f, batch, at); err != nil || crc32c.Sum(batch[batchCRCEnd:]) != binary.BigEndian.Uint32(header[batchCRCEnd-4:]) {
			return false
		}
		// A torn write may differ in the fields before the checksum.
		if at < e.position || next > e.end() || !bytes.Equal(batch[batchCRCEnd:], e.data[at-e.position+batchCRCEnd:next-e.position]) {
			return true
		}
	}
	return false
}
