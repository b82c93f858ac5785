package testkit

import (
	"context"
	"errors"
	"io/fs"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/store/backup"
	"github.com/seglog/seglog/logtest"
)

// tornState matches the description of a failed write that has torn a state file. Open then uses the other copy, and
// Verify reports the damage. A crash cannot do that, because the file is one sector. Background work can move a fault
// to another file than it was planned for, which only the errors after the fault then name.
var tornState = regexp.MustCompile(`(?s)write \S*seglog\.state\S* \S+: .* after \d+ bytes|after \d+ bytes.*write \S*seglog\.state\S*: `)

// RequireVerifyAgrees checks that Verify passes the log that a crash has left, unless Open refuses it or reports a
// loss. It does not change the disk. A tiered log needs the options of its store.
func RequireVerifyAgrees(t testing.TB, disk *logtest.Disk, path, what string, change ...func(*seglog.Options)) {
	t.Helper()
	if tornState.MatchString(what) {
		return
	}
	report, failed := seglog.Verify(context.Background(), path, seglog.VerifyOptions{FS: disk.FS(), Jobs: 1})
	unborn := errors.Is(failed, fs.ErrNotExist) || errors.Is(failed, seglog.ErrNotALog)
	if report.Damage == 0 && (failed == nil || unborn) {
		return
	}
	opts := seglog.Options{FS: disk.Kill().FS(), SegmentIndexBytes: 4096}
	for _, f := range change {
		f(&opts)
	}
	l, err := seglog.Open(path, opts)
	if err != nil {
		require.ErrorIs(t, err, seglog.ErrCorrupt, what)
		return
	}
	defer l.Close()
	r := Stats(t, l).Recovery
	lost := r.Rewound || len(r.Missing)+len(r.Damaged) > 0
	require.True(t, lost, "%s: %s opens without a loss, but Verify fails: %v %v", what, path, failed, report.Problems)
}

// RequireVerifyAgreesInDir is RequireVerifyAgrees for each partition of a log directory, whose own files must pass.
func RequireVerifyAgreesInDir(t testing.TB, disk *logtest.Disk, path, what string) {
	t.Helper()
	names, err := disk.ReadDir(path)
	if errors.Is(err, fs.ErrNotExist) {
		return
	}
	require.NoError(t, err, what)
	for _, name := range backup.CheckedFiles() {
		require.NoError(t, backup.CheckFile(disk.FS(), path, name), what)
	}
	for _, name := range names {
		if p, err := layout.ParseDir(name); err == nil && p.State == layout.Live {
			RequireVerifyAgrees(t, disk, filepath.Join(path, name), what)
		}
	}
}
