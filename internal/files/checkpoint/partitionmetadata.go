package checkpoint

import (
	"fmt"
	"strings"

	"github.com/seglog/seglog/internal/vfs"
)

// maxSmallFile is the size limit for files that have only a few lines. No valid file comes close to
// it.
const maxSmallFile = 64 << 10

// PartitionMetadata is the content of partition.metadata, which identifies a directory's topic even
// if the topic name is reused (PartitionMetadataFile.java):
//
//	version: 0
//	topic_id: Ru7nPd6iQfmPnUuUWkLRRA         no newline here
//
// Like Kafka, we read any later version and skip the lines it adds, to allow a downgrade.
type PartitionMetadata struct {
	Version int32
	TopicID UUID // never zero
}

// ParsePartitionMetadata parses the contents of partition.metadata. Every error is a *CorruptError.
func ParsePartitionMetadata(data []byte) (PartitionMetadata, error) {
	first, rest := cutLine(string(data))
	version, ok := ParseCount(colonValue(first, "version"), 32)
	if !ok {
		return PartitionMetadata{}, &CorruptError{Line: 1, Expected: `"version: " and a number from 0`, Found: first}
	}
	second, _ := cutLine(rest)
	id, ok := ParseUUID(colonValue(second, "topic_id"))
	if !ok || id.IsZero() {
		return PartitionMetadata{}, &CorruptError{Line: 2, Expected: `"topic_id: " and an id that is not zero`, Found: second}
	}
	return PartitionMetadata{Version: int32(version), TopicID: id}, nil
}

// colonValue returns the value from a line of the form "key: value", or "" if the line has another
// form.
func colonValue(line, key string) string {
	value, found := strings.CutPrefix(line, key+":")
	if !found || value == "" || !isSpace(rune(value[0])) {
		return ""
	}
	return strings.TrimLeftFunc(value, isSpace)
}

// AppendPartitionMetadata appends partition.metadata to dst.
func AppendPartitionMetadata(dst []byte, m PartitionMetadata) []byte {
	return fmt.Appendf(dst, "version: %d\ntopic_id: %s", m.Version, m.TopicID)
}

// ReadPartitionMetadata reads a file and parses it with ParsePartitionMetadata. It returns
// fs.ErrNotExist if the file is missing.
func ReadPartitionMetadata(fsys vfs.FS, path string) (PartitionMetadata, error) {
	data, err := ReadFile(fsys, path, maxSmallFile)
	if err != nil {
		return PartitionMetadata{}, err
	}
	m, err := ParsePartitionMetadata(data)
	return m, In(path, err)
}

// WritePartitionMetadata atomically and durably replaces the file at path with m. It returns
// ErrInvalid if the topic id is zero. If writing fails, the old file is intact.
func WritePartitionMetadata(fsys vfs.FS, path string, m PartitionMetadata) error {
	if m.TopicID.IsZero() || m.Version < 0 {
		return fmt.Errorf("write %s: version %d, topic id %s: %w", path, m.Version, m.TopicID, ErrInvalid)
	}
	return vfs.WriteFileAtomic(fsys, path, AppendPartitionMetadata(nil, m))
}
