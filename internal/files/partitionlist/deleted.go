package partitionlist

import (
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"

	"github.com/seglog/seglog/internal/vfs"
)

// DeletedLogsName is the name of the file with the identities of deleted partitions.
const DeletedLogsName = "seglog.deleted-logs"

// keptLogs is how many lines that file keeps, unless the last deletion has more.
const keptLogs = 4096

// Log identifies the log of one partition among all that have had its name.
type Log struct {
	Name string
	ID   [16]byte
}

func (l Log) line() string {
	return fmt.Sprintf("%s %016x\n", hashOf(l.Name), binary.BigEndian.Uint64(l.ID[:8])^binary.BigEndian.Uint64(l.ID[8:]))
}

// hashOf stands for a name, which must leave the disk with its partition.
func hashOf(name string) string {
	sum := sha256.Sum256([]byte(name))
	return fmt.Sprintf("%x", sum[:8])
}

// DeletedLogs is the content of the file. It is searched as text, so a damaged line matches nothing.
type DeletedLogs string

// ReadDeletedLogs reads the file of a log directory. It takes a missing file, or one of another version, as empty.
func ReadDeletedLogs(fsys vfs.FS, dir string) (DeletedLogs, error) {
	data, err := vfs.ReadFile(fsys, filepath.Join(dir, DeletedLogsName), maxBytes)
	if errors.Is(err, fs.ErrNotExist) {
		return "", nil
	} else if text := string(data); err == nil && strings.HasPrefix(text, header) {
		return DeletedLogs(text), nil
	}
	return "", err
}

// HasName reports whether any log of this name was deleted.
func (d DeletedLogs) HasName(name string) bool {
	return d != "" && strings.Contains(string(d), "\n"+hashOf(name)+" ")
}

// Has reports whether the log was deleted.
func (d DeletedLogs) Has(l Log) bool { return strings.Contains(string(d), "\n"+l.line()) }

// AddDeletedLogs adds logs to the file. The caller must be its only writer.
func AddDeletedLogs(fsys vfs.FS, dir string, logs []Log) error {
	return changeDeletedLogs(fsys, dir, logs, true)
}

// DropDeletedLogs takes logs out of the file. The caller must be its only writer.
func DropDeletedLogs(fsys vfs.FS, dir string, logs []Log) error {
	return changeDeletedLogs(fsys, dir, logs, false)
}

func changeDeletedLogs(fsys vfs.FS, dir string, logs []Log, add bool) error {
	if len(logs) == 0 {
		return nil
	}
	old, err := ReadDeletedLogs(fsys, dir)
	if err != nil {
		return err
	}
	named := map[string]bool{}
	for _, l := range logs {
		named[l.line()] = true
	}
	before := slices.Collect(strings.Lines(strings.TrimPrefix(string(old), header)))
	lines := slices.DeleteFunc(before, func(line string) bool { return named[line] || !strings.HasSuffix(line, "\n") })
	if add {
		for _, l := range logs {
			lines = append(lines, l.line())
		}
		lines = lines[max(0, len(lines)-max(keptLogs, len(logs))):]
	} else if len(lines) == len(before) {
		return nil
	}
	return vfs.WriteFileAtomic(fsys, filepath.Join(dir, DeletedLogsName), []byte(header+strings.Join(lines, "")))
}
