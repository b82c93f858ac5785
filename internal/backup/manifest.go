// Package backup stores a set of files so that the next backup copies only what has
// changed, and a crash leaves the last complete backup intact.
//
// A backup is a directory with a manifest and one object for each distinct content,
// named by its SHA-256. Replacing the manifest commits a backup.
package backup

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"time"

	"github.com/seglog/seglog/internal/layout"
	"github.com/seglog/seglog/internal/vfs"
)

const (
	manifestName = layout.BackupManifestName
	lockName     = layout.BackupLockName
	objectsName  = "objects"
	version      = 1
	maxManifest  = 256 << 20 // about a million files
)

// ErrInvalid means that a directory is not a backup, or a damaged one.
var ErrInvalid = errors.New("not a usable backup")

// Manifest describes a complete backup.
type Manifest struct {
	Version int       `json:"version"`
	Time    time.Time `json:"time"`
	Source  string    `json:"source"` // the directory that was backed up
	Logs    []Log     `json:"logs"`
	Files   []File    `json:"files"`
	SHA256  string    `json:"sha256"` // of the compact JSON with this field empty
}

// Log is one log of a backup. Its path is "." in the backup of a single log.
type Log struct {
	Path  string `json:"path"`
	Start int64  `json:"start"`
	End   int64  `json:"end"`
}

// File is one file of a backup.
type File struct {
	Path     string `json:"path"` // relative, with slashes
	Size     int64  `json:"size"`
	Modified int64  `json:"modified"` // nanoseconds since the epoch
	SHA256   string `json:"sha256"`
	// Edges is a hash of both ends of a sealed segment. With size and time it recognizes
	// the file without reading all of it.
	Edges string `json:"edges,omitempty"`
}

func hashOf(b []byte) string {
	sum := sha256.Sum256(b)
	return hex.EncodeToString(sum[:])
}

func isHash(s string) bool {
	return len(s) == 2*sha256.Size && strings.Trim(s, "0123456789abcdef") == ""
}

func (m Manifest) hash() string {
	m.SHA256 = ""
	data, _ := json.Marshal(m) // a failure gives a hash that does not match
	return hashOf(data)
}

func readManifest(fsys vfs.FS, dir string) (Manifest, error) {
	data, err := vfs.ReadFile(fsys, filepath.Join(dir, manifestName), maxManifest)
	if err != nil {
		return Manifest{}, fmt.Errorf("%w: %w", ErrInvalid, err)
	}
	m, err := parseManifest(data)
	if err != nil {
		return Manifest{}, fmt.Errorf("%w: %s: %.200s", ErrInvalid, manifestName, err.Error())
	}
	return m, nil
}

func parseManifest(data []byte) (m Manifest, err error) {
	switch err := json.Unmarshal(data, &m); {
	case err != nil:
		return m, err
	case m.Version != version:
		return m, fmt.Errorf("version %d, but this seglog reads version %d", m.Version, version)
	case m.SHA256 != m.hash():
		return m, errors.New("the checksum does not match")
	}
	for _, f := range m.Files {
		if !filepath.IsLocal(f.Path) || !isHash(f.SHA256) || f.Size < 0 {
			return m, fmt.Errorf("invalid file %q", f.Path)
		}
	}
	for _, l := range m.Logs {
		if !filepath.IsLocal(l.Path) {
			return m, fmt.Errorf("invalid log %q", l.Path)
		}
	}
	return m, nil
}
