// Package verify reports what is wrong with a log, and changes nothing. Programs should use it through
// package seglog, which exports the same API under stable names.
package verify

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"runtime"
	"sync"
	"sync/atomic"

	"github.com/seglog/seglog/internal/base/fault"
	"github.com/seglog/seglog/internal/base/waiting"
	"github.com/seglog/seglog/internal/engine/logfiles"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/files/plaindir"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/segment"
)

// VerifyOptions are choices for Verify. The zero value checks everything.
type VerifyOptions struct {
	// Quick checks only batch headers, batch order and indexes. It skips checksums and does not decode
	// records. So it does not check transaction markers, and misses a record timestamp that exceeds
	// the maximum timestamp of its batch.
	Quick bool
	// Jobs is the number of segments that are checked concurrently. Each job needs memory for the
	// largest batch of its segment. 0 means one job per processor.
	Jobs int
	// FailFast ends the check at the first problem that is Damage.
	FailFast bool
	// OnProblem is called with each problem soon after the problem is found. The calls are made in
	// segment order, on the goroutine that called Verify.
	OnProblem func(Problem)
	// Progress is called periodically with the bytes of .log files checked so far and their total.
	// Calls come from other goroutines, but are never concurrent.
	Progress func(done, total int64)

	// FS is where the files live; see Options.FS.
	FS vfs.FS
}

// maxProblems is how many problems a report keeps.
const maxProblems = 1000

// VerifyReport is what Verify did and found.
type VerifyReport struct {
	Segments        int
	Offloaded       int   // segments that are only in the remote store, and were not checked
	DamagedSegments int   // segments with a Damage problem in any of their files
	Batches         int64 // valid batches
	Records         int64 // records in valid batches; with Quick, excludes legacy wrappers
	Bytes           int64 // total size of the .log files
	Unreadable      int64 // bytes of the .log files that are not part of a valid batch
	// ReadableBelow is the offset below which every record can be read, starting from the first
	// segment. If there is no damage, it is the log end offset.
	ReadableBelow int64
	// Damage, Warnings and Notes count problems by severity.
	Damage, Warnings, Notes int
	// Problems holds the first 1000 problems. VerifyOptions.OnProblem receives every problem.
	Problems []Problem
	// DamagedOffsets holds the first 1000 ranges of offsets whose batches are damaged or missing.
	DamagedOffsets []DamagedOffsets
	// Stopped is true if FailFast or an error ended the check early.
	Stopped bool
}

// Verify checks a log, or one file of it, and changes nothing.
// [github.com/seglog/seglog.Verify] has the details.
func Verify(ctx context.Context, path string, opts VerifyOptions) (VerifyReport, error) {
	v, err := newVerification(ctx, opts)
	if err != nil {
		return VerifyReport{}, fmt.Errorf("verify %s: %w", path, err)
	}
	if err := v.run(path); err != nil {
		v.report.Stopped = ctx.Err() != nil
		return v.report, fmt.Errorf("verify %s: %w", path, err)
	}
	return v.report, nil
}

// verification is one call of Verify.
type verification struct {
	opts   VerifyOptions
	ctx    context.Context
	dir    string
	report VerifyReport
	view   view    // nil for an ordinary directory
	errs   []error // errors from files that could not be checked

	still      bool        // no writer can change the files: the caller has the lock, or they are not in use
	writerSeen atomic.Bool // see writer

	history
	lostBases []int64 // base offsets of the orphans that prove a lost segment

	broker     brokerFacts
	endMissing bool // missing_end was already reported

	tail    *segmentCheck  // the check of the last segment, when a directory is checked
	ended   bool           // tail was compared with a state file
	damaged map[int64]bool // base offsets of damaged segments
	broken  bool           // damage was found, so ReadableBelow is final

	progress struct {
		sync.Mutex
		done, total int64
	}
}

