// Package repair makes a damaged log usable: by repairing it in place, by copying its readable
// batches, or by rebuilding its indexes. Programs should use it through package seglog, which exports
// the same API under stable names.
//
// # Lost transaction markers
//
// Until a repair, a ReadCommitted reader stops with an error, even with SkipDamaged, if a whole segment is lost or the damaged
// segment has no transaction index.
//
// A lost abort marker is rebuilt from the transaction index. A marker of either kind is rebuilt from __transaction_state, if
// that topic still has the outcome. Otherwise the transaction is aborted. If the marker was lost with the end of the log, the
// coordinator ends the transaction instead, at its next start.
//
// Each rebuilt marker takes one of the lost offsets. If more transactions are open than offsets were lost, the repair ends
// those whose markers were most likely at these offsets, and warns of the others.
package repair

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"

	"github.com/seglog/seglog/internal/engine/logfiles"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/files/leaderepoch"
	"github.com/seglog/seglog/internal/files/txnindex"
	"github.com/seglog/seglog/internal/store/tier"
	"github.com/seglog/seglog/internal/verify"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/remote"
	"github.com/seglog/seglog/segment"
)

// RepairOptions are choices for Repair. The zero value changes nothing.
type RepairOptions struct {
	// Apply makes the repairs. Without it Repair reports what it would do, and writes nothing.
	Apply bool
	// IndexIntervalBytes is for the rebuilt indexes; see Options.IndexIntervalBytes.
	IndexIntervalBytes int
	// Jobs is how many segments are checked at the same time; see VerifyOptions.
	Jobs int
	// Progress is called periodically with the bytes read so far and the total to read. Calls are
	// never concurrent.
	Progress func(done, total int64)

	// FS is where the files live; see Options.FS.
	FS vfs.FS
	// Remote is the store to which the log ships, or a one-time backup. With it, Repair first fetches what is lost or damaged.
	Remote remote.Store
}

// RepairReport is what Repair did, or would do.
type RepairReport struct {
	// Applied is true if something was changed.
	Applied bool
	// Removed lists the byte ranges that are removed from .log files, in order.
	Removed []DamagedRange
	// Downloaded names the files that are fetched from the store, wholly or in part. InStore names the
	// tiered segments for which that needs RepairOptions.Remote. In a dry run, the other fields may
	// still describe these files as damaged, except Removed, Gaps and Missing.
	Downloaded, InStore []string
	// Saved names the .cut files that keep the bytes which downloads have replaced. A dry run does not set it.
	Saved []string
	// Replaced lists the offsets of the segments that are another version than the log has recorded, and that the
	// repair accepts as they are. They may lack records, or have records that were removed.
	Replaced []segment.OffsetRange
	// Rebuilt names the derived files that are rebuilt: indexes, transaction indexes, the leader
	// epoch checkpoint, and a damaged seglog.rewound, which becomes a rewind to the log end.
	Rebuilt []string
	// SetAside names the damaged small files that are not rebuilt, and the segments that are not part of the log. They
	// are renamed with the suffix ".cut".
	SetAside []string
	// Missing is the range of offsets at the log end that were once durable but are not in the log. The
	// range is empty if First equals Next. After the repair, new records get offsets after this range.
	Missing segment.OffsetRange
	// Gaps lists the offsets that were lost with a segment other than the last. After the repair
	// they no longer count as damage.
	Gaps []segment.OffsetRange
	// Mended lists the batches whose length field was wrong. They are kept, with the length corrected.
	Mended []MendedBatch
	// Filled is the offset range of the empty batch that replaces lost records at the end of the log,
	// so that consumers can reach the log end offset. If First equals Next, no such batch is added.
	Filled segment.OffsetRange
	// Aborts are the offsets of lost ABORT markers that are rebuilt from the transaction index.
	Aborts []int64
	// Decided are the offsets of the markers that are rebuilt from the decisions in __transaction_state.
	Decided []int64
	// Undecided lists the producers whose transaction marker may have been lost. A transaction that the repair
	// leaves open is ended by the coordinator, at its next start.
	Undecided []int64
	// LostOutcomes lists the transactions whose marker may be lost inside the log, and cannot be rebuilt.
	LostOutcomes []LostOutcome
	// EndLost is true if the end of the log is lost, and nothing shows how far it reached. New records may get the
	// offsets of lost ones, from End on.
	EndLost bool
	// Left lists the problems that Repair does not fix, up to a limit of 1000.
	Left []verify.Problem
	// Damage is the number of problems that Verify classifies as damage. If it is 0, the repair removes
	// only what an interrupted write can leave, as opening the log for writing does.
	Damage int
	// Batches and Records count what is in the log after the repair, and End is
	// its log end offset.
	Batches, Records, End int64
	// JournalMissing is true if the log may lack its newest records; see Recovery.JournalMissing.
	// Except after a dry run, the journal can no longer restore them.
	JournalMissing bool
	// UnshippedLost is true if the end of the log is fetched from the store, and the log may have had newer records than
	// its copy. New records then get their offsets again.
	UnshippedLost bool
}

