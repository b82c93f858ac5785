// Package vfs is the abstraction for all access to files, directories, mappings and locks.
//
// Every higher layer takes an FS, so that a test can simulate a power loss, a short write or a full
// disk without changing the code under test. OS is the real file system. The interfaces are
// deliberately small: reads and writes are positioned, there is no shared file cursor, and every
// durability step is a separate call:
//
//	File.Sync      the bytes of one file and its length
//	Mapping.Flush  the same, for bytes written through a mapping
//	FS.SyncDir     the names in one directory
//
// A position is a byte offset in a file. Errors are of type *fs.PathError or *os.LinkError, so checks
// such as errors.Is(err, fs.ErrNotExist) work.
package vfs
