// Package revisions tells whether another process has replaced the records of a read-only log, and from which offset.
// Records are replaced after a truncation, after a loss, and when the log is deleted or an older copy is put back.
//
// There are three kinds of evidence. The manifest has an id and a record of each truncation. A leader epoch begins
// where the log ended after a truncation. And samples, which are checksums of single records, show the changes that
// nobody has recorded.
//
//   - Within a process, [Samples.FindCut] compares a log with its reopened files at each refresh.
//   - Across restarts, a reader stores the text of [Of] with its position, and passes it to [ReplacedSince].
//
// Consumers store that text, so later releases must accept it.
//
// # The text of a revision
//
// A commit in __consumer_offsets has the text as the value of its header seglog.revision.v1. The text
// consists of decimal numbers, separated by spaces:
//
//  1. the id of the log's manifest, or 0 without one;
//  2. the manifest's count of truncations;
//  3. the offset before the committed one, or -1 if no record with that offset can be read;
//  4. a CRC-32 (IEEE) of the records of that batch, up to that offset; writeSampled has the bytes that it
//     covers;
//  5. the leader epoch of the offset before the committed one;
//  6. the CRC-32 of that record alone, which compaction and packing do not change;
//  7. the first offset that number 4 covers;
//  8. how many records number 4 covers. That checksum is compared only if the batch still has them all.
//
// The last three numbers are optional, and are absent if number 3 is below 1. A text with fewer than five
// numbers is no revision.
package revisions
