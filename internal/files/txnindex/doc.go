// Package txnindex lists the aborted transactions of one segment, so that a
// read_committed reader can leave out their records.
//
// This package takes a missing file for a segment without aborted transactions. The file can always be
// rebuilt from the log.
//
// # The file format
//
// The file <base>.txnindex is Kafka's (TransactionIndex.java, AbortedTxn.java). It is a list of entries of 34
// bytes, without a header or a checksum, and is not preallocated. Each aborted transaction with data has an
// entry, in the order of the markers. All numbers are big-endian, and "at" is a position within the entry.
//
//	at  type   field
//	0   int16  version: 0
//	2   int64  producer id
//	10  int64  offset of the transaction's first record, which may be in an earlier segment
//	18  int64  offset of the abort marker, which is in this segment
//	26  int64  last stable offset right after the abort, without regard to the high watermark
//
// These are the bytes of the entry in Kafka's TransactionIndexTest.java:
//
//	00-02: 00 00                    # version 0
//	02-10: 00 00 00 00 00 0f 01 c5  # producer id 983493
//	10-18: 00 00 00 00 00 00 00 89  # first offset 137
//	18-26: 00 00 00 00 00 00 01 2b  # last offset 299
//	26-34: 00 00 00 00 00 00 00 c8  # last stable offset 200
//
// The last stable offset is the start of the oldest other open transaction, or else the offset after the
// marker. On a follower it may be larger, because the entry is made after a whole append of several batches.
//
// Kafka takes a missing file to mean that nothing was aborted. In a log with transactions, seglog writes an
// empty file to say that, and the log searches its batches where the file is missing.
//
// A partial entry at the end does not count. seglog overwrites it, while Kafka would append after it and then
// misread the file.
//
// # Look-up
//
// For a read from the offset "fetch" up to, but not including, the offset "upper", an entry counts if its
// last offset is at least fetch and its first offset is below upper. The search ends at the first entry whose
// last stable offset is at least upper. Until then it continues in later segments, which may have the abort
// marker.
//
// # Damage
//
// seglog rebuilds the file if its length is not a multiple of 34. It also does so if an entry has another
// version, a first offset above its last, or a last offset that does not rise or is below the base offset.
// It does so too if the file does not match the checksum in seglog.manifest, which a segment gets when seglog seals,
// rewrites or closes it. Entries without a checksum are compared with the segment's batches before their first use.
// Kafka checks only the base offset and the first byte of the version.
package txnindex
