package repair

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"

	"github.com/seglog/seglog/internal/base/bound"
	"github.com/seglog/seglog/internal/base/fault"
	"github.com/seglog/seglog/internal/engine/logfiles"
	"github.com/seglog/seglog/internal/engine/removal"
	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/files/leaderepoch"
	"github.com/seglog/seglog/internal/files/producerstate"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/segment"
)

// RecoverOptions are choices for Recover. The zero value copies everything up to
// the first damage.
type RecoverOptions struct {
	// SkipBadBatches makes the copy continue after damage, and leaves a gap in the offsets there. If it
	// is false, the copy ends at the first point where records may be missing, as a broker's log
	// recovery does.
	SkipBadBatches bool
	// DryRun reports what would be copied, and writes nothing.
	DryRun bool
	// From and To limit the copy to the batches that hold an offset in [From, To). A From below the
	// log start offset means the log start, and a To of 0 means the log end. Pass a computed To
	// through seglog.Before. An empty range is an error.
	From, To int64
	// Keep, if not nil, selects among those batches. It is not asked about transaction markers: the copy
	// has the marker of each transaction of which it has a batch, if that marker lies below To.
	Keep func(record.Batch) bool
	// IndexIntervalBytes is for the new indexes; see Options.IndexIntervalBytes.
	IndexIntervalBytes int
	// Jobs is how many segments are checked at the same time; see VerifyOptions.
	Jobs int
	// Progress is called periodically with the bytes read so far and the total to read. Calls are
	// never concurrent.
	Progress func(done, total int64)

	// FS is where the files live; see Options.FS.
	FS vfs.FS
}

// RecoverReport is what Recover copied, and what it did not.
type RecoverReport struct {
	// Segments, Batches, Records and Bytes count what the new log holds.
	Segments                int
	Batches, Records, Bytes int64
	// Start and End are the bounds of the new log.
	Start, End int64
	// Kept lists the offset ranges that were copied. A new range starts wherever damage was left out. A
	// gap caused by compaction does not start a new range. Rebuilt markers do not count as copied.
	Kept []segment.OffsetRange
	// LeftOut lists the damaged ranges that the copy encountered, in order.
	LeftOut []DamagedRange
	// Replaced lists the offsets of the copied segments that are another version than the log has recorded.
	// See RepairReport.Replaced.
	Replaced []segment.OffsetRange
	// LostOutcomes is as in RepairReport.
	LostOutcomes []LostOutcome
	// EndLost is true if the source once reached further than its last good batch.
	EndLost bool
	// Stopped is true if the copy ended at the last range in LeftOut. In that case, the field Behind
	// is the number of good batches after that range in the selected segments.
	Stopped bool
	Behind  int64
	// JournalMissing is true if the source may lack its newest records; see Recovery.JournalMissing.
	JournalMissing bool
}

// Recover copies the readable batches of a log to a new log. [github.com/seglog/seglog.Recover] has the
// details.
func Recover(ctx context.Context, dir, newDir string, opts RecoverOptions) (RecoverReport, error) {
	r := &recovering{opts: opts, unmarked: map[int64]bool{}}
	if err := r.run(ctx, dir, newDir); err != nil {
		return r.report, fmt.Errorf("recover %s to %s: %w", dir, newDir, err)
	}
	return r.report, nil
}

// recovering is one call of Recover.
type recovering struct {
	findings
	opts     RecoverOptions
	from, to int64
	report   RecoverReport

	out      *closedLog // the new log
	writer   segmentWriter
	txns     *abortedTxns
	it       record.Iterator
	seen     int64 // number of good batches read so far
	next     int64 // offset after the last good batch
	end      int64 // offset after the last batch of the copy
	parted   bool  // something was left out after the last good batch
	cutShort bool  // the source goes on after RecoverOptions.To

	thinned  bool           // RecoverOptions.Keep has refused a batch
	unmarked map[int64]bool // the producers whose next marker the copy needs
}

// errStop ends a copy early. It is not a failure.
var errStop = errors.New("stopped")

