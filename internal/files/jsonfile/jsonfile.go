// Package jsonfile reads the JSON files that seglog writes into a log directory, and that an operator may edit.
package jsonfile

import (
	"bytes"
	"encoding/json"
	"fmt"

	"github.com/seglog/seglog/internal/base/crc32c"
	"github.com/seglog/seglog/internal/vfs"
)

// Read is like vfs.ReadFile, but drops the byte order mark that an editor may have added (RFC 8259, section 8.1).
// These files are always in UTF-8, so that the root package needs no decoder.
func Read(fsys vfs.FS, path string, limit int64) ([]byte, error) {
	data, err := vfs.ReadFile(fsys, path, limit)
	return bytes.TrimPrefix(data, []byte("\ufeff")), err
}

// Checksum returns the CRC-32C of a file's JSON object without its field "crc32c", with sorted keys and no spaces.
func Checksum(text []byte) (string, error) {
	var object map[string]any
	decoder := json.NewDecoder(bytes.NewReader(text))
	decoder.UseNumber()
	if err := decoder.Decode(&object); err != nil {
		return "", err
	}
	delete(object, "crc32c")
	canonical, err := json.Marshal(object)
	return fmt.Sprintf("%08x", crc32c.Sum(canonical)), err
}
