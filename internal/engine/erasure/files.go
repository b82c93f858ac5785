package erasure

import (
	"errors"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"

	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/vfs"
)

// File may have records of a log, and is not one of its segments.
type File struct {
	Path string
	// Base is the base offset of the segment from which the bytes are, or 0 if that is unknown.
	Base int64
	// Foreign is false if recovery, a repair or a standby has set the file aside. Only then may an erasure remove it.
	Foreign bool
}

// Places are where the records of a log may be, apart from its segments.
type Places struct {
	Files []File
	// Dirs has the paths of the partition's other directories, of those that cannot be listed, and of what is named like a
	// copy of the partition.
	Dirs []string
	// Topics has the topics of the log directory, in no order. It is shared, and empty if the log is not a partition.
	Topics []string
}

// Deleted says what becomes of the partition's directories that wait for their removal.
type Deleted int

// The erasure removes them, or only names them, or also examines their files.
const (
	RemoveDeleted Deleted = iota
	NameDeleted
	ExamineDeleted
)

// Listings has the log directories that one erasure has listed, by their paths. Make it empty.
type Listings map[string]*listing

// listing has the entries of a log directory, arranged so that a log need not look at those of the other partitions.
type listing struct {
	byPartition map[layout.Dir][]fs.DirEntry // by topic and number alone
	others      []fs.DirEntry
	topics      []string
	err         error
}

func (all Listings) of(fsys vfs.FS, dir string) *listing {
	if all[dir] != nil {
		return all[dir]
	}
	entries, err := fsys.ReadDir(dir)
	l := &listing{byPartition: map[layout.Dir][]fs.DirEntry{}, err: err}
	for _, e := range entries {
		name, notADir := layout.ParseDir(e.Name())
		if notADir != nil {
			l.others = append(l.others, e)
			continue
		}
		key := layout.Dir{Topic: name.Topic, Partition: name.Partition}
		l.byPartition[key] = append(l.byPartition[key], e)
		if name.State == layout.Live {
			l.topics = append(l.topics, name.Topic)
		}
	}
	all[dir] = l
	return l
}

// FindPlaces lists the places for the log in dir.
func (all Listings) FindPlaces(fsys vfs.FS, dir string, deleted Deleted) (p Places, err error) {
	dir = filepath.Clean(dir)
	if err := p.addDir(fsys, dir, false); err != nil {
		return p, err
	}
	parent, name := filepath.Dir(dir), filepath.Base(dir)
	partition, err := layout.ParseDir(name)
	if err != nil {
		return p, nil
	}
	listed := all.of(fsys, parent)
	if errors.Is(listed.err, fs.ErrPermission) { // so no standby has written there
		return p, nil
	}
	p.Topics, err = listed.topics, listed.err
	entries := slices.Concat(listed.others, listed.byPartition[layout.Dir{Topic: partition.Topic, Partition: partition.Partition}])
	slices.SortFunc(entries, func(a, b fs.DirEntry) int { return strings.Compare(a.Name(), b.Name()) })
	for _, e := range entries {
		path := filepath.Join(parent, e.Name())
		if base, ok := layout.UnshippedOf(e.Name(), name); ok && !e.IsDir() {
			p.Files = append(p.Files, File{Path: path, Base: base})
		}
		switch other, notADir := layout.ParseDir(e.Name()); {
		case notADir != nil && isNamedLikeACopy(e.Name(), name):
			p.Dirs = append(p.Dirs, path)
		case notADir != nil, e.Name() == name:
		case other.State == layout.Deleted && deleted == RemoveDeleted:
		case other.State == layout.Deleted && deleted == NameDeleted, !vfs.IsDir(fsys, parent, e):
			p.Dirs = append(p.Dirs, path)
		default:
			p.Dirs = append(p.Dirs, path)
			err = errors.Join(err, p.addDir(fsys, path, true))
		}
	}
	return p, err
}

// isNamedLikeACopy reports whether name is that of the partition with a suffix, such as "orders-0.bak" or "orders-0 copy".
func isNamedLikeACopy(name, partition string) bool {
	suffix, ok := strings.CutPrefix(name, partition)
	return ok && strings.IndexAny(suffix, "._- ~") == 0
}

// addDir adds the files below dir that may have records. Unless dir is foreign, it leaves out the segments.
func (p *Places) addDir(fsys vfs.FS, dir string, foreign bool) error {
	entries, err := fsys.ReadDir(dir)
	switch {
	case foreign && errors.Is(err, fs.ErrNotExist):
		return nil
	case foreign && errors.Is(err, fs.ErrPermission):
		if !slices.Contains(p.Dirs, dir) {
			p.Dirs = append(p.Dirs, dir)
		}
		return nil
	}
	for _, e := range entries {
		name, path := e.Name(), filepath.Join(dir, e.Name())
		own, isOwn := layout.ParseFile(name)
		cut, isCut := layout.CutOf(name)
		switch {
		case name == layout.RemoteCacheName && !foreign: // an erasure empties it
		case e.IsDir():
			err = errors.Join(err, p.addDir(fsys, path, true))
		case isCut && cut.Kind == layout.Log:
			p.Files = append(p.Files, File{path, cut.Base, foreign})
		case own.Kind == layout.Log || name == layout.TailName || name == layout.TailTempName:
			if foreign {
				p.Files = append(p.Files, File{path, own.Base, true})
			}
		case isOwn || isCut || hasNoRecords(name):
		default:
			if info, err := fsys.Stat(path); err == nil && info.Mode().IsRegular() {
				p.Files = append(p.Files, File{Path: path, Foreign: true})
			}
		}
	}
	return err
}

// hasNoRecords reports whether seglog adds a file of this name to a log, or a new version of one, and keeps no
// records in it.
func hasNoRecords(name string) bool {
	if strings.HasPrefix(name, layout.IncomingPrefix) || strings.HasSuffix(name, layout.CutSuffix) {
		return false
	}
	return slices.ContainsFunc(layout.AddedFiles, func(a layout.Added) bool {
		return a.Matches(name, layout.InLog) || a.Matches(strings.TrimSuffix(name, layout.TempSuffix), layout.InLog)
	})
}
