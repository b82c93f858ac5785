package standby

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"time"

	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/store/backup"
	"github.com/seglog/seglog/internal/vfs"
)

// setAside keeps the bytes of segments that a replaced writer has and the store lacks, in files at the top of the
// directory. That writer has waited for the store, so it has acknowledged none of them.
//
// Where the store's log has since been deleted, tiered or compacted, the bytes differ anyway, and nothing is kept.
func setAside(f *backup.Follower, r *backup.Restore, log *slog.Logger) error {
	dirs, err := r.FS.ReadDir(r.Target)
	if err != nil {
		return err
	}
	prefix := fmt.Sprint(layout.UnshippedPrefix, time.Now().UnixMilli())
	var files, total int64
	for _, dir := range dirs {
		if name, err := layout.ParseDir(dir.Name()); err != nil || name.State != layout.Live || !vfs.IsDir(r.FS, r.Target, dir) {
			continue
		}
		entries, err := r.FS.ReadDir(filepath.Join(r.Target, dir.Name()))
		if err != nil {
			return err
		}
		stored, _ := f.Local(dir.Name())
		if stored == nil || stored.Log == nil {
			stored = &backup.Folder{Log: &backup.Log{}}
		}
		rewritten := max(stored.Log.Start, stored.Log.LocalStart, stored.Log.FirstDirty, stored.Log.Packed, stored.Log.Joined)
		// Unshipped records are at the end of a log, so go back until a segment begins as the store has it.
		for i, shared := len(entries)-1, int64(0); i >= 0 && shared == 0; i-- {
			name := entries[i].Name()
			parsed, _ := layout.ParseFile(name)
			if parsed.Kind != layout.Log || parsed.State != layout.Live || parsed.Base < rewritten && stored.Files[name].Size == 0 {
				continue
			}
			to := filepath.Join(r.Target, fmt.Sprintf("%s.%d.%.150s.%s", prefix, files, dir.Name(), name))
			var kept int64
			shared, kept, err = keepTail(r.FS, filepath.Join(r.Target, dir.Name(), name), to, stored.Files[name], parsed.Base >= rewritten)
			if err != nil {
				return err
			} else if kept > 0 {
				files, total = files+1, total+kept
			}
		}
	}
	if files > 0 {
		log.Warn("set aside records that this directory had not shipped as the writer", "files", filepath.Join(r.Target, prefix)+".*", "bytes", total)
	}
	return r.FS.SyncDir(r.Target)
}

// keepTail copies to the file `to` what a segment has after the `shared` bytes that equal the stored file. It keeps
// nothing of preallocated zeros, and nothing of a segment that shares no bytes unless `whole` is true.
func keepTail(fsys vfs.FS, from, to string, stored backup.File, whole bool) (shared, kept int64, err error) {
	local, err := fsys.OpenFile(from, os.O_RDONLY, 0)
	if err != nil {
		return 0, 0, err
	}
	defer local.Close()
	for _, e := range stored.Extents {
		if !e.Matches(local, shared) {
			break
		}
		shared += e.Size
	}
	end, err := endOfData(local, shared)
	if err != nil || end == shared || shared == 0 && !whole {
		return shared, 0, err
	}
	out, err := fsys.OpenFile(to, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o644)
	if err != nil {
		return 0, 0, err
	}
	kept, err = io.Copy(io.NewOffsetWriter(out, 0), io.NewSectionReader(local, shared, end-shared))
	if err = errors.Join(err, out.Sync(), out.Close()); err != nil {
		return 0, 0, errors.Join(err, ignoreAbsent(fsys.Remove(to)))
	}
	return shared, kept, nil
}

// endOfData returns the end of the last block after `from` that is not all zeros, or `from`. It adds one block,
// because a batch can end in zeros.
func endOfData(f vfs.File, from int64) (int64, error) {
	info, err := f.Stat()
	if err != nil {
		return 0, err
	}
	block := make([]byte, 4<<10)
	for end := info.Size(); end > from; end -= int64(len(block)) {
		b := block[:min(int64(len(block)), end-from)]
		if _, err := vfs.ReadFull(f, b, end-int64(len(b))); err != nil {
			return 0, err
		}
		if len(bytes.TrimRight(b, "\x00")) > 0 {
			return min(end+int64(len(block)), info.Size()), nil
		}
	}
	return from, nil
}
