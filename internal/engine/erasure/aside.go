package erasure

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/store/tier"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/segment"
)

// This file examines the files that recovery, a repair or a standby has set aside.

// Aside has the paths of such files.
type Aside struct {
	// Matching files have a chosen record, and no other record that can be read.
	Matching []string
	// Doubtful files have no chosen key or offset. But they have damaged bytes, or records of which a producer may have
	// sent a chosen one again, with another offset.
	Doubtful []string
}

// FindAside examines the files that were set aside from the log in dir. It refuses a file that has both chosen and
// other records, because it may be the only copy of those.
func (s *Selection) FindAside(fsys vfs.FS, dir string) (found Aside, err error) {
	paths, err := asidePaths(fsys, dir)
	if err != nil {
		return found, err
	}
	for _, p := range paths {
		c, err := s.examine(fsys, p)
		switch {
		case errors.Is(err, fs.ErrNotExist):
		case err != nil:
			return found, err
		case c.chosen && c.others:
			return found, refusal("%s was set aside, and has chosen records as well as others; save what you need of it, and remove it", p.path)
		case c.chosen:
			found.Matching = append(found.Matching, p.path)
		case c.damaged || (c.others && len(s.offsets) > 0):
			found.Doubtful = append(found.Doubtful, p.path)
		}
	}
	return found, nil
}

// asidePath is a file with bytes of the segment `base`.
type asidePath struct {
	path string
	base int64
}

func asidePaths(fsys vfs.FS, dir string) (paths []asidePath, err error) {
	entries, err := fsys.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	for _, e := range entries {
		if f, ok := layout.CutOf(e.Name()); ok && f.Kind == layout.Log && !e.IsDir() {
			paths = append(paths, asidePath{filepath.Join(dir, e.Name()), f.Base})
		}
	}
	parent, name := filepath.Split(dir)
	if _, err := layout.ParseDir(name); err != nil {
		return paths, nil
	}
	entries, err = fsys.ReadDir(parent)
	if errors.Is(err, fs.ErrPermission) { // so no standby has written there
		return paths, nil
	}
	for _, e := range entries {
		if base, ok := layout.UnshippedOf(e.Name(), name); ok && !e.IsDir() {
			paths = append(paths, asidePath{filepath.Join(parent, e.Name()), base})
		}
	}
	return paths, err
}

// content says what a file has: a chosen record, another readable record, or bytes that are not readable records.
type content struct{ chosen, others, damaged bool }

func (s *Selection) examine(fsys vfs.FS, p asidePath) (c content, err error) {
	f, err := fsys.OpenFile(p.path, os.O_RDONLY, 0)
	if err != nil {
		return c, err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return c, err
	}
	damagedFrom := int64(-1)
	endDamage := func(end int64) error {
		if damagedFrom < 0 {
			return nil
		}
		from := damagedFrom
		damagedFrom = -1
		return s.examineDamage(f, from, end, &c)
	}
	err = tier.EachBatch(f, p.base, segment.Unbounded.Upper, info.Size(), func(b record.Batch, position int64, damage *segment.CorruptionError) error {
		if damage == nil && s.examineBatch(b, &c) {
			return endDamage(position)
		}
		if damagedFrom < 0 {
			damagedFrom = position
		}
		return nil
	})
	if err == nil {
		err = endDamage(info.Size())
	}
	if err != nil {
		return c, fmt.Errorf("read %s: %w", p.path, err)
	}
	return c, nil
}

// examineBatch reports whether the records of b are readable.
func (s *Selection) examineBatch(b record.Batch, c *content) bool {
	if b.IsControl() {
		return true
	}
	for r, err := range b.Records(&s.it) {
		switch {
		case err != nil:
			return false
		case s.matches(b, r):
			c.chosen = true
		default:
			c.others = true
		}
	}
	return true
}

// examineDamage looks in the bytes [from, to) for a batch header with a chosen offset, and for a chosen key.
func (s *Selection) examineDamage(f vfs.File, from, to int64, c *content) error {
	const step = 1 << 20
	var patterns [][]byte
	longest := record.HeaderSize
	for key := range s.keys {
		if key == "" { // it would be found anywhere
			continue
		}
		// A key follows its length, which is a varint, or four bytes in a legacy message.
		patterns = append(patterns, append(binary.AppendVarint(nil, int64(len(key))), key...),
			append(binary.BigEndian.AppendUint32(nil, uint32(len(key))), key...))
		longest = max(longest, len(key)+binary.MaxVarintLen32)
	}
	buf := make([]byte, min(to-from, int64(step+longest)))
	for at := from; at < to; at += step {
		part := buf[:min(int64(len(buf)), to-at)]
		if _, err := vfs.ReadFull(f, part, at); err != nil {
			return err
		}
		if len(bytes.Trim(part, "\x00")) == 0 {
			continue
		}
		c.damaged = true
		c.chosen = c.chosen || s.hasHeader(part) || slices.ContainsFunc(patterns, func(p []byte) bool { return bytes.Contains(part, p) })
	}
	return nil
}

// hasHeader reports whether b begins with a chain of batch headers of which one has a chosen offset.
func (s *Selection) hasHeader(b []byte) bool {
	for {
		h, err := record.Summarize(b)
		switch {
		case err != nil:
			return false
		case s.overlaps(h.BaseOffset, h.LastOffset):
			return true
		case int(h.Size) >= len(b):
			return false
		}
		b = b[h.Size:]
	}
}
