package vfs

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
)

// zfsMagic is the statfs type of ZFS, which package unix does not define.
const zfsMagic = 0x2fc12fc1

// localTypes lists the file systems that only the local kernel can change. On these file systems, the
// kernel blocks renames in a directory for the duration of one getdents call.
var localTypes = []uint32{
	unix.EXT4_SUPER_MAGIC, unix.XFS_SUPER_MAGIC, unix.TMPFS_MAGIC, unix.BTRFS_SUPER_MAGIC,
	unix.F2FS_SUPER_MAGIC, unix.OVERLAYFS_SUPER_MAGIC, zfsMagic,
}

// ReadDir implements FS.
func (o osFS) ReadDir(name string) ([]fs.DirEntry, error) {
	entries, _, err := o.listAtOnce(name)
	return entries, err
}

// listAtOnce reads a directory with a single system call if possible. The result `atomic` reports
// whether it did.
func (osFS) listAtOnce(dir string) (entries []fs.DirEntry, atomic bool, err error) {
	entries, err = withDescriptor(func() (entries []fs.DirEntry, err error) {
		if entries, atomic = getdentsOnce(dir); atomic {
			return entries, nil
		}
		return readDir(dir) // if getdentsOnce hit an error, readDir reports it
	})
	return entries, atomic, err
}

// maxListingBytes limits the buffer of getdentsOnce. It is enough for more than a million entries.
const maxListingBytes = 64 << 20

func getdentsOnce(dir string) (_ []fs.DirEntry, ok bool) {
	fd, err := unix.Open(dir, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, false
	}
	defer unix.Close(fd)
	var system unix.Statfs_t
	var stat unix.Stat_t
	if errors.Join(unix.Fstatfs(fd, &system), unix.Fstat(fd, &stat)) != nil || !slices.Contains(localTypes, uint32(system.Type)) {
		return nil, false
	}
	// Retry if one call does not return all entries. That can happen because the size of a directory
	// is only a hint for the buffer size, or because a signal interrupted the call.
	size := 4096 + 3*min(stat.Size, maxListingBytes)
	for range 8 {
		buf := make([]byte, min(size, maxListingBytes))
		n, err := unix.Getdents(fd, buf)
		if err != nil {
			return nil, false
		}
		var rest [512]byte
		if more, err := unix.Getdents(fd, rest[:]); more == 0 && err == nil && len(buf)-n >= len(rest) {
			return parseDirents(dir, buf[:n])
		}
		if _, err := unix.Seek(fd, 0, unix.SEEK_SET); err != nil {
			return nil, false
		}
		size = max(size, 4*int64(n))
	}
	return nil, false
}

// direntTypes maps the common d_type values to file modes. For other values, parseDirents calls lstat.
var direntTypes = map[byte]fs.FileMode{unix.DT_REG: 0, unix.DT_DIR: fs.ModeDir, unix.DT_LNK: fs.ModeSymlink}

// parseDirents reads records of struct linux_dirent64.
func parseDirents(dir string, buf []byte) (entries []fs.DirEntry, ok bool) {
	const lengthAt, typeAt, nameAt = 16, 18, 19
	const usualSize = 48 // of the record for a segment's file
	all := make([]dirent, 0, len(buf)/usualSize+4)
	for len(buf) > 0 {
		record := buf[:binary.NativeEndian.Uint16(buf[lengthAt:])]
		buf = buf[len(record):]
		name, _, _ := bytes.Cut(record[nameAt:], []byte{0})
		e := dirent{dir: dir, name: string(name)}
		if e.name == "." || e.name == ".." {
			continue
		}
		e.mode, ok = direntTypes[record[typeAt]]
		if !ok {
			info, err := e.Info()
			if err != nil {
				return nil, false
			}
			e.mode = info.Mode().Type()
		}
		all = append(all, e)
	}
	entries = slices.Grow(entries, len(all))
	for i := range all {
		entries = append(entries, &all[i])
	}
	slices.SortFunc(entries, func(a, b fs.DirEntry) int { return strings.Compare(a.(*dirent).name, b.(*dirent).name) })
	return entries, true
}

type dirent struct {
	dir, name string
	mode      fs.FileMode
}

func (e *dirent) Name() string      { return e.name }
func (e *dirent) IsDir() bool       { return e.mode.IsDir() }
func (e *dirent) Type() fs.FileMode { return e.mode }
func (e *dirent) Info() (fs.FileInfo, error) {
	return os.Lstat(e.dir + string(filepath.Separator) + e.name)
}