// Needed reports whether there is anything to repair.
func (r *RepairReport) Needed() bool {
	return len(r.Removed)+len(r.Downloaded)+len(r.Rebuilt)+len(r.SetAside)+len(r.Gaps) > 0 || r.Missing.First < r.Missing.Next
}

// DamagedRange is a byte range of a .log file that holds no good batch. On each side it is bounded by
// a good batch, or by the start or end of the file.
type DamagedRange struct {
	File             string // name, without its directory
	Position, Length int64  // in bytes
	// FirstOffset and LastOffset are the first and last offset between the surrounding good batches.
	// Any lost records had offsets in this range. LastOffset < FirstOffset if no offset lies between
	// those batches. At the end of the log, LastOffset is unknown and is set to -1.
	FirstOffset, LastOffset int64
	// Kind has the same values as Problem.Kind. Reason describes the damage in words.
	Kind, Reason string
	// SHA256 is the hash of the range's bytes, in hex. SavedAs is the name of the file that holds a
	// copy of the bytes. Only Repair sets these fields, and only if the bytes are not all zero.
	SHA256, SavedAs string
}

// String is the range on one line:
//
//	00000000000000041022.log: position 786432, 16388 bytes, offsets 41496 to 41505: crc mismatch
func (r DamagedRange) String() string {
	return fmt.Sprintf("%s: position %d, %d bytes, %s: %s", r.File, r.Position, r.Length, r.Offsets(), r.Reason)
}

// Offsets formats FirstOffset and LastOffset as text, such as "offsets 41496 to 41505".
func (r DamagedRange) Offsets() string {
	switch {
	case r.LastOffset < 0:
		return fmt.Sprintf("offsets from %d on", r.FirstOffset)
	case !r.mayHoldRecords():
		return "no offsets"
	case r.LastOffset == r.FirstOffset:
		return fmt.Sprintf("offset %d", r.FirstOffset)
	}
	return fmt.Sprintf("offsets %d to %d", r.FirstOffset, r.LastOffset)
}

func (r DamagedRange) mayHoldRecords() bool { return r.LastOffset < 0 || r.LastOffset >= r.FirstOffset }

// Repair takes damage out of a log, in place.
// [github.com/seglog/seglog.Repair] has the details.
func Repair(ctx context.Context, dir string, opts RepairOptions, holder *Holder) (RepairReport, error) {
	r := &repairing{opts: opts, lastTime: record.NoTimestamp}
	if err := r.run(ctx, dir, holder); err != nil {
		return r.report, fmt.Errorf("repair %s: %w", dir, err)
	}
	return r.report, nil
}

// repairing is one call of Repair.
type repairing struct {
	findings
	opts   RepairOptions
	report RepairReport
	store  *copies // nil without RepairOptions.Remote

	conflicts []string // the segments that were set aside for the store's copy

	segments     []outline
	epochs       leaderepoch.Collector // collected from the batches
	hasProducers bool
	lastTime     int64 // timestamp of the last good batch
}

// outline is the repair plan for one segment.
type outline struct {
	ranges       []DamagedRange // the byte ranges to remove
	next         int64          // offset after the last good batch
	filler       []byte         // an empty batch to be added, or nil
	markers      []record.Batch // rebuilt markers
	aborted      []txnindex.Entry
	rewritten    bool // the segment is rewritten without the bad ranges, and split if offsets overflow
	reindexed    bool // the offset and time indexes are rebuilt
	txnReindexed bool // the transaction index is rebuilt
	// endsTransactions is true if the segment has rebuilt markers, and the offsets after it are lost.
	endsTransactions bool
}

