package logfiles

import (
	"encoding/binary"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"sort"

	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/files/manifest"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/segment"
)

// This file tells the versions of a segment apart. See manifest.Content.

// contentOf reads the first and the last batch of a segment that ends at the offset `end`. The result is zero if
// the segment is empty, or if one of the two batches is damaged.
func contentOf(seg *segment.Segment, end int64) (_ manifest.Content, err error) {
	if err := seg.Acquire(); err != nil {
		return manifest.Content{}, err
	}
	defer seg.Release()
	var content manifest.Content
	var c segment.Scanner
	c.Reset(seg, 0, seg.View().Size)
	b, err := c.Checked()
	if err == nil {
		content.First = b.CRC()
		err = seg.SeekOffset(&c, end-1)
	}
	if err == nil {
		b, err = c.Checked()
	}
	if errors.Is(err, io.EOF) || errors.Is(err, segment.ErrCorrupt) {
		return manifest.Content{}, nil
	} else if err != nil {
		return manifest.Content{}, err
	}
	content.Last = b.CRC()
	content.Position = c.Position()
	return content, nil
}

// identify adds the content and the change time to the entry of a segment that this process has written or
// recovered. It reads only headers, and maps no file. After an error it adds neither, and the next open does.
func (d *Dir) identify(entry manifest.Segment) manifest.Segment {
	f, err := d.FS.OpenFile(filepath.Join(d.Path, layout.LogName(entry.Base)), os.O_RDONLY, 0)
	if err != nil {
		return entry
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil || entry.Size == 0 {
		return entry
	}
	first, err := readHeader(f, 0)
	position := d.lastIndexed(entry.Base)
	window := make([]byte, DefaultIndexIntervalBytes+record.HeaderSize)
	for rest := window[:0]; err == nil && first.size > 0 && position < entry.Size; {
		if len(rest) < record.HeaderSize {
			rest = window[:min(int64(len(window)), entry.Size-position)]
			_, err = vfs.ReadFull(f, rest, position)
		}
		h := parseHeader(rest)
		if err != nil || h.size == 0 {
			break
		} else if h.end == entry.End {
			entry.Content = manifest.Content{First: first.crc, Last: h.crc, Position: position}
			entry.Changed = vfs.ChangeTime(info)
			break
		}
		position += int64(h.size)
		rest = rest[min(len(rest), h.size):]
	}
	return entry
}

// lastIndexed returns the position in the last entry of an offset index, or 0.
func (d *Dir) lastIndexed(base int64) int64 {
	f, err := d.FS.OpenFile(filepath.Join(d.Path, layout.OffsetIndexName(base)), os.O_RDONLY, 0)
	if err != nil {
		return 0
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return 0
	}
	var entry [8]byte // a relative offset and a position
	position := func(i int) int64 {
		if _, err := vfs.ReadFull(f, entry[:], int64(max(i, 0)*len(entry))); err != nil {
			return 0
		}
		return int64(binary.BigEndian.Uint32(entry[4:]))
	}
	entries := int(info.Size() / int64(len(entry)))
	if last := position(entries - 1); last > 0 || entries == 0 {
		return last
	}
	return position(sort.Search(entries, func(i int) bool { return position(i) == 0 }) - 1) // the rest is preallocated
}

// HasContent reports whether a .log file of the listed size has the listed content. It reads two batch headers.
func HasContent(file io.ReaderAt, listed manifest.Segment) (bool, error) {
	if listed.Size == 0 || !listed.Content.Known() {
		return listed.Size == 0, nil
	}
	first, err := readHeader(file, 0)
	if err != nil || first.crc != listed.First {
		return false, err
	}
	last, err := readHeader(file, listed.Position)
	return last.crc == listed.Last && last.end == listed.End, err
}

// header has the checksum field of a batch, its size, and the offset after it. It is zero for other bytes.
type header struct {
	crc  uint32
	size int
	end  int64
}

func readHeader(file io.ReaderAt, position int64) (header, error) {
	var data [record.HeaderSize]byte
	n, err := vfs.ReadFull(file, data[:], max(position, 0))
	if err != nil && !errors.Is(err, io.EOF) && !errors.Is(err, io.ErrUnexpectedEOF) { // a legacy message may be shorter
		return header{}, err
	}
	return parseHeader(data[:n]), nil
}

func parseHeader(data []byte) header {
	h, err := record.Summarize(data)
	if err != nil {
		return header{}
	}
	crcAt := 17
	if h.Magic < record.MagicV2 {
		crcAt = 12
	}
	return header{binary.BigEndian.Uint32(data[crcAt:]), h.Size, h.LastOffset + 1}
}

// matches reports whether the file of a listed segment is known to be the listed version.
func (d *Dir) matches(s Segments, listed manifest.Segment, file fileStat) (bool, error) {
	switch {
	case file.size != listed.Size || !listed.Content.Known():
		return file.size == 0 && listed.Size == 0, nil
	case file.changed != 0 && file.changed == listed.Changed && file.changed < d.manifestTime():
		// The clock has moved on before the writer stopped, so any later change has given the file another time.
		return true, nil
	}
	f, err := d.FS.OpenFile(filepath.Join(d.Path, layout.LogName(listed.Base)+s.Suffix[listed.Base]), os.O_RDONLY, 0)
	if err != nil {
		return false, err
	}
	same, err := HasContent(f, listed)
	return same, errors.Join(err, f.Close())
}

// manifestTime returns the change time that the manifest had at the first call, or 0.
func (d *Dir) manifestTime() int64 {
	if d.manifestChanged == 0 {
		if info, err := d.FS.Stat(d.manifest.Path); err == nil {
			d.manifestChanged = vfs.ChangeTime(info)
		}
	}
	return d.manifestChanged
}

// exists reports whether the log has the listed version of a segment. For an entry of version 0.5.0, which has no
// content, the size and the last offset decide.
func (d *Dir) exists(s Segments, listed manifest.Segment) (bool, error) {
	file, err := d.statOf(s, listed.Base)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return false, nil
	case err != nil || file.size != listed.Size:
		return false, err
	case listed.Content.Known():
		return d.matches(s, listed, file)
	}
	end, err := d.EndOf(Segments{Bases: []int64{listed.Base}, Suffix: s.Suffix}, 0)
	return end == listed.End, err
}

// CleanClose returns what a clean close records of the last segment. Only a truncation gives that segment versions
// that are not parts of each other, so only then is its last batch read.
func (d *Dir) CleanClose(base, end, size int64) *checkpoint.CleanClose {
	clean := &checkpoint.CleanClose{EndOffset: end, Segment: base, Size: size}
	if d.Manifest().Truncations > 0 {
		clean.LastCRC = d.identify(manifest.Segment{Base: base, End: end, Size: size}).Last
	}
	return clean
}

// isLastReplaced reports whether the last segment has another batch where it ended at its clean close.
func (d *Dir) isLastReplaced(s Segments) (bool, error) {
	clean, last := d.State.Clean, len(s.Bases)-1
	if clean == nil || clean.LastCRC == 0 || clean.Segment != s.Bases[last] || d.Foreign() {
		return false, nil
	}
	if d.identify(manifest.Segment{Base: clean.Segment, End: clean.EndOffset, Size: clean.Size}).Last == clean.LastCRC {
		return false, nil
	}
	seg := d.look(s, last)
	content, err := contentOf(seg, clean.EndOffset)
	return content.Known() && content.Last != clean.LastCRC, errors.Join(err, seg.Retire())
}

// ErrReplaced is the cause of the error for a segment in Findings.Replaced.
var ErrReplaced = errors.New("it is another version of the segment than the log has recorded")
