package journal

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/seglog/seglog/internal/crc32c"
	"github.com/seglog/seglog/internal/vfs"
)

// docs/format/journal.md describes the files.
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

// entry is bytes and their position in a segment.
type entry struct {
	position int64
	data     []byte
}

// collect appends each intact entry in b to found, if its id is a key of found. It searches for
// each entry's magic, so damage loses only the entries that it hits. Record data cannot be mistaken
// for an entry, because producers do not know the ids.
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

// tag says that the entries with an id belong to a segment.
type tag struct {
	segment int64
	id      uint64
}

// A tag is named like an unfinished KRaft snapshot of an impossible epoch. Releases without a
// journal remove such a file before they write to a log, so no replay overwrites their records.
const tagInfix, tagSuffix = "-2147483647-", ".checkpoint.part"

func (t tag) name() string { return fmt.Sprintf("%020d%s%d%s", t.segment, tagInfix, t.id, tagSuffix) }

func (t tag) path(dir string) string { return filepath.Join(dir, t.name()) }

func parseTag(name string) (t tag, ok bool) {
	segment, id, found := strings.Cut(strings.TrimSuffix(name, tagSuffix), tagInfix)
	if !found {
		return t, false
	}
	// A number that does not parse gives another name.
	t.segment, _ = strconv.ParseInt(segment, 10, 64)
	t.id, _ = strconv.ParseUint(id, 10, 64)
	return t, t.segment >= 0 && t.name() == name
}

// IsTag reports whether a file in a log's directory says that a journal may have records of it.
func IsTag(name string) bool {
	_, ok := parseTag(name)
	return ok
}

func removeTags(fsys vfs.FS, dir string, tags []tag) error {
	if len(tags) == 0 {
		return nil
	}
	for _, t := range tags {
		if err := fsys.Remove(t.path(dir)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return fsys.SyncDir(dir)
}
