// Package manifest records what a log must contain: its sealed segments, and each change that has removed
// records. [Manifest.Explain] is the one place that tells a deletion from a loss.
//
// # The file seglog.manifest
//
// The file is in the directory of each log. An offset that is absent from the log, and that no line of the
// file explains, is lost; docs/operate/absent-partition.md says what follows from that.
//
//	version 2
//	log 50308357340083990 1; start ffb21f9b
//	segment 0 1200 1200 1048511 2864051702 917340266 1047637 1798761600113204518 ba88aa98
//	segment 1200 2400 2400 1048490 40177315 3310958841 1047616 1798761660271530077 07a4241b
//	swap 0 2391 2400 20114 1502276930 2209871455 19240 1798761720904417362; rewritten 2 0 2400 8a438c0f
//	swapped 1 9d6b0640
//
// Each line after the first has one or more edits, separated by a semicolon and a space. The line ends with a
// space and eight hex digits, which are the CRC-32C of what precedes that space. An edit is a word and up to
// eight decimal numbers, of which trailing zeros are left out. Zero bytes follow the last line. A reader
// applies the lines before the first damaged one. If it meets an unknown word, it has no valid manifest.
//
//	log ID NUMBER REBUILT SHIPPED   Begins the manifest. The id is random. The numbers are those of
//	                                Manifest. Two more may follow; see "The lineage".
//	start OFFSET OFFLOADED          The local segments below the offset were deleted or offloaded.
//	deleted OFFSET                  The log start offset of a log that has remote segments.
//	segment BASE END NEXT SIZE ...  A sealed segment, in place of those that have any of its offsets.
//	                                The segment at NEXT must exist too. From END to NEXT there is a gap.
//	                                A size of -1 fits any file. Four more numbers describe the content;
//	                                see below.
//	times FIRST NEXT OLD NEW        The smallest and the largest timestamp of the records in a sealed
//	                                segment, local or offloaded. "unlist", and a change of those offsets
//	                                that is no swap, end it.
//	aborted BASE ENTRIES CRC        The CRC-32C of the first entries of a .txnindex. It is written after
//	                                a roll, a swap and a clean close. An index that does not match is
//	                                rebuilt. The CRC begins at 1, so an empty index has "0 1", and "0 0"
//	                                is no checksum.
//	writer OFFSET ID                A writer with a random id begins at the offset, because an open of
//	                                the log has appended there, or a truncation ends there. The last 256
//	                                are kept.
//	end N OFFSET BASE POSITION ...  Commits a truncation, or a roll after a gap; see "A new end".
//	completed                       The other files have that end.
//	unlist OFFSET                   Forgets the segments that reach beyond the offset.
//	swap BASE END NEXT SIZE ...     A segment that is about to replace others, with the numbers of
//	                                "segment". If no "swapped" follows, the next open compares the file
//	                                with these numbers to see whether the swap has happened.
//	swapped HAPPENED                1 if the swap has happened, and 0 if it was undone.
//	shipped NUMBER                  The remote store has the changes up to this one.
//	checked NUMBER                  The log has taken what it lacked from the store's point with this
//	                                number.
//
// Version 1, which releases before 0.11.0 wrote, has no "end". It has the three edits before that as
// "segment FIRST NEXT 0 OLD NEW", "segment BASE 0 0 ENTRIES CRC" and "segment OFFSET -1 0 ID". Both versions may
// have these forms, because the first new line changes only the header.
//
// # A new end
//
// The edit "end" has the fields of [NewEnd], in their order. Its number N follows those of the changes in its line.
// The line also has what the manifest says afterwards: "truncated", "unlist", "start", and a "segment" for a gap.
//
//	truncated 2 9 1; writer 9 81733; unlist 9; start; segment 5 9 11 -1; end 3 11 5 276 9 1 7150263318 26 0ce96cdc
//	completed d9a9f86b
//
// The other files may lack that end while no "completed" follows, and the key "manifest" in seglog.state is below N.
// Package removal says who completes it.
//
// # Changes
//
// The other edits are called changes. The first number of each, N, rises from one change to the next.
//
//	truncated N OFFSET COUNT 0 KEPT INEXACT  The log was truncated for the COUNT-th time. Offsets from
//	                                         OFFSET on are not fetched from an earlier point. If the
//	                                         truncation ends in a gap, no record below KEPT was removed.
//	                                         The truncations up to the count INEXACT may have too low an
//	                                         offset.
//	rewritten N FROM TO 0 SWAP               Compaction, packing, an erasure, a repair or a fetch has
//	                                         changed these offsets. Since 0.11.0, SWAP is 1 for the first
//	                                         three, whose gaps are no loss.
//	lost N FROM TO                           The same, for a repair of a log that ships. It becomes
//	                                         "rewritten" once the log has been opened with its store.
//	adopted N FROM                           The log may have other records from there on: a Kafka
//	                                         broker has had it, or it has used unsynced offsets again
//	                                         after a crash.
//	resumed N END PREVIOUS CRASHED           The log was opened without its store, and ended at END. N
//	                                         jumps from PREVIOUS by a random amount, so no other copy of
//	                                         the log has it. CRASHED is 1 after a crash.
//	conflict N FROM TO                       The log differs from its copy in the store, and does not
//	                                         open until it is repaired.
//
// A restore point (see package backup) stores the manifest's id and the number of its last change. The log
// may differ from that point only where a later change says so.
//
// The manifest keeps 128 changes. Beyond that it merges the oldest two of one kind into one range, which
// includes the offsets between them. So a backup that is more than 120 changes old is compared less strictly:
// a difference in those offsets passes as a recorded change.
//
// Readers need the exact offsets of truncations, which such a merge would lose. So since 0.8.0, "truncated"
// edits with the number 0 precede the changes. They list each truncation unless a later one went to a lower
// offset. These edits are not changes, and are merged only below the log start. Such an edit later in the
// file lowers the offset of the last truncation; it is written if the log opens with a lower end.
//
// # The content of a segment
//
// Two versions of a segment can have the same size, for example when a fixed set of keys is compacted again.
// So "segment" and "swap" have four more numbers:
//
//  1. the CRC field of the first batch;
//  2. the CRC field of the last batch;
//  3. the position at which the last batch begins;
//  4. the file's ctime in nanoseconds, or 0. Outside Linux and macOS it is the modification time.
//
// Version 0.5.0 neither writes nor reads these numbers. If they are absent, the next open for writing adds
// them.
//
// An open skips a file that has the listed size and time, if that time is before the manifest's own. Of any
// other file it reads these two batch headers, whatever its size. So a copy of the directory opens too. A
// file that differs only between its first and its last batch is not noticed, but no compaction gives such a
// file other records.
//
// # Extra segments
//
// A segment is not part of the log if it begins inside a listed one that has its listed content, or in the gap that a
// compaction has left after such a one. The same holds inside and after the segment with which the log was closed. A writer
// refuses such a log, a reader leaves the segment out, and a repair sets it aside. The file extra.go of package logfiles
// has the exceptions for a crash and for a broker.
//
// # Writing
//
//   - A change is appended and synced before any other file changes. So are "end" and a new log start.
//   - The background flush after a roll appends "segment", without an fsync. If a crash loses the line, the
//     next open reads where that segment ends.
//   - Before 0.11.0, a roll after a gap synced "segment" without "end". If the segment at NEXT is absent, and the
//     recovery point is still below NEXT, an open drops the entry and reports no loss.
//   - Only the first append after an open writes here, without an fsync. So only the store can show that the last segment has lost
//     records since the last recovery point.
//   - A compaction.Cleaner or Packer appends "swap" to the manifest of a closed log, so a program may swap
//     the files itself. They refuse sources that have lost records.
//   - At least 1 KiB of zeros follows the last line, so a removal needs no free space. If the file system
//     refuses even that write, retention creates the file seglog.removing, if need be by renaming an index, and
//     removes the segments. While that file exists, absent first segments count as removed. It is deleted once
//     the manifest has the new start.
//   - The file is replaced when it has more than 192 outdated edits plus one for every two current ones, when
//     it has a second hard link, and after an I/O error.
//
// # The lineage
//
// Readers know a log by its origin, its writers and its truncations; see package revisions. The origin is the id of the
// log's first known manifest. Since 0.11.0, a rebuilt manifest has it as the fifth number of "log". The sixth is 1 if the
// log was created with that first manifest, so that another origin proves another log.
//
// A backup stores the lineage as one line: "log" with the id 0, the last 64 writers, and the last 64 truncations as edits
// with the number 0. A restore, a standby and "logtool recover" write a file with only that line, and a state without the
// key "manifest". The manifest is then rebuilt, and keeps all of the line. In the other cases below it keeps only the origin.
//
// # Rebuilding
//
// The key "manifest" in seglog.state has the number of a change that is on disk. In the following cases the
// manifest is rebuilt from the files, with a new id. Each case decides which gaps between segments count as
// removals, and not as losses.
//
//   - A release before 0.5.0 has written the log, so the state lacks that key. The gaps below the state's
//     known-gaps-offset count as removals.
//   - A broker has loaded the log, so seglog.untouched.deleted is gone from a broker's directory. All gaps
//     count as removals, unless the earlier manifest, an index, or the broker's checkpoints and settings show
//     a loss.
//   - The partition was copied from a broker: it has no state and no manifest, and was never shipped. The
//     same gaps count as in the previous case.
//   - A broker has compacted the log in another directory: seglog.untouched.deleted is absent, and segments
//     were merged, or were added and changed since the clean close. Again the same gaps count.
//   - The file is lost, damaged or older, so its number is below the state's. The gaps that the store's copy
//     has too count as removals.
//
// Without the broker's metadata log, its checkpoints show a loss only if all of this holds: the broker has
// stopped cleanly, cleaner-offset-checkpoint exists and does not list the partition, and the log is not
// opened with a policy that compacts. If that file is absent, a Dir creates it with the offset 0 for each
// partition.
//
// If a broker's topic has remote.storage.enable=true, absent first segments count as offloaded, and the log
// starts at its first local segment. seglog keeps their leader epochs, by which the broker finds them.
// Without the metadata log, a partition counts as tiered if log-start-offset-checkpoint lists it with the
// offset 0, or lists it in a directory that has a partition of __remote_log_metadata.
package manifest
