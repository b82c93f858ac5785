// Package txn runs transactions across the partitions of a seglog.Dir and the offsets of
// its consumer groups. It keeps Kafka's topic __transaction_state.
//
//	node, err := embedded.Open(path) // or Open, for a Dir that is open already
//	producer, err := node.Transactions().Init(ctx, "billing-1", time.Minute)
//	tx, err := producer.Begin(ctx)
//	defer tx.Abort(ctx)
//	_, err = tx.Append(ctx, "debits", 0, debit)
//	_, err = tx.Append(ctx, "credits", 3, credit)
//	err = tx.Commit(ctx)
//
// Readers get both records or neither. To read, write and commit
// offsets in a loop, use consumer.ExactlyOnce.
//
// The type of an error says what to do next: see RetryError, AbortError and FatalError.
//
// # Steps of a transaction
//
// Each step is on disk before the next begins:
//
//  1. The coordinator writes which partitions take part (Ongoing).
//  2. The producer writes its records and offsets.
//  3. The coordinator writes the decision (PrepareCommit or PrepareAbort).
//  4. It writes a marker to each partition.
//  5. It writes the end (CompleteCommit or CompleteAbort).
//
// After a crash, Open finishes every transaction that has a decision. In a stopped broker's directory, one with a
// partition on another broker stays unfinished until its cluster runs again.
//
// The coordinator forgets a transactional id that has long been idle, or when there are more than Options.MaxIDs. A
// Producer does not notice that, because its next Begin registers the id again. A Kafka client gets
// INVALID_PRODUCER_ID_MAPPING, and must initialize again.
//
// # Serving Kafka clients
//
// The methods of Coordinator that take or return a Session answer Kafka's requests.
// KafkaErrorOf gives the codes of their errors.
//
// # The records of __transaction_state
//
// The topic is compacted, and has a record for each change of a transactional id. The last record of an id is
// its state, and a record without a value removes the id. An id's partition is Java's string hash of the id,
// without its sign, modulo the number of partitions. [ParseRecord] decodes the records, whose format is
// Kafka's (TransactionLogValue.json). All numbers are big-endian.
//
// The key is an int16 of 0, and then the transactional id as an int16 length and UTF-8.
//
// seglog reads values of the versions 0 and 1, and writes version 1. Version 0 has an int16 length before a
// string, and an int32 count before a list. Version 1 has an unsigned varint of the length plus one in both
// places. It also has tagged fields after each topic and at the end.
//
//	int16  version
//	int64  producer id
//	int16  producer epoch
//	int32  timeout in milliseconds
//	int8   state: 0 Empty, 1 Ongoing, 2 PrepareCommit, 3 PrepareAbort, 4 CompleteCommit, 5
//	       CompleteAbort, 6 Dead, 7 PrepareEpochFence
//	list   the topics, each a name and a list of int32 partitions; null in the state Empty
//	int64  time of this change, in milliseconds since 1970
//	int64  time at which the transaction started, or -1
//
// These tagged fields may follow at the end:
//
//	tag    type   meaning
//	0      int64  the previous producer id
//	1      int64  the next producer id, when the epochs have run out
//	2      int16  2 if the end of the transaction raises the epoch (KIP-890)
//	3      int16  the epoch of the next producer id
//	10000  int8   seglog's own, with the value 1: the producer lives in the coordinator's process, so
//	              the next Open aborts the transaction. A broker skips this tag.
//
// The records of a decision and of its end have a header seglog.outcome.v1 for each partition in which the
// transaction has records. The header identifies a transaction whose marker is lost, and Kafka ignores it.
// Its value is text, such as "orders-0 281474976710656 17 20 true". That is the partition, the producer id,
// the offset of the first record, the offset after the last one, and whether the transaction is committed. In
// __consumer_offsets the two offsets may cover only the first record.
//
// The reserved producer ids are in the file seglog.producer-ids, which package internal/files/checkpoint
// describes.
package txn
