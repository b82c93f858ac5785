// Package journal implements group commit across the partitions of a log directory, so that appends
// to different partitions share one fsync.
//
// A log copies each small write into the journal, and the appender waits only for the journal's
// fsync. After a crash, Replay writes the same bytes to the same positions again, and the log then
// recovers as it would after its process was killed.
//
// An entry identifies its segment by a tag: an empty file next to the segment, with a random id in
// its name. A log fsyncs the segment and removes the tag before it truncates or replaces the segment.
// So an entry whose tag exists is always valid, and entries never need to be ordered or erased.
//
// A journal that is used on demand exists only while several logs wait for syncs: see demand.go.
// Copies of records that a log may have deleted leave the journal within a minute: see empty.go.
//
// The journal never fails an append. Whenever it cannot accept a write, the log fsyncs its own files.
//
// # The journal's files
//
// The files are at version 1. The journal is the file seglog.journal.run_logtool_replay/v1-RANDOM.journal in
// the log directory. seglog refuses a directory whose journal has another version in its name.
//
// The file holds entries, zeros, and the remains of overwritten entries. A reader searches for the magic, and
// takes each entry whose id has a tag and whose checksum is right. Their order does not matter. All numbers
// are big-endian, and "at" is a position within the entry.
//
//	at  bytes   field
//	0   4       magic: f5 53 4a 31
//	4   4       CRC-32C of the rest of the entry
//	8   8       id of the tag
//	16  4       position in the segment's .log file
//	20  4       length, which is 128 KiB at most
//	24  length  the batches, as the .log file has them
//
// The writer holds a lock on the empty file v1-RANDOM.lock beside the journal. While it does, the page cache
// has every record, so readers skip that journal. A journal without this file is valid too.
//
// The file v1-RANDOM.missing lists the partitions that had no directory at a replay, in the format of Kafka's
// offset checkpoints. Version 0.2.0 ignores this file, and removes the journal.
//
// # Tags
//
// A tag is an empty file named BASE-2147483647-ID.checkpoint.part in a partition's directory. It says that
// the entries with the id ID belong to the segment with the base offset BASE. Both numbers are decimal, and
// BASE has 20 digits. seglog syncs the segment and removes the tag after a roll, before a truncation, at a
// close, when it retires or empties the journal, and at the end of a replay.
//
// A replay must not overwrite what another program has written since the crash. Version 0.1.0, which has no
// journal, takes a file of this name for a leftover and removes it. A broker removes
// seglog.untouched.deleted, without which no tag counts. In a copy of the directory, an earlier pass of rsync may
// have left a tag. It does not count if the log's state, its manifest or an intact batch contradicts its entries.
//
// # The record of a truncation
//
// A truncation inside a batch overwrites that batch with its remaining records. A crash can tear that write,
// so the new batch is first stored in the file 09223372036854775807.snapshot.deleted in the log's directory.
// The type [Tail] is its content.
//
//	at  type     field
//	0   4 bytes  magic: "SLTR"
//	4   uint32   version: 1
//	8   int64    a random id
//	16  int64    base offset of the segment
//	24  int64    position of the batch
//	32  bytes    the new batch
//	    uint32   CRC-32C of everything above
//
// The truncation has these steps:
//
//  1. The log is synced. The file is written and synced, with the suffix .tmp in place of .deleted. A full
//     disk fails this step, and nothing has changed then.
//  2. The manifest commits the truncation (see package removal), and later segments and index entries are removed.
//  3. The file gets its name, and the directory is synced.
//  4. The batch is written, and the segment is truncated after it and synced.
//  5. The file is removed, and the directory is synced.
//
// If the file exists, an open for writing repeats steps 4 and 5. So do logtool's commands repair and reindex
// and, in a log directory, replay. Until then, readers see the log as it will be, and "logtool verify" warns
// with truncation_pending. The file is removed without effect if the log's state or a copied note of the durable end
// shows that the truncation has ended: two passes of rsync can leave such a file.
//
// Kafka and releases before 0.7.0 remove a file of this name, so it is never replayed over their appends.
// They find the old batch, the new one, or a torn one.
package journal