func (r *recovering) run(ctx context.Context, dir, newDir string) error {
	if r.opts.From < 0 || bound.End(r.opts.To) < 0 {
		return &fault.OptionError{Field: "From and To", Value: fmt.Sprintf("%d and %d", r.opts.From, r.opts.To), Want: "0 or above"}
	}
	dir, err := vfs.Abs(r.opts.FS, dir)
	if err != nil {
		return err
	}
	source, err := r.openSource(ctx, dir)
	if err != nil {
		return err
	}
	defer source.Close()
	r.report.JournalMissing = r.log.JournalMissing(source.Entries)
	if err := r.bounds(); err != nil {
		return err
	}
	r.out, err = newForRepair(newDir, r.opts.FS, r.opts.IndexIntervalBytes)
	if err != nil {
		return err
	}
	r.out.FS, r.out.CopyOf = vfs.Private(r.out.FS, r.out.Path), r.log.Manifest()
	made, err := r.emptyOutput(dir)
	if err != nil {
		return err
	}
	if r.opts.DryRun {
		return r.copy()
	}
	if err = r.writeOutput(); err != nil {
		r.clear(made)
	}
	return err
}

// openSource lists the segments to copy, and pins them so that a concurrent writer's changes do not
// affect the copy.
func (r *recovering) openSource(ctx context.Context, dir string) (*logfiles.Pinned, error) {
	fsys := r.opts.FS
	if fsys == nil {
		fsys = vfs.OS
	}
	source, err := logfiles.Pin(fsys, logfiles.Located(fsys, dir), r.opts.From, bound.End(r.opts.To))
	if err != nil {
		return nil, err
	}
	l, err := newForRepair(dir, source, 0)
	if err == nil {
		err = l.ReadState()
	}
	if err != nil {
		source.Close()
		return nil, err
	}
	r.findings = findings{ctx: ctx, log: l, dir: source.Segments, jobs: r.opts.Jobs, onProgress: r.opts.Progress}
	return source, nil
}

// writeOutput creates and locks the new directory, and copies into it.
func (r *recovering) writeOutput() error {
	if err := vfs.MakeTopDirectory(r.out.FS, r.out.Path); err != nil {
		return err
	}
	defer r.out.Unlock()
	if err := r.out.Lock(); err != nil {
		return err
	}
	if err := r.out.RemoveCleanMarker(); err != nil {
		return err
	}
	r.writer.log = r.out
	err := r.copy()
	if err != nil {
		r.writer.discard()
	}
	return err
}

// bounds determines the offsets and the segments to copy.
func (r *recovering) bounds() error {
	start := max(r.log.State.LogStartOffset, r.dir.Bases[0])
	if r.opts.From < start { // the copy must not pass for the whole log
		list, err := removal.ReadTiers(r.log.FS, r.log.Path, r.log.Manifest())
		if err == nil && list != nil && list.Start < start {
			err = &fault.NeedsStoreError{Path: r.log.Path, Store: list.Store}
		}
		if err != nil {
			return fmt.Errorf("%w; the local segments begin at offset %d", err, start)
		}
	}
	r.from, r.to = max(r.opts.From, start), bound.End(r.opts.To)
	if r.from >= r.to {
		return &fault.OptionError{Field: "To", Value: fmt.Sprint(r.to), Want: fmt.Sprintf("0, or above %d, where the copy begins", r.from)}
	}
	above := func(offset int64) int {
		n, _ := slices.BinarySearch(r.dir.Bases, offset)
		return n
	}
	r.scope.first = max(0, above(r.from+1)-1) // the last segment with base <= r.from
	r.scope.end = above(r.to)
	return nil
}

// emptyOutput checks that the new directory is empty or missing, and reports whether it is missing.
// The argument `given` is the source path as the caller passed it, which may be a symlink.
func (r *recovering) emptyOutput(given string) (missing bool, err error) {
	dir, fsys := r.out.Path, r.out.FS
	resolved := filepath.Join(fsys.Resolve(filepath.Dir(dir)), filepath.Base(dir))
	for source, output := range map[string]string{given: dir, fsys.Resolve(r.log.Path): resolved} {
		if within, err := filepath.Rel(source, output); err == nil && !strings.HasPrefix(within, "..") {
			return false, fmt.Errorf("%s is inside the directory being recovered", dir)
		}
	}
	if err := checkOutputName(r.out.FS, dir); err != nil {
		return false, err
	}
	entries, err := r.out.FS.ReadDir(dir)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return true, nil
	case err != nil:
		return false, err
	case len(entries) > 0:
		return false, fmt.Errorf("%s holds %s: %w", dir, entries[0].Name(), fs.ErrExist)
	}
	return false, nil
}

