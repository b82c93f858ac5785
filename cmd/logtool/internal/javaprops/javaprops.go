// Package javaprops reads the properties files of Kafka's brokers and clients, in the encodings that editors save.
package javaprops

import (
	"bytes"
	"cmp"
	"fmt"
	"unicode/utf16"
	"unicode/utf8"

	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/files/textfile"
)

// Parse parses a server.properties file.
func Parse(data []byte) (map[string]string, error) {
	text, err := ForJava(data)
	if err = cmp.Or(err, CheckWideKeys(data)); err != nil {
		return nil, err
	}
	return checkpoint.ParseProperties(text)
}

// CheckWideKeys refuses a file in UTF-16 with a key that no setting can have. A line that was appended in another
// encoding decodes to such a key, which would be ignored.
func CheckWideKeys(data []byte) error {
	if !textfile.IsUTF16(data) {
		return nil
	}
	text, err := ForJava(data)
	first := 0
	for key, line := range checkpoint.LinesOfProperties(text) {
		if key != "" && key[0] >= utf8.RuneSelf && (first == 0 || line < first) {
			first = line
		}
	}
	if err == nil && first > 0 {
		return &textfile.Error{Line: first, Cause: "the key is not ASCII, as after appending other text to a file in UTF-16"}
	}
	return err
}

// ForJava converts the text that editors save to Java's format, which is ISO 8859-1 with \uXXXX escapes. A file with
// other bytes is in that format already.
func ForJava(data []byte) (escaped []byte, err error) {
	text, err := textfile.Decode(data, textfile.Refuse)
	if err != nil && !bytes.Contains(data, []byte{0}) {
		return textfile.Decode(data, textfile.Keep)
	}
	for _, unit := range utf16.Encode([]rune(string(text))) {
		if unit < utf8.RuneSelf {
			escaped = append(escaped, byte(unit))
		} else {
			escaped = fmt.Appendf(escaped, `\u%04x`, unit)
		}
	}
	return escaped, err
}
