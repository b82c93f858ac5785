package shipment

import (
	"path/filepath"

	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/store/backup"
)

// LogSource implements backup.Live for a single log. Capture must not be called concurrently.
type LogSource struct {
	log  Log
	mode backup.Mode
	// check returns an error if the log cannot be backed up. It is nil for background shipping.
	check   func() error
	refused func(*backup.RefusedError)

	closed  bool
	shipped fingerprint // of the state that the store has
}

// NewLogSource returns a source for background shipping. It calls `refused` if the store refuses the log.
func NewLogSource(l Log, refused func(*backup.RefusedError)) *LogSource {
	return &LogSource{log: l, mode: backup.Continuous, refused: refused}
}

// NewLogBackup returns a source for a one-time backup into another store. It calls `check` before each capture.
func NewLogBackup(l Log, check func() error) *LogSource {
	return &LogSource{log: l, mode: backup.OnceOpen, check: check}
}

// SetClosed lets the last capture take the log, which its owner has closed.
func (s *LogSource) SetClosed() { s.closed = true }

// Capture implements backup.Live.
func (s *LogSource) Capture(full bool) (m backup.Capture, err error) {
	if err := s.prepareCapture(); err != nil {
		return m, err
	}
	m.Refused = s.refused
	at, captures, err := captureAll([]Log{s.log}, func(int, State) bool { return s.closed }, nil)
	if err != nil {
		return m, err
	}
	c := &captures[0]
	m.Time = at
	if !full && c.fingerprint == s.shipped {
		return m, nil
	}
	grown := !full && c.files == s.shipped.files
	var meta checkpoint.PartitionMetadata
	if dir := s.log.Files(); !grown { // the error can be ignored, because the topic id is used only in object names
		meta, _ = checkpoint.ReadPartitionMetadata(dir.FS, filepath.Join(dir.Path, layout.PartitionMetadataName))
	}
	folder, err := c.folder(".", meta.TopicID, s.mode, grown)
	m.Folders = []backup.FolderCapture{folder}
	m.Shipped = func() {
		s.shipped = c.fingerprint
		if s.mode == backup.Continuous {
			c.shipped()
		}
	}
	return m, err
}

func (s *LogSource) prepareCapture() error {
	if err := s.log.Refusal(); err != nil {
		return &backup.WithheldError{Cause: err}
	} else if s.mode == backup.Continuous {
		return nil
	}
	if err := s.check(); err != nil {
		return err
	}
	return s.log.SyncAll() // or a power cut could leave the log behind its backup
}
