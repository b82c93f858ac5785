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
//
// # Old message sets (magic 0 and 1)
//
// Before Kafka 0.11, a .log file was a sequence of single messages (LegacyRecord.java,
// AbstractLegacyRecordBatch.java). One file may mix formats. The magic is at byte 16 in all of them, so it
// can be read before the format is known. All numbers are big-endian. The first two columns are the field's
// position with each magic.
//
//	magic 0  magic 1  type    field
//	0        0        int64   offset
//	8        8        int32   size: the number of bytes that follow this field
//	12       12       uint32  CRC-32 (the one of zlib) of everything from byte 16 to the end
//	16       16       int8    magic: 0 or 1
//	17       17       int8    attributes. Bits 0 to 2 are the codec, which cannot be zstd. With magic 1,
//	                          bit 3 means log append time.
//	         18       int64   timestamp
//	18       26       int32   key length, or -1 for null
//	22       30       bytes   key
//	                  int32   value length, or -1 for null
//	                  bytes   value
//
// These are the bytes of a message with magic 1 in Kafka's MemoryRecordsTest.java:
//
//	00-08: 00 00 00 00 00 00 00 00  # offset 0
//	08-12: 00 00 00 20              # size 32 (44 in all)
//	12-16: 06 85 b3 64              # crc32 of bytes 16 onward
//	16-17: 01                       # magic 1
//	17-18: 00                       # attributes: none, CreateTime
//	18-26: 00 00 00 00 00 04 54 c3  # timestamp 283843
//	26-30: 00 00 00 04              # key length 4
//	30-34: 6b 65 79 31              # key "key1"
//	34-38: 00 00 00 06              # value length 6
//	38-44: 76 61 6c 75 65 31        # value "value1"
//
// A message with a codec is called a wrapper. It has no key. Its value decompresses to a sequence of whole
// messages, which may not be wrappers themselves. seglog writes old messages only when compaction removes
// records from a wrapper.
//
// A wrapper has the offset of its last message. With magic 0, the offsets inside are absolute. With magic 1,
// only their differences count, so that a broker can assign offsets without compressing again: 0 and 2 in a
// wrapper at offset 12 mean 10 and 12. A negative result is an error. If the wrapper's offset is 0, as some
// versions of librdkafka wrote it, the offsets inside count as they are.
//
// With magic 1, a wrapper has the largest timestamp of its messages. With log append time it has the time of
// the append, which holds for all of them.
//
// With magic 0, lz4's header checksum wrongly covers the frame's magic number too (it is 1a instead of 82),
// and is not checked (Lz4BlockInputStream.java). Snappy may lack its framing, as in today's batches.
package record
