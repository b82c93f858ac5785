package seglog

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"

	"github.com/seglog/seglog/internal/engine/logfiles"
	"github.com/seglog/seglog/internal/files/brokermeta"
	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/files/topicfile"
	"github.com/seglog/seglog/internal/files/trace"
	"github.com/seglog/seglog/internal/repair"
	"github.com/seglog/seglog/internal/store/backup"
	"github.com/seglog/seglog/internal/verify"
	"github.com/seglog/seglog/internal/vfs"
)

// This file has the calls for a log that is not open: verifying, repairing, reindexing, tracing and compacting.

// Verify checks the log in a directory, or a single file of a log. It checks checksums, records, the
// order of offsets, every index entry, and the metadata files. Damage is returned in the report, not
// as an error. An error means that something could not be checked; the report then covers everything
// else. ErrNotALog means that there is nothing to check.
//
// Verify writes nothing and takes no lock, so a writer may be running. Each file is checked up to the
// size that it had when Verify reached it. An incomplete last batch is reported as in_progress if a writer
// holds the lock, and otherwise as a torn_tail, which Open cuts off unless it was synced.
//
// Verify holds the segments open, so that a concurrent compaction cannot hide a segment. So do Recover, and logtool's
// dump, ls, stat and lookup. The disk space of removed segments is freed only afterwards. They take at most half of the
// process's file descriptors, three or four for each segment, and fail if a writer replaces a segment beyond that limit.
//
// A writer may start or stop during the check. If a writer both starts and stops, Verify may not
// notice it, and may report its changes as faults. In that case run Verify again.
//
// After damage Verify continues at the next valid batch. Offsets that compaction removed are not
// reported as missing. An index entry is valid if it points to a batch whose base offset is <= the
// entry's offset. If path is an index file, the index is compared with its .log file, if that file
// exists.
//
// Verify reads no remote store. It checks the list of remote segments, and reports the offloaded ones
// in a Note. [VerifyBackup] checks their objects.
func Verify(ctx context.Context, path string, opts VerifyOptions) (VerifyReport, error) {
	report, err := verify.Verify(ctx, path, opts)
	if err != nil {
		return report, err
	}
	return withReadersLimit(ctx, path, opts.FS, report), nil
}

// VerifyOptions are choices for Verify. The zero value checks everything. Its fields are
// declared in [verify.VerifyOptions]:
//
//   - Quick checks only batch headers and indexes, and skips checksums and records.
//   - Jobs is how many segments are checked at once. Default: one for each processor.
//   - FailFast stops at the first Damage.
//   - OnProblem is called with each Problem, in order, on the goroutine that called Verify.
//   - Progress is called with the bytes checked so far and the total, on other goroutines.
//   - FS is the file system, as in Options.
type VerifyOptions = verify.VerifyOptions

// VerifyReport is what Verify found. Its fields are declared in [verify.VerifyReport]:
//
//   - Damage, Warnings and Notes count the problems of each severity. Problems lists the first
//     thousand problems.
//   - ReadableBelow is the offset below which every record can be read. DamagedOffsets lists the
//     first thousand ranges of offsets whose batches are damaged.
//   - Segments is the number of .log files, and Bytes is their total size.
//   - Offloaded counts the segments that are only in the remote store, and were not checked.
//   - DamagedSegments counts the segments with damage, and Unreadable counts the bytes that are not
//     part of a valid batch.
//   - Batches and Records count the valid batches and records.
//   - Stopped is true if FailFast or an error ended the check early.
type VerifyReport = verify.VerifyReport

