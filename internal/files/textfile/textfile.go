// Package textfile decodes the files that people write or save. They are in UTF-8, or in UTF-16 with a byte order
// mark. No encoding is guessed.
//
// The root package must not link this package, because of its dependency.
package textfile

import (
	"bytes"
	"fmt"
	"io"
	"unicode/utf8"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"

	"github.com/seglog/seglog/internal/vfs"
)

// Mark is the byte order mark. NewReader drops it at the start of a line, since files may have been concatenated.
const Mark = '\ufeff'

// OtherBytes says what becomes of zero bytes, and of bytes that are not UTF-8.
type OtherBytes bool

const (
	// Refuse makes them an *Error.
	Refuse OtherBytes = false
	// Keep passes them on, for a format that gives them a meaning, as Java's properties do, or that skips
	// them, as PEM does outside its blocks.
	Keep OtherBytes = true
)

// Error says where a file stops being text. It does not quote the line, which may have a password.
type Error struct {
	Line  int
	Cause string
}

func (e *Error) Error() string {
	return fmt.Sprintf("line %d: %s; save the file as UTF-8", e.Line, e.Cause)
}

// NewReader returns the text of r in UTF-8. A read returns the text before a bad byte, and then an *Error.
func NewReader(r io.Reader, other OtherBytes) io.Reader {
	in := &source{Reader: r}
	return transform.NewReader(in, transform.Chain(unicode.BOMOverride(transform.Nop), &checker{in: in, other: other, last: '\n', line: 1}))
}

// Decode is NewReader for a file that is in memory.
func Decode(data []byte, other OtherBytes) ([]byte, error) {
	return io.ReadAll(NewReader(bytes.NewReader(data), other))
}

// ReadFile is vfs.ReadFile followed by Decode. Its errors name the file.
func ReadFile(fsys vfs.FS, path string, limit int64, other OtherBytes) ([]byte, error) {
	data, err := vfs.ReadFile(fsys, path, limit)
	if err != nil {
		return nil, err
	}
	text, err := Decode(data, other)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return text, nil
}

// HasMark reports whether data begins with a byte order mark.
func HasMark(data []byte) bool { return bytes.HasPrefix(data, []byte(string(Mark))) || IsUTF16(data) }

// IsUTF16 reports whether data begins with a byte order mark of UTF-16.
func IsUTF16(data []byte) bool {
	return bytes.HasPrefix(data, []byte("\xff\xfe")) || bytes.HasPrefix(data, []byte("\xfe\xff"))
}

// source remembers the first two bytes of a file.
type source struct {
	io.Reader
	head []byte
}

func (s *source) Read(p []byte) (int, error) {
	n, err := s.Reader.Read(p)
	s.head = append(s.head, p[:min(n, 2-len(s.head))]...)
	return n, err
}

// checker follows the library's decoder, which knows no lines, and replaces invalid UTF-16 without an error.
type checker struct {
	transform.NopResetter
	in    *source
	other OtherBytes
	last  rune
	line  int
}

// printablePrefix returns the ASCII at the start of b, up to a control character.
func printablePrefix(b []byte) []byte {
	for i, c := range b {
		if c < ' ' || c >= utf8.RuneSelf {
			return b[:i]
		}
	}
	return b
}

func (c *checker) Transform(dst, src []byte, atEOF bool) (written, read int, err error) {
	for read < len(src) {
		if n := copy(dst[written:], printablePrefix(src[read:])); n > 0 {
			written, read, c.last = written+n, read+n, rune(src[read+n-1])
			continue
		}
		r, size := utf8.DecodeRune(src[read:])
		switch {
		case r == utf8.RuneError && !atEOF && !utf8.FullRune(src[read:]):
			return written, read, transform.ErrShortSrc
		case r == utf8.RuneError && IsUTF16(c.in.head):
			return written, read, &Error{c.line, "the UTF-16 is cut off or invalid"}
		case r == utf8.RuneError && size == 1 && c.other == Refuse:
			return written, read, &Error{c.line, fmt.Sprintf("the byte %#x is not UTF-8", src[read])}
		case r == 0 && c.other == Refuse:
			return written, read, &Error{c.line, "it has a zero byte, so this is not text, or UTF-16 without a byte order mark"}
		case written+size > len(dst):
			return written, read, transform.ErrShortDst
		case r != Mark || c.last != '\n':
			written += copy(dst[written:], src[read:read+size])
		}
		if r == '\r' || r == '\n' && c.last != '\r' {
			c.line++
		}
		c.last = r
		read += size
	}
	return written, read, nil
}
