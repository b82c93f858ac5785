package seglog

import (
	"path/filepath"

	"github.com/seglog/seglog/internal/brokermeta"
	"github.com/seglog/seglog/internal/layout"
)

// tellReplicaChanged warns, once, that a log was written to whose partition has replicas
// on other brokers.
func (l *Log) tellReplicaChanged() {
	if l.replicasTold.Load() || l.replicasTold.Swap(true) {
		return
	}
	var others []int32
	event := l.opts.Events.ReplicaChanged
	switch {
	case l.owner != nil:
		others = l.owner.replicaChanged()
	case event != nil || l.opts.Logger != nil: // reading the metadata takes time
		if name, err := layout.ParseDir(filepath.Base(l.dir)); err == nil {
			metadata, _ := brokermeta.Read(l.opts.FS, filepath.Dir(l.dir)) // nil names no replicas
			others = metadata.OtherReplicas(name.Topic, name.Partition)
		}
	}
	if len(others) == 0 {
		return
	}
	l.logger().Warn("only one replica was changed: copy it to the others before any of them starts", "other_nodes", others)
	if event != nil {
		event(others)
	}
}