// Problem is one thing that Verify found. Its fields are declared in [verify.Problem]:
//
//   - Severity and Kind are for programs. Detail says in words what is wrong.
//   - File and Position locate the problem. Position is -1 if the problem concerns the whole file.
//   - Offset is the affected record and Entry is the affected index entry. Each is -1 if it does not
//     apply.
//   - Length is how many bytes of a .log file cannot be used.
//
// The values of Kind are stable. Kinds for index problems begin with index, timeindex or txnindex;
// the * in this table is any of these prefixes. After a crash, the problems of an index
// that the next open rebuilds are warnings.
//
//	crc_mismatch         the checksum of a batch does not hold
//	bad_size bad_magic   what is there cannot be a batch, or claims too many bytes
//	bad_header           last offset delta or record count contradict the rest
//	bad_record           a record does not decode
//	bad_codec too_large  records cannot be decompressed by us, or not within limits
//	offset_order         a batch does not begin above the one before it
//	offset_range         an offset does not belong into the segment
//	max_timestamp        a record is later than its batch says (Warning)
//	epoch_order          a leader epoch makes no sense, or is above that of the batch after it (Warning)
//	read_error           the file system cannot read the file here
//	log_size             a log is larger than positions can address
//	torn_tail            the log ends in a part of a batch, or of several (Warning if a crash can have left it)
//	zero_tail            the log ends in zeros (Warning in the last segment of a log that was not closed: preallocated)
//	in_progress          the last batch is being written, or space preallocated for the next (Note)
//	end_offset           the last batches have other offsets than their writer has recorded
//	missing_end          the log ends below an offset up to which it was on disk
//	missing_start        the first local segments are gone, and no removal is recorded
//	segment_replaced     a sealed segment is another version than the manifest records
//	segment_extra        the log has removed the segment, or never had it
//	partition_deleted    the log directory has deleted this partition
//	manifest_lost        seglog.manifest is absent, damaged or older than the log (Warning)
//	store_conflict       the log was found to differ from its copy in the remote store
//	offloaded            segments are only in the remote store, and were not checked (Note)
//	tiers_bad            the list of remote segments is damaged or missing
//	segment_overlap      two segments have the same offsets
//	empty_batch          offsets without records, where no compaction is known (Note)
//	segment_gap          offsets are missing between two segments (Warning if compaction or a broker may have left them out)
//	*_odd_length         the length is no whole number of entries
//	*_too_long           the file is longer than its log can fill
//	*_order *_entry      entries do not rise; an entry makes no sense by itself
//	*_offset             an entry is about offsets that the segment does not hold
//	index_position       an entry leads to where no good batch starts
//	timeindex_timestamp  a record below the entry's offset is later than its timestamp
//	timeindex_largest    the last entry is not the largest timestamp (Warning if the next open rebuilds the index)
//	*_padding            zeros after the entries (Note in the last segment, else Warning)
//	*_empty *_missing    no entries, no file (Warning)
//	txnindex_missing     no file, though transactions were aborted (Damage)
//	txnindex_unlisted    an aborted transaction is not listed
//	txnindex_marker      an entry is about a marker that is not there, or another's
//	txnindex_first       an entry begins at the wrong offset
//	snapshot_crc         the checksum of a producer snapshot does not hold
//	snapshot_bad         a producer snapshot is damaged otherwise
//	checkpoint_bad       a checkpoint or state file is damaged (Warning if the next open copes with it)
//	orphan               a file of a segment that has no log (Warning)
//	not_checked          an index was checked without its log (Warning)
//	leftover             a file that waits to be removed or replaced (Note)
//	set_aside            a .cut file, which keeps what was taken out of the log (Note)
//	foreign_name         not a file of a log: left alone (Note, or Warning if it is a pipe or the like in its place)
type Problem = verify.Problem

// Severity says how bad a problem is: [Note], [Warning] or [Damage].
type Severity = verify.Severity

const (
	// Note is harmless, but worth knowing.
	Note Severity = verify.Note
	// Warning means that no record is lost: the problem is normal after a crash, or opening the log
	// for writing repairs it.
	Warning Severity = verify.Warning
	// Damage means that bytes differ from what was written.
	Damage Severity = verify.Damage
)

