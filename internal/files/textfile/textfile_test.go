package textfile

import (
	"encoding/binary"
	"io"
	"strings"
	"testing"
	"testing/iotest"
	"unicode/utf16"

	"github.com/stretchr/testify/require"
)

func inUTF16(text string, order binary.AppendByteOrder) string {
	var b []byte
	for _, unit := range utf16.Encode([]rune(text)) {
		b = order.AppendUint16(b, unit)
	}
	return string(b)
}

// decode also checks that the size of the reads makes no difference.
func decode(t *testing.T, data string, other OtherBytes) (string, error) {
	text, err := Decode([]byte(data), other)
	slowly, slowErr := io.ReadAll(NewReader(iotest.OneByteReader(strings.NewReader(data)), other))
	require.Equal(t, err, slowErr)
	require.Equal(t, string(text), string(slowly))
	return string(text), err
}

func TestEachEncodingGivesTheSameText(t *testing.T) {
	for _, text := range []string{"", "a", "\ufffd", "J\ufffdrgen\n\ufffd😀", "Jürgen\r\n😀 €\ufeff\n", strings.Repeat("€😀a\n", 3000)} {
		for _, data := range []string{text, "\ufeff" + text, inUTF16("\ufeff"+text, binary.LittleEndian), inUTF16("\ufeff"+text, binary.BigEndian)} {
			for _, other := range []OtherBytes{Refuse, Keep} {
				got, err := decode(t, data, other)
				require.NoError(t, err)
				require.Equal(t, text, got)
			}
			require.Equal(t, data != text, HasMark([]byte(data)))
		}
	}
}

func TestConcatenatedFilesLoseTheirMarks(t *testing.T) {
	got, err := decode(t, "\ufeffa\r\n\ufeff\ufffd\n", Refuse)
	require.NoError(t, err)
	require.Equal(t, "a\r\n\ufffd\n", got)
}

func TestOtherBytesAreRefusedWithTheirLineOrKept(t *testing.T) {
	for data, want := range map[string]string{
		"a\nJ\xfcrgen\n":                       "line 2: the byte 0xfc is not UTF-8; save the file as UTF-8",
		"\ufeffa\r\n\r\n\x80":                  "line 3: the byte 0x80 is not UTF-8",
		"a\rb\r\xe2\x82":                       "line 3: the byte 0xe2 is not UTF-8",
		strings.Repeat("€\n", 5000) + "\xff":   "line 5001: ",
		inUTF16("anna\n", binary.LittleEndian): "line 1: it has a zero byte",
	} {
		_, err := decode(t, data, Refuse)
		require.ErrorContains(t, err, want)
		got, err := decode(t, data, Keep)
		require.NoError(t, err)
		require.Equal(t, strings.TrimPrefix(data, "\ufeff"), got)
	}
}

func TestInvalidUTF16IsNeverReplaced(t *testing.T) {
	for _, end := range []string{"b", "\x3d\xd8", "\x3d\xd8b\x00", "\x00\xdeb\x00"} {
		for _, other := range []OtherBytes{Refuse, Keep} {
			got, err := decode(t, "\xff\xfea\x00\n\x00"+end, other)
			require.ErrorContains(t, err, "line 2: the UTF-16 is cut off or invalid")
			require.Equal(t, "a\n", got)
		}
	}
}

func TestALineArrivesBeforeTheInputEnds(t *testing.T) {
	r, w := io.Pipe()
	defer w.Close()
	go io.WriteString(w, "{}\n")
	line := make([]byte, 3)
	_, err := io.ReadFull(NewReader(r, Keep), line)
	require.NoError(t, err)
	require.Equal(t, "{}\n", string(line))
}
