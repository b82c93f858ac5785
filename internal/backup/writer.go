package backup

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/internal/waiting"
)

const incomingName = "incoming.tmp"

// Writer makes one backup.
type Writer struct {
	// Copied counts the bytes written to objects.
	Copied int64

	copier
	dir   string
	lock  io.Closer
	known map[string]File // stored already, by path
	next  Manifest
}

// Begin starts a backup of the directory source in dir, which is empty or holds an
// earlier backup of source. The caller closes the Writer.
func Begin(fsys vfs.FS, source, dir string) (*Writer, error) {
	entries, err := fsys.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	ours := slices.ContainsFunc(entries, func(e fs.DirEntry) bool { return e.Name() == lockName || e.Name() == manifestName })
	for _, e := range entries {
		if !ours && e.Name() != "lost+found" && !strings.HasPrefix(e.Name(), ".") {
			return nil, fmt.Errorf("%w: it holds %q; choose an empty directory", ErrInvalid, e.Name())
		}
	}
	w := &Writer{copier: newCopier(fsys), dir: dir, known: map[string]File{}}
	w.next = Manifest{Version: version, Source: source}
	if w.lock, err = fsys.Lock(filepath.Join(dir, lockName), vfs.Exclusive); err != nil {
		return nil, err
	}
	if err := w.prepare(); err != nil {
		return nil, errors.Join(err, w.Close())
	}
	return w, nil
}

func (w *Writer) prepare() error {
	last, err := readManifest(w.fs, w.dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err == nil && last.Source != printable(w.next.Source) {
		return fmt.Errorf("%w: it holds the backup of %s, which would be lost; choose another directory", ErrInvalid, last.Source)
	}
	for _, f := range last.Files {
		w.known[f.Path] = f
	}
	// The lock file marks the directory as ours, so it reaches the disk first.
	return errors.Join(w.fs.SyncDir(w.dir), w.fs.MkdirAll(w.object(""), 0o755), w.fs.SyncDir(w.dir))
}

// printable is a path as JSON keeps it.
func printable(path string) string { return strings.ToValidUTF8(path, "?") }

// Close releases the backup directory.
func (w *Writer) Close() error { return w.lock.Close() }

func (w *Writer) object(name string) string { return filepath.Join(w.dir, objectsName, name) }

// Source names the start of a file in the directory that is backed up.
type Source struct {
	Path   string // relative, with slashes
	Size   int64  // -1 for the whole file
	Sealed bool   // a segment that is no longer appended to
}

// Prefetch stores a file without adding it to the backup, so that Add is quick. The file
// may be removed or cut meanwhile.
func (w *Writer) Prefetch(ctx context.Context, s Source) error {
	_, err := w.storeFile(ctx, s)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return nil
	}
	return err
}

// Add adds a file to the backup.
func (w *Writer) Add(ctx context.Context, s Source) error {
	f, err := w.storeFile(ctx, s)
	if err != nil {
		return fmt.Errorf("%s: %w", s.Path, err)
	}
	w.next.Files = append(w.next.Files, f)
	return nil
}

// AddBytes adds a file with the given content.
func (w *Writer) AddBytes(ctx context.Context, path string, data []byte) (err error) {
	f := File{Path: path, Size: int64(len(data)), Modified: time.Now().UnixNano(), SHA256: hashOf(data)}
	if !w.has(f) {
		_, err = w.store(ctx, bytes.NewReader(data), f.Size)
	}
	w.next.Files = append(w.next.Files, f)
	return err
}

func (w *Writer) has(f File) bool {
	info, err := w.fs.Stat(w.object(f.SHA256))
	return err == nil && info.Size() == f.Size
}

