package checkpoint

import (
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/seglog/seglog/internal/vfs"
)

var (
	// ErrCorrupt is the error that every *CorruptError matches with errors.Is.
	ErrCorrupt = errors.New("corrupt checkpoint")

	// ErrInvalid means that a value cannot be written, because reading it back
	// would fail. Nothing has been written.
	ErrInvalid = errors.New("value cannot be stored in this file format")
)

// A CorruptError says what is wrong with a file. It matches ErrCorrupt.
type CorruptError struct {
	File     string // "" if the bytes were not read from a file
	Line     int    // 1-based; 0 if the problem is not in a particular line
	Expected string // a description of the expected content
	Found    string // the actual content
}

func (e *CorruptError) Error() string {
	var place strings.Builder
	if e.File != "" {
		place.WriteString(e.File + ": ")
	}
	if e.Line > 0 {
		place.WriteString("line " + strconv.Itoa(e.Line) + ": ")
	}
	// A damaged file may hold a line of any length.
	return fmt.Sprintf("%swant %s, found %.80q", place.String(), e.Expected, e.Found)
}

// Unwrap returns ErrCorrupt.
func (e *CorruptError) Unwrap() error { return ErrCorrupt }

// In sets the File field of the *CorruptError that err wraps, if there is one, and returns err. The
// functions that read files call it, because the parsers do not know the file name.
func In(file string, err error) error {
	var corrupt *CorruptError
	if errors.As(err, &corrupt) {
		corrupt.File = file
	}
	return err
}

// ReadFile returns the content of a file, in memory that the caller owns. If the file is larger than
// limit, ReadFile returns a *CorruptError without reading it, so limit must exceed the size of any
// valid file. It returns fs.ErrNotExist if the file is missing.
func ReadFile(fsys vfs.FS, path string, limit int64) ([]byte, error) {
	data, err := vfs.ReadFile(fsys, path, limit)
	if errors.Is(err, vfs.ErrTooLarge) {
		return nil, &CorruptError{File: path, Expected: fmt.Sprintf("at most %d bytes", limit), Found: "more"}
	}
	return data, err
}

// A Format is one kind of checkpoint. Its functions are pure.
type Format[T any] struct {
	// Version is written to the first line. Lower versions are read too.
	Version int
	// Entry describes a line in words, such as "topic partition offset".
	Entry string
	// Parse parses one line, without the line ending. It returns false if the line is malformed.
	Parse func(line string) (T, bool)
	// Append appends the line for one entry to dst, without the line ending.
	Append func(dst []byte, entry T) []byte
}

// Encode appends a whole file that holds entries to dst.
func (f Format[T]) Encode(dst []byte, entries []T) []byte {
	dst = strconv.AppendInt(dst, int64(f.Version), 10)
	dst = append(dst, '\n')
	dst = strconv.AppendInt(dst, int64(len(entries)), 10)
	dst = append(dst, '\n')
	for _, entry := range entries {
		dst = append(f.Append(dst, entry), '\n')
	}
	return dst
}

// Decode parses a whole file, as strictly as Kafka does. It returns a *CorruptError for any
// malformed, missing or extra line.
func (f Format[T]) Decode(data []byte) ([]T, error) {
	entries, problems, err := f.Salvage(data)
	if err != nil {
		return nil, err
	}
	if len(problems) > 0 {
		return nil, problems[0]
	}
	return entries, nil
}

// Salvage returns the well-formed entries and, in line order, the problems found in the other lines.
// It returns an error, a *CorruptError, only if the version is unknown or the entry count is missing,
// because no line of such a file can be trusted.
//
// The declared number of entries is only compared with the number of lines; it never determines the
// size of an allocation.
func (f Format[T]) Salvage(data []byte) (entries []T, problems []*CorruptError, err error) {
	if len(data) == 0 {
		return nil, nil, nil
	}
	head, rest := cutLine(string(data))
	if n, err := strconv.Atoi(head); err != nil || n < 0 || n > f.Version {
		return nil, nil, &CorruptError{Line: 1, Expected: "version " + strconv.Itoa(f.Version), Found: head}
	}
	if rest == "" {
		return nil, nil, nil
	}
	head, rest = cutLine(rest)
	count, err := strconv.ParseInt(head, 10, 32)
	if err != nil || count < 0 {
		return nil, nil, &CorruptError{Line: 2, Expected: "number of entries", Found: head}
	}
	lines := 0
	for line := ""; rest != ""; {
		line, rest = cutLine(rest)
		lines++
		if entry, ok := f.Parse(line); ok {
			entries = append(entries, entry)
		} else {
			problems = append(problems, &CorruptError{Line: 2 + lines, Expected: f.Entry, Found: line})
		}
	}
	if int64(lines) != count {
		problems = append(problems, &CorruptError{
			Line: 2, Expected: fmt.Sprintf("number of entries %d", lines), Found: head,
		})
	}
	return entries, problems, nil
}

// Fields splits a line at runs of ASCII white space and reports whether there are exactly n fields.
// As in Kafka, leading white space is an error and trailing white space is not.
func Fields(line string, n int) ([]string, bool) {
	if line == "" || isSpace(rune(line[0])) {
		return nil, false
	}
	fields := strings.FieldsFunc(line, isSpace)
	return fields, len(fields) == n
}

func isSpace(r rune) bool { return r == ' ' || r >= '\t' && r <= '\r' }

// ParseCount parses a non-negative decimal number, such as an offset, an epoch or a size. The number
// must fit in a signed integer with the given number of bits.
func ParseCount(s string, bits int) (int64, bool) {
	n, err := strconv.ParseInt(s, 10, bits)
	return n, err == nil && n >= 0
}

func cutLine(s string) (line, rest string) {
	line, rest, _ = strings.Cut(s, "\n")
	return strings.TrimSuffix(line, "\r"), rest
}