// Repair removes damage from a log, in place. Without RepairOptions.Apply it only reports what it
// would do. Valid batches keep their offsets, and removed batches leave a gap. Consider [Recover]
// first, which does not change the log. Repair returns ErrLocked if the log is open for writing, even
// in a dry run.
//
// Repair first saves the bytes that it removes in a file. The file name consists of the segment's
// name, the position of the bytes and their hash:
//
//	00000000000000041022.log.786432.9f2c11d051a07be3.cut
//
// Repair then rewrites the segment, which needs free space equal to the segment's size. After a
// crash, either the old or the new segment is in place; run Repair again. The log end never falls
// below the synced offset, so no offset is assigned twice.
//
// If all segments are lost, or the directory of a partition, Repair gives up their records: it leaves an empty log
// at the highest offset that any file still records. A partition of a directory that ships must be fetched instead.
//
// Repair also splits a segment whose offsets span more than 31 bits, rebuilds wrong indexes
// and unreadable leader epochs, and renames damaged snapshots and state files.
//
// With RepairOptions.Remote, Repair first fetches what the store has intact. It fails if records are lost and the
// store does not answer. If the log and its copy have different records, it takes the copy, and renames
// the differing segments. Without the store, the next open with it puts back what it has. The bytes that
// a fetch replaces are saved in the same way as removed ones.
//
// Repair refuses a log that has disk read errors; copy such a log with Recover. RepairReport.Left
// lists the other problems that Repair does not fix: batches with an unknown codec or over the
// size limit, and a damaged partition.metadata. To fix partition.metadata, write the topic's id into
// it yourself. A broker takes the directory offline if that file is damaged, and drops the log if the
// file is missing.
func Repair(ctx context.Context, dir string, opts RepairOptions) (RepairReport, error) {
	return repair.Repair(ctx, dir, opts, nil)
}

// RepairOptions are choices for Repair. The zero value changes nothing. Its fields are
// declared in [repair.RepairOptions]:
//
//   - Apply makes the repairs. Without it Repair only reports them.
//   - IndexIntervalBytes is for rebuilt indexes, as in Options.
//   - Jobs, Progress and FS are as in VerifyOptions.
//   - Remote is the store or the one-time backup from which Repair fetches what is lost or damaged.
type RepairOptions = repair.RepairOptions

// RepairReport is what Repair did, or would do. Its fields are declared in
// [repair.RepairReport]:
//
//   - Applied is true if a file was changed. Damage counts the problems of severity Damage.
//   - Removed lists each DamagedRange. Mended lists batches whose length was corrected.
//   - Downloaded names the files that were fetched from the store, and InStore the tiered segments for
//     which that needs RepairOptions.Remote. Saved names the ".cut" files with the bytes that they replace.
//   - Replaced has the offsets of the segments that are another version than the recorded one, and stay.
//   - Rebuilt names the files that were rebuilt. SetAside names the files renamed to ".cut".
//   - Missing has the offsets lost at the end of the log, and Gaps has the offsets of lost segments.
//     Filled is the offset range of the empty batch that Repair writes in place of a lost end.
//   - Aborts lists the offsets of rebuilt ABORT markers. Undecided lists the producers whose
//     transaction marker may have been lost. LostOutcomes lists each [LostOutcome].
//   - Decided lists the offsets of the markers that are rebuilt from __transaction_state.
//   - EndLost is true if the end of the log is lost, and nothing shows how far it reached.
//   - Left lists the first thousand problems that remain after the repair.
//   - Batches, Records and End describe the log afterwards.
//   - JournalMissing is true if the log may lack its newest records; see [Recovery]. UnshippedLost is
//     true if the log's end was fetched, and the log may have had newer records than its copy.
type RepairReport = repair.RepairReport

// LostOutcome is a transaction whose marker may be lost, and cannot be rebuilt. Its fields are declared in
// [repair.LostOutcome]: ProducerID and Offsets identify it, and Aborted is true if it got an ABORT marker.
type LostOutcome = repair.LostOutcome

