package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/seglog/seglog/internal/base/waiting"
	"github.com/seglog/seglog/internal/files/brokermeta"
	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/files/partitionlist"
	"github.com/seglog/seglog/internal/store/tier"
	"github.com/seglog/seglog/internal/vfs"
)

// Restore writes a point to a directory.
//
// It works in place, so the target can be a mount point. Until the restore has finished, the target contains
// the directory seglog.restoring, which keeps seglog and Kafka from opening the target. If an earlier restore
// was interrupted, Restore keeps each extent that is already in the target and matches its checksum.
type Restore struct {
	FS     vfs.FS
	Target string // an absolute path
	// Finish is called for each log once its files are in place, so that the caller can complete the log. dir
	// is the log's key in State.Folders.
	Finish func(ctx context.Context, dir string, log Log) error
	// Progress, if not nil, is called with the number of bytes restored so far. Calls do not overlap.
	Progress func(done, total int64)
	// Claimed says that TakeOver has claimed the store for the target.
	Claimed bool

	// Downloaded is how many bytes of files the restore has fetched.
	Downloaded atomic.Int64

	lock     *vfs.HeldLock
	progress progress
}

// IsVacant reports whether a restore may write to a directory. A restore may do so if the directory is
// missing, is empty, or holds an unfinished restore. If the directory is not vacant, the result `found` names
// one of its files or subdirectories.
func IsVacant(fsys vfs.FS, dir string) (vacant bool, found string, err error) {
	entries, err := fsys.ReadDir(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return false, "", err
	}
	for _, e := range entries {
		if e.Name() == layout.RestoringName {
			return true, "", nil
		}
		if found == "" && !isIgnored(e.Name()) {
			found = e.Name()
		}
	}
	return found == "", found, nil
}

// isIgnored reports whether a file or subdirectory with this name is ignored when checking that a directory
// is empty.
func isIgnored(name string) bool {
	_, notPartition := layout.ParseDir(name)
	return name == "lost+found" || strings.HasPrefix(name, ".") && notPartition != nil && name != layout.CleanShutdownName && name != layout.StoreLockName
}

// Begin creates the directory seglog.restoring in the target, and locks the target. The caller must call
// Close.
func (r *Restore) Begin() error {
	vacant, found, err := IsVacant(r.FS, r.Target)
	if err != nil {
		return err
	}
	if !vacant {
		return fmt.Errorf("%w: the target holds %q; restore to a new directory", fs.ErrExist, found)
	}
	restoringDir := filepath.Join(r.Target, layout.RestoringName)
	if err := vfs.MakeTopDirectory(r.FS, restoringDir); err != nil {
		return err
	}
	r.lock, err = vfs.Hold(r.FS, filepath.Join(restoringDir, layout.LockFileName))
	return err
}

// Moved reports whether the target or its seglog.restoring was removed or replaced since Begin.
func (r *Restore) Moved() bool {
	if _, err := r.FS.Stat(filepath.Join(r.Target, layout.RestoringName)); errors.Is(err, fs.ErrNotExist) {
		return true
	}
	named, err := r.lock.Named()
	return err == nil && !named
}

// Close releases the lock on the target.
func (r *Restore) Close() error {
	lock := r.lock
	r.lock = nil
	if lock == nil {
		return nil
	}
	return lock.Close()
}

// End releases the lock and removes the directory seglog.restoring, so that the target can be opened.
func (r *Restore) End() error {
	if err := errors.Join(r.FS.SyncDir(r.Target), r.Close()); err != nil {
		return err
	}
	return errors.Join(vfs.RemoveTree(r.FS, filepath.Join(r.Target, layout.RestoringName)), r.FS.SyncDir(r.Target))
}

// IsEmpty reports whether the target is still empty, which means that no restore has written a file of a
// point to it.
func (r *Restore) IsEmpty() (bool, error) {
	entries, err := r.FS.ReadDir(r.Target)
	return !slices.ContainsFunc(entries, func(e fs.DirEntry) bool {
		return e.Name() != layout.RestoringName && !strings.HasPrefix(e.Name(), layout.RemoteStateName) && !isIgnored(e.Name())
	}), err
}

// EndIfEmpty calls End if the target is empty.
func (r *Restore) EndIfEmpty() error {
	if empty, err := r.IsEmpty(); err != nil || !empty {
		return err
	}
	return r.End()
}

// target is a file that is being restored.
type target struct {
	File
	fs     vfs.FS
	path   string
	folder *targetFolder
}

// open opens the file, and creates it if needed.
func (t *target) open() (vfs.File, error) {
	return t.fs.OpenFile(t.path, os.O_RDWR|os.O_CREATE, t.mode())
}

