// Package producerstate tracks the producers of a log, in order to deduplicate retried batches,
// fence replaced producers, and determine which transactions have ended (KIP-98, KIP-360, KIP-890).
// The rules are those of Kafka's ProducerStateManager.java, ProducerAppendInfo.java and
// ProducerStateEntry.java.
//
// A Manager holds that state as of one offset, called its end offset: the state reflects exactly the
// records below that offset. For each producer, the Manager keeps the epoch, the last five batches
// and the open transaction. Its only I/O is for snapshots. It has no lock of its own, so the caller
// must hold the log's append lock.
//
// An append uses the Manager in three steps:
//
//	verdict, err := m.Check(batch, origin) // refused, or a duplicate: write nothing
//	...                                    // write the batch
//	if txn, ok := m.Ends(batch); ok { ... }// an aborted one goes to the transaction index
//	m.Apply(batch)
//
// Check and Ends change nothing and Apply cannot fail, so a failed write leaves no trace. If the
// transaction index cannot be written, the caller skips Apply: the transaction stays open, and no
// read_committed reader gets past it. Batches that are replicated from a leader or replayed from this
// log are not checked.
//
// A read_committed reader stops at the last stable offset. That is the first offset of the earliest
// transaction that is still open, or whose marker is at or above the high watermark.
//
// A snapshot is the state at one offset, in the file <offset>.snapshot. When a log is opened,
// TruncateAndReload loads the newest valid snapshot, and the caller applies the later batches. The
// log takes a snapshot at the base offset of each new segment, and at the end offset on close.
// Snapshots are deleted with their segments. A damaged snapshot is removed, and the state is rebuilt
// from the previous snapshot or from the log. A snapshot has only the last batch of each producer, so the
// file RecentName is written with it.
//
// A snapshot of truncated records must never be used for the records that replace them, or a new
// batch could be mistaken for a duplicate. So truncation makes the removal of snapshots durable
// before it returns, and a snapshot that was being written meanwhile is dropped.
//
// A producer takes about 240 bytes of memory: 192 bytes, plus its entries in a map and a list. Check
// and Apply cost a map look-up, and allocate only for a new producer. Producers expire after a long
// idle time (see Manager.RemoveExpired), not when their records are deleted.
//
// # The snapshot file
//
// The format is Kafka's (ProducerSnapshot.json). All numbers are big-endian, and "at" is a position in bytes.
//
//	at  type    field
//	0   int16   version: 1
//	2   uint32  CRC-32C of everything from byte 6 to the end
//	6   int32   number of entries, which may be 0
//	10          the entries, of 46 bytes each, in no order
//
// Each [Entry] has these fields:
//
//	at  type   field
//	0   int64  producer id
//	8   int16  producer epoch
//	10  int32  last sequence of the last batch with data, or -1 if there is none
//	14  int64  last offset of that batch, or -1
//	22  int32  offset delta: the last offset of that batch minus its first
//	26  int64  timestamp of the last batch or marker
//	34  int32  coordinator epoch of the last marker, or -1
//	38  int64  first offset of the open transaction, or -1
//
// The first sequence of the batch is the last sequence minus the offset delta. Sequences wrap from 2147483647
// to 0, so the first may be the larger one.
//
// These are the bytes of the snapshot in Kafka's ProducerStateManagerTest.java:
//
//	00-02: 00 01                    # version 1
//	02-06: 5b 83 e0 57              # crc32c of bytes 6 onward
//	06-10: 00 00 00 01              # number of entries 1
//	10-18: 00 00 00 00 00 00 00 01  # producer id 1
//	18-20: 00 02                    # producer epoch 2
//	20-24: 00 00 00 01              # last sequence 1
//	24-32: 00 00 00 00 00 00 00 02  # last offset 2
//	32-36: 00 00 00 03              # offset delta 3
//	36-44: ff ff ff ff ff ff ff ff  # timestamp -1
//	44-48: 00 00 00 03              # coordinator epoch 3
//	48-56: 00 00 00 00 00 00 00 64  # first offset of the transaction 100
//
// If the version, the length, the number of entries or the checksum is wrong, the snapshot is damaged. Kafka
// overwrites a snapshot without truncating it, which can break the checksum. seglog writes a new file and
// renames it.
//
// Once a producer with an id has written to the log, seglog writes a snapshot at the log end at each roll,
// close and recovery. The snapshot of a roll is synced later, with the old segment. Recovery also writes the
// snapshots at the base offsets of the last two segments. A snapshot at a base offset is deleted with its
// segment. An open removes all other snapshots, except the latest if it is not below the last segment.
//
// # The file seglog.producers
//
// A log recognizes retries of a producer's last five batches, but a snapshot keeps only one. This file of
// seglog's own keeps all five. It is replaced whenever a snapshot is written at the log end.
//
//	uint32   CRC-32C of the rest of the file
//	int16    version: 1
//	varints  for each producer: its id; its epoch; 1 if it has written recently, or else 0; and the
//	         number of its batches
//	varints  after each producer, for each of its batches, oldest first: last offset, timestamp, last
//	         sequence and offset delta
//
// The varints are signed, with zigzag encoding. "Recently" means within the last 15 minutes, or within the
// time after which producers expire if that is shorter. A producer is left out if the snapshot says all there
// is to say about it.
//
// An entry counts only if one of its batches is the one that the loaded snapshot has for that id and epoch.
// It then supplies the batches before that one. A producer that has written recently does not expire while
// the file itself is recent, however old the producer's timestamps are.
//
// If the file is missing, damaged or of another version, the log knows the snapshot's batch and the batches
// after the snapshot, as Kafka does. It then refuses older retries as out of order.
package producerstate
