package seglog

import (
	"context"
	"slices"

	"github.com/seglog/seglog/internal/vfs"
)

// withReadersLimit corrects ReadableBelow for a log whose offsets overlap. Which of two
// overlapping batches is wrong is a judgement, and the reader's is the one that counts.
func withReadersLimit(ctx context.Context, path string, fsys vfs.FS, report VerifyReport) VerifyReport {
	overlap := func(p Problem) bool {
		return p.Kind == "offset_order" || p.Kind == "offset_range" || p.Kind == "segment_overlap"
	}
	if report.Stopped || !slices.ContainsFunc(report.Problems, overlap) {
		return report
	}
	l, err := Open(path, Options{ReadOnly: true, FS: fsys})
	if err != nil { // a single file, for one
		return report
	}
	defer l.Close()
	report.ReadableBelow = l.Offsets().Start
	for r, err := range l.Records(ctx, report.ReadableBelow, &IterOptions{Control: true}) {
		if err != nil {
			break
		}
		report.ReadableBelow = r.Offset + 1
	}
	for _, p := range report.Problems { // a reader steps over a lost segment
		if p.Kind == "segment_gap" && p.Severity == Damage {
			report.ReadableBelow = min(report.ReadableBelow, p.Offset)
		}
	}
	return report
}
