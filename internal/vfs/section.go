package vfs

// Section is a range of a file that the kernel can send to a socket without a copy in
// this process. It has its own descriptor, so it outlives the closing or removal of the
// file. The zero value is empty. Close a section exactly once.
type Section struct {
	fd     int
	offset int64
	length int
}

// Len returns the size of the section in bytes.
func (s Section) Len() int { return s.length }
