package verify

import (
	"context"
	"errors"

	"github.com/seglog/seglog/internal/engine/logfiles"
)

// Part selects the part of a log to check. It exists for package repair; other callers use Verify.
type Part struct {
	Dir    string // an absolute path
	Locked bool   // the caller has the lock, so nobody else writes
	// Only the segments [First, End) of Segments are checked, with their indexes. An End of 0
	// means the whole directory.
	Segments   logfiles.Segments
	First, End int
}

// Verify checks the part, and also reports whether a writer has the log open.
func (p Part) Verify(ctx context.Context, opts VerifyOptions) (report VerifyReport, writer bool, err error) {
	v, err := newVerification(ctx, opts)
	if err != nil {
		return report, false, err
	}
	v.dir, v.still = p.Dir, p.Locked
	if p.End == 0 {
		err = v.directory()
	} else {
		err = v.part(p)
	}
	return v.report, v.writerSeen.Load(), errors.Join(err, errors.Join(v.errs...))
}

func (v *verification) part(p Part) error {
	v.history = v.readHistory()
	v.listed = p.Segments
	v.broker = v.readBrokerFacts()
	var jobs []*segmentCheck
	for i := p.First; i < p.End; i++ {
		base := p.Segments.Bases[i]
		job := v.newSegmentCheck(base, p.Segments.Suffix[base])
		job.last = i == len(p.Segments.Bases)-1
		job.left = job.last && v.Left || v.leftByFile(base)
		jobs = append(jobs, job)
	}
	return errors.Join(v.measure(jobs), v.partStart(p.Segments.Bases[p.First:p.End]), v.segments(jobs))
}
