package tier

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"iter"
	"math"
	"os"
	"path/filepath"
	"slices"

	"github.com/seglog/seglog/internal/base/crc32c"
	"github.com/seglog/seglog/internal/engine/segmentset"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/segment"
)

// Origin says where a log's remote segments are: in which remote store, and in which history in that store.
// A history is the chain of entries that package backup keeps in the store; see internal/store/backup/state.go.
type Origin struct {
	History string `json:"history"` // the id of the history that keeps the objects
	Store   string `json:"store"`   // the URL of the store when the list was last extended
}

// List has the remote segments of a log, in order. A List is immutable. A nil *List is the empty list.
type List struct {
	Origin
	// Start is the log start offset. It may lie inside the first segment. It may also lie below the first
	// segment, if the log began with an empty segment, which has no remote copy.
	Start int64
	set   *segmentset.Of[*Segment]
}

// NewList returns the list of the segments, which must pass CheckAll.
func NewList(origin Origin, start int64, segments []*Segment) *List {
	if len(segments) == 0 {
		return nil
	}
	return &List{origin, start, segmentset.New(segments)}
}

// Len returns the number of segments.
func (l *List) Len() int {
	if l == nil {
		return 0
	}
	return l.set.Len()
}

// End returns the offset after the last segment, or -1 if the list is empty.
func (l *List) End() int64 {
	if l == nil {
		return -1
	}
	return l.set.Active.Next
}

// Slice returns all segments in order.
func (l *List) Slice() []*Segment {
	if l == nil {
		return nil
	}
	return l.set.Slice()
}

// Has reports whether the pointer s is in the list.
func (l *List) Has(s *Segment) bool { return l != nil && l.set.Has(s) }

// Between yields, in order, the segments that overlap the offsets [from, to).
func (l *List) Between(from, to int64) iter.Seq[*Segment] {
	return func(yield func(*Segment) bool) {
		if l == nil || from >= to {
			return
		}
		for s := range l.set.From(from) {
			if s.BaseOffset >= to || s.Next > from && !yield(s) {
				return
			}
		}
	}
}

// Covers reports whether the segments hold all offsets in [from, to).
func (l *List) Covers(from, to int64) bool {
	for s := range l.Between(from, to) {
		if s.BaseOffset > from {
			return false
		}
		from = s.Next
	}
	return from >= to
}

// Hole returns the offsets between the list and the first local offset. Below `gaps` a segment may have been
// empty, and such a segment has no remote copy.
func Hole(l *List, local, gaps int64) segment.OffsetRange {
	if l == nil || l.End() >= local || local <= gaps {
		return segment.OffsetRange{}
	}
	return segment.OffsetRange{First: l.End(), Next: local}
}

// With returns the list with more segments at its end.
func (l *List) With(origin Origin, start int64, more []*Segment) *List {
	if l == nil {
		return NewList(origin, start, more)
	}
	last := []*Segment{l.set.Active}
	return &List{origin, start, l.set.Replace(last, append(last, more...)...)}
}

// From returns the list for a log that starts at the offset `start`.
func (l *List) From(start int64) *List {
	if l == nil || start <= l.Start {
		return l
	}
	var gone []*Segment
	for s := range l.set.Ascending() {
		if s.Next > start {
			break
		}
		gone = append(gone, s)
	}
	return l.without(gone, start)
}

// Replace returns a list in which the segment `now` takes the place of the segment `old`.
func (l *List) Replace(old, now *Segment) *List {
	return &List{l.Origin, l.Start, l.set.Replace([]*Segment{old}, now)}
}

// Below returns the list without the segments that have offsets at or above the offset `end`.
func (l *List) Below(end int64) *List {
	if l.End() <= end {
		return l
	}
	gone := slices.Collect(l.Between(end, math.MaxInt64))
	return l.without(gone, l.Start)
}

func (l *List) without(gone []*Segment, start int64) *List {
	switch len(gone) {
	case l.Len():
		return nil
	case 0:
		return &List{l.Origin, start, l.set}
	}
	return &List{l.Origin, start, l.set.Replace(gone)}
}

const (
	listVersion = 1
	maxListFile = 1 << 30
	crcLine     = "crc %08x\n"
)

// listHeader is the first line of seglog.tiers. One line for each Segment follows. The last line is the
// checksum, in the format crcLine.
type listHeader struct {
	Version int `json:"version"`
	Origin
	Start int64 `json:"start"`
}

// Encode returns the content of the file seglog.tiers. l must not be empty.
func (l *List) Encode() []byte {
	var buf bytes.Buffer
	lines := json.NewEncoder(&buf)
	_ = lines.Encode(listHeader{listVersion, l.Origin, l.Start}) // these types always encode
	for s := range l.set.Ascending() {
		_ = lines.Encode(s)
	}
	return fmt.Appendf(buf.Bytes(), crcLine, crc32c.Sum(buf.Bytes()))
}

// ParseList parses the content of the file seglog.tiers.
func ParseList(data []byte) (*List, error) {
	body := data[:max(0, len(data)-len("crc 00000000\n"))]
	if string(data[len(body):]) != fmt.Sprintf(crcLine, crc32c.Sum(body)) {
		return nil, errors.New("it does not match its checksum")
	}
	lines := json.NewDecoder(bytes.NewReader(body))
	var h listHeader
	if err := lines.Decode(&h); err != nil || h.Version != listVersion {
		return nil, fmt.Errorf("it is not of version %d", listVersion)
	}
	var segments []*Segment
	for lines.More() {
		s := new(Segment)
		if err := lines.Decode(s); err != nil {
			return nil, fmt.Errorf("line %d: %.200s", len(segments)+2, err.Error())
		}
		segments = append(segments, s)
	}
	if err := CheckAll(segments); err != nil {
		return nil, err
	}
	if len(segments) == 0 || h.Start < 0 || h.Start >= segments[0].Next {
		return nil, errors.New("its first segment does not reach the log start")
	}
	return NewList(h.Origin, h.Start, segments), nil
}

