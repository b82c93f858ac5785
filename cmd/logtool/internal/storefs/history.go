package storefs

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"sort"
	"sync"
	"time"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/files/topicfile"
	"github.com/seglog/seglog/internal/files/trace"
	"github.com/seglog/seglog/internal/store/backup"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/record"
)

// findLogs finds the logs of the newest point in one of seglog's stores.
func (v *View) findLogs() error {
	point, err := backup.Find(v.ctx, v.Store, v.timeout, time.Time{})
	if errors.Is(err, backup.ErrNoPoint) {
		return nil
	} else if err != nil {
		return markDamage(err)
	}
	point.State = point.AllOffloaded()
	if stored, ok := point.Folders["."]; ok {
		v.settings = folder{}
		for _, name := range []string{topicfile.Name, layout.ServerSettingsName, layout.ServerStateName} {
			if f, ok := stored.Files[name]; ok {
				v.settings[name] = &node{size: f.Size, open: func() (io.ReaderAt, error) { return v.openStored(name, f), nil }}
			}
		}
	}
	for name, f := range point.Folders {
		if _, notPartition := layout.ParseDir(name); f.Log != nil && (notPartition == nil || name == ".") {
			v.add(name, func() (*Partition, error) { return v.loadLog(point, name), nil })
		}
	}
	return nil
}

// Settings returns the settings of topics that the store's newest point has. Call it after Mount.
func (v *View) Settings() (topicfile.Content, error) {
	return topicfile.Read(v.SettingsFiles(), v.Root, nil)
}

// SettingsFiles has, at v.Root, the files of the newest point with the settings of topics and groups.
func (v *View) SettingsFiles() vfs.FS {
	root := func() (folder, error) { return v.settings, nil }
	return &overlay{dirs: map[string]func() (folder, error){key(v.Root): root}}
}

func (v *View) loadLog(point *backup.Point, name string) *Partition {
	f := point.Folders[name]
	p := &Partition{Start: f.Log.RequiredStart(), End: f.Log.End, files: folder{}}
	for _, name := range slices.Sorted(maps.Keys(f.Files)) {
		stored := f.Files[name]
		p.files[name] = &node{stored.Size, time.Unix(0, stored.Modified), func() (io.ReaderAt, error) { return v.openStored(name, stored), nil }}
		file, _ := layout.ParseFile(name)
		if file.Kind != layout.Log {
			continue
		}
		if n := len(p.Segments); n > 0 {
			last := &p.Segments[n-1]
			last.NextOffset, last.LastOffset, last.Active = file.Base, file.Base-1, false
		}
		p.Segments = append(p.Segments, seglog.SegmentInfo{
			BaseOffset: file.Base, NextOffset: p.End, LastOffset: p.End - 1, Size: stored.Size, MaxTimestamp: record.NoTimestamp, Active: true, Offloaded: true,
		})
	}
	// With a topic id, a copy from the store can continue from any log of that topic, also one that copy has made.
	var truncations int64
	if p.files[layout.PartitionMetadataName] == nil {
		p.files[layout.ManifestName], truncations = nodeOf(f.Log.ForCopy().Encode()), f.Log.Truncations
	}
	v.complete(p, point.RemoteList(name), checkpoint.State{
		Truncations: truncations,
		Producers:   f.Log.Producers, FirstDirty: f.Log.FirstDirty, KnownGaps: f.Log.KnownGaps, Joined: f.Log.Joined, Packed: f.Log.Packed,
		Erasures: f.Log.Erasures, Expired: f.Log.Expired, ExpiredByCut: f.Log.ExpiredByCut, TimedAbove: f.Log.TimedAbove,
		LostFrom: f.Log.Lost.From, LostTo: f.Log.Lost.To, DurableEnd: f.Log.Lost.End,
	})
	return p
}

// markDamage makes the damage of an object match ErrDamaged. It must not match seglog.ErrCorrupt: a Log
// would try to skip it like a bad batch, and the file that it reads has no bytes there.
func markDamage(err error) error {
	if damage := (*backup.DamageError)(nil); errors.As(err, &damage) {
		return marked{errors.New(err.Error()), ErrDamaged}
	}
	return err
}