// checkOutputName returns an error if creating dir would prevent a broker from starting. A broker
// requires every directory in its log directory to be named like a partition.
func checkOutputName(fsys vfs.FS, dir string) error {
	for parent := filepath.Dir(dir); parent != dir; dir, parent = parent, filepath.Dir(parent) {
		name, err := layout.ParseDir(filepath.Base(dir))
		if (err != nil || name.State != layout.Live) && logfiles.IsLogDirectory(fsys, parent) {
			return fmt.Errorf("%s is in a log directory but is not named topic-partition: a broker would refuse to start", dir)
		}
	}
	return nil
}

// clear removes the output of a failed attempt, on a best-effort basis.
func (r *recovering) clear(made bool) {
	fsys, dir := r.out.FS, r.out.Path
	entries, _ := fsys.ReadDir(dir)
	for _, e := range entries {
		_ = fsys.Remove(filepath.Join(dir, e.Name()))
	}
	if made {
		_ = fsys.Remove(dir)
	}
}

func (r *recovering) copy() (err error) {
	if err := r.checkLog(); err != nil {
		return err
	}
	r.txns, err = newAbortedTxns(r.log.FS, r.log.Path, r.dir.Bases[r.scope.first])
	if err != nil {
		return err
	}
	defer r.txns.it.Close()
	defer r.it.Close()
	if err := r.segments(); err != nil {
		return err
	}
	if r.report.Batches == 0 {
		if err := r.beginEmpty(); err != nil {
			return err
		}
	}
	r.writer.aborted = append(r.writer.aborted, r.txns.takeEntries()...)
	if err := r.writer.end(); err != nil {
		return err
	}
	if r.summarize(); r.opts.DryRun {
		return nil
	}
	if err := errors.Join(r.smallFiles(), r.recordLoss()); err != nil {
		return err
	}
	if err := r.out.Replace(r.writer.bases, func() error { return nil }); err != nil {
		return err
	}
	r.out.State = checkpoint.State{LogStartOffset: r.report.Start, KnownGaps: r.knownGaps(), Joined: min(r.log.State.Joined, r.report.End), Producers: r.txns.hasProducers}
	r.out.State.Truncations, r.out.State.TruncatedTo = r.log.State.Truncations, r.log.State.TruncatedTo
	r.out.State.Expired, r.out.State.ExpiredByCut = min(r.log.State.Expired, r.report.End), r.log.State.ExpiredByCut
	r.out.State.Compaction = r.log.State.Compaction
	r.out.State.Epochs = r.log.State.Epochs
	r.out.State.Marks = r.log.State.Marks
	if len(r.report.LeftOut) == 0 && !r.thinned { // otherwise Verify would take the lost offsets for erased ones
		r.out.State.Erasures = r.log.State.Erasures
		r.out.State.EndErasure()
	}
	if err := r.out.relist(); err != nil {
		return err
	}
	if err := r.out.markClosed(r.report.End); err != nil || !r.log.crashed() || r.findings.writer {
		return err
	}
	return r.out.ChangeState(func(st *checkpoint.State) { st.Clean = nil }) // the next open must begin a leader epoch
}

