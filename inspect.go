package seglog

import (
	"context"
	"slices"

	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/repair"
	"github.com/seglog/seglog/verify"
)

// Verify checks the log in a directory, or one file of it: every checksum, that
// every record decodes, that offsets rise in a batch, from batch to batch and
// from segment to segment, every index entry against the log, and the small
// files beside them. What is found is in the report and is no error; an error
// says why something could not be checked, and the report is then about the
// rest. ErrNotALog says that there is nothing to check.
//
// Nothing is written and no lock is taken, so a writer may be at work. The end of
// each file is fixed when it is opened. A batch that is incomplete at the end of
// the last segment is being written if a writer has the lock (in_progress), and
// was left by a crash otherwise (torn_tail); opening the log for writing cuts it.
//
// After damage the check goes on with the next batch whose checksum holds, so
// one bad batch does not hide others. What lies between is counted in
// Problem.Length. An index entry is right if it leads to the start of a batch
// that begins at or below the entry's offset: both an index that names last
// offsets and one that names first offsets are, and so is one entry for several
// batches. Offsets that compaction removed are not missing.
//
// A single index file is checked against the log beside it, if there is one.
func Verify(ctx context.Context, path string, opts VerifyOptions) (VerifyReport, error) {
	report, err := verify.Verify(ctx, path, opts)
	if err != nil {
		return report, err
	}
	return withReadersLimit(ctx, path, opts.FS, report), nil
}

// VerifyOptions are choices for Verify. The zero value checks everything.
//
// [verify.VerifyOptions] describes its fields: Quick, Jobs, FailFast, OnProblem, Progress,
// FS.
type VerifyOptions = verify.VerifyOptions

// VerifyReport is what Verify did and found.
//
// [verify.VerifyReport] describes its fields: Segments, DamagedSegments, Batches, Records,
// Bytes, Unreadable, ReadableBelow, Damage, Warnings, Notes, Problems, Stopped.
type VerifyReport = verify.VerifyReport

// Problem is one thing that Verify found. The kinds are words for programs and
// do not change; those of indexes begin with index, timeindex or txnindex.
//
//	crc_mismatch         the checksum of a batch does not hold
//	bad_size bad_magic   what is there cannot be a batch, or claims too many bytes
//	bad_header           last offset delta or record count contradict the rest
//	bad_record           a record does not decode
//	bad_codec too_large  records cannot be decompressed by us, or not within limits
//	offset_order         a batch does not begin above the one before it
//	offset_range         an offset does not belong into the segment
//	max_timestamp        a record is later than its batch says (Warning)
//	epoch_order          a leader epoch makes no sense, or is above that of the batch behind it (Warning)
//	read_error           the file system cannot read the file here
//	log_size             a log is larger than positions can tell
//	torn_tail            the log ends in a part of a batch, or of several (Warning in the last segment)
//	zero_tail            the log ends in zeros (Warning in the last segment of a log that was not closed: room made ahead)
//	in_progress          the last batch is being written, or room made for the next (Note)
//	end_offset           the log ends at another offset than when it was closed
//	missing_end          the log ends below an offset up to which it was on disk
//	segment_overlap      two segments have the same offsets
//	segment_gap          offsets are missing between two segments (Warning if compaction or a broker may have left them out)
//	*_odd_length         the length is no whole number of entries
//	*_too_long           the file is longer than its log can fill
//	*_order *_entry      entries do not rise; an entry makes no sense by itself
//	*_offset             an entry is about offsets that the segment does not hold
//	index_position       an entry leads to where no good batch starts
//	timeindex_timestamp  a record below the entry's offset is later than its timestamp
//	timeindex_largest    the last entry is not the largest timestamp (Warning if the next open makes the index anew)
//	*_padding            zeros behind the entries (Note in the last segment, else Warning)
//	*_empty *_missing    no entries, no file (Warning)
//	txnindex_missing     no file, though transactions were aborted (Damage)
//	txnindex_unlisted    an aborted transaction is not listed
//	txnindex_marker      an entry is about a marker that is not there, or another's
//	txnindex_first       an entry begins at the wrong offset
//	snapshot_crc         the checksum of a producer snapshot does not hold
//	snapshot_bad         a producer snapshot is damaged otherwise
//	checkpoint_bad       a checkpoint or state file is damaged
//	orphan               a file of a segment that has no log (Warning)
//	not_checked          an index was checked without its log (Warning)
//	leftover             a file that waits to be removed or replaced (Note)
//	set_aside            a .cut file, which keeps what was taken out of the log (Note)
//	foreign_name         not a file of a log: left alone (Note, or Warning if it is a pipe or the like in its place)
//
// [verify.Problem] describes its fields: Severity, Kind, File, Position, Offset, Entry,
// Length, Detail.
type Problem = verify.Problem

// Severity says how bad a problem is.
//
// See [verify.Severity].
type Severity = verify.Severity

const (
	// Note is harmless, but worth knowing.
	Note Severity = verify.Note
	// Warning costs no record: a crash may leave it, or opening the log for writing repairs it.
	Warning Severity = verify.Warning
	// Damage means that bytes differ from what was written.
	Damage Severity = verify.Damage
)