// mode is 0600 for a top-level file that belongs to neither seglog nor Kafka, because it may hold secrets. A
// server's users file is an example.
func (t *target) mode() fs.FileMode {
	name := filepath.Base(t.path)
	if t.folder.dir == "." && t.folder.log == nil && !slices.Contains(ownFiles, name) && !strings.HasSuffix(name, "checkpoint") {
		return 0o600
	}
	return 0o644
}

type targetFolder struct {
	dir     string
	log     *Log
	files   []*target
	missing atomic.Int64 // the number of extents that are not downloaded yet
}

// Run writes the folders of p to the target. Call it after Begin and before End.
// It refuses a standby's copy that has more than the store.
func (r *Restore) Run(ctx context.Context, p *Point) error {
	if err := r.CheckTarget(cmp.Or(p.Head, p.State)); err != nil {
		return err
	}
	if at, err := ReadPosition(r.FS, r.Target); err != nil {
		return err
	} else if at.Stage == Copied {
		at.Stage = Updating
		if err := at.Save(r.FS, r.Target); err != nil {
			return err
		}
	}
	if err := r.run(ctx, p); err != nil {
		return err
	}
	return vfs.RemoveIfExists(r.FS, filepath.Join(r.Target, layout.PositionName))
}

func (r *Restore) run(ctx context.Context, p *Point) error {
	if err := r.spareHidden(p.State); err != nil {
		return err
	}
	if top := p.Folders["."]; top != nil {
		delete(top.Files, layout.PositionName) // seglog 0.5.0 ships it after a downgrade
	}
	r.progress = progress{total: p.Bytes(), report: r.Progress}
	// Restore the folders that are not logs first, because opening a log reads files in its parent directory.
	var others, logs []string
	for _, dir := range slices.Sorted(maps.Keys(p.Folders)) {
		if p.Folders[dir].Log == nil {
			others = append(others, dir)
		} else {
			logs = append(logs, dir)
		}
	}
	if p.Folders["."] == nil {
		p.Folders["."] = &Folder{}
		others = append(others, ".")
	}
	if err := r.restore(ctx, p, others); err != nil {
		return err
	}
	if p.Claim.Directory && !p.version1 {
		if err := r.writeCheckpoints(p.State, logs); err != nil {
			return err
		}
	}
	if p.Claim.Directory {
		if err := errors.Join(r.writeEpochFloor(p), r.fitTruncations(p.State, logs)); err != nil {
			return err
		}
	}
	if err := r.restore(ctx, p, logs); err != nil {
		return err
	}
	if err := r.listAbsent(p.State); err != nil || !p.Async {
		return err
	}
	return r.writeRewoundFile()
}

// listAbsent records the partitions that the point has left out and has no copy of. They are then lost in the target
// too. Otherwise their topic could look whole with fewer partitions, and its keys would move.
func (r *Restore) listAbsent(s *State) error {
	absent := slices.DeleteFunc(s.Lacking(), func(name string) bool {
		_, notPartition := layout.ParseDir(name)
		return notPartition != nil || s.Folders[name] != nil
	})
	if len(absent) == 0 {
		return nil
	}
	list, err := partitionlist.Read(r.FS, r.Target)
	if err != nil {
		return err
	}
	return list.Change(absent, func(_ string, e partitionlist.Entry) partitionlist.Entry {
		return partitionlist.Entry{State: partitionlist.Present, TopicID: e.TopicID}
	})
}

// restore downloads the given folders. It finishes each folder as soon as the folder has all its bytes.
func (r *Restore) restore(ctx context.Context, p *Point, dirs []string) error {
	folders, needs := make([]*targetFolder, len(dirs)), make([][]wanted, len(dirs))
	err := waiting.InParallel(ctx, parallelTransfers, len(dirs), func(ctx context.Context, i int) (err error) {
		folders[i], needs[i], err = r.prepare(ctx, p.State, dirs[i])
		return err
	})
	if err != nil {
		return err
	}
	complete := make(chan *targetFolder, len(folders))
	for _, f := range folders {
		if f.missing.Load() == 0 {
			complete <- f
		}
	}
	// Read the small ranges with many more parallel requests than the large ranges. The time for a small
	// range depends on the store's latency, not on its bandwidth. There can be many small ranges, because
	// each recent shipment adds one.
	var small, large [][]wanted
	for _, extents := range requests(slices.Concat(needs...)) {
		if last := extents[len(extents)-1]; last.At+last.Size-extents[0].At < smallExtent {
			small = append(small, extents)
		} else {
			large = append(large, extents)
		}
	}
	download := func(ctx context.Context, parallel int, ranges [][]wanted) error {
		return waiting.InParallel(ctx, parallel, len(ranges), func(ctx context.Context, i int) error {
			return p.client.fetch(ctx, ranges[i], func(x wanted) {
				r.Downloaded.Add(x.Size)
				r.progress.add(x.Size)
				if x.to.folder.missing.Add(-1) == 0 {
					complete <- x.to.folder
				}
			})
		})
	}
	finish := func(ctx context.Context, _ int) error {
		select {
		case f := <-complete:
			return r.finish(ctx, f, p)
		case <-ctx.Done():
			return waiting.Err(ctx)
		}
	}
	return waiting.InParallel(ctx, 3, 3, func(ctx context.Context, i int) error {
		switch i {
		case 0:
			return download(ctx, parallelTransfers, large)
		case 1:
			return download(ctx, parallelHeaders, small)
		}
		return waiting.InParallel(ctx, parallelTransfers, len(folders), finish)
	})
}

