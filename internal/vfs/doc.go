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
//
// # The lock file
//
// A writer locks the file .lock in its log directory, or in its single log, as a Kafka broker does. A
// segment.File locks its .log file instead.
//
// A folder that a host shares with a container's virtual machine may keep the guest's locks in the guest. So
// a writer also names itself in the file, and empties the file when it closes:
//
//	seglog-lock 1 pid 4711 token 5YQ3V7KCM2XH6RJD4TNBWZAEPL mount - beat 0
//
// The 1 is the version, and the token is random. On FUSE (as for virtiofs), 9p and VirtualBox's folders, the
// writer counts as a guest: "mount" has the kernel's boot id and the device, and "beat" rises five times a
// second. Any other content counts as an empty file.
//
// A process that has got the lock then looks at the record:
//
//   - If there is none, or if it has the process's own mount, the process goes on, because a live writer
//     would have the lock.
//   - If it is a guest's record and changes, the process is refused.
//   - If it is a guest's record and stays the same for 5 seconds, the process empties the file and goes on. A
//     guest that was only paused then stops with an error.
//   - If it is a host's record and the process is a guest, the process is refused. If the writer on the host
//     has crashed, the user must remove the file.
//
// Kafka and releases before 0.6.0 neither write nor read the record. As a second guard, an append fails its
// log if another process has written past the log's end. Two appends at the same instant can pass that check.
package vfs
