package offsetslog

import (
	"bytes"
	"encoding/binary"
	"encoding/csv"
	"errors"
	"fmt"
	"io"
	"strings"
	"unicode/utf16"
	"unicode/utf8"
)

// readText reads all of r and returns the text as UTF-8, with lines that end in \n. It enforces
// maxCSVLine and maxCSVBytes.
func readText(r io.Reader) (string, error) {
	var pieces []string // a single growing buffer could allocate several times the limit
	buf := make([]byte, 32<<10)
	for total, line := 0, 0; ; {
		n, err := r.Read(buf)
		pieces, total, line = append(pieces, string(buf[:n])), total+n, line+n
		if end := bytes.LastIndexAny(buf[:n], "\r\n"); end >= 0 {
			line = n - end - 1
		}
		switch {
		case line > maxCSVLine:
			return "", fmt.Errorf("a line is longer than %d KiB: this is not an offsets file", maxCSVLine>>10)
		case total > maxCSVBytes:
			return "", fmt.Errorf("the file is larger than %d MiB: split it", maxCSVBytes>>20)
		case errors.Is(err, io.EOF):
			return decodeText(strings.Join(pieces, ""))
		case err != nil:
			return "", err
		}
	}
}

func decodeText(text string) (string, error) {
	switch {
	case strings.HasPrefix(text, "PK\x03\x04"):
		return "", errors.New("this is a workbook or an archive: save it as CSV")
	case strings.HasPrefix(text, "\xff\xfe"):
		text = fromUTF16(text, binary.LittleEndian)
	case strings.HasPrefix(text, "\xfe\xff"):
		text = fromUTF16(text, binary.BigEndian)
	case !utf8.ValidString(text):
		var decoded strings.Builder
		for _, latin1 := range []byte(strings.TrimPrefix(text, "\ufeff")) {
			decoded.WriteRune(rune(latin1))
		}
		text = decoded.String()
	}
	if !strings.Contains(text, "\n") {
		text = strings.ReplaceAll(text, "\r", "\n")
	}
	// Concatenated files have a byte order mark at the start of each part.
	return strings.ReplaceAll(strings.TrimPrefix(text, "\ufeff"), "\n\ufeff", "\n"), nil
}

func fromUTF16(text string, order binary.ByteOrder) string {
	data, units := []byte(text), make([]uint16, len(text)/2)
	for i := range units {
		units[i] = order.Uint16(data[2*i:])
	}
	return string(utf16.Decode(units))
}

func newCSVReader(text string, delimiter rune) *csv.Reader {
	in := csv.NewReader(strings.NewReader(text))
	in.Comma, in.FieldsPerRecord, in.TrimLeadingSpace, in.ReuseRecord = delimiter, -1, delimiter != '\t', true
	return in
}

// delimiterOf guesses the delimiter. It parses the first 20 rows with each candidate, and counts the
// rows that have at least three fields. The candidate with the highest count wins.
func delimiterOf(text string) rune {
	best, most := ',', 0
	for _, delimiter := range ",;\t" {
		in, rows := newCSVReader(text[:min(len(text), maxCSVLine)], delimiter), 0
		for range 20 {
			if fields, err := in.Read(); err == nil && len(fields) >= 3 {
				rows++
			}
		}
		if rows > most {
			best, most = delimiter, rows
		}
	}
	return best
}

// tidy drops the empty fields at the end of a row, and trims spaces from unquoted fields. The argument
// `text` is the raw row, which shows whether a field was quoted.
func tidy(fields []string, text string) []string {
	const mostColumns = 100 // limits how many times the raw row is searched
	for i, field := range fields {
		if trimmed := strings.TrimSpace(field); trimmed != field && (i > mostColumns || !strings.Contains(text, csvField(field))) {
			fields[i] = trimmed
		}
	}
	for len(fields) > 0 && fields[len(fields)-1] == "" {
		fields = fields[:len(fields)-1]
	}
	return fields
}