func (r *repairing) run(ctx context.Context, dir string, holder *Holder) error {
	l, err := newForRepair(dir, r.opts.FS, r.opts.IndexIntervalBytes)
	if err == nil {
		err = l.admit(holder, r.opts.Apply)
	}
	if err != nil {
		return err
	}
	defer l.Unlock()
	l.Thorough = true
	r.report.JournalMissing = logfiles.LacksJournal(l.FS, l.Path)
	r.store = newCopies(ctx, l, r.opts)
	if done, err := r.fetchWhole(l); done || err != nil {
		return err
	}
	found, err := l.lockAndList(r.opts.Apply)
	if errors.Is(err, errUnfinished) {
		return nil
	} else if err != nil {
		return err
	}
	if err := r.examine(ctx, l, found); err != nil {
		return err
	}
	for range 3 { // a fetch may show a conflict, and the segments that remain after that may be damaged too
		if changed, err := r.useCopies(); err != nil {
			return err
		} else if !changed {
			break
		}
		done := RepairReport{
			Applied: true, Downloaded: r.report.Downloaded, Saved: r.report.Saved,
			JournalMissing: r.report.JournalMissing, UnshippedLost: r.report.UnshippedLost,
		}
		*r = repairing{opts: r.opts, lastTime: record.NoTimestamp, report: done, store: r.store, conflicts: r.conflicts}
		if found, err = l.Resurvey(); err != nil {
			return err
		}
		if err := r.examine(ctx, l, found); err != nil {
			return err
		}
	}
	if !r.opts.Apply || !r.report.Needed() {
		return nil
	}
	if err := r.apply(); err != nil {
		return err
	}
	r.report.Applied = true
	return nil
}

// examine finds the faults of the log, and plans their repair.
func (r *repairing) examine(ctx context.Context, l *closedLog, found logfiles.Segments) error {
	r.findings = findings{ctx: ctx, log: l, dir: found, mine: r.opts.Apply || l.Host != nil, jobs: r.opts.Jobs, onProgress: r.opts.Progress}
	if err := r.checkLog(); err != nil {
		return err
	}
	if err := r.readable(); err != nil {
		return err
	}
	return r.plan()
}

// readable returns an error if any part of the log could not be read. Repair must not remove such
// bytes, because they could hold anything and no copy of them can be saved first.
func (r *repairing) readable() error {
	for _, ranges := range r.bad {
		for _, s := range ranges {
			if s.kind == "read_error" {
				return fmt.Errorf("%v: cannot remove unreadable bytes, because repair first saves a copy of what it removes", s.problem)
			}
		}
	}
	return nil
}

// plan reads the good batches of the log and decides what is to be done.
func (r *repairing) plan() (err error) {
	l := r.log
	txns, err := newAbortedTxns(l.FS, l.Path, r.dir.Bases[0])
	if err != nil {
		return err
	}
	defer txns.it.Close()
	for i, base := range r.dir.Bases {
		if err := txns.begin(l.FS, filepath.Join(l.Path, layout.TxnIndexName(base)+r.dir.Suffix[base])); err != nil {
			return err
		}
		out, err := r.outline(i, txns)
		if err != nil {
			return err
		}
		out.aborted, out.txnReindexed = txns.entries, txns.changed()
		r.segments = append(r.segments, out)
	}
	offloaded, err := tier.HasOffloadedFile(l.FS, l.Path)
	if err != nil {
		return err
	}
	r.hasProducers = txns.hasProducers || (offloaded && !l.HasOwnState()) // the plan reads no offloaded segment
	listed := l.listedEnd(r.dir)
	r.report.End = r.end(listed)
	if r.planFiller(); r.report.Filled.First < r.report.Filled.Next {
		r.markUndecided(txns)
	}
	r.report.EndLost = l.Findings.LostSegment > 0 && l.State.Clean == nil || r.endMissing && l.crashed() || listed > 0
	r.report.Decided = r.decided
	r.report.LostOutcomes = r.lostOutcomes
	for _, o := range r.lostOutcomes {
		if !slices.Contains(r.report.Undecided, o.ProducerID) {
			r.report.Undecided = append(r.report.Undecided, o.ProducerID)
		}
	}
	if err := r.reopenUndecided(txns); err != nil {
		return err
	}
	for i, base := range r.dir.Bases {
		r.segments[i].reindexed = r.segments[i].rewritten || r.stale[base]
		r.announce(base, r.segments[i])
	}
	r.report.SetAside = slices.Concat(r.conflicts, r.aside)
	for _, base := range r.dir.Extra {
		r.report.SetAside = append(r.report.SetAside, layout.LogName(base))
	}
	r.report.Replaced = l.ReplacedOffsets()
	if f := l.Findings; f.LostSegment > 0 || len(f.Replaced) > 0 {
		r.report.Rebuilt = append(r.report.Rebuilt, layout.ManifestName)
	}
	if l.State.SegmentFiles && l.State.Clean == nil { // a segment.File continues only after a clean close
		r.report.Rebuilt = append(r.report.Rebuilt, layout.SeglogStateName)
	}
	if r.noEpochs {
		r.report.Rebuilt = append(r.report.Rebuilt, layout.LeaderEpochCheckpointName)
	}
	r.report.Left = slices.DeleteFunc(slices.Clone(r.left), func(p verify.Problem) bool {
		return p.File == layout.RewoundName && p.Kind == "checkpoint_bad"
	})
	if len(r.report.Left) < len(r.left) {
		r.report.Rebuilt = append(r.report.Rebuilt, layout.RewoundName)
	}
	r.report.Gaps, r.report.Damage = r.gaps, r.damage
	return nil
}

