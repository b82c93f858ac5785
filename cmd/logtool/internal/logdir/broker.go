package logdir

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"time"
	"unicode/utf16"
	"unicode/utf8"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/internal/files/brokermeta"
	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/files/textfile"
	"github.com/seglog/seglog/internal/vfs"
)

// readServerProperties loads a broker's server.properties into a.Broker and returns its log
// directories.
func readServerProperties(a *app.App, path string) ([]string, error) {
	data, err := vfs.ReadFile(a.FS, path, 1<<20)
	if err != nil {
		return nil, err
	}
	props, err := ParseServerProperties(data)
	if err != nil {
		return nil, fmt.Errorf("%s: %v", path, err)
	}
	dirs := splitList(cmp.Or(props["log.dirs"], props["log.dir"]) + "," + props["metadata.log.dir"])
	if len(dirs) == 0 {
		return nil, fmt.Errorf("%s has no log.dirs", path)
	}
	ofLogs := maps.Clone(props)
	maps.DeleteFunc(ofLogs, func(key, value string) bool {
		_, err := seglog.DirOptionsFromProperties(seglog.DirOptions{}, map[string]string{key: value})
		return errors.Is(err, seglog.ErrUnknownProperty)
	})
	opts, err := seglog.DirOptionsFromProperties(seglog.DirOptions{Log: seglog.Options{RetentionTime: kafkaRetention}}, ofLogs)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	a.Broker.Properties, a.Broker.Defaults = props, opts.Log
	return dirs, nil
}

// kafkaRetention is Kafka's default of retention.ms.
const kafkaRetention = 7 * 24 * time.Hour

// kafkaMaxMessageBytes is Kafka's default of max.message.bytes.
const kafkaMaxMessageBytes = 1<<20 + 12

// Has reports whether name exists in the directory.
func (d *Dir) Has(name string) bool {
	_, err := d.App.FS.Stat(filepath.Join(d.Path, name))
	return err == nil
}

// BelongsToBroker reports whether a Kafka broker has formatted or used the directory.
func (d *Dir) BelongsToBroker() bool {
	return d.Has(layout.MetaPropertiesName) || brokermeta.HadBroker(d.App.FS, d.Path)
}

// Identity reads the directory's meta.properties.
func (d *Dir) Identity() (checkpoint.MetaProperties, error) {
	return checkpoint.ReadMetaProperties(d.App.FS, filepath.Join(d.Path, layout.MetaPropertiesName))
}

// MetadataDir returns the directory that contains this broker's metadata log, or "" if it is unknown.
func (d *Dir) MetadataDir() string {
	if given := d.App.Broker.MetadataDir; given != "" {
		if filepath.Base(given) == brokermeta.DirName {
			return filepath.Dir(filepath.Clean(given))
		}
		return given
	}
	if len(d.metadata) > 0 {
		return d.Path
	}
	own, _ := d.Identity()
	for _, path := range slices.Sorted(maps.Keys(d.App.LogDirs)) {
		if other := listed(d.App, path); other != nil && len(other.metadata) > 0 {
			if id, err := other.Identity(); err == nil && id.ClusterID == own.ClusterID && id.NodeID == own.NodeID {
				return other.Path
			}
		}
	}
	return ""
}

func (d *Dir) readCluster() (*brokermeta.Metadata, error) {
	m, err := brokermeta.Read(d.App.FS, cmp.Or(d.MetadataDir(), d.Path))
	if own, unknown := d.Identity(); err == nil && unknown == nil {
		m.NodeID = own.NodeID // the metadata may be a controller's copy
	}
	return m, err
}

// Checkpointed returns a partition's offset in a checkpoint file. The valid lines of a damaged file are
// used.
func (d *Dir) Checkpointed(file string, p layout.Dir) (int64, bool) {
	lines, read := d.checkpoints[file]
	if !read {
		entries, _, _ := checkpoint.ReadOffsets(d.App.FS, filepath.Join(d.Path, file))
		lines = map[layout.Dir]int64{}
		for _, e := range entries {
			lines[layout.Dir{Topic: e.Topic, Partition: e.Partition}] = e.Offset
		}
		d.checkpoints[file] = lines
	}
	offset, ok := lines[p]
	return offset, ok
}

// ParseServerProperties parses a server.properties file.
func ParseServerProperties(data []byte) (map[string]string, error) {
	text, err := forJava(data)
	if err = cmp.Or(err, checkWideKeys(data)); err != nil {
		return nil, err
	}
	return checkpoint.ParseProperties(text)
}

// checkWideKeys refuses a file in UTF-16 with a key that no setting can have. A line that was appended in another
// encoding decodes to such a key, which would be ignored.
func checkWideKeys(data []byte) error {
	if !textfile.IsUTF16(data) {
		return nil
	}
	text, err := forJava(data)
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

// forJava converts the text that editors save to Java's format, which is ISO 8859-1 with \uXXXX escapes. A file with
// other bytes is in that format already.
func forJava(data []byte) (escaped []byte, err error) {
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
