package journal

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/seglog/seglog/internal/base/crc32c"
	"github.com/seglog/seglog/internal/vfs"
)

// The package comment describes the files.
const (
	// MinBytes and MaxBytes bound the size of a journal.
	MinBytes, MaxBytes = 1 << 10, 256 << 20

	fileSuffix    = ".journal"
	versionPrefix = "v1-"

	magic      = "\xf5SJ1"
	crcAt      = 4
	idAt       = 8
	positionAt = 16
	lengthAt   = 20
	headerSize = 24
)

// lockOf returns the path of the file that the writer of a journal file holds locked.
func lockOf(path string) string { return strings.TrimSuffix(path, fileSuffix) + ".lock" }

func appendEntry(b []byte, id uint64, position int64, data []byte) []byte {
	start := len(b)
	b = append(b, magic+"\x00\x00\x00\x00"...)
	b = binary.BigEndian.AppendUint64(b, id)
	b = binary.BigEndian.AppendUint32(b, uint32(position))
	b = binary.BigEndian.AppendUint32(b, uint32(len(data)))
	b = append(b, data...)
	binary.BigEndian.PutUint32(b[start+crcAt:], crc32c.Sum(b[start+idAt:]))
	return b
}

// An entry holds the bytes of one write and their position in the segment file.
type entry struct {
	position int64
	data     []byte
}

// collect appends each intact entry in b to the map `found`, but only if the entry's id is already a
// key of that map. It locates entries by searching for their magic bytes, so only the damaged entries
// are lost. Record data cannot be mistaken for an entry, because producers do not know the ids.
func collect(b []byte, found map[uint64][]entry) {
	for {
		at := bytes.Index(b, []byte(magic))
		if at < 0 || len(b)-at < headerSize {
			return
		}
		b = b[at:]
		id, length := binary.BigEndian.Uint64(b[idAt:]), binary.BigEndian.Uint32(b[lengthAt:])
		position, end := int32(binary.BigEndian.Uint32(b[positionAt:])), headerSize+int(length)
		entries, wanted := found[id]
		if !wanted || position < 0 || length > maxUnawaited || end > len(b) || crc32c.Sum(b[idAt:end]) != binary.BigEndian.Uint32(b[crcAt:]) {
			b = b[len(magic):]
			continue
		}
		found[id], b = append(entries, entry{int64(position), b[headerSize:end]}), b[end:]
	}
}

// A tag assigns the journal entries that have a given id to a segment.
type tag struct {
	segment int64
	id      uint64
}

// A tag file is named like an unfinished KRaft snapshot with an impossible epoch. Releases of seglog
// that have no journal remove such files before they write to a log, so a later replay cannot
// overwrite the records that those releases wrote.
const tagInfix, tagSuffix = "-2147483647-", ".checkpoint.part"

func (t tag) name() string { return fmt.Sprintf("%020d%s%d%s", t.segment, tagInfix, t.id, tagSuffix) }

func (t tag) path(dir string) string { return filepath.Join(dir, t.name()) }

func parseTag(name string) (t tag, ok bool) {
	segment, id, found := strings.Cut(strings.TrimSuffix(name, tagSuffix), tagInfix)
	if !found {
		return t, false
	}
	// Parse errors can be ignored, because t.name() then differs from the original name.
	t.segment, _ = strconv.ParseInt(segment, 10, 64)
	t.id, _ = strconv.ParseUint(id, 10, 64)
	return t, t.segment >= 0 && t.name() == name
}

// IsTag reports whether name is the name of a tag file. A tag file means that a journal may hold
// records of the log.
func IsTag(name string) bool {
	_, ok := parseTag(name)
	return ok
}

func removeTags(fsys vfs.FS, dir string, tags []tag) error {
	if len(tags) == 0 {
		return nil
	}
	for _, t := range tags {
		if err := vfs.RemoveIfExists(fsys, t.path(dir)); err != nil {
			return err
		}
	}
	return fsys.SyncDir(dir)
}