// outline reads segment i and returns its repair plan.
func (r *repairing) outline(i int, txns *abortedTxns) (outline, error) {
	var out outline
	log, err := r.openAsFound(i)
	if err != nil {
		return out, err
	}
	defer log.Close()
	var it record.Iterator
	defer it.Close()
	count := func(b record.Batch) {
		r.report.Batches++
		r.report.Records += countRecords(b, &it)
		txns.batch(b)
		r.lastTime = b.MaxTimestamp()
		r.epochs.Add(b.LeaderEpoch(), b.BaseOffset())
	}
	insert := func(marker record.Batch, _ int64) error {
		count(marker)
		out.markers = append(out.markers, marker)
		return nil
	}
	restore := func(marker record.Batch, offset int64) error {
		r.report.Aborts = append(r.report.Aborts, offset)
		return insert(marker, offset)
	}
	s, err := r.eachGoodBatch(i, func(b record.Batch, _ int64) error {
		count(b)
		return nil
	}, func(d DamagedRange) error {
		if err := r.lostMarkers(txns, d.FirstOffset, d.LastOffset+1, restore, insert); err != nil {
			return err
		}
		if txns.next <= d.LastOffset {
			r.markUndecided(txns)
		}
		if d.Kind != "zero_tail" {
			sum, err := hashOf(log, d.Position, d.Length)
			if err != nil {
				return err
			}
			d.SHA256 = sum
			d.SavedAs = layout.CutName(d.File, d.Position, sum)
		}
		out.ranges = append(out.ranges, d)
		return nil
	})
	if err == nil {
		err = txns.lostAborts(r.log.markerLimit(r.dir.Bases, i), restore)
	}
	gap := slices.ContainsFunc(r.gaps, func(gap segment.OffsetRange) bool { return gap.Next == r.baseAt(i+1) })
	if err == nil && gap {
		err = r.lostMarkers(txns, s.next, r.baseAt(i+1), restore, insert)
	}
	if len(out.markers) > 0 {
		s.next = max(s.next, txns.next)
	}
	if gap {
		r.markUndecided(txns)
		out.endsTransactions = len(out.markers) > 0
	}
	corrected := keptOf(r.corrected[r.name(i)], out.ranges)
	r.report.Mended = append(r.report.Mended, corrected...)
	out.next, out.rewritten = s.next, s.split || len(out.ranges)+len(corrected)+len(out.markers) > 0
	return out, err
}

func (r *repairing) announce(base int64, out outline) {
	r.report.Removed = append(r.report.Removed, out.ranges...)
	if out.reindexed {
		r.report.Rebuilt = append(r.report.Rebuilt, layout.OffsetIndexName(base), layout.TimeIndexName(base))
	}
	if out.txnReindexed {
		r.report.Rebuilt = append(r.report.Rebuilt, layout.TxnIndexName(base))
	}
}

// end returns the log end offset after the repair. Even if the tail of the log is removed or missing,
// the result is not below the previous durable end, or below the offset `listed`.
func (r *repairing) end(listed int64) int64 {
	last, state := r.segments[len(r.segments)-1], &r.log.State
	durable := state.DurableEnd
	if broker := r.log.BrokerState().RecoveryPoint; broker < logfiles.UnknownOffset && !r.log.Untouched() && (r.endMissing || len(last.ranges) > 0) {
		durable = broker // seglog's own state file may be older
	}
	if slices.ContainsFunc(last.ranges, func(d DamagedRange) bool { return d.Kind != "zero_tail" && d.Kind != "torn_tail" }) {
		durable = max(durable, r.log.WrittenEnd())
	}
	durable = max(durable, listed)
	if len(last.ranges) > 0 && state.RecoveryPoint < logfiles.UnknownOffset {
		return max(last.next, state.RecoveryPoint, durable)
	}
	if last.next < durable && state.LogStartOffset < durable {
		r.report.Missing = segment.OffsetRange{First: last.next, Next: durable}
		return durable
	}
	return last.next
}

// hashOf returns the SHA-256, in hex, of the bytes [pos, pos+length) of f.
func hashOf(f io.ReaderAt, pos, length int64) (string, error) {
	h := sha256.New()
	n, err := io.Copy(h, io.NewSectionReader(f, pos, length))
	if err == nil && n != length {
		err = io.ErrUnexpectedEOF
	}
	return hex.EncodeToString(h.Sum(nil)), err
}
