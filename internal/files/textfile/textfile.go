// Package textfile decodes the files that people write or save. They are in UTF-8, or in UTF-16 with a byte order
// mark. No encoding is guessed.
//
// The root package must not link this package, because of its dependency.
package textfile

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
	"unicode/utf16"
	"unicode/utf8"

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
	return transform.NewReader(r, &decoder{other: other, last: '\n', line: 1})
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

// decoder decodes UTF-16 itself, because the decoder of x/text turns invalid UTF-16 into U+FFFD, which valid text may have too.
type decoder struct {
	transform.NopResetter
	other OtherBytes
	begun bool
	order binary.ByteOrder // nil unless the text is in UTF-16
	last  rune
	line  int
}

// printablePrefix returns the ASCII at the start of b, up to a control character.
func printablePrefix(b []byte) []byte {
	const each = 0x0101010101010101
	i := 0
	for ; i+8 <= len(b); i += 8 {
		if word := binary.LittleEndian.Uint64(b[i:]); (word|(word-' '*each))&(utf8.RuneSelf*each) != 0 {
			break
		}
	}
	for i < len(b) && ' ' <= b[i] && b[i] < utf8.RuneSelf {
		i++
	}
	return b[:i]
}

func (d *decoder) Transform(dst, src []byte, atEOF bool) (written, read int, err error) {
	if !d.begun && len(src) < 2 && !atEOF {
		return 0, 0, transform.ErrShortSrc
	}
	if !d.begun && IsUTF16(src) {
		d.order = binary.BigEndian
		if src[0] == 0xff {
			d.order = binary.LittleEndian
		}
	}
	d.begun = true
	var buf [utf8.UTFMax]byte
	for read < len(src) {
		if d.order == nil {
			if n := copy(dst[written:], printablePrefix(src[read:])); n > 0 {
				written, read, d.last = written+n, read+n, rune(src[read+n-1])
				continue
			}
		}
		r, size, err := d.next(src[read:], atEOF)
		if err != nil {
			return written, read, err
		}
		text := src[read : read+size]
		if d.order != nil {
			text = utf8.AppendRune(buf[:0], r)
		}
		switch {
		case r == 0 && d.other == Refuse:
			return written, read, &Error{d.line, "it has a zero byte, so this is not text, or UTF-16 without a byte order mark"}
		case written+len(text) > len(dst):
			return written, read, transform.ErrShortDst
		case r == '\r', r == '\n' && d.last != '\r':
			d.line++
		}
		read += size
		if r != Mark || d.last != '\n' {
			written += copy(dst[written:], text)
			d.last = r
		}
	}
	return written, read, nil
}

// next returns the character at the start of src, and the number of its bytes.
func (d *decoder) next(src []byte, atEOF bool) (r rune, size int, err error) {
	if d.order != nil {
		return d.nextUTF16(src, atEOF)
	}
	r, size = utf8.DecodeRune(src)
	switch {
	case r != utf8.RuneError || size > 1:
	case !atEOF && !utf8.FullRune(src):
		err = transform.ErrShortSrc
	case d.other == Refuse:
		err = &Error{d.line, fmt.Sprintf("the byte %#x is not UTF-8", src[0])}
	}
	return r, size, err
}

func (d *decoder) nextUTF16(src []byte, atEOF bool) (r rune, size int, err error) {
	unit := func(i int) rune { return rune(d.order.Uint16(src[2*i:])) }
	switch {
	case len(src) >= 2 && !utf16.IsSurrogate(unit(0)):
		return unit(0), 2, nil
	case len(src) < 4 && !atEOF:
		return 0, 0, transform.ErrShortSrc
	case len(src) >= 4:
		if r := utf16.DecodeRune(unit(0), unit(1)); r != utf8.RuneError {
			return r, 4, nil
		}
	}
	return 0, 0, &Error{d.line, "the UTF-16 is cut off or invalid"}
}
