package testkit

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"path/filepath"
	"regexp"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/store/backup"
	"github.com/seglog/seglog/internal/verify"
	"github.com/seglog/seglog/logtest"
)

// tornState matches the description of a failed write that has torn a state file. Open then uses the other copy. Verify
// reports damage if that copy says that the log is closed.
var tornState = regexp.MustCompile(`write \S*seglog\.state\S* \S+: .* after \d+ bytes`)

// removedTxnIndex matches the description of a failed fsync of a transaction index, or of its directory. The log removes
// that index, and rebuilds it for the next reader of committed records. Until then Verify reports it, because Kafka would
// not rebuild it.
var removedTxnIndex = regexp.MustCompile(`sync (dir \S+|\S*\.txnindex): `)

// RequireVerifyAgrees checks that Verify passes the log that a crash has left, unless Open refuses it or reports a
// loss. Verify reads only local files, so the open that counts is one that does not complete them from a store. An open
// that does must report the loss too, or repair the damage and keep all intact batches.
//
// RequireVerifyAgrees does not change the disk. A tiered log needs the options of its store.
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
	otherDamage := func(p seglog.Problem) bool { return p.Severity == verify.Damage && p.Kind != "txnindex_missing" }
	if failed == nil && removedTxnIndex.MatchString(what) && !slices.ContainsFunc(report.Problems, otherDamage) {
		return
	}
	what = fmt.Sprintf("%s: Verify of %s fails with %v %v", what, path, failed, report.Problems)
	opts := seglog.Options{SegmentIndexBytes: 4096}
	for _, f := range change {
		f(&opts)
	}
	opened := disk.Kill()
	end, lost := openAndClose(t, opened, path, opts, what)
	if lost {
		return
	}
	opts.Remote.NoShipping = true
	_, lost = openAndClose(t, disk.Kill(), path, opts, what)
	require.True(t, lost, "%s, but the log opens without a loss", what)

	opts.ReadOnly = true // such a log includes the batches after the damage
	intactEnd, _ := openAndClose(t, disk.Kill(), path, opts, what)
	require.GreaterOrEqual(t, end, intactEnd, "%s, and the open drops batches without reporting a loss", what)
	report, failed = seglog.Verify(context.Background(), path, seglog.VerifyOptions{FS: opened.FS(), Jobs: 1})
	require.NoError(t, failed, what)
	require.Zero(t, report.Damage, "%s, and the open neither reports nor repairs %v", what, report.Problems)
}

// openAndClose returns the end of a log, and whether Open reports a loss. A log that Open refuses has a loss, and an
// end above all offsets.
func openAndClose(t testing.TB, disk *logtest.Disk, path string, opts seglog.Options, what string) (end int64, lost bool) {
	t.Helper()
	opts.FS = disk.FS()
	l, err := seglog.Open(path, opts)
	if err != nil {
		require.ErrorIs(t, err, seglog.ErrCorrupt, what)
		return math.MaxInt64, true
	}
	defer l.Close()
	r := Stats(t, l).Recovery
	return l.Offsets().End, r.Rewound || len(r.Missing)+len(r.Damaged) > 0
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
