package brokermeta

import (
	"errors"
	"io/fs"
	"math"
	"path/filepath"

	"github.com/seglog/seglog/internal/layout"
	"github.com/seglog/seglog/internal/vfs"
)

// LeaderEpochLimit returns the highest leader epoch that a partition may get while its broker
// is stopped. The controller elects the broker again when it starts, which raises the epoch in
// the metadata by at least one. With a higher epoch in the log, the broker would append batches
// with falling epochs, and Java consumers would ignore its metadata as outdated.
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

// LeaderEpochLimit is the method of that name for the partition directory name in logDir. There
// is no limit if logDir is not a broker's.
func LeaderEpochLimit(fsys vfs.FS, logDir, name string) int32 {
	_, err := fsys.Stat(filepath.Join(logDir, layout.MetaPropertiesName))
	if errors.Is(err, fs.ErrNotExist) && !HadBroker(fsys, logDir) {
		return math.MaxInt32
	}
	dir, err := layout.ParseDir(name)
	if err != nil {
		return -1
	}
	m, _ := Read(fsys, logDir) // without metadata the epoch stays
	return m.LeaderEpochLimit(dir.Topic, dir.Partition)
}
