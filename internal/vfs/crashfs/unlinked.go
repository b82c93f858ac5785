package crashfs

// Unlinked implements the optional method that vfs.Unlinked looks for.
func (f *file) Unlinked() bool {
	f.fs.mu.Lock()
	defer f.fs.mu.Unlock()
	return !f.node.linked
}
