package wire_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog/internal/base/wire"
)

func TestTheWriterWritesKafkasBytes(t *testing.T) {
	var w wire.Writer
	long := strings.Repeat("x", 127)
	for _, tt := range []struct {
		name string
		got  wire.Writer
		want string
	}{
		{"integers", w.Int8(-2).Int16(0x0102).Int32(-1).Int64(3), "\xfe" + "\x01\x02" + "\xff\xff\xff\xff" + "\x00\x00\x00\x00\x00\x00\x00\x03"},
		{"UUID", w.UUID([16]byte([]byte("0123456789abcdef"))), "0123456789abcdef"},
		{"null", w.Null(), "\x00"},
		{"nil bytes are empty", w.Bytes(nil), "\x01"},
		{"a length of two bytes", w.String(long), "\x80\x01" + long},
		{"no tags", w.NoTags(), "\x00"},
		{"one tag", w.Tags(1).Tag(10_000, 2).Int16(7), "\x01" + "\x90\x4e" + "\x02" + "\x00\x07"},
	} {
		require.Equal(t, []byte(tt.want), []byte(tt.got), tt.name)
	}
}

func TestTheReaderRefusesEachCutOfAStructure(t *testing.T) {
	errCut := errors.New("cut")
	id := [16]byte{15: 1}
	whole := wire.Writer{}.Int8(-2).UUID(id).Uvarint(300).String("name").Null().Tags(1).Tag(5, 1).Int8(9)
	for n := range len(whole) + 1 {
		r := wire.NewReader("test", whole[:n], func(_, _ string, _ int, _ string) error { return errCut })
		r.Flexible = true
		got := []any{r.Int8("a"), r.UUID("b"), r.Uvarint("c"), r.String("d"), r.Nullable("e")}
		r.Tags(func(tag uint32, b []byte) { got = append(got, tag, b) })
		if n < len(whole) {
			require.ErrorIs(t, r.End(), errCut, "%d bytes", n)
			continue
		}
		require.NoError(t, r.End())
		require.Equal(t, []any{int8(-2), id, uint32(300), "name", (*string)(nil), uint32(5), []byte{9}}, got)
	}
}

// With 32 bits, the largest length must not become negative, which a caller could take for null.
func TestTheLargestLengthStaysPositive(t *testing.T) {
	r := wire.NewReader("test", []byte{0xff, 0xff, 0xff, 0xff, 0x0f}, nil)
	r.Flexible = true
	require.Positive(t, r.Length("array", 4))
}
