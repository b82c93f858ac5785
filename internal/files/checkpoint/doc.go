// Package checkpoint reads and writes the small text files that Kafka keeps next to its logs
// (offset checkpoints, partition.metadata, meta.properties and the clean shutdown marker), and
// four of seglog's own. docs/reference/format/checkpoints.md describes Kafka's files, durable-end.md
// beside it describes [DurableEnd], and the sections below describe the others.
//
// Kafka's files and the state are derived or optional. A caller that reads a damaged one gets a
// *CorruptError, treats the content as unknown, and writes a new file. Writing goes through a
// temporary file and a rename, so that a full disk or a crash leaves the previous content in place.
// StateFiles is the exception: it overwrites two copies in turn.
//
// The functions keep no state and may be called concurrently. Slices passed in
// are not kept.
//
// # The file seglog.state
//
// Each log stores its [State] in the file seglog.state, and once more in seglog.state.copy. The file has the
// shape of Kafka's checkpoints: a line with the version 1, a line with the number of entries, and a line for
// each entry. An entry is a key, a space and a decimal number that is not negative. The last line has the
// CRC-32C of all bytes before it. If that is wrong or missing, the file is not used.
//
//	1
//	8
//	log-start-offset 0
//	recovery-point 41022
//	durable-end-offset 41022
//	clean-end-offset 41022
//	clean-segment 0
//	clean-size 1048576
//	sequence 7
//	padding ................................................................................................................................................................................................................................................................................................................................................................
//	crc 8b037c98
//
// Version 0, which releases before 0.11.0 wrote, always has 512 bytes, and lacks the keys that did not fit.
//
// Only the first two keys are required. A missing number counts as 0, unknown keys are skipped, and a known
// key must not appear twice. An older release drops the keys that it does not know when it writes the file;
// the fields of [State] say which releases do that.
//
//	log-start-offset    the first offset that can be read
//	recovery-point      the offset below which everything was on disk
//	producers           1 once a producer with an id has written below the recovery point
//	first-dirty-offset  the offset below which the log is compacted
//	known-gaps-offset   the offset below which there may be gaps between segments; it is used when the
//	                    manifest is rebuilt
//	joined-offset       the offset below which packing may have joined batches, so that a truncation
//	                    splits even a producer's batch
//	packed-offset       the offset below which packing in the background is done
//	offloaded           1 while some segments are only in the remote store
//	truncations         how often the log was truncated
//	truncated-to        the offset of the last truncation
//	epochs              who chooses the leader epochs: 1 the log, 2 its program, 3 the log that it
//	                    copies. Without the key, an epoch above 0 counts as the program's, unless a
//	                    broker or an epoch floor explains it.
//	foreign-epoch       the last epoch that the log has not begun by itself; the higher ones are called
//	                    automatic
//	automatic-end       the offset at which the automatic epochs end, if "epochs" is not 1
//	relabeling          1 while the batches of the automatic epochs are rewritten with foreign-epoch
//	epoch0-end          if epoch 0 has lost records, the offset that it may have reached
//	compact             if the program of a single log compacts it: 1 for the policy "compact", and 2
//	                    for "compact,delete"
//	compact-lag         that program's min.compaction.lag.ms
//	tombstones          that program's delete.retention.ms
//	segment-files       1 if the directory had only segments, and has since been opened only for
//	                    compactions and repairs. A segment.File that writes there removes the state
//	                    and the manifest.
//	erasures            since 0.8.0: rises to an odd number before an erasure replaces a segment, and to
//	                    the next even number afterwards. It is at least the time in milliseconds, so
//	                    that it does not repeat if the key was dropped. A reader that sees it change
//	                    opens the segments again. An erasure that replaces no segment raises it too, unless
//	                    the log has never lost a record.
//	erased-after        since 0.10.0: the value of "erasures" before the last erasure
//	erased-from         since 0.10.0: that erasure concerns only readers that have passed this offset
//	expired-offset      since 0.10.0: the offset after the highest tombstone that compaction has removed.
//	                    It rises before the swap, and to the offset of a truncation in the compacted part.
//	expired-cut         since 0.11.0: a random id, if such a truncation has set expired-offset
//	high-watermark      since 0.10.0: that of a replicated log without a Dir. It falls before the log
//	                    uses an offset again, and rises up to five seconds late.
//	lost-from, lost-to  since 0.10.0: a gap among these offsets is a loss. A restore writes them for a log
//	                    that was backed up with lost segments. They are removed once it has a manifest.
//	timed-above         since 0.10.0: one more than an offset from which each batch has its largest
//	                    timestamp in its header. An open for writing sets it if it is absent. It is
//	                    removed before a batch without that timestamp is copied.
//	manifest            the number of a change that seglog.manifest has on disk. It stays below that of
//	                    an "end" until the files have it, and is missing if the last writer kept no manifest.
//	durable-end-offset  an offset that the log has reached on disk
//	clean-end-offset    after a clean close: the log end offset
//	clean-segment       after a clean close: the base offset of the last segment
//	clean-size          after a clean close: the size of that segment's .log file
//	clean-crc           after a clean close of a log that was ever truncated: the CRC of its last batch
//	sequence            the number of this change of the state
//	padding             dots instead of a number, so that the size is a multiple of 512 bytes
//
// The keys clean-end-offset, clean-segment and clean-size appear together, and hold only while the segment
// has that size.
//
// The recovery point may lie in a gap above the last record. A log that ends below its durable end has lost
// durable records. The manifest commits a new start and a new end first, so the state may lag; see package removal.
//
// Both files are overwritten in place, as [StateFiles] explains. With an even sequence, seglog.state is
// written and synced first, and with an odd one the copy is. After a crash one file may be older, or damaged
// if the disk does not write it atomically. A reader takes the valid file with the higher sequence. A
// file that has a second hard link is not overwritten, but replaced by a rename.
//
// If both files are lost, the next open checks all segments and takes the log start from the manifest. In a
// broker's directory, log-start-offset-checkpoint counts as well.
//
// # The file seglog.epoch-floor
//
// This file lies in the log directory. It has the lowest leader epoch that a log of the directory may give to
// new batches after a restore or a rewind. The packages backup and rewound say how that number is chosen.
//
//	version 1
//	leader_epoch 10000
//
// # The file seglog.producer-ids
//
// This file lies in the log directory, and has the first producer id that is not reserved. seglog replaces
// the file before it uses a block of 1,000 ids.
//
//	version 1
//	next 1767225600001000
//
// A block starts at the largest of three numbers: the one in the file, 2^48, and the time in microseconds. A
// Kafka cluster counts from 0, so the two never give out the same id. If the file is lost, the clock keeps
// the new ids above the old ones. If the file is ahead of the clock, a start skips a random number of blocks,
// because the directory that this one was restored from may have used the next ones.
package checkpoint