// prepare creates the folder dir in the target, and returns the extents that still have to be downloaded. It
// removes seglog's files that are not in the state s. An earlier restore may have left such files.
func (r *Restore) prepare(ctx context.Context, s *State, dir string) (*targetFolder, []wanted, error) {
	folder, path := s.Folders[dir], filepath.Join(r.Target, dir)
	if err := r.FS.MkdirAll(path, 0o755); err != nil {
		return nil, nil, err
	}
	entries, err := r.FS.ReadDir(path)
	if err != nil {
		return nil, nil, err
	}
	where := layout.InLog
	if dir == "." && folder.Log == nil {
		where = layout.InDir
	}
	there := map[string]bool{}
	for _, e := range entries {
		name := e.Name()
		switch _, stored := folder.Files[name]; {
		case stored && e.Type()&fs.ModeSymlink != 0: // a write must not leave the target
			err = r.FS.Remove(filepath.Join(path, name))
		case stored:
			there[name] = true
		case dir != "." || s.Folders[name] == nil && !IsLocal(name):
			err = r.RemoveStray(dir, where, e)
		}
		if err != nil {
			return nil, nil, err
		}
	}
	tf := &targetFolder{dir: dir, log: folder.Log}
	var needs []wanted
	for _, name := range slices.Sorted(maps.Keys(folder.Files)) {
		t := &target{folder.Files[name], r.FS, filepath.Join(path, name), tf}
		tf.files = append(tf.files, t)
		if needs, err = r.appendMissing(ctx, needs, t, there[name]); err != nil {
			return nil, nil, err
		}
	}
	tf.missing.Store(int64(len(needs)))
	return tf, needs, nil
}

func (r *Restore) appendMissing(ctx context.Context, needs []wanted, t *target, exists bool) ([]wanted, error) {
	var f vfs.File
	if exists {
		var err error
		if f, err = t.open(); err != nil {
			return nil, err
		}
		defer f.Close()
	}
	var position int64
	for _, e := range t.Extents {
		if exists && hasExtent(f, position, e) {
			r.progress.add(e.Size)
		} else {
			needs = append(needs, wanted{e, t, position})
		}
		if position += e.Size; exists && ctx.Err() != nil {
			return nil, waiting.Err(ctx)
		}
	}
	return needs, nil
}

func hasExtent(f vfs.File, position int64, e Extent) bool {
	buf := fetchBuffers.Get().(*[256 << 10]byte)
	defer fetchBuffers.Put(buf)
	return wanted{Extent: e}.copy(io.NewSectionReader(f, position, e.Size), buf[:]) == nil
}

// finish makes the files of a folder durable, and completes its log.
func (r *Restore) finish(ctx context.Context, f *targetFolder, p *Point) error {
	for _, t := range f.files {
		file, err := t.open()
		if err != nil {
			return err
		}
		if err := errors.Join(file.Truncate(t.Size), file.Sync(), file.Close()); err != nil {
			return err
		}
		// Restore the modification time, because retention uses it if the records have no timestamps.
		if err := r.FS.SetModTime(t.path, time.Unix(0, t.Modified)); err != nil {
			return err
		}
	}
	path := filepath.Join(r.Target, f.dir)
	if l := f.log; l != nil && !p.version1 { // a version 1 backup already includes the state files
		state := checkpoint.AppendState(nil, l.State())
		if err := vfs.WriteCopiesAtomic(r.FS, state, filepath.Join(path, layout.SeglogStateName), filepath.Join(path, layout.SeglogStateCopyName)); err != nil {
			return err
		}
		if err := l.ForCopy().Write(r.FS, filepath.Join(path, layout.ManifestName)); err != nil {
			return err
		}
	}
	if list := p.RemoteList(f.dir); list != nil {
		if err := tier.WriteList(r.FS, path, list); err != nil {
			return err
		}
	}
	if err := r.FS.SyncDir(path); err != nil || f.log == nil {
		return err
	}
	return r.Finish(ctx, f.dir, *f.log)
}

