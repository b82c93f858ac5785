package offsetslog

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"

	"github.com/seglog/seglog/internal/base/wire"
)

// ErrUndecodable means that the key or value of a record is not in a format that this package knows.
// When the Store loads a log, it skips such records and counts them.
var ErrUndecodable = errors.New("not decodable")

// DecodeError says which field of a record could not be decoded. It matches ErrUndecodable.
type DecodeError struct {
	What     string // what was being decoded, such as "offset commit value"
	Field    string
	Position int // byte position in the key or value
	Detail   string
}

func (e *DecodeError) Error() string {
	return fmt.Sprintf("%s: %s at byte %d: %s", e.What, e.Field, e.Position, e.Detail)
}

// Unwrap returns ErrUndecodable.
func (e *DecodeError) Unwrap() error { return ErrUndecodable }

// reader decodes keys and values. Its errors are *DecodeErrors.
type reader struct{ wire.Reader }

func newReader(what string, b []byte) reader { return reader{wire.NewReader(what, b, decodeError)} }

func decodeError(what, field string, position int, detail string) error {
	return &DecodeError{What: what, Field: field, Position: position, Detail: detail}
}

func appendString(dst []byte, s string) []byte {
	dst = binary.BigEndian.AppendUint16(dst, uint16(len(s)))
	return append(dst, s...)
}

func appendNullable(dst []byte, s *string) []byte {
	if s == nil {
		return append(dst, 0xff, 0xff)
	}
	return appendString(dst, *s)
}

func appendBytes(dst, b []byte) []byte {
	dst = binary.BigEndian.AppendUint32(dst, uint32(len(b)))
	return append(dst, b...)
}

// maxString is the largest length that a string's two-byte prefix can hold.
const maxString = math.MaxInt16
