package vfs

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"time"
)

// FS is a file system. Implementations are safe for concurrent use.
//
// FS and File declare every method that a result or a check depends on, so a wrapper that embeds them keeps those.
// This package uses other abilities of the operating system only for speed, and only if no wrapper is in between:
// mapped appends, sendfile, shared syncs, atomic listings and hints to the page cache.
type FS interface {
	// OpenFile opens the named file with the flags of package os. O_APPEND is not supported, because a
	// File has no cursor and WriteAt fails on a file opened with that flag.
	//
	// For a new file, perm says who may read it at most: 0o644 for ordinary data, and 0o600 for a secret. Within that
	// limit, OS gives it the permissions of its siblings, or else those that the umask allows, also for writing.
	OpenFile(name string, flag int, perm fs.FileMode) (File, error)

	// Stat describes the named file, following symbolic links.
	Stat(name string) (fs.FileInfo, error)

	// ReadDir lists the named directory, sorted by file name. It may miss entries that change during
	// the call, so use List if there may be a concurrent writer.
	ReadDir(name string) ([]fs.DirEntry, error)

	// MkdirAll creates the named directory and its missing parents. A new directory is not durable
	// until SyncDir is called on its parent.
	MkdirAll(name string, perm fs.FileMode) error

	// Rename renames a file, atomically replacing newname if it exists. The rename is not durable
	// until SyncDir is called.
	Rename(oldname, newname string) error

	// Remove removes a file or an empty directory. The removal is not durable until SyncDir is called.
	Remove(name string) error

	// SyncDir makes earlier creations, renames and removals in the named directory durable. On Windows
	// it does nothing if the file system cannot flush directories.
	SyncDir(name string) error

	// Lock locks the whole named file, creating the file if it is missing. It waits only briefly, and
	// fails with a *LockError if a conflicting lock is held, even by this process. The lock is
	// released when the result is closed or the process exits. The file is not removed.
	//
	// The lock conflicts with a JVM's FileChannel.tryLock. A Kafka broker uses that call on the file
	// .lock to guard its log directory.
	Lock(name string, mode LockMode) (io.Closer, error)

	// LockData takes an exclusive lock on an existing data file. Unlike Lock it leaves the content alone, and hinders
	// no read or write.
	LockData(name string) (io.Closer, error)

	// LockHeld reports whether the named file has an exclusive lock, which is the lock that a writer
	// takes. It does not create the file, and reports false if the file is missing. On Linux it only
	// queries the kernel; elsewhere it takes a shared lock and releases it at once. The result may be
	// stale by the time it is returned.
	LockHeld(name string) (bool, error)

	// CheckHolder returns an error that matches ErrLocked if a process on the other side of a shared folder holds the
	// lock file. LockHeld does not see such a process. After a crash of that process, the call takes some seconds.
	CheckHolder(name string) error

	// SetModTime sets the modification time of the named file. The time is only a hint for code that
	// uses the age of files, and is not synced.
	SetModTime(name string, t time.Time) error

	// FreeSpace returns the bytes this user may still write on the file system
	// that holds dir.
	FreeSpace(dir string) (int64, error)

	// TotalSpace returns the size in bytes of the file system that holds dir, or -1 if it is unknown.
	TotalSpace(dir string) int64

	// Abs returns a name for the file that does not depend on the working directory.
	Abs(name string) (string, error)

	// Resolve follows the symlinks in name. It returns name unchanged if that fails.
	Resolve(name string) string

	// IgnoresCase reports whether the directory of an existing file is case-insensitive, as is usual on
	// Windows and macOS. The file's name must have lower-case letters.
	IgnoresCase(file string) bool

	// Link gives a file a second name, as link(2) does. It fails with fs.ErrExist if that name is taken. On a network
	// file system the server decides that, whereas Stat may answer from the client's cache. The error matches
	// errors.ErrUnsupported if the file system has no hard links, and on Windows.
	Link(oldname, newname string) error

	// Revalidate makes the client of a network file system check its cache of the names in a directory. An NFS client
	// otherwise remembers for up to a minute that a name is absent. It reports false if the directory cannot be
	// opened, or if the file system has no such cache.
	Revalidate(dir string) bool
}