// ReadList reads the list of the log in dir. It returns a *segment.CorruptionError if the list is damaged. It
// also does so if the list is missing although some segments are offloaded (see HasOffloadedFile).
func ReadList(fsys vfs.FS, dir string) (*List, error) {
	name := filepath.Join(dir, layout.TiersName)
	data, err := vfs.ReadFile(fsys, name, maxListFile)
	if errors.Is(err, fs.ErrNotExist) {
		if offloaded, err := HasOffloadedFile(fsys, dir); !offloaded {
			return nil, err
		}
		// A writer in another process may have created both files since the first read, so read the list
		// again. A writer creates the offloaded file after the list, and removes it before the list.
		if data, err = vfs.ReadFile(fsys, name, maxListFile); errors.Is(err, fs.ErrNotExist) {
			if offloaded, err := HasOffloadedFile(fsys, dir); !offloaded {
				return nil, err
			}
			return nil, listDamage(errors.New("it is missing"))
		}
	}
	if err != nil {
		return nil, err
	}
	l, err := ParseList(data)
	if err != nil {
		return nil, listDamage(err)
	}
	return l, nil
}

func listDamage(cause error) error {
	return &segment.CorruptionError{
		File: layout.TiersName, FirstOffset: -1, LastOffset: -1,
		Err: fmt.Errorf("the list of remote segments is unusable: %w; the remote store has a copy", cause),
	}
}

// WriteList replaces the list of the log in dir, or removes the list's file if l is empty. If l is empty, the
// caller must call RemoveOffloadedFile first.
func WriteList(fsys vfs.FS, dir string, l *List) error {
	if l == nil {
		return vfs.RemoveDurably(fsys, filepath.Join(dir, layout.TiersName))
	}
	data := l.Encode()
	err := vfs.WriteFileAtomic(fsys, filepath.Join(dir, layout.TiersName), data)
	if vfs.IsNoSpace(err) && writeIntoSpare(fsys, dir, data) == nil {
		return nil
	}
	return err
}

// The spare file reserves disk space for the next version of the list. A segment can be offloaded only after
// the list on disk includes it. Suppose that the disk fills up during an outage of the store. Without the
// spare file, there would be no room for the new list, so offloading could never free the disk.
const (
	// SpareSegments is how many segments can be added to a list on a full disk.
	SpareSegments = 32
	maxLine       = 1 << 10
)

// KeepSpare gives the spare file of the log in dir the size that the next list needs.
func KeepSpare(fsys vfs.FS, dir string) error {
	name, size := filepath.Join(dir, layout.TiersSpareName), int64(SpareSegments*maxLine)
	if list, err := fsys.Stat(filepath.Join(dir, layout.TiersName)); err == nil {
		size += list.Size()
	}
	f, err := fsys.OpenFile(name, os.O_WRONLY|os.O_CREATE, 0o644)
	if err != nil {
		return err
	}
	info, err := f.Stat()
	if err == nil && info.Size() < size {
		_, err = vfs.WriteFull(f, make([]byte, size-info.Size()), info.Size())
	}
	return errors.Join(err, f.Close())
}

// writeIntoSpare overwrites the spare file with the encoded list, and renames that file to seglog.tiers.
func writeIntoSpare(fsys vfs.FS, dir string, data []byte) error {
	name := filepath.Join(dir, layout.TiersSpareName)
	f, err := fsys.OpenFile(name, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	info, err := f.Stat()
	// Refuse a spare file that has other hard links. A hard-linked copy of the log shares this file, and
	// would overwrite this log's list when it writes into its own spare file.
	if err == nil && vfs.Links(f, info) > 1 {
		err = fs.ErrPermission
	}
	if err == nil {
		_, err = vfs.WriteFull(f, data, 0)
	}
	if err == nil {
		err = f.Truncate(int64(len(data)))
	}
	if err == nil {
		err = f.Sync()
	}
	if err := errors.Join(err, f.Close()); err != nil {
		return err
	}
	if err := fsys.Rename(name, filepath.Join(dir, layout.TiersName)); err != nil {
		return err
	}
	return fsys.SyncDir(dir)
}

// RemoveSpare removes the spare file of a log that is not tiered any more.
func RemoveSpare(fsys vfs.FS, dir string) error {
	return vfs.RemoveDurably(fsys, filepath.Join(dir, layout.TiersSpareName))
}

// HasOffloadedFile reports whether the log in dir has the offloaded file, layout.OffloadedName. The presence
// of that file says that some of the log's segments are only in the remote store.
func HasOffloadedFile(fsys vfs.FS, dir string) (bool, error) {
	_, err := fsys.Stat(filepath.Join(dir, layout.OffloadedName))
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	return err == nil, err
}

// CreateOffloadedFile durably creates the offloaded file. The file is empty, so that it needs no free block
// on a full disk.
func CreateOffloadedFile(fsys vfs.FS, dir string) error {
	return vfs.WriteFileAtomic(fsys, filepath.Join(dir, layout.OffloadedName), nil)
}

// RemoveOffloadedFile durably removes the offloaded file.
func RemoveOffloadedFile(fsys vfs.FS, dir string) error {
	return vfs.RemoveDurably(fsys, filepath.Join(dir, layout.OffloadedName))
}
