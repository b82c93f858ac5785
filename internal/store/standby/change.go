package standby

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/seglog/seglog/internal/base/waiting"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/files/resume"
	"github.com/seglog/seglog/internal/store/backup"
	"github.com/seglog/seglog/internal/vfs"
)

// change brings one folder to the followed state. Until everything is downloaded it only adds bytes, so a copy
// whose store fails meanwhile returns to its earlier point.
type change struct {
	*replica
	*folder
	dir   string
	want  map[string]backup.File
	isNew bool // nothing is known of the folder's files

	created  bool             // plan has made the directory
	parts    []backup.Part    // to download
	extended map[string]int64 // the earlier sizes of the files that get these parts, or `unknown` for a new file
	replaced []replacement
}

// replacement is a file that does not just grow. The file `incoming` gets the parts that it lacks, one after another.
type replacement struct {
	name, incoming string
	parts          []backup.Part
}

// plan finds the parts that the folder lacks.
func (c *change) plan(ctx context.Context) error {
	if c.isNew {
		_, err := c.fs.Stat(c.path(c.dir))
		c.created = errors.Is(err, fs.ErrNotExist)
		if err := c.fs.MkdirAll(c.path(c.dir), 0o755); err != nil {
			return err
		}
	}
	c.extended = map[string]int64{}
	for name, stored := range c.want {
		if c.files[name] == nil {
			c.files[name] = &file{size: unknown}
			c.backlog += fileBacklog
		}
		if err := c.planFile(ctx, name, stored); err != nil {
			return err
		}
	}
	return nil
}

func (c *change) planFile(ctx context.Context, name string, stored backup.File) error {
	f := c.files[name]
	if f.stamp != stored.Stamp {
		f.stamp, f.modified = stored.Stamp, time.Time{}
	}
	if f.equals(stored) {
		return nil
	}
	parts, size, err := c.compare(ctx, name, stored)
	if err != nil || len(parts) == 0 && size == stored.Size {
		return err
	}
	f.modified = time.Time{}
	f.indexed = false
	if c.dir == "." { // replace the whole file: a server may be reading it, and it may be a symlink
		parts = c.partsOf(name, stored)
	} else if size == unknown || stored.Size > size && parts[0].Position >= size {
		c.parts = append(c.parts, parts...)
		c.extended[name] = size
		return c.create(name, c.Restore.Mode(c.dir, name))
	}
	incoming := fmt.Sprint(layout.IncomingPrefix, len(c.replaced), layout.TempSuffix)
	c.replaced = append(c.replaced, replacement{name, incoming, parts})
	c.extended[incoming] = unknown
	var position int64
	for _, p := range parts {
		c.parts = append(c.parts, backup.Part{Extent: p.Extent, Dir: c.dir, Name: incoming, Position: position})
		position += p.Size
	}
	if err := vfs.RemoveIfExists(c.fs, c.path(c.dir, incoming)); err != nil {
		return err
	}
	return c.create(incoming, c.Restore.Mode(c.dir, name))
}

func (c *change) create(name string, mode fs.FileMode) error {
	f, err := c.fs.OpenFile(c.path(c.dir, name), os.O_WRONLY|os.O_CREATE, mode)
	if err != nil {
		return err
	}
	return f.Close()
}

func (c *change) partsOf(name string, stored backup.File) (parts []backup.Part) {
	var position int64
	for _, e := range stored.Extents {
		parts = append(parts, backup.Part{Extent: e, Dir: c.dir, Name: name, Position: position})
		position += e.Size
	}
	return parts
}

// compare returns the parts that a local file lacks, and its size, which is `unknown` if it does not exist.
func (c *change) compare(ctx context.Context, name string, stored backup.File) (parts []backup.Part, size int64, err error) {
	local, err := c.fs.OpenFile(c.path(c.dir, name), os.O_RDONLY, 0)
	if err != nil {
		return c.partsOf(name, stored), unknown, ignoreAbsent(err)
	}
	defer local.Close()
	info, err := local.Stat()
	if err != nil {
		return nil, 0, err
	}
	same := 0
	if f := c.files[name]; f.size == info.Size() { // otherwise somebody else has changed it
		same = commonPrefix(f.have, stored.Extents)
	}
	var position int64
	for i, e := range stored.Extents {
		if position+e.Size > info.Size() || i >= same && !e.Matches(local, position) {
			parts = append(parts, backup.Part{Extent: e, Dir: c.dir, Name: name, Position: position})
		}
		position += e.Size
		if i >= same && ctx.Err() != nil {
			return nil, 0, waiting.Err(ctx)
		}
	}
	return parts, info.Size(), nil
}

// undo removes what plan and the download have added.
func (c *change) undo() (err error) {
	if c.created {
		c.distrust(c.dir)
		return vfs.RemoveTree(c.fs, c.path(c.dir))
	}
	for name, size := range c.extended {
		if size == unknown {
			delete(c.files, name)
			err = errors.Join(err, vfs.RemoveIfExists(c.fs, c.path(c.dir, name)))
		} else {
			err = errors.Join(err, c.edit(c.dir, name, func(f vfs.File) error { return f.Truncate(size) }))
		}
	}
	return err
}

