package logfiles

import (
	"encoding/binary"
	"errors"
	"fmt"
	"path/filepath"
	"slices"

	"github.com/seglog/seglog/internal/base/fault"
	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/files/manifest"
	"github.com/seglog/seglog/internal/files/partitionlist"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/segment"
)

// This file recognizes the folder of a deleted partition that has come back, as after two passes of rsync without
// --delete. Package partitionlist describes the evidence.

// DeletedError describes the folder of a deleted partition. It matches segment.ErrCorrupt.
type DeletedError struct {
	Path string
	// Superseded says that the log directory has a topic of this name with another id.
	Superseded bool
}

// DeletedProblem is what a DeletedError says before its advice.
const DeletedProblem = "this partition was deleted; an earlier copy into this directory may have left its folder"

func (e *DeletedError) Error() string { return DeletedProblem + "; " + e.Advice() }
func (e *DeletedError) Unwrap() error { return segment.ErrCorrupt }

// MoveCommand returns the command line that moves the folder out of the log directory.
func (e *DeletedError) MoveCommand() string {
	return "mv " + fault.ShellWord(e.Path) + " " + fault.ShellWord(filepath.Join(e.Path, "..", "..")+"/")
}

// Advice says how to get rid of the folder, and how to keep it.
func (e *DeletedError) Advice() string {
	return "move it out with " + e.MoveCommand() + "; " + e.HowToKeep()
}

// HowToKeep is the advice for an operator who wants the records.
func (e *DeletedError) HowToKeep() string {
	if e.Superseded {
		return "logtool cat can read it there, but it cannot join the new topic of its name"
	}
	name, _ := layout.ParseDir(filepath.Base(e.Path))
	return fmt.Sprintf("if you have put it back on purpose, stop the writer and run logtool repair %s --force %s --yes", fault.ShellWord(e.Path), name.Topic)
}

// Identify returns the id by which partitionlist.Log knows the log in a folder, and whether that is a topic id. The id
// is zero if the files that have it cannot be read.
func Identify(fsys vfs.FS, path string) (id [16]byte, ofTopic bool) {
	if id := New(fsys, path, true).TopicID(); id != (checkpoint.UUID{}) {
		return id, true
	}
	file := manifest.File{FS: fsys, Path: filepath.Join(path, layout.ManifestName)}
	if file.Read(0) == nil {
		origin, _ := file.Manifest().Origin(file.Manifest().ID)
		binary.BigEndian.PutUint64(id[8:], uint64(origin))
	}
	return id, false
}

// RefuseDeleted returns a *DeletedError if path is the folder of a partition that its log directory has deleted.
func RefuseDeleted(fsys vfs.FS, path string) error {
	if _, err := layout.ParseDir(filepath.Base(path)); err != nil {
		return nil
	}
	return newFolders(fsys, filepath.Dir(path)).refuseDeleted(filepath.Base(path))
}

// refuseDeleted accepts the folder if a file cannot be read. Opening the log directory for writing reports that.
func (f *folders) refuseDeleted(folder string) error {
	deleted, _ := f.deleted()
	if !deleted.HasName(folder) {
		return nil
	}
	path := filepath.Join(f.root, folder)
	id, ofTopic := Identify(f.fsys, path)
	if !deleted.Has(partitionlist.Log{Name: folder, ID: id}) {
		return nil
	}
	if _, err := f.fsys.Stat(filepath.Join(f.root, partitionlist.FileName)); err != nil { // it may have listed the folder
		return nil
	}
	list, err := f.list()
	if e := list.Get(folder); err != nil || e.Exists() || e.State == partitionlist.Lost {
		return nil
	}
	own, _ := layout.ParseDir(folder)
	return &DeletedError{Path: path, Superseded: slices.ContainsFunc(f.existing()[own.Topic], func(listed [16]byte) bool {
		return listed != [16]byte{} && ofTopic && listed != id
	})}
}

// TakeBack makes the folder of a deleted partition part of its log directory again, which must have no writer. It
// reports false for any other folder.
func TakeBack(fsys vfs.FS, path string) (taken bool, err error) {
	var deleted *DeletedError
	if !errors.As(RefuseDeleted(fsys, path), &deleted) {
		return false, nil
	} else if deleted.Superseded {
		return false, deleted
	}
	root, name := filepath.Dir(path), filepath.Base(path)
	lock, err := vfs.Hold(fsys, filepath.Join(root, layout.LockFileName))
	if err != nil {
		return false, err
	}
	defer func() { err = errors.Join(err, lock.Close()) }()
	list, err := partitionlist.Read(fsys, root)
	if err != nil {
		return false, err
	}
	err = list.Change([]string{name}, func(_ string, e partitionlist.Entry) partitionlist.Entry {
		if e.State == partitionlist.Discarded {
			e.State = partitionlist.Deleted
		}
		return e
	})
	if err != nil {
		return false, err
	}
	id, _ := Identify(fsys, path)
	return true, partitionlist.DropDeletedLogs(fsys, root, []partitionlist.Log{{Name: name, ID: id}})
}
