package vfs

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"sync"
	"syscall"
)

// ReadFull reads len(b) bytes at off into b, calling ReadAt as many times as needed. It does not
// retain b. Like io.ReadFull, it returns io.EOF if it read nothing, and io.ErrUnexpectedEOF if the
// file ended before b was full.
func ReadFull(f io.ReaderAt, b []byte, off int64) (int, error) {
	n := 0
	for n < len(b) {
		m, err := f.ReadAt(b[n:], off+int64(n))
		n += m
		switch {
		case n >= len(b):
		case err == io.EOF && n > 0:
			return n, io.ErrUnexpectedEOF
		case err != nil:
			return n, err
		case m == 0:
			return n, io.ErrNoProgress
		}
	}
	return n, nil
}

// WriteFull writes all of b at off, calling WriteAt as many times as needed. On an error it returns
// the number of bytes known to have been written. More bytes than that may have reached the file.
func WriteFull(f io.WriterAt, b []byte, off int64) (int, error) {
	n := 0
	for n < len(b) {
		m, err := f.WriteAt(b[n:], off+int64(n))
		n += m
		if err != nil {
			return n, err
		}
		if m == 0 {
			return n, io.ErrShortWrite
		}
	}
	return n, nil
}

// ReadFile returns the content of the named file in a new slice. If the file's length, including any
// holes, exceeds limit, ReadFile fails with ErrTooLarge, so it never allocates more than limit bytes.
// If the file shrinks during the read, ReadFile returns the shorter content without an error.
func ReadFile(fsys FS, name string, limit int64) (_ []byte, err error) {
	f, err := fsys.OpenFile(name, os.O_RDONLY, 0)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	info, err := f.Stat()
	if err != nil {
		return nil, err
	}
	if info.IsDir() && isReal(info) { // on Windows a directory would read as an empty file
		return nil, &os.PathError{Op: "read", Path: name, Err: syscall.EISDIR}
	}
	if info.Size() > limit {
		return nil, fmt.Errorf("read %s: %w: %d bytes, at most %d accepted", name, ErrTooLarge, info.Size(), limit)
	}
	data := make([]byte, info.Size())
	n, err := ReadFull(f, data, 0)
	if err == io.EOF || err == io.ErrUnexpectedEOF {
		err = nil
	}
	return data[:n], err
}

// WriteFileAtomic durably replaces the content of the named file with data. It writes name.tmp, syncs
// it, renames it and syncs the directory. The file therefore always has either the complete old
// content or the complete new content, even after a power loss.
//
// On failure, name.tmp is removed and the file keeps its old content. The exception is a failure of
// the final directory sync, which matches ErrUnknownOutcome: the file then has the new content, but a power
// loss may restore the old content.
func WriteFileAtomic(fsys FS, name string, data []byte) error {
	if name == "" {
		return ErrEmptyPath
	}
	return WriteCopiesAtomic(fsys, data, name)
}

// WriteCopiesAtomic is like WriteFileAtomic, but writes the same data to several files in one
// directory. Each file is replaced atomically, but the set is not: after a failure or a crash, some
// files may have the old content and others the new content.
func WriteCopiesAtomic(fsys FS, data []byte, names ...string) error {
	if err := writeTemporary(fsys, names, data); err != nil {
		return errors.Join(err, removeTemporary(fsys, names))
	}
	for i, name := range names {
		if err := fsys.Rename(name+".tmp", name); err != nil {
			return errors.Join(err, removeTemporary(fsys, names[i:]))
		}
	}
	return UnknownOutcome(fsys.SyncDir(filepath.Dir(names[0])))
}

func removeTemporary(fsys FS, names []string) error {
	var errs []error
	for _, name := range names {
		errs = append(errs, RemoveIfExists(fsys, name+".tmp"))
	}
	return errors.Join(errs...)
}

// writeTemporary writes data to the temporary file of each name. It syncs the files concurrently,
// which takes little longer than syncing one file.
func writeTemporary(fsys FS, names []string, data []byte) (err error) {
	files := make([]File, 0, len(names))
	defer func() {
		for _, f := range files {
			err = errors.Join(err, f.Close())
		}
	}()
	for _, name := range names {
		f, err := fsys.OpenFile(name+".tmp", os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o644)
		if err != nil {
			return err
		}
		files = append(files, f)
		if _, err := WriteFull(f, data, 0); err != nil {
			return err
		}
	}
	return syncAll(files)
}

func syncAll(files []File) error {
	errs := make([]error, len(files))
	var others sync.WaitGroup
	for i, f := range files[1:] {
		others.Go(func() { errs[1+i] = f.Sync() })
	}
	errs[0] = files[0].Sync()
	others.Wait()
	return errors.Join(errs...)
}

// RemoveIfExists removes a file. A missing file is no error.
func RemoveIfExists(fsys FS, name string) error {
	if err := fsys.Remove(name); !errors.Is(err, os.ErrNotExist) {
		return err
	}
	return nil
}

// RemoveDurably removes a file if it exists, and syncs its directory in either case.
func RemoveDurably(fsys FS, name string) error {
	if err := RemoveIfExists(fsys, name); err != nil {
		return err
	}
	return UnknownOutcome(fsys.SyncDir(filepath.Dir(name)))
}

// ErrUnknownOutcome matches the error of a change that readers may see, but that may not be on disk.
var ErrUnknownOutcome = errors.New("the change may or may not be on disk")

// UnknownOutcome makes an error match ErrUnknownOutcome, and keeps its text. It returns nil for nil.
func UnknownOutcome(err error) error {
	if err == nil {
		return nil
	}
	return unknownOutcome{err}
}

type unknownOutcome struct{ error }

func (e unknownOutcome) Unwrap() error      { return e.error }
func (unknownOutcome) Is(target error) bool { return target == ErrUnknownOutcome }