// Repair takes what Verify calls damage out of a log, in place, and makes the
// files that follow from the log agree with it. Unless RepairOptions.Apply is
// set it only says what it would do. Good batches stay as they are, at their
// offsets; what is taken out leaves a gap. Recover, which copies what is good to
// another directory and touches nothing, should be thought of first.
//
// Before a log is changed the bytes to go are kept beside it, in files that
// neither seglog nor Kafka looks at. Each is named after the log, the position and
// the first 16 digits of the hash of the bytes:
//
//	00000000000000041022.log.786432.9f2c11d051a07be3.cut
//
// Then the segment is written anew without them and put in place in one step, as
// compaction does it: a crash leaves the old or the new one, and repairing again
// goes on from there. That takes as much room on the disk as the segment. The log
// end does not go below what was durable: offsets that were given out are not
// given out again. So a log that Open refuses because its end is missing is opened
// afterwards, with a gap.
//
// A segment whose offsets span more than 31 bits is split, as Open splits it.
//
// Indexes are made anew where they disagree with their log. So are transaction
// indexes, from the markers in the log, but an old entry that agrees with them is
// kept: compaction may have removed what it is about. Leader epochs that cannot be
// read come from the batches. Damaged producer snapshots and a damaged seglog.state
// are renamed: a broker goes on from the snapshot before, and a log of which the
// state is not known is checked when it is opened.
//
// A log that the disk cannot read is left alone, since what cannot be read cannot
// be kept; copy it with Recover. RepairReport.Left is what stays otherwise: batches that cannot be read for their codec or
// size, which is our limit and no damage; gaps; and a
// damaged partition.metadata, though a broker takes a log directory with such a file
// offline (PartitionMetadataFile.read). Without the file it would take the log for one
// that is no longer wanted and put the whole directory aside
// (LogManager.isStrayKraftReplica): write the topic's id there, which the cluster knows.
//
// ErrLocked means that the log is open elsewhere, for a dry run too.
func Repair(ctx context.Context, dir string, opts RepairOptions) (RepairReport, error) {
	return repair.Repair(ctx, dir, opts)
}

// RepairOptions are choices for Repair. The zero value changes nothing.
//
// [repair.RepairOptions] describes its fields: Apply, IndexIntervalBytes, Jobs, Progress,
// FS.
type RepairOptions = repair.RepairOptions

// RepairReport is what Repair did, or would do.
//
// [repair.RepairReport] describes its fields: Applied, Removed, Rebuilt, SetAside,
// Missing, Gaps, Left, Damage, Batches, Records, End.
type RepairReport = repair.RepairReport

// DamagedRange is a stretch of a .log file without a good batch, from one good
// batch to the next, or to the beginning or the end of the file.
//
// [repair.DamagedRange] describes its fields: File, Position, Length, FirstOffset,
// LastOffset, Kind, Reason, SHA256, SavedAs.
type DamagedRange = repair.DamagedRange

// Recover copies what can be read of the log in dir to a new log in another
// directory, which must be empty or not exist. In a log directory it must have the name of
// a partition: a broker does not start where there is another. The source is never written to
// and no lock of it is taken: it may be on a disk that is read-only, or beside a
// writer, of which it sees the whole batches that were there at the beginning.
//
// Batches are copied byte for byte, with their offsets, to segments of the same
// base offsets with fresh indexes. The log start offset, leader epochs, the topic id
// and producer snapshots go with them as far as they are good; transaction
// indexes are made as Repair makes them. What is not copied is what Verify calls
// damage; batches that only we cannot read, because of their codec or size, are.
//
// Of a part of a log, only the segments that it lies in are read.
//
// When it returns without an error the new log is durable, complete and closed,
// and Verify finds no damage in it but such batches. Otherwise nothing of it is
// left; after a crash there may be, and Open finds no records there.
func Recover(ctx context.Context, dir, newDir string, opts RecoverOptions) (RecoverReport, error) {
	return repair.Recover(ctx, dir, newDir, opts)
}

// RecoverOptions are choices for Recover. The zero value copies everything up to
// the first damage.
//
// [repair.RecoverOptions] describes its fields: SkipBadBatches, From, To,
// IndexIntervalBytes, Jobs, Progress, FS.
type RecoverOptions = repair.RecoverOptions

// RecoverReport is what Recover copied, and what it did not.
//
// [repair.RecoverReport] describes its fields: Segments, Batches, Records, Bytes, Start,
// End, Kept, LeftOut, Stopped, Behind.
type RecoverReport = repair.RecoverReport

// Reindex makes the indexes of a log anew from what it holds: offset and time
// indexes just as a broker makes them when it recovers a segment, and transaction
// indexes, where they disagree with the log, as Repair does. Each is put in place in
// one step, when it is complete and durable, so it may be interrupted. A log must
// not be open for writing elsewhere, which is ErrLocked, for a dry run too.
//
// There is no need to call it before opening a log, which rebuilds indexes that
// are missing or contradict themselves. It is for those that contradict the log.
func Reindex(ctx context.Context, dir string, opts ReindexOptions) (ReindexReport, error) {
	return repair.Reindex(ctx, dir, opts)
}

// ReindexOptions are choices for Reindex. The zero value makes all indexes anew.
//
// [repair.ReindexOptions] describes its fields: Only, DryRun, IndexIntervalBytes,
// Progress, FS.
type ReindexOptions = repair.ReindexOptions

// ReindexReport is what Reindex did, or would do, segment after segment.
//
// [repair.ReindexReport] describes its fields: Segments.
type ReindexReport = repair.ReindexReport

// ReindexedSegment is a segment whose indexes were made anew.
//
// [repair.ReindexedSegment] describes its fields: BaseOffset, File, Index, TimeIndex,
// TxnIndex, Damage.
type ReindexedSegment = repair.ReindexedSegment

// EntryCounts is how many entries an index had before and has afterwards. -1
// means that there is no such file.
//
// [repair.EntryCounts] describes its fields: Before, After.
type EntryCounts = repair.EntryCounts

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