func newVerification(ctx context.Context, opts VerifyOptions) (*verification, error) {
	if opts.Jobs < 0 {
		return nil, &fault.OptionError{Field: "Jobs", Value: fmt.Sprint(opts.Jobs), Want: "0 or more"}
	}
	if opts.Jobs == 0 {
		opts.Jobs = runtime.GOMAXPROCS(0)
	}
	if opts.FS == nil {
		opts.FS = vfs.OS
	}
	shown, _ := opts.FS.(view)
	return &verification{opts: opts, ctx: ctx, view: shown, damaged: map[int64]bool{}}, nil
}

// errFailFast ends the check at the first damage if FailFast is set.
var errFailFast = errors.New("first problem found")

func (v *verification) run(path string) error {
	path, err := vfs.Abs(v.opts.FS, path)
	if err != nil {
		return err
	}
	info, err := v.opts.FS.Stat(path)
	if err != nil {
		return err
	}
	if info.IsDir() {
		v.dir = logfiles.Located(v.opts.FS, path)
		if deleted := logfiles.RefuseDeleted(v.opts.FS, v.dir); deleted != nil {
			err = v.fileProblem(Damage, "partition_deleted", "", "%v", deleted)
		} else {
			err = v.directory()
		}
	} else {
		v.dir = logfiles.Located(v.opts.FS, filepath.Dir(path))
		err = v.file(filepath.Base(path))
	}
	if errors.Is(err, errFailFast) {
		v.report.Stopped = true
		err = nil
	}
	v.report.DamagedSegments = len(v.damaged)
	if err != nil {
		return err
	}
	return errors.Join(v.errs...)
}

// found records a problem. base is the base offset of the affected segment, or -1.
func (v *verification) found(base int64, p Problem) error {
	if v.view != nil && v.view.Expects(p.File, p.Kind) {
		return nil
	}
	r := &v.report
	switch p.Severity {
	case Damage:
		r.Damage++
		if base >= 0 {
			v.damaged[base] = true
		}
	case Warning:
		r.Warnings++
	default:
		r.Notes++
	}
	if len(r.Problems) < maxProblems && (p.Severity != Note || r.Notes <= maxProblems/2) { // an erasure leaves many notes
		r.Problems = append(r.Problems, p)
	}
	if v.opts.OnProblem != nil {
		v.opts.OnProblem(p)
	}
	if p.Severity == Damage && v.opts.FailFast {
		return errFailFast
	}
	return nil
}

// fileProblem records a problem of a whole file.
func (v *verification) fileProblem(severity Severity, kind, file, detail string, args ...any) error {
	return v.found(-1, Problem{
		Severity: severity, Kind: kind, File: file,
		Position: -1, Offset: -1, Entry: -1, Detail: fmt.Sprintf(detail, args...),
	})
}

// read adds bytes to the progress and calls the Progress callback.
func (v *verification) read(bytes int64) {
	if v.opts.Progress == nil {
		return
	}
	v.progress.Lock()
	defer v.progress.Unlock()
	v.progress.done += bytes
	v.opts.Progress(v.progress.done, max(v.progress.done, v.progress.total))
}

// segments checks the segments on up to Jobs goroutines, and collects their problems in segment order
// on the calling goroutine. The check of a later segment blocks when its channel is full. This cannot
// deadlock, because an earlier segment never waits for a later segment.
func (v *verification) segments(jobs []*segmentCheck) error {
	ctx, cancel := context.WithCancel(v.ctx)
	var workers sync.WaitGroup
	defer workers.Wait()
	defer cancel()
	queue := make(chan *segmentCheck)
	for range min(v.opts.Jobs, len(jobs)) {
		workers.Go(func() {
			for job := range queue {
				job.run(ctx)
			}
		})
	}
	go func() {
		defer close(queue)
		for _, job := range jobs {
			select {
			case queue <- job:
			case <-ctx.Done():
				return
			}
		}
	}()
	var before *segmentCheck
	txns := newOpenTxns()
	for i, job := range jobs {
		if err := v.takeProblems(job); err != nil {
			return err
		}
		if job.err == nil {
			v.addDamagedOffsets(job, jobs[i+1:])
		}
		switch {
		case job.alone:
			continue
		case job.gone:
			before = nil
			continue
		case job.err != nil: // this segment's offsets and transactions are unknown
			before, txns.unsure = nil, true
			v.readableUpTo(job.base, true)
			continue
		}
		if err := v.join(before, job, txns); err != nil {
			return err
		}
		before = job
	}
	return nil
}

