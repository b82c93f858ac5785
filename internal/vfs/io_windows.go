package vfs

import (
	"io"
	"io/fs"
	"os"
	"runtime"
	"syscall"
	"unsafe"

	"golang.org/x/sys/windows"
)

// In package os, ReadAt and WriteAt take a lock and make three system calls, because they save and
// restore the file's cursor. A vfs.File has no cursor, so one direct system call is enough.
var (
	ntdll       = windows.NewLazySystemDLL("ntdll.dll")
	ntReadFile  = ntdll.NewProc("NtReadFile")
	ntWriteFile = ntdll.NewProc("NtWriteFile")
)

func (f *osFile) ReadAt(b []byte, off int64) (int, error) {
	return transferAll("read", ntReadFile, f.File, b, off)
}

func writeAt(f *os.File, b []byte, off int64) (int, error) {
	return transferAll("write", ntWriteFile, f, b, off)
}

// Stat returns fs.ErrClosed for a closed file. On Windows, package os returns a different error.
func (f *osFile) Stat() (fs.FileInfo, error) {
	if windows.Handle(f.Fd()) == windows.InvalidHandle {
		return nil, &fs.PathError{Op: "stat", Path: f.Name(), Err: fs.ErrClosed}
	}
	return f.File.Stat()
}

// transferAll reads or writes all of b. openFile creates synchronous handles, so the kernel has
// finished using the buffers when each system call returns.
func transferAll(op string, call *windows.LazyProc, f *os.File, b []byte, off int64) (n int, err error) {
	defer runtime.KeepAlive(f)
	handle := f.Fd()
	switch {
	case windows.Handle(handle) == windows.InvalidHandle:
		err = fs.ErrClosed
	case off < 0: // Windows gives the offsets -1 and -2 special meanings
		err = fs.ErrInvalid
	}
	for err == nil && n < len(b) {
		var result windows.IO_STATUS_BLOCK
		position := off + int64(n)
		r, _, _ := syscall.SyscallN(call.Addr(), handle, 0, 0, 0, uintptr(unsafe.Pointer(&result)),
			uintptr(unsafe.Pointer(&b[n])), uintptr(min(len(b)-n, 1<<30)), uintptr(unsafe.Pointer(&position)), 0)
		switch status := windows.NTStatus(r); {
		case status == windows.STATUS_END_OF_FILE:
			return n, io.EOF
		case status != windows.STATUS_SUCCESS:
			err = status.Errno()
		case result.Information == 0:
			err = io.ErrNoProgress
		default:
			n += int(result.Information)
		}
	}
	if err != nil {
		return n, &fs.PathError{Op: op, Path: f.Name(), Err: err}
	}
	return n, nil
}
