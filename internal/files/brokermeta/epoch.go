package brokermeta

import (
	"errors"
	"io/fs"
	"math"
	"path/filepath"

	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/vfs"
)

// LeaderEpochLimit returns the highest leader epoch that may be used in a partition's log while its
// broker is stopped. When the broker restarts, the controller elects it as leader again, which
// increases the epoch in the metadata by at least one. If the log had a still higher epoch, the
// broker would append batches with decreasing epochs, and Java consumers would ignore its metadata as
// outdated.
//
// The limit is -1 if m is nil, or if the partition has other replicas.
func (m *Metadata) LeaderEpochLimit(topic string, partition int32) int32 {
	if m == nil || len(m.OtherReplicas(topic, partition)) > 0 {
		return -1
	}
	if t := m.Topic(topic); t != nil && t.Partitions[partition] != nil {
		return min(t.Partitions[partition].LeaderEpoch, math.MaxInt32-1) + 1
	}
	return math.MaxInt32 // the broker does not know this partition
}

// LeaderEpochLimit reads the metadata in logDir and returns Metadata.LeaderEpochLimit for the
// partition directory with the given name. It returns math.MaxInt32 (no limit) if logDir does not
// belong to a broker.
func LeaderEpochLimit(fsys vfs.FS, logDir, name string) int32 {
	_, err := fsys.Stat(filepath.Join(logDir, layout.MetaPropertiesName))
	if errors.Is(err, fs.ErrNotExist) && !HadBroker(fsys, logDir) {
		return math.MaxInt32
	}
	dir, err := layout.ParseDir(name)
	if err != nil {
		return -1
	}
	m, _ := Read(fsys, logDir) // without metadata, m is nil and the limit is -1
	return m.LeaderEpochLimit(dir.Topic, dir.Partition)
}