// File is an open file. Methods may be called concurrently, except that Truncate and Preallocate
// must not overlap each other, and Close must not overlap any call.
type File interface {
	io.ReaderAt
	io.WriterAt
	io.Closer

	// Name returns the name the file was opened with.
	Name() string

	Stat() (fs.FileInfo, error)

	// Size returns the file's length. Unlike Stat it does not allocate, and in a shared folder it sees what the
	// other side has written.
	Size() (int64, error)

	// Unlinked reports whether the file's link count is 0. It does not allocate.
	Unlinked() bool

	// Chmod and Chown are like the methods of os.File.
	Chmod(mode fs.FileMode) error
	Chown(uid, gid int) error

	// Truncate sets the file's length. Unlike Preallocate, it leaves a hole when it extends the file.
	// It fails with ErrMapped on systems that cannot change the length of a mapped file.
	Truncate(size int64) error

	// Sync makes the file's bytes and its length durable on the storage medium. It uses fdatasync on
	// Linux and F_FULLFSYNC on macOS. After an error, earlier writes may have been lost, even if a
	// second Sync succeeds.
	Sync() error

	// Preallocate makes the file at least size bytes long and allocates the blocks of [0, size), so
	// that later writes to that range, including writes through a mapping, do not run out of space.
	// New bytes read as zero, and existing bytes are unchanged. On failure the old length is restored.
	//
	// If the file system does not support preallocation, Preallocate writes zeros after the old end of
	// the file, and does not fill existing holes. Copy-on-write file systems may still run out of
	// space when a block is overwritten.
	Preallocate(size int64) error

	// Map creates a shared mapping of the bytes [0, length). Changes are visible in the file and in
	// all its other mappings. On Unix, length may exceed the file's length, but a page that lies
	// entirely beyond the end must not be accessed until the file has grown to include it. On Windows,
	// a writable mapping extends the file to length, and a read-only mapping must not be longer than
	// the file. A length of 0 gives an empty mapping.
	//
	// Accessing a page kills the process if the disk cannot read the page or has no space for it. So
	// write only to ranges that were preallocated.
	//
	// A file system without mappings returns errors.ErrUnsupported.
	Map(length int, writable bool) (Mapping, error)
}

// Mapping is a memory-mapped range of a file. It stays valid after its File is closed, but Flush of
// a writable mapping needs the File open.
type Mapping interface {
	// Bytes returns the mapped memory. It must not be used after Unmap.
	Bytes() []byte

	// Flush makes the writes through the mapping, and the file's length, durable. It may run
	// concurrently with readers and writers.
	Flush() error

	// Unmap releases the memory. Calling it again does nothing.
	Unmap() error
}

// LockMode says who may share a lock.
type LockMode int

const (
	// Exclusive excludes every other holder.
	Exclusive LockMode = iota
	// Shared conflicts only with Exclusive locks.
	Shared
)

var (
	// ErrLocked matches every *LockError with errors.Is.
	ErrLocked = errors.New("locked")

	// ErrTooLarge means that a file exceeds the size limit that the caller set for reading it.
	ErrTooLarge = errors.New("file too large")

	// ErrMapped means that the system refuses to change the length of a file
	// while it is mapped. The same call works after Unmap.
	ErrMapped = errors.New("file is mapped")

	// ErrNotRegular means that a path refers to a pipe, a socket or a device instead of a regular
	// file. Such a path is not opened, because the open could block forever.
	ErrNotRegular = errors.New("not a regular file")
)

// IsFileError reports whether err comes from a call to the file system.
func IsFileError(err error) bool {
	var file *fs.PathError
	var rename *os.LinkError
	return errors.As(err, &file) || errors.As(err, &rename)
}

// LockError reports that another owner holds a conflicting lock. It matches ErrLocked with errors.Is.
type LockError struct {
	Name string // the lock file
	PID  int    // the process that holds the lock, or 0 if unknown
}

func (e *LockError) Error() string {
	if e.PID == 0 {
		return e.Name + ": locked by another owner"
	}
	return fmt.Sprintf("%s: locked by process %d", e.Name, e.PID)
}

func (e *LockError) Unwrap() error { return ErrLocked }
