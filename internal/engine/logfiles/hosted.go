package logfiles

import "github.com/seglog/seglog/internal/vfs"

// Hosted is the file system with which an open log directory has one of its closed logs repaired. It
// carries the Host, whose lock then counts as that of the repair. A standby and a restore use it without a
// Host, to reindex a standby's copy, which is refused to other callers.
type Hosted struct {
	vfs.FS
	Host Host
}
