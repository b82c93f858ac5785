package cat

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog/cmd/logtool/internal/decoding"
	"github.com/seglog/seglog/record"
)

var at = &recordPlace{position: 99, key: decoding.Stored, value: decoding.Stored}

func TestFormatsPrintWhatTheySay(t *testing.T) {
	full := record.Record{
		Offset: 7, Timestamp: 1788220810000, Key: []byte("k\x00"), Value: []byte("\xff"),
		Headers: []record.Header{{Key: "a", Value: []byte("1")}, {Key: "b"}},
	}
	var empty record.Record
	empty.Timestamp = record.NoTimestamp
	for _, tt := range []struct{ format, full, empty string }{
		{`%o`, "7", "0"},
		{`%T`, "2026-09-01T00:00:10.000Z", "-"},
		{`%T{unixms}`, "1788220810000", "-1"},
		{`%k`, `[escaped] k\x00`, "<null>"},
		{`%k{hex}%v{base64}`, "6b00/w==", "<null><null>"},
		{`%v`, "[hex] ff", "<null>"},
		{`%v{text}`, `\xff`, "<null>"},
		{`%K/%V`, "2/1", "-1/-1"},
		{`%h`, "a=1,b=<null>", ""},
		{`%p`, "99", "99"},
		{`100%% {%o}\n\t\\`, "100% {7}\n\t\\", "100% {0}\n\t\\"},
		{``, "", ""},
	} {
		f, err := parseFormat(tt.format, "auto", "auto")
		require.NoError(t, err, tt.format)
		require.Equal(t, tt.full, string(f.append(nil, &full, at)), tt.format)
		require.Equal(t, tt.empty, string(f.append(nil, &empty, at)), tt.format)
	}
	for _, bad := range []string{`%`, `%z`, `%o{hex}`, `%k{`, `%k{utf8}`, `%T{hex}`, `\`, `\q`} {
		_, err := parseFormat(bad, "auto", "auto")
		require.Error(t, err, bad)
	}
}

func TestPrintingARecordDoesNotAllocate(t *testing.T) {
	f, err := parseFormat(`%o %T %T{unixms} %k %v %V\n`, "auto", "auto")
	require.NoError(t, err)
	r := record.Record{Key: []byte("key"), Value: []byte("value")}
	var line []byte
	require.Zero(t, testing.AllocsPerRun(100, func() { line = f.append(line[:0], &r, at) }))
}

// FuzzFormat: any format is refused or prints any record without a panic.
func FuzzFormat(f *testing.F) {
	f.Add(`%o %T %k{hex} %v\n`, []byte("k"), []byte("v"))
	f.Add(`%%%h%p\t{`, []byte{0xff}, []byte{})
	f.Fuzz(func(t *testing.T, format string, key, value []byte) {
		parsed, err := parseFormat(format, "auto", "text")
		if err != nil {
			return
		}
		r := record.Record{Key: key, Value: value, Headers: []record.Header{{Key: string(key), Value: value}}}
		parsed.append(nil, &r, at)
	})
}