// writeCheckpoints writes the four offset checkpoints of a log directory.
func (r *Restore) writeCheckpoints(s *State, logs []string) error {
	for name, offset := range map[string]func(*Log) int64{
		layout.LogStartName:      func(l *Log) int64 { return l.RequiredStart() },
		layout.HighWatermarkName: func(l *Log) int64 { return l.HighWatermark },
		layout.RecoveryPointName: func(l *Log) int64 { return max(l.RecoveryPoint, l.Lost.End) },
		layout.CleanerOffsetName: func(l *Log) int64 { return l.FirstDirty },
	} {
		var lines []checkpoint.OffsetEntry
		for _, dir := range logs {
			d, err := layout.ParseDir(dir)
			if err != nil {
				return fmt.Errorf("%w: %w", ErrInvalid, err)
			}
			lines = append(lines, checkpoint.OffsetEntry{Topic: d.Topic, Partition: d.Partition, Offset: offset(s.Folders[dir].Log)})
		}
		if err := checkpoint.WriteOffsets(r.FS, filepath.Join(r.Target, name), lines); err != nil {
			return err
		}
	}
	return nil
}

// Tie writes seglog.remote, so that the restored directory may continue the history of p. If p is nil, or if
// its history cannot be continued, Tie instead removes any seglog.remote that an earlier restore has written.
// The argument `earlier` says that the user chose the point by its time.
func (r *Restore) Tie(p *Point, earlier bool) error {
	if earlier {
		if err := r.writeRewoundFile(); err != nil {
			return err
		}
	}
	if p == nil || p.Head == nil || p.version1 || !p.Claim.Directory && p.Claim.Owner == "" {
		return vfs.RemoveIfExists(r.FS, filepath.Join(r.Target, layout.RemoteStateName))
	}
	return ties{1, map[string]tie{}}.write(r.FS, r.Target, p.History, tie{Restored: &restored{p.Head.Seq, earlier}})
}

// TakeOver fences the store's current writer by adding a claim. If `restoring` is true, the directory is
// about to be restored, and may take over any history. If `restoring` is false, TakeOver does nothing unless
// the directory was restored and has not claimed the store since.
func TakeOver(ctx context.Context, c Config, restoring bool) error {
	c.Mode, c.Directory = takeOver, true
	w := NewWriter(c)
	w.restoring = restoring
	if !restoring {
		t, err := readTies(c.FS, c.Source)
		if err != nil || !slices.ContainsFunc(slices.Collect(maps.Values(t.Histories)), func(t tie) bool { return t.Restored != nil }) {
			return err
		}
	}
	return w.Claim(ctx)
}

// spareHidden keeps the restore from overwriting the hidden files and folders that the target already has. It
// does so by removing their names from s. These files may be the user's own, because a restore accepts a
// target that has hidden files (see isIgnored).
func (r *Restore) spareHidden(s *State) error {
	entries, err := r.FS.ReadDir(r.Target)
	for _, e := range entries {
		if !isIgnored(e.Name()) {
			continue
		}
		delete(s.Folders, e.Name())
		if top := s.Folders["."]; top != nil {
			delete(top.Files, e.Name())
		}
	}
	return err
}

// OfTopics returns a copy of the state that has only the given topics, plus those of the coordinators.
// Without them, an open transaction would never end, and a share group would lose its progress.
func (s *State) OfTopics(topics []string) (*State, error) {
	some, found := *s, map[string]bool{}
	some.Folders = maps.Clone(s.Folders)
	unwanted := func(dir string) bool {
		name, err := layout.ParseDir(dir)
		return err == nil && !slices.Contains(topics, name.Topic) && !brokermeta.HasCoordinator(name.Topic)
	}
	some.LeftOut = slices.DeleteFunc(slices.Clone(s.LeftOut), unwanted)
	for dir, folder := range s.Folders {
		name, err := layout.ParseDir(dir)
		if folder.Log == nil || err != nil {
			continue
		}
		found[name.Topic] = true
		if unwanted(dir) {
			delete(some.Folders, dir)
		}
	}
	for _, topic := range topics {
		if !found[topic] {
			return nil, fmt.Errorf("%w: the point at %s has no topic %.300q; for a deleted topic, choose a time before its deletion",
				ErrNoPoint, FormatTime(s.Time), topic)
		}
	}
	return &some, nil
}
