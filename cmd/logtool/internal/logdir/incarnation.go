package logdir

import (
	"fmt"
	"path/filepath"

	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/files/manifest"
)

// Incarnation returns a text that changes when the log is deleted and created again, or "" if that cannot be told.
func (t Target) Incarnation(a *app.App) string {
	var id checkpoint.UUID
	if t.Broker != nil {
		id = t.Broker.TopicID()
	} else if m, err := checkpoint.ReadPartitionMetadata(a.FS, filepath.Join(t.Path, layout.PartitionMetadataName)); err == nil {
		id = m.TopicID
	}
	if !id.IsZero() {
		return id.String()
	}
	recorded := manifest.File{FS: a.FS, Path: filepath.Join(t.Path, layout.ManifestName)}
	if t.Broker != nil || recorded.Read(0) != nil || recorded.Manifest().ID == 0 {
		return ""
	}
	return fmt.Sprint(recorded.Manifest().ID)
}