// recordLoss makes the copy say what it lacks, in case it takes the place of its source.
func (r *recovering) recordLoss() error {
	for _, name := range []string{layout.RewoundName, layout.RecreatedName} {
		data, err := vfs.ReadFile(r.log.FS, filepath.Join(r.log.Path, name), logfiles.MaxCheckpoint)
		if err == nil {
			err = writeWhole(r.out.FS, filepath.Join(r.out.Path, name), data)
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	p := &r.report
	shorter := r.cutShort || r.thinned || r.scope.end < len(r.dir.Bases) || p.End < r.log.State.DurableEnd || p.EndLost
	damaged, err := r.hadRecords(p.LeftOut)
	if err != nil {
		return err
	}
	if shorter || damaged || p.Stopped || p.JournalMissing || len(p.Replaced) > 0 {
		return r.out.Rewinds().RecordLossOf(r.log.Rewinds(), p.End)
	}
	return nil
}

// endLost reports whether the copy has read the source to its end, and that once reached further.
func (r *recovering) endLost() bool {
	if r.cutShort || r.report.Stopped || r.scope.end < len(r.dir.Bases) || r.findings.writer {
		return false
	}
	if max(r.next, r.log.State.LogStartOffset) < r.log.markerLimit(r.dir.Bases, r.scope.end-1) {
		return true
	}
	return r.log.HasManifest() && r.log.Check(r.dir) == nil && r.log.Findings.LostSegment > 0
}

// knownGaps returns the offset below which the new log may have gaps between segments. Such a gap can
// come from the source log, from a range that was left out, or from the split of a segment.
func (r *recovering) knownGaps() int64 {
	parted := func(base int64) bool { return !slices.Contains(r.dir.Bases, base) }
	if r.log.Foreign() || r.thinned || len(r.report.LeftOut) > 0 || slices.ContainsFunc(r.writer.bases, parted) {
		return r.report.End
	}
	return min(max(r.log.CleanedTo(), r.log.State.KnownGaps), r.report.End)
}

// beginEmpty handles a copy without batches: it starts an empty log at r.from. If the source has only a gap from
// there on, the copy keeps that gap, so that its offsets are not used again.
func (r *recovering) beginEmpty() error {
	if r.opts.From > r.next {
		return &fault.OffsetError{Offset: r.opts.From, Start: r.dir.Bases[0], End: r.next}
	}
	bases := r.writer.bases
	r.writer.discard()
	r.writer = segmentWriter{log: r.writer.log}
	if err := r.writer.begin(r.from, 0); err != nil {
		return err
	}
	if n := len(bases); n > 0 && bases[n-1] > r.from && len(r.report.LeftOut) == 0 {
		return r.writer.begin(bases[n-1], 0)
	}
	return nil
}

// segments copies the batches of one segment after the other.
func (r *recovering) segments() error {
	for i := r.scope.first; i < r.scope.end; i++ {
		base := r.dir.Bases[i]
		if err := r.gapBefore(base); errors.Is(err, errStop) {
			return nil
		} else if err != nil {
			return err
		}
		if slices.Contains(r.replaced, base) {
			r.report.Replaced = append(r.report.Replaced, r.log.RecordedOffsets(base))
		}
		if !r.shadowed(i) { // the rest of a shadowed segment is appended to the previous one
			if err := r.writer.begin(base, r.sizes[i]); err != nil { // even if compaction emptied the segment
				return err
			}
		}
		path := filepath.Join(r.log.Path, layout.TxnIndexName(base)+r.dir.Suffix[base])
		if err := r.txns.begin(r.log.FS, path); err != nil {
			return err
		}
		s, err := r.eachGoodBatch(i, r.batch, r.leaveOut)
		if err == nil {
			err = r.txns.lostAborts(r.log.markerLimit(r.dir.Bases, i), r.write)
		}
		r.next = s.next
		r.writer.aborted = append(r.writer.aborted, r.txns.takeEntries()...)
		if errors.Is(err, errStop) {
			return nil
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// gapBefore reports the offsets of a lost segment, if there is one just before base.
func (r *recovering) gapBefore(base int64) error {
	for _, gap := range r.gaps {
		if gap.Next != base {
			continue
		}
		i, _ := slices.BinarySearch(r.dir.Bases, base)
		return r.leaveOut(DamagedRange{
			File: r.name(i - 1), Position: r.sizes[i-1], FirstOffset: gap.First, LastOffset: gap.Next - 1,
			Kind: "segment_gap", Reason: "the segment after this one is lost",
		})
	}
	return nil
}

// batch copies a good batch of the source.
func (r *recovering) batch(b record.Batch, first int64) error {
	before := r.report.Batches
	if err := r.write(b, first); err != nil {
		return err
	}
	r.seen++
	if r.report.Batches > before {
		r.kept(max(first, r.from), b.LastOffset()+1)
	}
	return nil
}

// write adds a batch or a rebuilt marker to the copy, if it is in the requested range.
func (r *recovering) write(b record.Batch, first int64) error {
	if first >= r.to {
		r.cutShort = true
		return errStop
	}
	r.txns.batch(b)
	if b.LastOffset() < r.from || !r.selects(b) {
		r.txns.takeEntries()
		return nil
	}
	r.writer.aborted = append(r.writer.aborted, r.txns.takeEntries()...)
	if err := r.writer.add(b, first); err != nil {
		return err
	}
	r.report.Batches++
	r.report.Records += countRecords(b, &r.it)
	r.report.Bytes += int64(b.Size())
	r.end = b.LastOffset() + 1
	return nil
}

// selects applies RecoverOptions.Keep.
func (r *recovering) selects(b record.Batch) (keep bool) {
	switch {
	case r.opts.Keep == nil:
		return true
	case b.IsTransactional() && b.IsControl():
		keep = r.unmarked[b.ProducerID()]
		delete(r.unmarked, b.ProducerID())
	case r.opts.Keep(b):
		keep = true
		if b.IsTransactional() {
			r.unmarked[b.ProducerID()] = true
		}
	}
	r.thinned = r.thinned || !keep
	return keep
}

func (r *recovering) kept(first, next int64) {
	if n := len(r.report.Kept); n > 0 && !r.parted {
		r.report.Kept[n-1].Next = next
		return
	}
	r.parted = false
	r.report.Kept = append(r.report.Kept, segment.OffsetRange{First: first, Next: next})
}

// leaveOut records a damaged range. Unless SkipBadBatches is set, it stops the copy if the range may
// have held requested records.
func (r *recovering) leaveOut(d DamagedRange) error {
	switch {
	case d.FirstOffset >= r.to:
		r.cutShort = true
		return errStop
	case d.LastOffset >= 0 && d.LastOffset < r.from:
		return nil
	}
	r.report.LeftOut = append(r.report.LeftOut, d)
	if !d.mayHoldRecords() {
		return nil
	}
	r.parted = true
	remaining := r.goodBatches - r.seen
	if r.opts.SkipBadBatches || remaining <= 0 {
		return r.lostMarkers(r.txns, d.FirstOffset, d.LastOffset+1, r.write, r.write)
	}
	r.report.Stopped, r.report.Behind = true, remaining
	return errStop
}

func (r *recovering) summarize() {
	bases := r.writer.bases
	r.report.LostOutcomes = r.lostOutcomes
	r.report.Segments = len(bases)
	r.report.Start = max(r.from, bases[0])
	r.report.End = max(r.report.Start, bases[len(bases)-1], r.end)
	r.report.EndLost = r.endLost()
}

// smallFiles copies the partition metadata, leader epochs and snapshots, if they are valid and apply
// to the copied offsets.
func (r *recovering) smallFiles() error {
	fsys := r.log.FS
	data, err := vfs.ReadFile(fsys, filepath.Join(r.log.Path, layout.PartitionMetadataName), logfiles.MaxCheckpoint)
	if err == nil {
		if _, bad := checkpoint.ParsePartitionMetadata(data); bad == nil {
			err = writeWhole(fsys, filepath.Join(r.out.Path, layout.PartitionMetadataName), data)
		}
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return errors.Join(r.leaderEpochs(), r.snapshots())
}

func (r *recovering) leaderEpochs() error {
	fsys := r.log.FS
	entries, err := leaderepoch.ReadFile(fsys, filepath.Join(r.log.Path, layout.LeaderEpochCheckpointName))
	switch {
	case errors.Is(err, fs.ErrNotExist), errors.Is(err, checkpoint.ErrCorrupt):
		return nil // a broker rebuilds the epochs from the batches
	case err != nil:
		return err
	}
	epochs, err := leaderepoch.New(entries)
	if err != nil {
		return nil // the epochs are invalid, so a broker rebuilds them too
	}
	epochs.TruncateFromEnd(r.report.End + 1) // keep an epoch that starts at the log end and has no record yet
	epochs.TruncateFromStart(r.report.Start)
	path := filepath.Join(r.out.Path, layout.LeaderEpochCheckpointName)
	return writeWhole(fsys, path, leaderepoch.Append(nil, epochs.Entries()))
}

// snapshots copies the producer snapshots that a broker uses: those at the base offset of a segment,
// and the one at the log end.
func (r *recovering) snapshots() error {
	if r.opts.Keep != nil {
		return nil // they may show transactions whose markers the copy lacks
	}
	fsys := r.log.FS
	for _, at := range append(slices.Clone(r.writer.bases), r.report.End) {
		if slices.ContainsFunc(r.lostOutcomes, func(o LostOutcome) bool { return !o.Aborted && o.Offsets.First < at }) {
			continue // it may show as ended a transaction that has no marker
		}
		path := filepath.Join(r.log.Path, layout.SnapshotName(at))
		entries, err := producerstate.ReadFile(fsys, path)
		beyond := func(e producerstate.Entry) bool { return e.LastOffset >= at || e.CurrentTxnFirstOffset >= at }
		if errors.Is(err, fs.ErrNotExist) || errors.Is(err, producerstate.ErrCorrupt) || slices.ContainsFunc(entries, beyond) {
			continue
		}
		if err == nil {
			err = writeWhole(fsys, filepath.Join(r.out.Path, layout.SnapshotName(at)), producerstate.Append(nil, entries))
		}
		if err != nil {
			return err
		}
	}
	return nil
}
