package txn

import (
	"errors"
	"path/filepath"
	"slices"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/files/brokermeta"
	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/files/layout"
)

var errElsewhere = errors.New("the partition is on another broker or disk")

// cluster is what a broker's directory says about partitions that it does not hold. Such
// a partition is not deleted: it still needs its marker, which only the cluster can write.
type cluster struct {
	metadata  *brokermeta.Metadata // nil if there is none
	directory checkpoint.UUID
	// blind is set for a broker's directory without readable metadata.
	blind bool
}

func clusterOf(dir *seglog.Dir) cluster {
	fsys := dir.TopicOptions(Topic).FS
	m, err := brokermeta.Read(fsys, dir.Path())
	if err != nil {
		return cluster{blind: brokermeta.HadBroker(fsys, dir.Path())}
	}
	own, _ := checkpoint.ReadMetaProperties(fsys, filepath.Join(dir.Path(), layout.MetaPropertiesName)) // zero: unknown
	return cluster{metadata: m, directory: own.DirectoryID}
}

// elsewhere reports whether the metadata puts a partition on another node or disk.
func (c cluster) elsewhere(tp TopicPartition) bool {
	topic := c.metadata.Topic(tp.Topic)
	if topic == nil || topic.Partitions[tp.Partition] == nil {
		return false
	}
	p := topic.Partitions[tp.Partition]
	i := slices.Index(p.Replicas, c.metadata.NodeID)
	return i < 0 || i < len(p.Directories) && p.Directories[i] != c.directory
}

// missingState lists the partitions of __transaction_state that are elsewhere.
func (c cluster) missingState(here []int32) (missing []int32) {
	if topic := c.metadata.Topic(Topic); topic != nil {
		for n := range topic.Partitions {
			if !slices.Contains(here, n) && c.elsewhere(TopicPartition{Topic: Topic, Partition: n}) {
				missing = append(missing, n)
			}
		}
	}
	return missing
}
