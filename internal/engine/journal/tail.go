package journal

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"

	"github.com/seglog/seglog/internal/base/crc32c"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/vfs"
)

// Tail is the redo record of a truncation inside a batch. That truncation overwrites the batch with a shorter one,
// and a crash can tear the write. The package comment describes the file.
type Tail struct {
	// Segment is the base offset of the segment, which must end with Batch at Position.
	Segment, Position int64
	Batch             []byte
}

const (
	tailMagic      = "SLTR\x00\x00\x00\x01" // with the version
	tailHeaderSize = 32
	tailCRCSize    = 4
)

// Prepare writes the record under a temporary name, where it has no effect.
func (t Tail) Prepare(fsys vfs.FS, dir string) error {
	data := append(make([]byte, 0, tailHeaderSize+len(t.Batch)+tailCRCSize), tailMagic...)
	for _, field := range []int64{rand.Int64(), t.Segment, t.Position} {
		data = binary.BigEndian.AppendUint64(data, uint64(field))
	}
	data = append(data, t.Batch...)
	data = binary.BigEndian.AppendUint32(data, crc32c.Sum(data))
	like := vfs.Like(fsys, filepath.Join(dir, layout.LogName(t.Segment)))
	f, err := like.OpenFile(filepath.Join(dir, layout.TailTempName), os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o644)
	if err != nil {
		return err
	}
	_, err = vfs.WriteFull(f, data, 0)
	if err == nil {
		err = f.Sync()
	}
	return errors.Join(err, f.Close())
}

// DiscardTail removes a prepared record. If that fails, the next open removes it.
func DiscardTail(fsys vfs.FS, dir string) { _ = fsys.Remove(filepath.Join(dir, layout.TailTempName)) }

// CommitTail puts the prepared record in force. The segment must be the last one, and be durable up to the position.
func CommitTail(fsys vfs.FS, dir string) error {
	if err := fsys.Rename(filepath.Join(dir, layout.TailTempName), filepath.Join(dir, layout.TailName)); err != nil {
		return err
	}
	return fsys.SyncDir(dir)
}

// RemoveTail durably removes the record. That must precede the next append, which a replay would truncate.
func RemoveTail(fsys vfs.FS, dir string) error {
	if err := fsys.Remove(filepath.Join(dir, layout.TailName)); err != nil {
		return err
	}
	return fsys.SyncDir(dir)
}

// HasTail reports whether the log in dir may have a record in force.
func HasTail(fsys vfs.FS, dir string) bool {
	_, err := fsys.Stat(filepath.Join(dir, layout.TailName))
	return !errors.Is(err, fs.ErrNotExist)
}

// readTail returns the record in force and its header, which is unique. The header is nil if there is no record.
func readTail(fsys vfs.FS, dir string) (t Tail, header []byte, err error) {
	path := filepath.Join(dir, layout.TailName)
	data, err := vfs.ReadFile(fsys, path, math.MaxInt32)
	if errors.Is(err, fs.ErrNotExist) {
		return t, nil, nil
	} else if err != nil {
		return t, nil, err
	}
	end := len(data) - tailCRCSize
	if end <= tailHeaderSize || binary.BigEndian.Uint32(data[end:]) != crc32c.Sum(data[:end]) {
		return t, nil, fmt.Errorf("%s, the record of an interrupted truncation, is damaged: remove it, and run logtool verify", path)
	}
	if !bytes.HasPrefix(data, []byte(tailMagic)) {
		return t, nil, fmt.Errorf("a newer seglog wrote %s; open the log with that one: %w", path, errors.ErrUnsupported)
	}
	t.Segment = int64(binary.BigEndian.Uint64(data[16:]))
	t.Position = int64(binary.BigEndian.Uint64(data[24:]))
	t.Batch = data[tailHeaderSize:end]
	return t, data[:tailHeaderSize], nil
}

// ReplayTail completes an interrupted truncation. The caller must have locked the log.
func ReplayTail(fsys vfs.FS, dir string) error {
	t, header, err := readTail(fsys, dir)
	if header == nil {
		return err
	}
	if hasOutdatedTail(fsys, dir) {
		return RemoveTail(fsys, dir)
	}
	if err := t.replay(fsys, dir); err != nil {
		return fmt.Errorf("complete an interrupted truncation: %w", err)
	}
	return RemoveTail(fsys, dir)
}

// Apply durably makes the segment end as t says. A Tail without a batch only truncates it, and needs no record.
func (t Tail) Apply(fsys vfs.FS, dir string) error {
	if len(t.Batch) == 0 {
		return t.replay(fsys, dir)
	}
	if err := t.Prepare(fsys, dir); err != nil {
		return err
	}
	if err := CommitTail(fsys, dir); err != nil {
		return err
	}
	if err := t.replay(fsys, dir); err != nil {
		return err
	}
	return RemoveTail(fsys, dir)
}

func (t Tail) replay(fsys vfs.FS, dir string) (err error) {
	if err := fsys.SyncDir(dir); err != nil { // the writer may have been killed just after the rename
		return err
	}
	f, err := fsys.OpenFile(filepath.Join(dir, layout.LogName(t.Segment)), os.O_RDWR, 0)
	if errors.Is(err, fs.ErrNotExist) {
		return nil // the open reports the lost segment
	} else if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	_, err = vfs.WriteFull(f, t.Batch, t.Position)
	if vfs.IsNoSpace(err) && f.Truncate(t.Position) == nil { // on a copy-on-write file system, an overwrite needs space
		_, err = vfs.WriteFull(f, t.Batch, t.Position)
	}
	if err != nil {
		return err
	}
	if err := f.Truncate(t.Position + int64(len(t.Batch))); err != nil {
		return err
	}
	return f.Sync()
}

// ViewTail returns a file system in which the log in dir reads as it will after ReplayTail. It changes nothing and
// needs no lock.
func ViewTail(fsys vfs.FS, dir string) (vfs.FS, error) {
	t, header, err := readTail(fsys, dir)
	if header == nil || hasOutdatedTail(fsys, dir) {
		return fsys, err
	}
	pending := func(dir string) bool {
		f, err := fsys.OpenFile(filepath.Join(dir, layout.TailName), os.O_RDONLY, 0)
		if err != nil {
			return !errors.Is(err, fs.ErrNotExist)
		}
		defer f.Close()
		var now [tailHeaderSize]byte
		_, err = vfs.ReadFull(f, now[:], 0)
		return err != nil || bytes.Equal(now[:], header)
	}
	return t.View(fsys, pending), nil
}

// View returns a file system in which the segment ends as t says, in each directory for which pending returns true.
func (t Tail) View(fsys vfs.FS, pending func(dir string) bool) vfs.FS {
	p := patch{pending: pending, entries: []entry{{t.Position, t.Batch}}, truncates: true}
	return &view{FS: fsys, patches: map[string][]patch{layout.LogName(t.Segment): {p}}}
}
