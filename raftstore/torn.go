package raftstore

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"math"
	"os"
	"path/filepath"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/record"
)

// isTornLastBatch reports whether the error of an open is about the last batch of the log alone. A power loss
// can keep all of that batch but the sector with its base offset. The checksum does not cover that field, so
// Options.RefuseCut takes the batch for a valid one.
func isTornLastBatch(fsys seglog.FS, path string, err error) bool {
	var damage *seglog.CorruptionError
	if !errors.As(err, &damage) {
		return false
	}
	entries, err := fsys.ReadDir(path)
	if err != nil {
		return false
	}
	for _, e := range entries {
		if filepath.Ext(e.Name()) == ".log" && e.Name() > damage.File {
			return false
		}
	}
	f, err := fsys.OpenFile(filepath.Join(path, damage.File), os.O_RDONLY, 0)
	if err != nil {
		return false
	}
	defer f.Close()
	var frame [12]byte // the base offset and the length
	if _, err := f.ReadAt(frame[:], damage.Position); err != nil {
		return false
	}
	end := damage.Position + int64(len(frame)) + int64(binary.BigEndian.Uint32(frame[8:]))
	if _, err := f.ReadAt(frame[:1], end-1); err != nil { // allocate only for bytes that exist
		return false
	}
	return isValidBatch(f, damage.Position, end) && onlyZeros(io.NewSectionReader(f, end, math.MaxInt32))
}

func isValidBatch(f io.ReaderAt, from, to int64) bool {
	data := make([]byte, to-from)
	if _, err := f.ReadAt(data, from); err != nil {
		return false
	}
	b, err := record.Parse(data)
	return err == nil && b.Check() == nil
}

func onlyZeros(r io.Reader) bool {
	for buf := make([]byte, 64<<10); ; {
		n, err := r.Read(buf)
		if len(bytes.TrimLeft(buf[:n], "\x00")) > 0 || err != nil && err != io.EOF {
			return false
		} else if err == io.EOF {
			return true
		}
	}
}
