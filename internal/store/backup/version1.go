package backup

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/remote"
)

// A version 1 backup, as seglog 0.2.0 wrote it, consists of a manifest and one object for each distinct
// file content, named by its SHA-256. The manifest is converted to a State, so the usual code restores
// such a backup.

const (
	version1Prefix = "objects/"
	maxManifest    = 256 << 20 // about a million files
)

var version1Manifests = []string{layout.BackupManifestName, layout.BackupManifestName + layout.TempSuffix}

type manifest1 struct {
	Version int       `json:"version"`
	Time    time.Time `json:"time"`
	Source  string    `json:"source"`
	Logs    []struct {
		Path  string `json:"path"` // "." in the backup of a single log
		Start int64  `json:"start"`
		End   int64  `json:"end"`
	} `json:"logs"`
	Files []struct {
		Path     string `json:"path"`
		Size     int64  `json:"size"`
		Modified int64  `json:"modified"`
		SHA256   string `json:"sha256"`
		Edges    string `json:"edges,omitempty"`
	} `json:"files"`
	SHA256 string `json:"sha256"` // hash of the compact JSON of the manifest with this field empty
}

func (m manifest1) hash() string {
	m.SHA256 = ""
	data, _ := json.Marshal(m) // a failure gives a hash that does not match
	sum := sha256.Sum256(data)
	return hex.EncodeToString(sum[:])
}

func isVersion1(key string) bool {
	name, isObject := strings.CutPrefix(key, version1Prefix)
	sum, err := hex.DecodeString(name)
	return isObject && (name == "incoming.tmp" || err == nil && len(sum) == sha256.Size) || slices.Contains(version1Manifests, key)
}

var errEmpty = fmt.Errorf("%w: %w: the store holds no backup", ErrInvalid, ErrNoPoint)

func (c *client) readVersion1(ctx context.Context) (*State, error) {
	data, err := c.readAll(ctx, layout.BackupManifestName, maxManifest, 1)
	switch {
	case errors.Is(err, remote.ErrNotFound):
		return nil, errEmpty
	case err != nil:
		return nil, err
	case len(data) > 0:
		return nil, &DamageError{layout.BackupManifestName, fmt.Errorf("it is larger than the limit of %d bytes", maxManifest)}
	}
	if data, err = c.readAll(ctx, layout.BackupManifestName, 0, maxManifest); err != nil {
		return nil, err
	}
	s, err := parseManifest(data)
	if err != nil {
		return nil, &DamageError{layout.BackupManifestName, fmt.Errorf("%.200s", err.Error())}
	}
	return s, nil
}

func parseManifest(data []byte) (*State, error) {
	var m manifest1
	switch err := json.Unmarshal(data, &m); {
	case err != nil:
		return nil, err
	case m.Version != 1:
		return nil, fmt.Errorf("version %d, and such a file has version 1", m.Version)
	case m.SHA256 != m.hash():
		return nil, errors.New("the checksum does not match")
	}
	s := newState()
	s.version1, s.Time, s.Claim = true, m.Time, Claim{Source: m.Source, Directory: true, Time: m.Time}
	for _, l := range m.Logs {
		if err := s.change(change{Path: l.Path, Log: &Log{Start: l.Start, End: l.End}}); err != nil {
			return nil, fmt.Errorf("invalid log %q", l.Path)
		}
		s.Claim.Directory = l.Path != "."
	}
	for _, f := range m.Files {
		dir, name := path.Dir(f.Path), path.Base(f.Path)
		sum, err := hex.DecodeString(f.SHA256)
		if err != nil || len(sum) != sha256.Size || f.Size < 0 || !isName(name) || s.change(change{Path: dir}) != nil {
			return nil, fmt.Errorf("invalid file %q", f.Path)
		}
		file := File{Stamp: Stamp{Modified: f.Modified}, Size: f.Size}
		if f.Size > 0 {
			file.Extents = []Extent{{Object: version1Prefix + f.SHA256, Size: f.Size, sha256: f.SHA256}}
		}
		s.Folders[dir].Files[name] = file
	}
	return s, nil
}
