package verify

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"path/filepath"
	"slices"
	"strings"

	"github.com/seglog/seglog/internal/base/fault"
	"github.com/seglog/seglog/internal/engine/journal"
	"github.com/seglog/seglog/internal/engine/keyindex"
	"github.com/seglog/seglog/internal/engine/logfiles"
	"github.com/seglog/seglog/internal/engine/rewound"
	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/files/leaderepoch"
	"github.com/seglog/seglog/internal/files/producerstate"
	"github.com/seglog/seglog/internal/files/resume"
	"github.com/seglog/seglog/internal/store/backup"
	"github.com/seglog/seglog/segment"
)

// directory checks the log in v.dir.
func (v *verification) directory() error {
	v.writer() // check before listing: a writer could change the directory and then exit
	v.history = v.readHistory()
	pinned, err := v.pin()
	if errors.Is(err, fault.ErrNotALog) && v.log.IsUnfinished() {
		return v.fileProblem(Note, "in_progress", layout.LogName(v.log.State.LogStartOffset),
			"the creation or a truncation of the log is unfinished: completed when the log is next opened for writing")
	}
	if err != nil {
		return err
	}
	defer pinned.Close()
	found := pinned.Segments
	v.opts.FS = pinned
	v.listed, v.log.FS = found, pinned
	v.broker = v.readBrokerFacts()
	jobs := make([]*segmentCheck, len(found.Bases))
	for i, base := range found.Bases {
		jobs[i] = v.newSegmentCheck(base, found.Suffix[base])
		jobs[i].last = i == len(jobs)-1
		jobs[i].left = v.Left && (jobs[i].last || found.Bases[i+1] > v.Closed) || v.leftByFile(base)
	}
	if err := v.measure(jobs); err != nil {
		return err
	}
	v.tail = jobs[len(jobs)-1]
	if err := v.tiers(found.Bases[0]); err != nil {
		return err
	}
	if err := v.start(); err != nil {
		return err
	}
	if err := v.segments(jobs); err != nil {
		return err
	}
	if err := v.others(pinned); err != nil {
		return err
	}
	if !v.ended && v.tail.err == nil && (v.tail.unreadable == 0 || v.tail.reach > 0) { // the state files are lost
		if err := v.missing(v.log.State); err != nil {
			return err
		}
	}
	if err := v.lostSegment(); err != nil {
		return err
	}
	return v.brokersEnd()
}

func (v *verification) pin() (*logfiles.Pinned, error) {
	if v.still {
		return logfiles.PinStill(v.opts.FS, v.dir)
	}
	return logfiles.Pin(v.opts.FS, v.dir, 0, math.MaxInt64)
}

// measure computes the total bytes for Progress.
func (v *verification) measure(jobs []*segmentCheck) error {
	if v.opts.Progress == nil {
		return nil
	}
	for _, job := range jobs {
		info, err := v.opts.FS.Stat(filepath.Join(v.dir, job.name))
		switch {
		case err == nil:
			v.progress.total += info.Size()
		case !errors.Is(err, fs.ErrNotExist):
			return err
		}
	}
	return nil
}

