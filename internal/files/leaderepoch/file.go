package leaderepoch

import (
	"strconv"

	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/vfs"
)

// maxFile is the size limit of the checkpoint file. It allows more than a million leader changes.
const maxFile = 64 << 20

func format() checkpoint.Format[Entry] {
	return checkpoint.Format[Entry]{
		Entry:  "epoch and start offset, both from 0",
		Parse:  parseEntry,
		Append: appendEntry,
	}
}

func parseEntry(line string) (Entry, bool) {
	fields, ok := checkpoint.Fields(line, 2)
	if !ok {
		return Entry{}, false
	}
	epoch, ok := checkpoint.ParseCount(fields[0], 32)
	if !ok {
		return Entry{}, false
	}
	start, ok := checkpoint.ParseCount(fields[1], 64)
	return Entry{Epoch: int32(epoch), StartOffset: start}, ok
}

func appendEntry(dst []byte, e Entry) []byte {
	dst = strconv.AppendInt(dst, int64(e.Epoch), 10)
	dst = append(dst, ' ')
	return strconv.AppendInt(dst, e.StartOffset, 10)
}

// Parse parses the contents of a leader-epoch-checkpoint. Every error is a *checkpoint.CorruptError.
// The entries are returned in file order; New resolves any conflicts between them.
func Parse(data []byte) ([]Entry, error) { return format().Decode(data) }

// Append appends a leader-epoch-checkpoint with these entries to dst.
func Append(dst []byte, entries []Entry) []byte { return format().Encode(dst, entries) }

// ReadFile reads a file and parses it with Parse. It returns fs.ErrNotExist if the file is missing;
// the caller must then recover the epochs from the batch headers.
func ReadFile(fsys vfs.FS, path string) ([]Entry, error) {
	data, err := checkpoint.ReadFile(fsys, path, maxFile)
	if err != nil {
		return nil, err
	}
	entries, err := Parse(data)
	return entries, checkpoint.In(path, err)
}

// encoder produces the same output as Append, but caches it and formats only the entries that were
// added since the previous call.
type encoder struct {
	done []Entry
	buf  []byte // headRoom bytes, then one line for each entry in `done`
}

const headRoom = 24 // bytes reserved for the version line and the count line

// encode returns the contents of the file, which are valid until the next call. The entries must be a
// snapshot of a Cache.
func (e *encoder) encode(entries []Entry) []byte {
	if len(e.done) == 0 || len(entries) < len(e.done) || &entries[0] != &e.done[0] {
		e.done, e.buf = nil, append(e.buf[:0], make([]byte, headRoom)...)
	}
	for _, entry := range entries[len(e.done):] {
		e.buf = append(appendEntry(e.buf, entry), '\n')
	}
	e.done = entries
	head := "0\n" + strconv.Itoa(len(entries)) + "\n"
	file := e.buf[headRoom-len(head):]
	copy(file, head)
	return file
}
