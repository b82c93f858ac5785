package logdir

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/javaprops"
	"github.com/seglog/seglog/internal/files/brokermeta"
	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/vfs"
)

// ReadServerProperties loads a broker's server.properties into a.Broker and returns its log
// directories.
func ReadServerProperties(a *app.App, path string) ([]string, error) {
	data, err := vfs.ReadFile(a.FS, path, 1<<20)
	if err != nil {
		return nil, err
	}
	props, err := javaprops.Parse(data)
	if err != nil {
		return nil, fmt.Errorf("%s: %v", path, err)
	}
	dirs := SplitList(cmp.Or(props["log.dirs"], props["log.dir"]) + "," + props["metadata.log.dir"])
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
	if len(d.Metadata) > 0 {
		return d.Path
	}
	own, _ := d.Identity()
	for _, path := range slices.Sorted(maps.Keys(d.App.LogDirs)) {
		if other := Listed(d.App, path); other != nil && len(other.Metadata) > 0 {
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

func SplitList(list string) (items []string) {
	for item := range strings.SplitSeq(list, ",") {
		if item = strings.TrimSpace(item); item != "" {
			items = append(items, item)
		}
	}
	return items
}
