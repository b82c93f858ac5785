package bench

import "fmt"

// Scratch is the directory for temporary logs. Append and fsync results apply only to its file system.
type Scratch struct {
	Dir        string
	FileSystem string // its type, or "" if unknown
	InMemory   bool   // not backed by a disk
}

// ScratchIn detects the file system of dir.
func ScratchIn(dir string) Scratch {
	s := Scratch{Dir: dir}
	s.FileSystem, s.InMemory = fileSystem(dir)
	return s
}

func (s Scratch) String() string {
	text := "scratch directory: " + s.Dir
	if s.FileSystem != "" {
		text += fmt.Sprintf(" (%s)", s.FileSystem)
	}
	if s.InMemory {
		text += ", which is in memory: fsync does not reach a disk"
	}
	return text
}