// A file's first download has firstWindow bytes, rounded up to whole extents. A reader that continues
// gets twice as much each time, up to maxWindow. The view keeps the last maxWindows downloads.
const firstWindow, maxWindow, maxWindows = 64 << 10, 16 << 20, 8

// windows holds the latest downloads of files that are not tiered.
type windows struct {
	sync.Mutex
	all      []window
	requests []trace.Step // see View.Requests
	tracing  bool
}

// window is a range of the file whose first extent is `file`.
type window struct {
	file *backup.Extent
	from int64
	data []byte
}

// storedFile reads a file of a point. It downloads whole extents, so that it can check them.
type storedFile struct {
	*View
	name    string
	extents []backup.Extent
	ends    []int64 // of each extent in the file
	next    int64   // the end of the last download
	ahead   int64   // the size of the last download
}

func (v *View) openStored(name string, f backup.File) *storedFile {
	s, end := &storedFile{View: v, name: name, extents: f.Extents}, int64(0)
	for _, e := range f.Extents {
		end += e.Size
		s.ends = append(s.ends, end)
	}
	return s
}

// ReadAt is called only for ranges within the file.
func (s *storedFile) ReadAt(p []byte, position int64) (n int, err error) {
	for n < len(p) {
		data := s.windows.at(&s.extents[0], position+int64(n))
		if data == nil {
			if data, err = s.download(position + int64(n)); err != nil {
				return n, err
			}
		}
		n += copy(p[n:], data)
	}
	return n, nil
}

// at returns the bytes of a file from a position on, or nil if no window has them.
func (w *windows) at(file *backup.Extent, position int64) []byte {
	w.Lock()
	defer w.Unlock()
	for _, x := range w.all {
		if x.file == file && x.from <= position && position < x.from+int64(len(x.data)) {
			return x.data[position-x.from:]
		}
	}
	return nil
}

func (s *storedFile) download(position int64) ([]byte, error) {
	holding := func(position int64) int {
		return sort.Search(len(s.ends)-1, func(i int) bool { return s.ends[i] > position })
	}
	s.ahead = min(max(2*s.ahead, firstWindow), maxWindow)
	if position != s.next {
		s.ahead = firstWindow
	}
	first, last := holding(position), holding(position+s.ahead-1)
	data, err := s.reader.ReadExtents(s.ctx, s.extents[first:last+1], s.windows.note)
	switch err = markDamage(err); {
	case err == nil:
	case s.ctx.Err() != nil, errors.Is(err, ErrDamaged):
		return nil, err
	default: // only the text is kept, because a scanner would take io.EOF for the end of the file
		return nil, fmt.Errorf("%s: %w: %s", s.name, seglog.ErrRemoteUnavailable, err.Error())
	}
	x := window{&s.extents[0], s.ends[first] - s.extents[first].Size, data}
	s.next, s.ahead = s.ends[last], int64(len(data))
	s.windows.Lock()
	defer s.windows.Unlock()
	s.windows.all = append(slices.Delete(s.windows.all, 0, max(0, len(s.windows.all)+1-maxWindows)), x)
	return data[position-x.from:], nil
}

func (w *windows) note(key string, position, length int64) {
	w.Lock()
	defer w.Unlock()
	if w.tracing {
		w.requests = append(w.requests, trace.Step{Kind: trace.Request, File: key, Position: position, Count: length})
	}
}

// Requests calls the function `read`, and returns the requests that it has caused for files that are not
// tiered. A Log does not know that those files are remote, so its trace lacks these requests.
func (v *View) Requests(read func()) []trace.Step {
	v.windows.Lock()
	v.windows.tracing, v.windows.requests = true, nil
	v.windows.Unlock()
	read()
	v.windows.Lock()
	defer v.windows.Unlock()
	v.windows.tracing = false
	return v.windows.requests
}