// DamagedRange is a part of a .log file without a good batch. Its fields are declared in
// [repair.DamagedRange]:
//
//   - File, Position and Length name the bytes. Kind and Reason say what is wrong.
//   - FirstOffset to LastOffset are the lost offsets. LastOffset is -1 at the end of the log.
//   - SHA256 is the hash of the bytes. SavedAs is the file in which Repair saves the bytes.
type DamagedRange = repair.DamagedRange

// Recover copies the valid batches of the log in dir to a new log in newDir, which must be empty or
// missing. If newDir is inside a log directory, it must be named like a partition, because otherwise
// a broker would refuse to start on that log directory.
//
// Recover neither writes to the source nor locks it. If a writer is running, Recover copies the
// batches that were complete when the call began, even if a compaction replaces their segments. If
// the options give a range of offsets, Recover reads only the segments in that range.
//
// Batches are copied byte for byte, including batches with an unknown codec or over the size limit.
// The log start, leader epochs, topic id and producer snapshots are copied if they are intact.
// Indexes are rebuilt.
//
// Recover reads no remote store. If the range includes offloaded segments, it returns a
// *NeedsStoreError. Set From to the local start to copy only the local segments.
//
// On success the new log is on disk and closed. After an error the new log is removed. A crash may
// leave files in newDir, but Open finds no records in them.
func Recover(ctx context.Context, dir, newDir string, opts RecoverOptions) (RecoverReport, error) {
	return repair.Recover(ctx, dir, newDir, opts)
}

// RecoverOptions are choices for Recover. The zero value copies everything up to the first
// damage. Its fields are declared in [repair.RecoverOptions]:
//
//   - SkipBadBatches continues after damage, which leaves a gap in the offsets.
//   - DryRun only reports.
//   - From and To limit the copy to the batches with an offset in [From, To). Default: all. See [Before].
//   - Keep selects among those batches. The markers of their transactions are copied with them.
//   - IndexIntervalBytes, Jobs, Progress and FS are as in RepairOptions.
type RecoverOptions = repair.RecoverOptions

// RecoverReport is what Recover copied. Its fields are declared in [repair.RecoverReport]:
//
//   - Start, End, Segments, Batches, Records and Bytes describe the new log.
//   - Kept lists each OffsetRange that was copied. LeftOut lists each DamagedRange that was not.
//   - Replaced has the offsets of the copied segments that are another version than the recorded one.
//   - LostOutcomes lists each [LostOutcome].
//   - EndLost is true if the source once reached further than its last good batch.
//   - Stopped is true if the copy ended at damage. Behind counts the good batches after it.
//   - JournalMissing is true if the source may lack its newest records; see [Recovery].
type RecoverReport = repair.RecoverReport

// Reindex rebuilds the offset and time indexes of a log, as a broker's recovery does. It also
// rebuilds the transaction indexes that disagree with the log. Each file is replaced atomically, so
// it is safe to interrupt Reindex. It returns ErrLocked if the log is open for writing, even in a dry
// run.
//
// Open rebuilds indexes that are missing or malformed. You need Reindex only for indexes that are
// well-formed but contradict the log.
//
// The indexes always cover a whole segment: where the entries would not fit, the interval is widened.
func Reindex(ctx context.Context, dir string, opts ReindexOptions) (ReindexReport, error) {
	return repair.Reindex(ctx, dir, opts, nil)
}

// ReindexOptions are choices for Reindex. The zero value rebuilds all indexes. Its fields are
// declared in [repair.ReindexOptions]:
//
//   - Only selects segments by their base offsets.
//   - DryRun only reports.
//   - SegmentIndexBytes is as in Options.
//   - IndexIntervalBytes, Progress and FS are as in RepairOptions.
type ReindexOptions = repair.ReindexOptions

