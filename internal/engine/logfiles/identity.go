package logfiles

import (
	"path/filepath"

	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/files/manifest"
)

// This file has what tells a log from others, and passes it on to a copy.

// TopicID returns the id in partition.metadata, or zero if that is absent or unreadable. A reader has read the file
// before the segments.
func (d *Dir) TopicID() checkpoint.UUID {
	if id := d.topicID.Load(); id != nil {
		return *id
	}
	m, _ := checkpoint.ReadPartitionMetadata(d.FS, filepath.Join(d.Path, layout.PartitionMetadataName))
	d.topicID.Store(&m.TopicID)
	return m.TopicID
}

type cachedLineage struct {
	of      *manifest.Manifest
	lineage manifest.Lineage
}

// Lineage returns the lineage for a copy of the log. Each shipment asks for it, so it is cached.
func (d *Dir) Lineage() manifest.Lineage {
	m, cached := d.Manifest(), d.lineage.Load()
	if cached == nil || cached.of != m {
		own := m.ID
		if d.readOnly && d.StoredID() == 0 {
			own = 0
		}
		cached = &cachedLineage{m, m.Lineage(own)}
		d.lineage.Store(cached)
	}
	return cached.lineage
}
