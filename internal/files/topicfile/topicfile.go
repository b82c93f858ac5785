package topicfile

import (
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"

	"github.com/seglog/seglog/internal/files/brokermeta"
	"github.com/seglog/seglog/internal/files/jsonfile"
	"github.com/seglog/seglog/internal/vfs"
)

// Name is the name of the file in the log directory.
const Name = "seglog.topics"

// groupsKey is properties.RetentionGroups, the setting that names the groups that hold a topic. A broker does not know it.
const groupsKey = "seglog.retention.groups"

const (
	// A file has version 2 only if it has broker settings. A seglog that does not know them then refuses
	// to write to the directory, instead of applying a shorter retention.
	topicsOnly, withBroker = 1, 2

	maxBytes = 64 << 20
)

// Topic is what is stored about one topic.
type Topic struct {
	// Settings have Kafka's names and values.
	Settings map[string]string `json:"settings"`
	// Replaces is the Fingerprint of the broker's topic when the settings were stored.
	Replaces string `json:"replaces,omitempty"`
}

// Broker has the broker settings that were changed at run time, with Kafka's names and values.
type Broker struct {
	Cluster map[string]string `json:"cluster,omitempty"`
	Node    map[string]string `json:"node,omitempty"`
}

// IsZero reports whether there are no settings.
func (b Broker) IsZero() bool { return len(b.Cluster)+len(b.Node) == 0 }

// Content is all that the file stores.
type Content struct {
	Topics map[string]Topic `json:"topics"`
	Broker Broker           `json:"broker,omitzero"`
	// Remembered needs no version of its own: a seglog that does not know it behaves as it always has.
	Remembered Remembered `json:"remembered,omitzero"`
}

type file struct {
	Version int `json:"version"`
	Content
	// Checksum is absent in a file that an earlier release or a person has written.
	Checksum string `json:"crc32c,omitempty"`
}

// Fingerprint returns a hash of the id and the settings of a broker's topic, or "" if t is nil.
func Fingerprint(t *brokermeta.Topic) string {
	if t == nil {
		return ""
	}
	sum := sha256.Sum256(fmt.Appendf(nil, "%s %q", t.ID, t.Settings)) // fmt sorts the keys
	return fmt.Sprintf("%x", sum[:8])
}

// Read returns the stored settings of a log directory. For a topic that a broker has changed
// since, only the groups stay. The argument `broker` may be nil.
func Read(fsys vfs.FS, dir string, broker *brokermeta.Metadata) (Content, error) {
	path := filepath.Join(dir, Name)
	b, err := jsonfile.Read(fsys, path, maxBytes)
	if errors.Is(err, fs.ErrNotExist) {
		return Content{}, nil
	}
	if err != nil {
		return Content{}, err
	}
	var f file
	if err := json.Unmarshal(b, &f); err != nil {
		return Content{}, fmt.Errorf("%s is damaged: %w; repair the file, because it determines which topics are retained", path, err)
	}
	if f.Version != topicsOnly && f.Version != withBroker || f.Topics == nil {
		return Content{}, fmt.Errorf("%s has version %d and %d topics, want version %d or %d with a list of topics", path, f.Version, len(f.Topics), topicsOnly, withBroker)
	}
	if sum, err := jsonfile.Checksum(b); f.Checksum != "" && (err != nil || sum != f.Checksum) {
		return Content{}, fmt.Errorf(`%s is damaged or was edited: its checksum is wrong; check its values, because they determine which topics are retained, and set "crc32c" to ""`, path)
	}
	for name, t := range f.Topics {
		brokers := broker.Topic(name)
		if brokers == nil || t.Replaces == Fingerprint(brokers) {
			continue
		}
		if groups := t.Settings[groupsKey]; groups != "" { // they are added to the broker's settings
			f.Topics[name] = Topic{Settings: with(brokers.Settings, groupsKey, groups), Replaces: Fingerprint(brokers)}
		} else {
			delete(f.Topics, name)
		}
	}
	return f.Content, nil
}

// Write replaces the file atomically and durably.
func Write(fsys vfs.FS, dir string, c Content) error {
	f := file{Version: withBroker, Content: c}
	if c.Broker.IsZero() {
		f.Version = topicsOnly
	}
	if c.Topics == nil {
		f.Topics = map[string]Topic{}
	}
	b, err := json.Marshal(f)
	if err == nil {
		f.Checksum, err = jsonfile.Checksum(b)
	}
	if err == nil {
		b, err = json.MarshalIndent(f, "", "  ")
	}
	if err != nil {
		return err
	}
	if len(b) >= maxBytes {
		return fmt.Errorf("the settings of all topics take %d bytes, want less than %d", len(b), maxBytes)
	}
	return vfs.WriteFileAtomic(fsys, filepath.Join(dir, Name), append(b, '\n'))
}
