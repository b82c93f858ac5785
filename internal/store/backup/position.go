package backup

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/seglog/seglog/internal/base/crc32c"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/vfs"
)

// This file has seglog.remote.position, in which a standby, and a writer with Config.Sync, record how much of a
// history their directory has.

// Stage is what a directory was doing when it recorded its position.
type Stage string

// The stages of a writer, and those of a standby's copy.
const (
	Writing  Stage = "writing"  // it may have records that were neither shipped nor acknowledged
	Closed   Stage = "closed"   // it has shipped everything
	Filling  Stage = "filling"  // the copy has never been complete
	Updating Stage = "updating" // the copy is between an earlier point and the position
	Copied   Stage = "copied"   // the copy is the point at the position
)

// Position is the newest entry whose changes a directory has. History is empty if that is not recorded.
type Position struct {
	Version int    `json:"version"`
	History string `json:"history,omitempty"`
	Term
	Time  time.Time `json:"time,omitzero"` // of the last point
	Stage Stage     `json:"stage,omitempty"`
	// Replaceable says that the directory is a writer from which a standby may take over.
	Replaceable bool `json:"replaceable,omitempty"`
	// Unlinked says that the directory may have acknowledged changes that the history lacks, for example because
	// it has been open for writing without its store.
	Unlinked bool `json:"unlinked,omitempty"`
}

const (
	positionVersion = 1
	// The file is one sector, and is overwritten in place. That is atomic, and works on a full disk.
	positionBytes = 512
	// The JSON is padded to this size, and is followed by its checksum.
	positionJSONBytes = positionBytes - len("01234567\n")
)

// Position returns the position of a directory that has the state s.
func (s *State) Position(stage Stage) Position {
	return Position{History: s.History, Term: Term{s.Claim.Owner, s.Seq}, Time: s.Time, Stage: stage}
}

// ReadPosition returns the zero Position if the file is absent, or is damaged, as after a power loss during
// its creation.
func ReadPosition(fsys vfs.FS, dir string) (p Position, err error) {
	path := filepath.Join(dir, layout.PositionName)
	data, err := vfs.ReadFile(fsys, path, 1<<20)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return p, err
	}
	if len(data) < positionBytes {
		return p, nil
	}
	text := data[:positionJSONBytes]
	if string(data[positionJSONBytes:positionBytes]) != positionChecksum(text) {
		return p, nil
	}
	if err := json.Unmarshal(text, &p); err != nil || p.Version != positionVersion {
		return Position{}, fmt.Errorf("%w: %s is not of version %d", ErrInvalid, path, positionVersion)
	}
	return p, nil
}

func positionChecksum(text []byte) string { return fmt.Sprintf("%08x\n", crc32c.Sum(text)) }

// Write records p. The record survives a kill, and after SyncPosition a power loss.
func (p Position) Write(fsys vfs.FS, dir string) error {
	p.Version = positionVersion
	text, err := json.Marshal(p)
	if err != nil {
		return err
	}
	text = fmt.Appendf(nil, "%-*s", positionJSONBytes, text)
	if len(text) != positionJSONBytes {
		return fmt.Errorf("%w: a writer has the invalid id %.100q", ErrInvalid, p.Owner)
	}
	path := filepath.Join(dir, layout.PositionName)
	data := append(text, positionChecksum(text)...)
	f, err := fsys.OpenFile(path, os.O_WRONLY, 0)
	if errors.Is(err, fs.ErrNotExist) {
		return vfs.WriteFileAtomic(fsys, path, data)
	} else if err != nil {
		return err
	}
	_, err = vfs.WriteFull(f, data, 0)
	return errors.Join(err, f.Close())
}

// SyncPosition makes the recorded position durable.
func SyncPosition(fsys vfs.FS, dir string) error {
	f, err := fsys.OpenFile(filepath.Join(dir, layout.PositionName), os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	return errors.Join(f.Sync(), f.Close())
}

// Save records p durably. A full disk is no error, because the changes that free space must go on.
func (p Position) Save(fsys vfs.FS, dir string) error {
	err := p.Write(fsys, dir)
	if err == nil {
		err = SyncPosition(fsys, dir)
	}
	if vfs.IsNoSpace(err) {
		return nil
	}
	return err
}

// NoteUnlinked records that a log directory is about to be changed without its store. It does nothing unless the
// store had all of the directory's acknowledged writes.
func NoteUnlinked(fsys vfs.FS, dir string) error {
	if !has(fsys, dir, layout.SyncedName) || has(fsys, dir, layout.RestoringName) {
		return nil
	}
	p, err := ReadPosition(fsys, dir)
	if err != nil || p.Unlinked {
		return err
	}
	p.Unlinked = true
	return p.Save(fsys, dir)
}

func has(fsys vfs.FS, dir, name string) bool {
	_, err := fsys.Stat(filepath.Join(dir, name))
	return err == nil
}

// writerPosition is the position of a Writer's directory.
type writerPosition struct {
	sync.Mutex
	Position
}

func (w *Writer) recordsPosition() bool { return w.Sync && w.Directory && w.Mode == Continuous }

// loadPosition reads the position, and reports whether the directory may have acknowledged writes that s lacks.
func (w *Writer) loadPosition(s *State) (ahead bool, err error) {
	if !w.recordsPosition() {
		return false, nil
	}
	p, err := ReadPosition(w.FS, w.Source)
	if err != nil {
		return false, err
	}
	p.Unlinked = p.Unlinked || s.salvaged || p.History != "" && !s.Includes(p)
	w.position.Lock()
	defer w.position.Unlock()
	w.position.Position = p
	return p.Unlinked, nil
}

// shipsAgain returns the value of entry.Includes for e.
func (w *Writer) shipsAgain(e *entry) *Term {
	w.position.Lock()
	defer w.position.Unlock()
	if p := w.position.Position; p.Unlinked && e.isWholePoint() && p.History == e.History && p.Stage != Updating {
		return &p.Term
	}
	return nil
}

func (e *entry) isWholePoint() bool { return e.Point && len(e.LeftOut) == 0 }

// advancePosition records that the writer has added e, the last entry of s. A directory that is ahead of the
// store keeps its position until it has shipped everything.
func (w *Writer) advancePosition(s *State, e *entry) error {
	if !w.recordsPosition() {
		return nil
	}
	w.position.Lock()
	defer w.position.Unlock()
	p := &w.position.Position
	durably := e.Claim != nil || e.Closes
	if !p.Unlinked || e.isWholePoint() {
		durably = durably || p.Unlinked
		*p = s.Position(Writing)
		p.Replaceable = w.Heartbeat != nil && !s.Held
	}
	if e.Closes && e.isWholePoint() {
		p.Stage = Closed
	}
	if durably {
		return p.Save(w.FS, w.Source)
	}
	return p.Write(w.FS, w.Source)
}

// probeDisk writes and fsyncs the position again. Entries do not wait for that fsync.
func (w *Writer) probeDisk() error {
	w.position.Lock()
	err := w.position.Write(w.FS, w.Source)
	w.position.Unlock()
	if err != nil {
		return err
	}
	return SyncPosition(w.FS, w.Source)
}
