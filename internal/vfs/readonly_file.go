package vfs

import (
	"errors"
	"io"
	"io/fs"
	"path"
	"time"
)

// ReadOnlyFile returns a File of the given size that reads from r. It cannot be written or mapped.
func ReadOnlyFile(name string, size int64, modified time.Time, r io.ReaderAt) File {
	return &readOnlyFile{r, readOnlyInfo{name, size, modified}}
}

// IsStream reports whether info describes a result of ReadOnlyFile. Its reader usually downloads the bytes, for one
// goroutine that reads in order.
func IsStream(info fs.FileInfo) bool {
	_, is := info.(readOnlyInfo)
	return is
}

type readOnlyFile struct {
	io.ReaderAt
	info readOnlyInfo
}

func (f *readOnlyFile) Name() string                       { return f.info.name }
func (f *readOnlyFile) Stat() (fs.FileInfo, error)         { return f.info, nil }
func (f *readOnlyFile) Size() (int64, error)               { return f.info.size, nil }
func (f *readOnlyFile) Unlinked() bool                     { return false }
func (f *readOnlyFile) Chmod(fs.FileMode) error            { return f.refuse("chmod") }
func (f *readOnlyFile) Chown(int, int) error               { return f.refuse("chown") }
func (f *readOnlyFile) Close() error                       { return nil }
func (f *readOnlyFile) Sync() error                        { return nil }
func (f *readOnlyFile) WriteAt([]byte, int64) (int, error) { return 0, f.refuse("write") }
func (f *readOnlyFile) Truncate(int64) error               { return f.refuse("truncate") }
func (f *readOnlyFile) Preallocate(int64) error            { return f.refuse("preallocate") }
func (f *readOnlyFile) Map(int, bool) (Mapping, error)     { return nil, errors.ErrUnsupported }

func (f *readOnlyFile) refuse(op string) error {
	return &fs.PathError{Op: op, Path: f.info.name, Err: fs.ErrPermission}
}

type readOnlyInfo struct {
	name     string
	size     int64
	modified time.Time
}

func (i readOnlyInfo) Name() string       { return path.Base(i.name) }
func (i readOnlyInfo) Size() int64        { return i.size }
func (i readOnlyInfo) Mode() fs.FileMode  { return 0o444 }
func (i readOnlyInfo) ModTime() time.Time { return i.modified }
func (i readOnlyInfo) IsDir() bool        { return false }
func (i readOnlyInfo) Sys() any           { return nil }
