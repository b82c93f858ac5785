package erasure

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"os"
	"slices"

	"github.com/seglog/seglog/internal/store/tier"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/segment"
)

// This file examines the files that may have records and are not segments of the log. files.go lists them.

// Aside has the paths of such files.
type Aside struct {
	// Matching files were set aside, and have a chosen record and no other record that can be read.
	Matching []string
	// Doubtful files have no chosen record that can be recognized. But they have damaged bytes, or records of which a
	// producer may have sent a chosen one again, with another offset, or they are compressed as a whole.
	Doubtful []string
}

// FindAside examines the files. It refuses one that has a chosen record and cannot be removed, because it may be the
// only copy of other records, or because seglog does not own it.
func (s *Selection) FindAside(fsys vfs.FS, files []File, log Log) (found Aside, err error) {
	for _, f := range files {
		c := content{Selection: s, log: log, matches: map[int]int64{}}
		switch err := c.examine(fsys, f); {
		case errors.Is(err, fs.ErrNotExist):
		case f.Foreign && errors.Is(err, fs.ErrPermission):
			found.Doubtful = append(found.Doubtful, f.Path)
		case err != nil:
			return found, err
		case f.Foreign && (c.chosen || c.keyBytes):
			return found, refusal("%s is not a file of the log, and has a chosen key or record; move it away, or remove it", f.Path)
		case f.Foreign:
			if c.archive || (c.others && (c.damaged || len(s.offsets) > 0)) {
				found.Doubtful = append(found.Doubtful, f.Path)
			}
		case c.chosen && c.others:
			return found, refusal("%s was set aside, and has chosen records as well as others; save what you need of it, and remove it", f.Path)
		case c.usedAgain || (c.keyBytes && !c.chosen):
			return found, refusal("%s was set aside, and has damaged bytes that may be a chosen record or another one; "+
				"save what you need of it, and remove it", f.Path)
		case c.chosen:
			found.Matching = append(found.Matching, f.Path)
			for key, n := range c.matches {
				s.found[key] += n
			}
		case c.damaged || (c.others && len(s.offsets) > 0):
			found.Doubtful = append(found.Doubtful, f.Path)
		}
	}
	return found, nil
}

// content says what a file has.
type content struct {
	*Selection
	log Log

	chosen    bool          // a chosen record, which may be damaged
	others    bool          // another readable record
	damaged   bool          // bytes that are not readable records
	archive   bool          // the file is compressed, so a search would miss a key
	keyBytes  bool          // among those, the bytes of a chosen key
	usedAgain bool          // a damaged batch with a chosen offset, at which the log has a different batch
	matches   map[int]int64 // the number of records of each key; the damaged ones count as one at most
}