// finish replaces and removes files, once all parts are downloaded.
func (c *change) finish() error {
	for _, r := range c.replaced {
		if err := c.replace(r); err != nil {
			return err
		}
	}
	if err := c.removeUnwanted(); err != nil {
		return err
	}
	for name, want := range c.want {
		f := c.files[name]
		f.have, f.size, f.stored = want.Extents, want.Size, want.Extents
	}
	for _, p := range c.parts {
		c.backlog += p.Size
	}
	if !c.isNew { // a new folder is settled at once
		c.changed = time.Now()
	}
	c.settled = false
	return c.describe(c.dir)
}

func (c *change) replace(r replacement) error {
	parsed, _ := layout.ParseFile(r.name)
	if parsed.Kind == layout.Log { // resume points describe the segments before theirs too
		c.active = ""
		if err := errors.Join(c.removeIndexes(r.name), forgetResumePoints(c.fs, c.path(c.dir))); err != nil {
			return err
		}
	}
	incoming := c.path(c.dir, r.incoming)
	if len(r.parts) < len(c.want[r.name].Extents) {
		err := c.edit(c.dir, r.name, func(f vfs.File) error { return c.patch(f, r) })
		return errors.Join(err, c.fs.Remove(incoming))
	}
	if parsed.Kind == layout.Log || c.dir == "." {
		if err := c.edit(c.dir, r.incoming, vfs.File.Sync); err != nil {
			return err
		}
	}
	if c.dir == "." && !c.isNew && c.files[r.name].size == unknown && !backup.IsOwn(r.name, layout.InDir) {
		if err := c.keepOperatorsFile(r.name); err != nil {
			return err
		}
	}
	return c.fs.Rename(incoming, c.path(c.dir, r.name))
}

// keepOperatorsFile moves away a file that was there before the writer shipped one of that name.
func (c *change) keepOperatorsFile(name string) error {
	to := c.path(fmt.Sprintf("%s%d.%.200s", layout.UnshippedPrefix, time.Now().UnixMilli(), name))
	err := c.fs.Rename(c.path(name), to)
	if err == nil {
		warnOfReplaced(c.Logger, c.path(name), to)
	}
	return ignoreAbsent(err)
}

func (c *change) patch(to vfs.File, r replacement) error {
	from, err := c.fs.OpenFile(c.path(c.dir, r.incoming), os.O_RDONLY, 0)
	if err != nil {
		return err
	}
	defer from.Close()
	var position int64
	for _, p := range r.parts {
		if _, err := io.Copy(io.NewOffsetWriter(to, p.Position), io.NewSectionReader(from, position, p.Size)); err != nil {
			return err
		}
		position += p.Size
	}
	return to.Truncate(c.want[r.name].Size)
}

// removeUnwanted removes the files that the store does not have. Unless the folder is new, it keeps those that
// let the next open of the log skip what the last one has read.
func (c *change) removeUnwanted() error {
	for name := range c.files {
		if _, ok := c.want[name]; !ok {
			delete(c.files, name)
			if err := errors.Join(c.removeIndexes(name), vfs.RemoveIfExists(c.fs, c.path(c.dir, name))); err != nil {
				return err
			}
		}
	}
	where := layout.InLog
	if c.dir == "." {
		where = layout.InDir
	} else if !c.isNew && !c.settled {
		return nil
	}
	entries, err := c.fs.ReadDir(c.path(c.dir))
	for _, e := range entries {
		if err == nil && !c.keeps(e.Name()) {
			err = c.Restore.RemoveStray(c.dir, where, e)
		}
	}
	return err
}

func (c *change) keeps(name string) bool {
	parsed, _ := layout.ParseFile(name)
	switch _, wanted := c.want[name]; {
	case wanted, strings.HasSuffix(name, layout.CutSuffix):
		return true
	case c.dir == ".":
		return c.follower.Folders[name] != nil || backup.IsLocal(name)
	case name == layout.SeglogStateName, name == layout.SeglogStateCopyName, name == layout.TiersName: // see describe
		return true
	}
	return !c.isNew && (slices.Contains(indexKinds, parsed.Kind) || resume.IsFile(name) || name == layout.UntouchedName)
}

var indexKinds = []layout.Kind{layout.OffsetIndex, layout.TimeIndex, layout.TxnIndex}

// removeIndexes removes the indexes of a file, if it is a segment.
func (c *change) removeIndexes(name string) (err error) {
	if parsed, _ := layout.ParseFile(name); parsed.Kind == layout.Log {
		for _, kind := range indexKinds {
			index := layout.SegmentFileName(kind, parsed.Base, layout.Live)
			err = errors.Join(err, vfs.RemoveIfExists(c.fs, c.path(c.dir, index)))
		}
	}
	return err
}

func forgetResumePoints(fsys vfs.FS, log string) error {
	points := resume.Files{FS: fsys, Dir: log, CheckPath: func() error { return nil }}
	return points.Forget()
}
