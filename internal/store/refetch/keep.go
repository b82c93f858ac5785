package refetch

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"io"
	"os"

	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/vfs"
)

// This file keeps the bytes that a fetch replaces.

// keep durably copies ranges of a local segment to .cut files, before the file `next` replaces the segment. It
// skips a range if `next` has all its bytes, other than zeros at its end.
func (l *Log) keep(base int64, next io.ReaderAt, ranges []Bytes) error {
	local, info, err := l.openLocal(base)
	if err != nil {
		return err
	}
	defer local.Close()
	for _, r := range ranges {
		r.To = min(r.To, info.Size())
		sum, lost, err := compareBytes(local, next, r)
		if err == nil && lost {
			err = l.save(layout.CutName(layout.LogName(base), r.From, sum), local, r)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// compareBytes returns the SHA-256 of a range of `old`, and whether `next` lacks any of it but zeros at its end.
func compareBytes(old, next io.ReaderAt, r Bytes) (sum string, lost bool, err error) {
	hash, size := sha256.New(), max(0, min(r.To-r.From, 256<<10))
	ours, theirs := make([]byte, size), make([]byte, size)
	differs := false
	for at := r.From; at < r.To; at += size {
		ours = ours[:min(size, r.To-at)]
		if _, err := vfs.ReadFull(old, ours, at); err != nil {
			return "", false, err
		}
		hash.Write(ours)
		n, _ := vfs.ReadFull(next, theirs[:len(ours)], at) // what cannot be read counts as different
		if used := bytes.TrimRight(ours, "\x00"); len(used) > 0 {
			lost = differs || !bytes.HasPrefix(theirs[:n], used)
		}
		differs = differs || !bytes.Equal(ours, theirs[:n])
	}
	return hex.EncodeToString(hash.Sum(nil)), lost, nil
}

// save may overwrite a file, because the name has the hash of the bytes.
func (l *Log) save(name string, from io.ReaderAt, r Bytes) error {
	fsys := l.Files.FS
	f, err := fsys.OpenFile(l.path(name), os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o644)
	if err != nil {
		return err
	}
	if err = copyRange(f, 0, from, r.From, r.To-r.From); err == nil {
		err = f.Sync()
	}
	if err = errors.Join(err, f.Close()); err != nil {
		_ = fsys.Remove(l.path(name)) // the segment still has the bytes
		return err
	}
	l.Saved = append(l.Saved, name)
	return fsys.SyncDir(l.Files.Path)
}