// others checks the files that are not part of a segment, and reports unexpected files.
func (v *verification) others(pinned *logfiles.Pinned) error {
	found := pinned.Found
	dead := map[string]bool{}
	for _, f := range found.Leftovers {
		dead[f.Name] = true
	}
	if v.log.IsIncomplete() && !v.writer() {
		err := v.fileProblem(Warning, "truncation_pending", layout.ManifestName, "a truncation or a roll has not finished, and its result was checked: open the log for writing")
		if err != nil {
			return err
		}
	}
	for _, e := range found.Entries {
		f, ours := layout.ParseFile(e.Name())
		_, cut := layout.CutOf(e.Name())
		var err error
		switch {
		case !ours && strings.HasPrefix(e.Name(), "."), e.IsDir() && e.Name() == "lost+found":
		case e.Name() == layout.TiersName, e.Name() == layout.TiersSpareName, e.Name() == layout.OffloadedName, e.Name() == layout.RemoteCacheName: // see tiers
		case e.Name() == layout.RecreatedName: // the next open acts on it
		case e.Name() == layout.RewoundName, e.Name() == layout.RemoteStateName, e.Name() == layout.PositionName:
			err = v.ownFile(e.Name())
		// Damage to these files loses no records.
		case keyindex.IsFile(e.Name()), resume.IsFile(e.Name()), producerstate.IsRecentFile(e.Name()), e.Name() == layout.GapsName:
		case e.Name() == layout.TailName:
			err = v.fileProblem(Warning, "truncation_pending", e.Name(), "a truncation has not finished: keep this file, and open the log for writing")
		case journal.IsTag(e.Name()) && pinned.InJournal > 0:
			err = v.fileProblem(Warning, "journal_pending", e.Name(), "the newest records are only in the journal of the log directory: run logtool replay there")
		case journal.IsTag(e.Name()) && v.files().JournalMissing(found.Entries):
			err = v.fileProblem(Warning, "journal_pending", e.Name(), "the newest records may be only in a journal that is not here: put the log and its journal together again before any write or repair")
		case journal.IsTag(e.Name()):
		case !ours && cut && e.Type().IsRegular():
			err = v.fileProblem(Note, "set_aside", e.Name(), "data that a recovery or a repair removed from the log and saved: ignored")
		case !ours:
			err = v.fileProblem(Note, "foreign_name", e.Name(), "not a file that belongs to a log: ignored")
		case !e.Type().IsRegular() && !v.files().IsFile(e):
			err = v.irregular(e)
		case dead[f.Name] && f.State == layout.Live:
			err = v.fileProblem(Note, "leftover", f.Name, "a swap file replaces it when the log is next opened for writing")
		case dead[f.Name]:
			err = v.fileProblem(Note, "leftover", f.Name, "removed when the log is next opened for writing")
		case f.State == layout.Live:
			err = v.other(f, found.Segments)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// ownFile checks one of the files that a single log has in common with a log directory.
func (v *verification) ownFile(name string) error {
	switch err := backup.CheckFile(v.opts.FS, v.dir, name); {
	case errors.Is(err, rewound.ErrDamaged):
		return v.fileProblem(Warning, "checkpoint_bad", name, "it is damaged: the next open assumes that records were lost at the end of the log")
	case errors.Is(err, segment.ErrCorrupt):
		return v.fileProblem(Damage, "checkpoint_bad", name, "%v", err)
	case err != nil:
		v.errs = append(v.errs, err)
	}
	return nil
}

// irregular reports a directory entry that is named like a file of a log but is not a regular file.
func (v *verification) irregular(e fs.DirEntry) error {
	severity := Note
	if !e.IsDir() {
		severity = Warning // a regular file is expected under this name
	}
	return v.fileProblem(severity, "foreign_name", e.Name(), "not a regular file: ignored")
}

// other checks a file that is in use.
func (v *verification) other(f layout.File, found logfiles.Segments) error {
	if slices.Contains(found.Begun, f.Base) && f.Kind != layout.Snapshot {
		return v.fileProblem(Note, "leftover", f.Name, "left by a failed roll: removed when the log is next opened for writing")
	}
	if f.Kind == layout.Log && slices.Contains(found.Extra, f.Base) {
		return v.fileProblem(Damage, "segment_extra", f.Name, "%v", logfiles.ErrExtra)
	}
	switch f.Kind {
	case layout.OffsetIndex, layout.TimeIndex, layout.TxnIndex:
		switch {
		case slices.Contains(found.Extra, f.Base):
		case slices.Contains(v.lostBases, f.Base):
			return v.fileProblem(Warning, "orphan", f.Name, "its .log file is lost")
		case !slices.Contains(found.Bases, f.Base) && !v.writer(): // a writer deletes the .log before its indexes
			return v.fileProblem(Warning, "orphan", f.Name, "it has no .log file: removed when the log is next opened for writing")
		}
		return nil
	case layout.Log, layout.LockFile, layout.Manifest:
		return nil
	}
	return v.small(f)
}

// small checks a file that is read as a whole.
func (v *verification) small(f layout.File) error {
	path := filepath.Join(v.dir, f.Name)
	var err error
	switch f.Kind {
	case layout.Snapshot:
		return v.snapshot(f, path)
	case layout.LeaderEpochCheckpoint:
		return v.epochs(f, path)
	case layout.PartitionMetadata:
		_, err = checkpoint.ReadPartitionMetadata(v.opts.FS, path)
	case layout.SeglogState:
		return v.state(f, path)
	case layout.MetaProperties:
		_, err = checkpoint.ReadMetaProperties(v.opts.FS, path)
	case layout.RecoveryPoint, layout.LogStart, layout.HighWatermark, layout.CleanerOffset:
		return v.offsetCheckpoint(f, path)
	}
	return v.parsed(f, err)
}

// parsed handles the error from reading the checkpoint f. It reports corruption as a problem, and
// collects other errors in v.errs.
func (v *verification) parsed(f layout.File, err error) error {
	var corrupt *checkpoint.CorruptError
	switch {
	case err == nil:
	case errors.As(err, &corrupt):
		return v.checkpointBad(f, corrupt)
	case errors.Is(err, fs.ErrNotExist) && v.writer(): // replaced or removed since it was listed
	default:
		v.errs = append(v.errs, err)
	}
	return nil
}

func (v *verification) checkpointBad(f layout.File, e *checkpoint.CorruptError) error {
	where := ""
	if e.Line > 0 {
		where = fmt.Sprintf("line %d: ", e.Line)
	}
	return v.fileProblem(Damage, "checkpoint_bad", f.Name, "%swant %s, found %s", where, e.Expected, e.Found)
}

// state checks one of the two state files. For the first valid state file, it also compares the state
// with the end of the log.
func (v *verification) state(f layout.File, path string) error {
	_, err := checkpoint.ReadState(v.opts.FS, path)
	files := checkpoint.StateFiles{FS: v.opts.FS, Dir: v.dir}
	state, bothErr := files.Read() // the other copy may be newer
	if errors.Is(err, checkpoint.ErrCorrupt) && bothErr == nil && state.Clean == nil {
		return v.fileProblem(Warning, "checkpoint_bad", f.Name, "it is damaged, as by an interrupted write: the next open uses the other copy")
	}
	err = cmp.Or(err, bothErr)
	tail := v.tail
	if err != nil || tail == nil || v.ended || tail.unreadable > 0 && tail.reach == 0 || tail.err != nil {
		return v.parsed(f, err)
	}
	v.ended = true
	if v.damaged[tail.base] || tail.torn { // skip the comparison with the clean-close state
		return v.missing(state)
	}
	if clean := state.Clean; clean != nil && clean.Segment == tail.base && clean.Size == tail.bytes && clean.EndOffset != tail.next {
		// The last batch does not explain the difference, or checkBatch would have reported it.
		return v.found(tail.base, tail.endsElsewhere(tail.lastPos, tail.next, clean.EndOffset))
	}
	return v.missing(state)
}

// missing reports a log that ends before the durable end offset in the state file. It does not report
// a single torn batch, which was already reported. Beside a writer, only what was durable before the check counts.
func (v *verification) missing(state checkpoint.State) error {
	tail := v.tail
	want := v.readHistory().log.State.DurableEnd
	reaches := func() bool { return max(tail.next, tail.reach, state.LogStartOffset) >= want }
	if !reaches() && v.writer() {
		want = v.log.State.DurableEnd
	}
	if reaches() || v.writerMayHaveCut() {
		return nil
	}
	v.endMissing = true
	return v.foundMissing(tail.base, Problem{
		Severity: Damage, Kind: "missing_end", File: tail.name, Position: -1, Offset: tail.next, Entry: -1,
		Detail: fmt.Sprintf("the log ends at offset %d, but was on disk up to %d: a later segment or the end of this one is missing", tail.next, want),
	}, want-1)
}

func (v *verification) offsetCheckpoint(f layout.File, path string) error {
	_, problems, err := checkpoint.ReadOffsets(v.opts.FS, path)
	for _, p := range problems {
		if err := v.checkpointBad(f, p); err != nil {
			return err
		}
	}
	return v.parsed(f, err)
}

// epochs checks the leader epoch checkpoint: from entry to entry, the epoch must increase and the
// start offset must not decrease.
func (v *verification) epochs(f layout.File, path string) error {
	entries, err := leaderepoch.ReadFile(v.opts.FS, path)
	if err != nil {
		return v.parsed(f, err)
	}
	for i := 1; i < len(entries); i++ {
		last, e := entries[i-1], entries[i]
		if e.Epoch <= last.Epoch || e.StartOffset < last.StartOffset {
			return v.fileProblem(Damage, "checkpoint_bad", f.Name, "epoch %d at start offset %d is out of order after epoch %d at %d",
				e.Epoch, e.StartOffset, last.Epoch, last.StartOffset)
		}
	}
	return nil
}

// snapshot checks a producer snapshot. All offsets in it must be below the snapshot's own offset.
func (v *verification) snapshot(f layout.File, path string) error {
	entries, err := producerstate.ReadFile(v.opts.FS, path)
	var corrupt *producerstate.CorruptError
	if errors.As(err, &corrupt) {
		kind := "snapshot_bad"
		if strings.Contains(corrupt.Rule, "crc") {
			kind = "snapshot_crc"
		}
		return v.found(-1, Problem{
			Severity: Damage, Kind: kind, File: f.Name, Position: int64(corrupt.Position), Offset: -1, Entry: -1, Detail: corrupt.Rule,
		})
	}
	if err != nil {
		return v.parsed(f, err)
	}
	for i, e := range entries {
		if e.LastOffset < f.Base && e.CurrentTxnFirstOffset < f.Base {
			continue
		}
		err := v.found(-1, Problem{
			Severity: Damage, Kind: "snapshot_bad", File: f.Name, Position: -1, Offset: max(e.LastOffset, e.CurrentTxnFirstOffset), Entry: i,
			Detail: fmt.Sprintf("producer %d is at offset %d, which is not below the snapshot's offset", e.ProducerID, max(e.LastOffset, e.CurrentTxnFirstOffset)),
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// file checks one file of v.dir.
func (v *verification) file(name string) error {
	if name == layout.TiersName {
		_, err := v.readTiers()
		return err
	}
	f, ok := layout.ParseFile(name)
	if !ok {
		return fmt.Errorf("%w: %s is not a file that belongs to a log", fault.ErrNotALog, name)
	}
	v.still = f.State != layout.Live
	v.writer() // look for a writer now, because it may exit before a problem is found
	switch f.Kind {
	case layout.Log, layout.OffsetIndex, layout.TimeIndex, layout.TxnIndex:
		return v.segmentFile(f)
	}
	return v.small(f)
}

// segmentFile checks one file of a segment. A log file is checked by itself, and an index is checked
// against the log file in the same directory.
func (v *verification) segmentFile(f layout.File) error {
	job := v.newSegmentCheck(f.Base, f.State.Suffix())
	job.only = f.Kind
	job.last = v.lastLog() <= f.Base
	job.left = job.last && v.readHistory().Left || v.leftByFile(f.Base)
	if _, err := v.opts.FS.Stat(filepath.Join(v.dir, job.name)); errors.Is(err, fs.ErrNotExist) {
		job.alone = true
	}
	if err := v.measure([]*segmentCheck{job}); err != nil {
		return err
	}
	if err := v.segments([]*segmentCheck{job}); err != nil || !job.alone {
		return err
	}
	return v.fileProblem(Warning, "not_checked", f.Name,
		"%s is not in the same directory: length and order were checked, but not whether the entries match the log", job.name)
}

// lastLog returns the largest base offset of any .log file in the directory.
func (v *verification) lastLog() int64 {
	entries, err := v.opts.FS.ReadDir(v.dir)
	if err != nil {
		return math.MaxInt64 // the directory may have search permission but no read permission
	}
	last := int64(-1)
	for _, e := range entries {
		if f, ok := layout.ParseFile(e.Name()); ok && f.Kind == layout.Log && f.State == layout.Live && e.Type().IsRegular() {
			last = max(last, f.Base)
		}
	}
	return last
}