// ReindexReport is what Reindex did, or would do. Its field Segments lists each
// [ReindexedSegment], and JournalMissing is as in [Recovery]. See [repair.ReindexReport].
type ReindexReport = repair.ReindexReport

// ReindexedSegment is a segment whose indexes were rebuilt. Its fields are declared in
// [repair.ReindexedSegment]:
//
//   - BaseOffset and File identify the segment. Index, TimeIndex and TxnIndex are EntryCounts.
//   - WidenedInterval is the interval that was used if the entries did not fit, or 0.
//   - Damage is the error of its first bad batch, or nil. A damaged segment keeps its
//     transaction index.
type ReindexedSegment = repair.ReindexedSegment

// EntryCounts has the number of entries in an index Before and After the rebuild. A count of -1 means
// that the index file does not exist. See [repair.EntryCounts].
type EntryCounts = repair.EntryCounts

// withReadersLimit corrects report.ReadableBelow for a log with overlapping offsets. When two batches
// overlap, either could be the wrong batch, so Verify and Log.Records may disagree. ReadableBelow
// must match what Log.Records returns, so this function reads the log to find the limit.
func withReadersLimit(ctx context.Context, path string, fsys vfs.FS, report VerifyReport) VerifyReport {
	overlap := func(p Problem) bool {
		return p.Kind == "offset_order" || p.Kind == "offset_range" || p.Kind == "segment_overlap"
	}
	if report.Stopped || !slices.ContainsFunc(report.Problems, overlap) {
		return report
	}
	l, err := Open(path, Options{ReadOnly: true, FS: fsys})
	if err != nil { // for example, path is a single file
		return report
	}
	defer l.Close()
	report.ReadableBelow = l.Offsets().Start
	for r, err := range l.Records(ctx, report.ReadableBelow, &IterOptions{Isolation: ReadLogEnd, Control: true}) {
		if err != nil {
			break
		}
		report.ReadableBelow = r.Offset + 1
	}
	for _, p := range report.Problems {
		// Records skips a lost segment without an error, so apply gaps separately.
		if p.Kind == "segment_gap" && p.Severity == Damage {
			report.ReadableBelow = min(report.ReadableBelow, p.Offset)
		}
	}
	return report
}

// Repair is like the function [Repair] for a partition of an open Dir, also one that is set aside or lost. It
// ignores opts.FS, and opts.Remote defaults to the Dir's store. If records are damaged and the store does not answer,
// it returns ErrRemoteUnavailable. The exception is a partition that is offline because it lacks segments: Repair
// then accepts the loss until the Dir's own store is back.
//
// Repair first verifies the partition while it stays in use. Only if that finds a fault does Repair take
// the partition offline, also for a dry run. It closes the log, so the *Log that you hold returns ErrOffline
// from then on. Until Repair returns, Partition returns ErrOffline, and DeletePartition waits. The other
// partitions are not affected. Repair then opens the log again, also after an error. The new log has the
// holds of the old one, and recognizes the same retries of producers.
//
// Repair does not take a partition of __consumer_offsets, __transaction_state or __share_group_state
// offline, because a coordinator keeps their content in memory. Close the Dir to repair those.
func (d *Dir) Repair(ctx context.Context, topic string, n int32, opts RepairOptions) (report RepairReport, err error) {
	setDefault(&opts.IndexIntervalBytes, d.TopicOptions(topic).IndexIntervalBytes)
	err = d.workOn(ctx, topicPartition{topic, n}, func(ctx context.Context, p *partition) error {
		var sound, derived bool
		if report, sound, derived = p.verifyInUse(ctx, opts); sound {
			return nil
		}
		store := d.opts.Remote.Store
		other := opts.Remote != nil && (store == nil || opts.Remote.String() != store.String())
		if other {
			store = opts.Remote
		}
		if store != nil && !derived { // wait for the store while the partition is online
			reader, aside := backup.NewReader(store, d.opts.Remote.Timeout), p.setAside.Load()
			waits, err := !other && aside != nil && errors.Is(aside.err, errCannotFetch), reader.Ping(ctx)
			if waits && err == nil { // a store that is not mounted answers, but is empty
				_, err = reader.FindCopy(ctx, d.opts.FS, p.path)
			}
			if waits && err != nil && ctx.Err() == nil {
				store = nil
			} else if err != nil {
				return fmt.Errorf("%s is not repaired, because the store may have its records intact: %w: %w", p.topicPartition, ErrRemoteUnavailable, err)
			}
		}
		what := changesNothing
		if opts.Apply {
			what = changesRecords
			defer p.announceRewinds(true) // waits for the coordinators; the open has returned any error
		}
		return p.whileOffline(ctx, what, func() (err error) {
			opts.FS, opts.Remote = d.opts.FS, store
			report, err = repair.Repair(ctx, p.path, opts, &repair.Holder{Host: p})
			return err
		})
	})
	return report, err
}

