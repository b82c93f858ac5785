package checkpoint

import (
	"strconv"

	"github.com/seglog/seglog/internal/vfs"
)

// These words are written to disk and never change.
const (
	keyCompact      = "compact"
	keyCompactLag   = "compact-lag"
	keyTombstones   = "tombstones"
	keySegmentFiles = "segment-files"
)

// The values of Compaction.Policy. They are written to disk and never change.
const (
	PolicyCompact       = 1
	PolicyCompactDelete = 2
)

// Compaction has the settings with which the program of a single log compacts it. It is zero for other logs.
type Compaction struct {
	Policy int64 `json:"policy"`
	// MinLag and DeleteRetention are in milliseconds.
	MinLag          int64 `json:"min_lag,omitempty"`
	DeleteRetention int64 `json:"delete_retention,omitempty"`
}

// ReadCompaction returns what the log in dir has recorded. Errors are left for the open of the log to report.
func ReadCompaction(fsys vfs.FS, dir string) Compaction {
	state, _ := (&StateFiles{FS: fsys, Dir: dir}).Read()
	return state.Compaction
}

// Settings returns c under Kafka's names, or nil if the log is not compacted.
func (c Compaction) Settings() map[string]string {
	policy, ok := map[int64]string{PolicyCompact: "compact", PolicyCompactDelete: "compact,delete"}[c.Policy]
	if !ok {
		return nil
	}
	return map[string]string{
		"cleanup.policy":        policy,
		"min.compaction.lag.ms": strconv.FormatInt(c.MinLag, 10),
		"delete.retention.ms":   strconv.FormatInt(c.DeleteRetention, 10),
	}
}
