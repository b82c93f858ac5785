package removal

import (
	"github.com/seglog/seglog/internal/engine/rewound"
	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/files/manifest"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/record"
)

// Files is the directory of one log.
type Files struct {
	FS   vfs.FS
	Path string
	Dir  Dir
	// Slice is compaction.Slice.
	Slice func(b record.Batch, from, to int64) (record.Batch, error)
}

// Line returns the edits for a log that has this manifest and this state.
type Line = func(*manifest.Manifest, checkpoint.State) []manifest.Edit

// Dir has the manifest and the state of a log, and reaches its log directory. logfiles.Dir implements it, and
// describes the methods.
type Dir interface {
	CheckPath() error
	Manifest() *manifest.Manifest
	SaveManifest() error
	Note(...manifest.Edit)
	Commit(Line) error
	Completed(change func(*checkpoint.State)) error
	BeforeWrite() error
	IsMarked() bool

	StoreTruncation(describe func() (r rewound.Rewind, needed bool), trial bool) error
	LowerCheckpoints(filesEnd, offset int64) error
	LowerCheckpointedStart(offset int64) error
}