// Reindex is like the function [Reindex] for a partition of an open Dir. It ignores opts.FS, and always
// takes the partition offline, as [Dir.Repair] describes.
func (d *Dir) Reindex(ctx context.Context, topic string, n int32, opts ReindexOptions) (report ReindexReport, err error) {
	setDefault(&opts.IndexIntervalBytes, d.TopicOptions(topic).IndexIntervalBytes)
	setDefault(&opts.SegmentIndexBytes, d.TopicOptions(topic).SegmentIndexBytes)
	err = d.workOn(ctx, topicPartition{topic, n}, func(ctx context.Context, p *partition) error {
		what := changesIndexes
		if opts.DryRun {
			what = changesNothing
		}
		return p.whileOffline(ctx, what, func() (err error) {
			opts.FS = d.opts.FS
			report, err = repair.Reindex(ctx, p.path, opts, &repair.Holder{Host: p})
			return err
		})
	})
	return report, err
}

// verifyInUse reports whether the partition needs no repair. If so, it returns the report of such a repair.
// The result `derived` says that all faults found are in files that can be rebuilt.
func (p *partition) verifyInUse(ctx context.Context, opts RepairOptions) (report RepairReport, sound, derived bool) {
	l, err := p.open()
	if err != nil || l.mayMaintain() != nil || l.lacksActiveFile() {
		return report, false, false
	}
	for _, damage := range p.dir.Damage() { // only the next open removes a segment from that list
		if damage.Topic == p.topic && damage.Partition == p.partition {
			return report, false, false
		}
	}
	found, err := Verify(ctx, p.path, VerifyOptions{FS: p.dir.opts.FS, Jobs: opts.Jobs, Progress: opts.Progress, FailFast: true})
	if err != nil || found.Damage > 0 || found.Warnings > 0 && !p.hasCoordinator() {
		return report, false, err == nil && !slices.ContainsFunc(found.Problems, isInRecords)
	}
	return RepairReport{Batches: found.Batches, Records: found.Records, End: l.writes.End()}, true, false
}

// lacksActiveFile finds what Verify cannot tell from a truncation while the log is open.
func (l *Log) lacksActiveFile() bool { return l.set().Active.CheckExists() != nil }

func isInRecords(p Problem) bool {
	f, _ := layout.ParseFile(p.File)
	return f.Kind == layout.Log
}

func init() {
	trace.Get = func(l any, offset int64) ([]trace.Step, error) { return l.(*Log).reader.TraceGet(offset) }
	trace.OffsetForTime = func(l any, timestamp int64) ([]trace.Step, error) { return l.(*Log).reader.TraceTime(timestamp) }
}

