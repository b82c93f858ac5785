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
package producerstate