func (c *content) examine(fsys vfs.FS, file File) error {
	f, err := fsys.OpenFile(file.Path, os.O_RDONLY, 0)
	if err != nil {
		return err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return err
	}
	damagedFrom := int64(-1)
	endDamage := func(end int64) error {
		if damagedFrom < 0 {
			return nil
		}
		from := damagedFrom
		damagedFrom = -1
		return errors.Join(c.examineDamagedBatches(f, from, end), c.searchDamage(f, from, end))
	}
	err = tier.EachBatch(f, file.Base, segment.Unbounded.Upper, info.Size(), func(b record.Batch, position int64, damage *segment.CorruptionError) error {
		if damage == nil {
			if readable, err := c.examineBatch(b); err != nil {
				return err
			} else if readable {
				return endDamage(position)
			}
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
		return fmt.Errorf("read %s: %w", file.Path, err)
	}
	return nil
}

// examineBatch reports whether the records of b are readable. The log may have given a record's offset to another
// record since. So an offset below the log end chooses a record only if the log has the same one there.
func (c *content) examineBatch(b record.Batch) (readable bool, err error) {
	if b.IsControl() {
		return true, nil
	}
	atChosen := map[int64][2]string{} // the key and the value
	for r, err := range b.Records(&c.it) {
		if err != nil {
			return false, nil
		}
		switch key, found := c.keyOf(r); {
		case found:
			c.chosen = true
			c.matches[key]++
		case !c.overlaps(r.Offset, r.Offset):
			c.others = true
		case r.Offset >= c.End:
			c.chosen = true
		default:
			atChosen[r.Offset] = [2]string{string(r.Key), string(r.Value)}
		}
	}
	if len(atChosen) == 0 {
		return true, nil
	}
	offsets := Range{First: math.MaxInt64}
	for offset := range atChosen {
		offsets = Range{First: min(offsets.First, offset), Next: max(offsets.Next, offset+1)}
	}
	err = c.log.Stored(offsets, func(own record.Batch) error {
		for r, err := range own.Records(&c.it) {
			if err != nil {
				return err
			}
			if aside, found := atChosen[r.Offset]; found && aside == [2]string{string(r.Key), string(r.Value)} {
				c.chosen = true
				delete(atChosen, r.Offset)
			}
		}
		return nil
	})
	c.others = c.others || len(atChosen) > 0
	return true, err
}

// noteDamagedRecord notes a damaged record with a chosen key.
func (c *content) noteDamagedRecord(key int) {
	c.chosen = true
	c.matches[key] = max(c.matches[key], 1)
}

// maxDamagedBatch limits the memory for a batch whose length may be wrong.
const maxDamagedBatch = 64 << 20

// examineDamagedBatches follows the chain of batch headers at the start of the bytes [from, to). It decodes each batch
// as far as it can, because a search would miss a key that is compressed.
func (c *content) examineDamagedBatches(f vfs.File, from, to int64) error {
	for from < to {
		header := make([]byte, min(record.HeaderSize, to-from))
		if _, err := vfs.ReadFull(f, header, from); err != nil {
			return err
		}
		h, err := record.Summarize(header)
		if err != nil {
			return nil
		}
		if err := c.examineHeader(h, header); err != nil {
			return err
		}
		whole := make([]byte, min(int64(h.Size), to-from, maxDamagedBatch))
		if _, err := vfs.ReadFull(f, whole, from); err != nil {
			return err
		}
		if b, err := record.Parse(whole); err == nil && c.it.Reset(b) == nil {
			for c.it.Next() {
				if key, found := c.keyOf(c.it.Record()); found {
					c.noteDamagedRecord(key)
				}
			}
		}
		from += int64(h.Size)
	}
	return nil
}

// examineHeader chooses a damaged batch by its offsets, unless the log has a different batch there.
func (c *content) examineHeader(h record.Summary, header []byte) error {
	if !c.overlaps(h.BaseOffset, h.LastOffset) {
		return nil
	}
	c.chosen = true
	return c.log.Stored(Range{First: h.BaseOffset, Next: min(h.LastOffset, c.End-1) + 1}, func(own record.Batch) error {
		c.usedAgain = c.usedAgain || !bytes.HasPrefix(own.Bytes(), header)
		return nil
	})
}

// searchDamage looks for the chosen keys in the bytes [from, to).
func (c *content) searchDamage(f vfs.File, from, to int64) error {
	const step = 1 << 20
	search := c.keySearch()
	buf := make([]byte, min(to-from, int64(step+search.overlap())))
	for at := from; at < to; at += step {
		part := buf[:min(int64(len(buf)), to-at)]
		if _, err := vfs.ReadFull(f, part, at); err != nil {
			return err
		}
		if len(bytes.Trim(part, "\x00")) == 0 {
			continue
		}
		c.damaged = true
		c.archive = c.archive || (at == 0 && isArchive(part))
		for key, afterLength := range search.in(part) {
			c.keyBytes = true
			if afterLength {
				c.noteDamagedRecord(key)
			}
		}
	}
	return nil
}

// archiveMagics begin the files of gzip, zstd, lz4, xz, bzip2, zip and 7-Zip.
var archiveMagics = []string{"\x1f\x8b", "\x28\xb5\x2f\xfd", "\x04\x22\x4d\x18", "\xfd7zXZ", "BZh", "PK\x03\x04", "7z\xbc\xaf"}

func isArchive(start []byte) bool {
	return slices.ContainsFunc(archiveMagics, func(magic string) bool { return bytes.HasPrefix(start, []byte(magic)) })
}