func (w *Writer) storeFile(ctx context.Context, s Source) (File, error) {
	in, err := w.fs.OpenFile(filepath.Join(w.next.Source, s.Path), os.O_RDONLY, 0)
	if err != nil {
		return File{}, err
	}
	defer in.Close()
	f, err := w.describe(in, s)
	if err != nil {
		return f, err
	}
	old, same := w.known[f.Path]
	same = same && old.Size == f.Size && w.has(old)
	f.SHA256 = old.SHA256
	if same && (!s.Sealed || f != old) { // compare the content
		f.SHA256, err = w.copy(ctx, nil, in, f.Size)
		same = f.SHA256 == old.SHA256
	}
	if err == nil && !same {
		f.SHA256, err = w.store(ctx, in, f.Size)
	}
	if err == nil {
		w.known[f.Path] = f
	}
	return f, err
}

func (w *Writer) describe(in vfs.File, s Source) (File, error) {
	info, err := in.Stat()
	if err != nil {
		return File{}, err
	}
	f := File{Path: printable(s.Path), Size: s.Size, Modified: info.ModTime().UnixNano()}
	if f.Size < 0 {
		f.Size = info.Size()
	}
	if s.Sealed {
		n := min(f.Size, 4096)
		_, head := vfs.ReadFull(in, w.buf[:n], 0)
		_, tail := vfs.ReadFull(in, w.buf[n:2*n], f.Size-n)
		f.Edges, err = hashOf(w.buf[:2*n])[:16], errors.Join(head, tail)
	}
	return f, err
}

// store writes an object and returns its name.
func (w *Writer) store(ctx context.Context, in io.ReaderAt, size int64) (string, error) {
	incoming := w.object(incomingName)
	hash, err := w.copyTo(ctx, incoming, in, size)
	if err != nil {
		_ = w.fs.Remove(incoming) // or the next backup overwrites it
		return "", err
	}
	w.Copied += size
	return hash, w.fs.Rename(incoming, w.object(hash))
}

// Commit replaces the earlier backup and removes the objects that only it needed.
func (w *Writer) Commit(at time.Time) (Manifest, error) {
	m := w.next
	m.Time, m.Source = at.UTC(), printable(m.Source)
	m.SHA256 = m.hash()
	data, err := json.MarshalIndent(m, "", " ")
	if len(data) > maxManifest {
		return m, fmt.Errorf("%d files are too many for one backup; back up the logs one by one", len(m.Files))
	}
	if err := errors.Join(err, w.fs.SyncDir(w.object(""))); err != nil {
		return m, err
	}
	if err := vfs.WriteFileAtomic(w.fs, filepath.Join(w.dir, manifestName), data); err != nil {
		return m, err
	}
	needed := map[string]bool{}
	for _, f := range m.Files {
		needed[f.SHA256] = true
	}
	entries, err := w.fs.ReadDir(w.object(""))
	for _, e := range entries {
		if name := e.Name(); !needed[name] && (isHash(name) || name == incomingName) {
			err = errors.Join(err, w.fs.Remove(w.object(name)))
		}
	}
	return m, err
}

type copier struct {
	fs  vfs.FS
	buf []byte
}

func newCopier(fsys vfs.FS) copier { return copier{fsys, make([]byte, 256<<10)} }

// copyTo copies size bytes to a synced file and returns their hash.
func (c copier) copyTo(ctx context.Context, path string, in io.ReaderAt, size int64) (string, error) {
	out, err := c.fs.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o644)
	if err != nil {
		return "", err
	}
	hash, err := c.copy(ctx, out, in, size)
	if err == nil {
		err = out.Sync()
	}
	return hash, errors.Join(err, out.Close())
}

// copy returns the hash of size bytes, and writes them to out unless that is nil.
func (c copier) copy(ctx context.Context, out io.WriterAt, in io.ReaderAt, size int64) (string, error) {
	sum := sha256.New()
	for at := int64(0); at < size; at += int64(len(c.buf)) {
		b := c.buf[:min(int64(len(c.buf)), size-at)]
		_, err := vfs.ReadFull(in, b, at)
		if err == nil && out != nil {
			_, err = vfs.WriteFull(out, b, at)
		}
		if err := errors.Join(err, waiting.Err(ctx)); err != nil {
			return "", err
		}
		sum.Write(b)
	}
	return hex.EncodeToString(sum.Sum(nil)), nil
}
