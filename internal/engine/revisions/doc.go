// Package revisions tells whether a reader's position is still valid: whether records were replaced, and from which
// offset, and whether the reader has missed a deletion. Records are replaced after a truncation, after a loss, and when
// the log is deleted or an older copy is put back.
//
// A position is valid only if something confirms it. This is the evidence, from the strongest to the weakest:
//
//  1. A sample, which is a checksum of the record before the position. Compaction and retention remove that record.
//  2. The writer of that offset, from the manifest. Each open and each truncation begins a writer with a random id.
//  3. The log's [Identity], together with the leader epoch of that offset. A loss, a restore and a broker's truncation
//     begin an epoch. A copy of the files that is put back does not, so only the first two show that.
//
// The manifest also has the offset of each truncation. Expired tombstones and erasures are in the log's state.
//
//   - Within a process, [Samples.FindCut] compares a read-only log with its reopened files at each refresh.
//   - A reader keeps a [Revision] with its position, and passes it to [Check].
//   - A consumer keeps a [Running] revision, whose check uses only memory, and stores its text with each commit.
//
// Consumers store that text, so later releases must accept it.
//
// # The text of a revision
//
// The text is "r1", followed by bytes in URL-safe base64 without padding. The last four bytes are the big-endian
// CRC-32C of the others, which are signed varints. A number in parentheses is subtracted from the value.
//
//	 1  Identity.Origin
//	 2  Identity.Manifest (1)
//	 3  Identity.Topic: one more than the CRC-32C of the topic id
//	 4  Identity.Open
//	 5  the manifest's count of truncations
//	 6  the value of "erasures" in seglog.state
//	 7  an offset below which the reader needs no tombstone, or -1 if a consumer has had no record yet
//	 8  the offset up to which the log was compacted when the reader passed its compacted part (7)
//	 9  the value of "expired-cut" in seglog.state
//	10  the position
//	11  the leader epoch of the offset before it, or -1
//	12  the id of the writer of that offset; 0 if the log knew none, and -1 if the reader has read nothing
//	13  the first offset of that writer
//	14  the offset before the position, or -1 if no record with that offset can be read
//	15  the CRC-32 (IEEE) of that record; appendSampled has the bytes that it covers
//	16  the first offset that number 18 covers (14)
//	17  how many records number 18 covers. That checksum is compared only if the batch still has them all
//	18  the CRC-32 of the records of that batch, up to that offset (15)
//	19  an offset up to which the offsets from the position on have no committed record (10)
//	20  a checksum of the aborted transactions that span the position, or -1 if one was open; see outcomesAt
//	21  the log start when the reader began, or 0 if that is unknown
//
// Unless the position is the log end, the numbers 10 to 18 follow once more, for the log end. From each of the first
// six, its value for the position is subtracted.
//
// Releases before 0.11.0 wrote decimal numbers, separated by spaces: those above with the numbers 1, 5, 14, 18, 11,
// 15, 16, 17, 10, 19, 7, 6 and 12, without any subtraction. Releases before 0.10.0 wrote the first five or eight.
//
// A commit in __consumer_offsets has the text as the value of its header seglog.revision.v1.
// A Dir lowers the commits to its own partitions when records are replaced. So such a commit has a short text: the
// numbers 5 and 7 in decimal, with a space between them. Releases before 0.10.0 wrote none there, and ignore it.
package revisions
