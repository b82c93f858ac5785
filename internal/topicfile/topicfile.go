// Package topicfile reads and writes seglog.topics, the stored settings of the topics of a
// log directory.
package topicfile

import (
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path/filepath"

	"github.com/seglog/seglog/internal/brokermeta"
	"github.com/seglog/seglog/internal/vfs"
)

// Name is the name of the file in the log directory.
const Name = "seglog.topics"

const (
	version  = 1
	maxBytes = 64 << 20
)

// Topic is what is stored about one topic.
type Topic struct {
	// Settings have Kafka's names and values.
	Settings map[string]string `json:"settings"`
	// Replaces is the Fingerprint of the broker's topic when the settings were stored.
	Replaces string `json:"replaces,omitempty"`
}

type file struct {
	Version int              `json:"version"`
	Topics  map[string]Topic `json:"topics"`
}

// Fingerprint returns a hash of the id and the settings of a broker's topic, or "" if t is nil.
func Fingerprint(t *brokermeta.Topic) string {
	if t == nil {
		return ""
	}
	sum := sha256.Sum256(fmt.Appendf(nil, "%s %q", t.ID, t.Settings)) // fmt sorts the keys
	return fmt.Sprintf("%x", sum[:8])
}

// Read returns the stored topics of a log directory. It omits the topics that a broker has changed
// since they were stored. The argument `broker` may be nil.
func Read(fsys vfs.FS, dir string, broker *brokermeta.Metadata) (map[string]Topic, error) {
	path := filepath.Join(dir, Name)
	b, err := vfs.ReadFile(fsys, path, maxBytes)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	var f file
	if err := json.Unmarshal(bytes.TrimPrefix(b, []byte("\ufeff")), &f); err != nil {
		return nil, fmt.Errorf("%s is damaged: %w; repair the file, because it determines which topics are retained", path, err)
	}
	if f.Version != version || f.Topics == nil {
		return nil, fmt.Errorf("%s has version %d and %d topics, want version %d with a list of topics", path, f.Version, len(f.Topics), version)
	}
	maps.DeleteFunc(f.Topics, func(name string, t Topic) bool {
		return broker.Topic(name) != nil && t.Replaces != Fingerprint(broker.Topic(name))
	})
	return f.Topics, nil
}

// Write replaces the file atomically and durably. The map `topics` must not be nil.
func Write(fsys vfs.FS, dir string, topics map[string]Topic) error {
	b, err := json.MarshalIndent(file{version, topics}, "", "  ")
	if err != nil {
		return err
	}
	if len(b) >= maxBytes {
		return fmt.Errorf("the settings of all topics take %d bytes, want less than %d", len(b), maxBytes)
	}
	return vfs.WriteFileAtomic(fsys, filepath.Join(dir, Name), append(b, '\n'))
}
