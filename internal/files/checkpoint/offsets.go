package checkpoint

import (
	"fmt"
	"strconv"

	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/vfs"
)

// maxOffsetsFile is the size limit of an offset checkpoint. It allows a few hundred thousand
// partitions with topic names of the maximum length.
const maxOffsetsFile = 64 << 20

// An OffsetEntry is a line of an offset checkpoint (OffsetCheckpointFile.java):
//
//	orders.eu-west 3 41022
//	topic, partition, offset
//
// What the offset means depends on the file: the recovery point, the log start
// offset, the high watermark or the first offset that is not yet cleaned.
type OffsetEntry struct {
	Topic     string
	Partition int32
	Offset    int64
}

func offsets() Format[OffsetEntry] {
	return Format[OffsetEntry]{
		Entry:  "topic partition offset",
		Parse:  parseOffsetEntry,
		Append: appendOffsetEntry,
	}
}

func parseOffsetEntry(line string) (OffsetEntry, bool) {
	fields, ok := Fields(line, 3)
	if !ok || layout.CheckTopic(fields[0]) != nil {
		return OffsetEntry{}, false
	}
	partition, ok := ParseCount(fields[1], 32)
	if !ok {
		return OffsetEntry{}, false
	}
	offset, ok := ParseCount(fields[2], 64)
	return OffsetEntry{Topic: fields[0], Partition: int32(partition), Offset: offset}, ok
}

func appendOffsetEntry(dst []byte, e OffsetEntry) []byte {
	dst = append(dst, e.Topic...)
	dst = append(dst, ' ')
	dst = strconv.AppendInt(dst, int64(e.Partition), 10)
	dst = append(dst, ' ')
	return strconv.AppendInt(dst, e.Offset, 10)
}

// ParseOffsets parses an offset checkpoint, even a damaged one. It returns the well-formed entries in
// file order, and a problem for each malformed line, so that one bad line does not lose the offsets
// of every other partition. If a partition is listed twice, Kafka uses the last entry.
//
// The error is a *CorruptError if the file's version is unknown or its entry count is missing.
func ParseOffsets(data []byte) (entries []OffsetEntry, problems []*CorruptError, err error) {
	return offsets().Salvage(data)
}

// AppendOffsets appends an offset checkpoint with these entries to dst.
func AppendOffsets(dst []byte, entries []OffsetEntry) []byte {
	return offsets().Encode(dst, entries)
}

// ReadOffsets reads a file and parses it with ParseOffsets. It returns fs.ErrNotExist if the file is
// missing.
func ReadOffsets(fsys vfs.FS, path string) (entries []OffsetEntry, problems []*CorruptError, err error) {
	data, err := ReadFile(fsys, path, maxOffsetsFile)
	if err != nil {
		return nil, nil, err
	}
	entries, problems, err = ParseOffsets(data)
	for _, problem := range problems {
		problem.File = path
	}
	return entries, problems, In(path, err)
}

// WriteOffsets atomically and durably replaces the offset checkpoint at path. It returns ErrInvalid
// for an entry that could not be parsed back. If writing fails, the old file is intact.
func WriteOffsets(fsys vfs.FS, path string, entries []OffsetEntry) error {
	for _, e := range entries {
		if layout.CheckTopic(e.Topic) != nil || e.Partition < 0 || e.Offset < 0 {
			return fmt.Errorf("write %s: entry %q %d %d: %w", path, e.Topic, e.Partition, e.Offset, ErrInvalid)
		}
	}
	return vfs.WriteFileAtomic(fsys, path, AppendOffsets(nil, entries))
}
