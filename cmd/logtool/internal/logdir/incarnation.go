package logdir

import (
	"fmt"
	"path/filepath"

	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/files/manifest"
)

// TopicID returns the id of the log's topic, or zero if it has none.
func (t Target) TopicID(a *app.App) checkpoint.UUID {
	if t.Broker != nil {
		return t.Broker.TopicID()
	}
	m, err := checkpoint.ReadPartitionMetadata(a.FS, filepath.Join(t.Path, layout.PartitionMetadataName))
	if err != nil {
		return checkpoint.UUID{}
	}
	return m.TopicID
}

// Incarnation returns a text that changes when the log is deleted and created again, or "" if that cannot be told.
// It also changes when the log gets a topic id, or its manifest is rebuilt.
func (t Target) Incarnation(a *app.App) string {
	if id := t.TopicID(a); !id.IsZero() {
		return id.String()
	}
	recorded := manifest.File{FS: a.FS, Path: filepath.Join(t.Path, layout.ManifestName)}
	if t.Broker != nil || recorded.Read(0) != nil || recorded.Manifest().ID == 0 {
		return ""
	}
	return fmt.Sprint(recorded.Manifest().ID)
}
