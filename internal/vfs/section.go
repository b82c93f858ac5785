package vfs

// Section is a range of a file that the kernel can send to a socket without copying it through this
// process. A Section has its own descriptor, so it stays valid after the file is closed or removed.
// The zero value is empty. Close a section exactly once.
type Section struct {
	fd     int
	offset int64
	length int
}

// Len returns the size of the section in bytes.
func (s Section) Len() int { return s.length }