// Compact compacts the closed log in dir, so that only the last record of each key is left. It opens the log,
// calls [Log.Compact] with CompactOptions.Active, and closes it. Tombstones stay for a day; a negative
// CompactOptions.DeleteRetention removes them now. After an error or a crash, every key still has its last record.
//
// Compact removes nothing from a log that is open for writing (ErrLocked), or from a partition of a log directory
// whose topic is not compacted (ErrOption). The recorded settings of a compacted topic or log replace the defaults.
// A damaged end is not cut off, but gives a *CorruptionError.
//
// A directory that segment.File has written can be continued with a File afterwards. That removes the manifest, which
// lists the gaps that compaction has left, so Verify warns of those gaps until you compact again.
//
// A log that ships to a remote store drops its tombstones only once that store has the compacted segments. So compact
// it while it ships, with [Log.Compact] or through the running server.
func Compact(ctx context.Context, dir string, opts *CompactOptions) (CompactResult, error) {
	o := *cmp.Or(opts, &CompactOptions{})
	o.Active = true
	l, err := openToCompact(dir, o.DryRun)
	if err != nil {
		return CompactResult{}, fmt.Errorf("compact %s: %w", dir, err)
	}
	res, err := l.Compact(ctx, &o)
	return res, errors.Join(err, l.Close())
}

// openToCompact opens an existing log. The first open is read-only, because any other would create the log.
func openToCompact(dir string, readOnly bool) (*Log, error) {
	topic, err := compactedTopicOf(dir)
	if err != nil {
		return nil, err
	}
	opts := Options{
		ReadOnly: true, RefuseCut: true, CompactOnly: true, CleanupPolicy: CleanupCompact,
		MinCompactionLag: topic.MinCompactionLag, DeleteRetention: topic.DeleteRetention,
		SegmentBytes: topic.SegmentBytes, SegmentIndexBytes: topic.SegmentIndexBytes,
		IndexIntervalBytes: topic.IndexIntervalBytes, ProducerIDExpiration: topic.ProducerIDExpiration,
	}
	l, err := Open(dir, opts)
	if err != nil || readOnly {
		return l, err
	}
	if err := l.Close(); err != nil {
		return nil, err
	}
	opts.ReadOnly = false
	return Open(dir, opts)
}

// compactedTopicOf returns the settings of the topic that dir is a partition of, or those of a standalone log.
func compactedTopicOf(dir string) (Options, error) {
	dir, err := vfs.Abs(vfs.OS, dir)
	if err != nil {
		return Options{}, err
	}
	parent, name := filepath.Split(logfiles.Located(vfs.OS, dir))
	partition, notPartition := layout.ParseDir(name)
	_, err = vfs.OS.Stat(filepath.Join(parent, layout.RecoveryPointName))
	if notPartition != nil || errors.Is(err, fs.ErrNotExist) {
		return OptionsFromProperties(Options{}, checkpoint.ReadCompaction(vfs.OS, dir).Settings())
	}
	opts, err := recordedOptions(parent, partition.Topic)
	if err != nil {
		return Options{}, err
	}
	d, err := OpenDir(parent, opts)
	if err != nil {
		return Options{}, err
	}
	topic := d.TopicOptions(partition.Topic)
	if policy := topic.CleanupPolicy; !policy.Compacts() {
		err = &OptionError{Field: "cleanup.policy of " + partition.Topic, Value: policy.String(), Want: "compact"}
	}
	return topic, errors.Join(err, d.Close())
}

// recordedOptions returns options for reading a log directory with the settings that its last server or program
// gave a topic. A broker's settings take precedence, and OpenDir finds those itself.
func recordedOptions(dir, topic string) (DirOptions, error) {
	opts := DirOptions{ReadOnly: true, Topics: map[string]Options{}}
	if brokermeta.HadBroker(vfs.OS, dir) {
		return opts, nil
	}
	content, err := topicfile.Read(vfs.OS, dir, nil)
	if err != nil {
		return opts, err
	}
	used := content.Remembered.Used
	if own, ok := used.Topics[topic]; ok {
		opts.Topics[topic], err = OptionsFromProperties(Options{}, own)
	} else {
		opts.Log, err = OptionsFromProperties(Options{}, used.Defaults)
	}
	return opts, err
}
