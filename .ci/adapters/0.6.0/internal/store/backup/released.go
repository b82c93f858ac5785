package backup

import (
	"path/filepath"

	"github.com/seglog/seglog/internal/engine/rewound"
	"github.com/seglog/seglog/internal/vfs"
)

// This file has names that only tests call. CI compiles those of 0.5.0 and 0.6.0 against this code.

// Rewind is rewound.Ledger.RecordLoss.
func Rewind(fsys vfs.FS, logPath string, end int64) error {
	return rewound.Ledger{FS: fsys, Dir: filepath.Dir(logPath)}.RecordLoss(filepath.Base(logPath), end)
}

// RewindInLog is rewound.InLog.RecordLossOf.
func RewindInLog(fsys vfs.FS, logPath, original string, end int64) error {
	return rewound.InLog{FS: fsys, Path: logPath}.RecordLossOf(rewound.InLog{FS: fsys, Path: original}, end)
}
