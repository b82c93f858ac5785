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
// Readers with seglog.ReadCommitted get both records or neither. To read, write and commit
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
// After a crash, Open finishes every transaction that has a decision.
//
// # Serving Kafka clients
//
// The methods of Coordinator that take or return a Session answer Kafka's requests.
// KafkaErrorOf gives the codes of their errors.
package txn
