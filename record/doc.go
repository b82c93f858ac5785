// Package record encodes and decodes the records of a Kafka log.
//
// Records travel in batches. A batch is the unit of write, checksum, atomicity
// and damage: it is written whole, and it is good or bad as a whole.
// docs/reference/format/record-batch.md has the bytes.
//
// Today's format is magic 2. Magic 0 and 1 are read too. Only compaction writes them, with
// [LegacyBuilder].
//
// [Batch] is a view of the bytes of one batch. [Iterator] walks the records in
// it, [Builder] makes one. All three work on memory: this package reads no
// files. None of them is safe for concurrent use, except that the methods of
// Batch that only read may run at the same time.
package record