// takeProblems records the problems that job finds, until job is done.
func (v *verification) takeProblems(job *segmentCheck) error {
	for {
		select {
		case p, more := <-job.problems:
			if !more {
				return v.count(job)
			}
			if err := v.found(job.base, p); err != nil {
				return err
			}
		case <-v.ctx.Done():
			return waiting.Err(v.ctx)
		}
	}
}

// count adds the figures of a checked segment to the report.
func (v *verification) count(job *segmentCheck) error {
	if job.err != nil {
		if v.ctx.Err() != nil {
			return waiting.Err(v.ctx)
		}
		v.errs = append(v.errs, job.err)
	}
	if job.gone || job.alone {
		return nil
	}
	r := &v.report
	r.Segments++
	r.Batches += job.batches
	r.Records += job.records
	r.Bytes += job.bytes
	r.Unreadable += job.unreadable
	return nil
}

// join checks two adjacent segments against each other. It also checks the transactions that began in
// an earlier segment and are aborted in the segment of job.
func (v *verification) join(before, job *segmentCheck, txns *openTxns) error {
	for _, p := range txns.enter(job) {
		if job.only != layout.Unknown && job.only != layout.TxnIndex {
			break
		}
		if err := v.found(job.base, job.unlessRebuilt(layout.TxnIndex, p)); err != nil {
			return err
		}
	}
	if before != nil && before.next != job.base && v.left(job) {
		before = nil // a truncation removed this segment and changed the previous segment
	}
	if err := v.gap(before, job); err != nil {
		return err
	}
	if job.damagedFrom >= 0 {
		v.readableUpTo(job.damagedFrom, true)
	} else {
		v.readableUpTo(job.next, false)
	}
	if before == nil {
		return nil
	}
	if last, first := before.epochs.last, job.epochs.first; last.known && first.known && first.epoch < last.epoch {
		err := v.found(before.base, Problem{
			Severity: Warning, Kind: "epoch_order", File: before.name, Position: last.pos, Offset: last.offset, Entry: -1,
			Detail: fmt.Sprintf("leader epoch %d, but the next segment begins with %d", last.epoch, first.epoch),
		})
		if err != nil {
			return err
		}
	}
	return v.overlap(before, job.base)
}

// left reports whether a writer has removed the segment from the log since the directory was listed.
func (v *verification) left(job *segmentCheck) bool {
	pinned, ok := v.opts.FS.(*logfiles.Pinned)
	return ok && pinned.Left(job.base)
}

// readableUpTo advances ReadableBelow. After a call with `final` set, later calls have no effect.
func (v *verification) readableUpTo(offset int64, final bool) {
	if !v.broken {
		v.report.ReadableBelow, v.broken = offset, final
	}
}

// writer reports whether the directory has been open for writing at any time during the check. Until a
// writer is seen, every call probes the lock, because a server may start at any moment. The probe is
// expensive, so call this method last in a condition.
func (v *verification) writer() bool {
	if !v.still && !v.writerSeen.Load() && v.files().LockedElsewhere() {
		v.writerSeen.Store(true)
	}
	return v.writerSeen.Load()
}

// leftByFile reports whether a segment.File is writing the segment, or has not closed it. A File keeps no state.
func (v *verification) leftByFile(base int64) bool {
	if v.log != nil && v.log.HasOwnState() || plaindir.Check(v.opts.FS, v.dir) != nil || v.files().InBrokersDirectory() {
		return false
	}
	return segment.Open(v.dir, base, segment.Options{FS: v.opts.FS, ReadOnly: true}).Hooks().LeftOpen()
}

// writerMayHaveCut reports whether a writer may have removed records during the check.
func (v *verification) writerMayHaveCut() bool { return v.writer() && v.log.MayHaveBeenCut() }

func (v *verification) files() *logfiles.Dir { return logfiles.New(v.opts.FS, v.dir, true) }
