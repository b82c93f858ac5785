// Package revisions tells whether a reader's position is still valid: whether records were replaced, and from which
// offset, and whether the reader has missed a deletion. Records are replaced after a truncation, after a loss, and when
// the log is deleted or an older copy is put back.
//
// There are three kinds of evidence. The manifest has an id and a record of each truncation. A leader epoch begins
// where the log ended after a truncation. And samples, which are checksums of single records, show the changes that
// nobody has recorded. Expired tombstones and erasures are in the log's state.
//
//   - Within a process, [Samples.FindCut] compares a read-only log with its reopened files at each refresh.
//   - A reader keeps a [Revision] with its position, and passes it to [Check].
//   - A consumer keeps a [Running] revision, whose check uses only memory, and stores its text with each commit.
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
//  4. a CRC-32 (IEEE) of the records of that batch, up to that offset; appendSampled has the bytes that it
//     covers;
//  5. the leader epoch of the offset before the committed one;
//  6. the CRC-32 of that record alone, which compaction and packing do not change;
//  7. the first offset that number 4 covers;
//  8. how many records number 4 covers. That checksum is compared only if the batch still has them all;
//  9. the position;
//  10. an offset up to which the offsets from the position on have no committed record;
//  11. an offset below which the reader needs no tombstone, or -1 if a consumer has had no record yet;
//  12. the value of "erasures" in seglog.state;
//  13. the id of the open that has appended the offset before the position, from the manifest, or 0. It is compared
//     if the record of number 3 is gone.
//
// Releases before 0.10.0 wrote five or eight numbers, and the missing ones count as 0. A text with fewer than five
// numbers is no Revision.
//
// A Dir lowers the commits to its own partitions when records are replaced. So such a commit has a short text, of only
// the numbers 2 and 11. Releases before 0.10.0 wrote none there, and ignore it.
package revisions
