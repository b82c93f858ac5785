// Package consumer reads the partitions of a seglog.Dir as a Kafka consumer reads those of
// a broker: alone or in a group, and committing how far it has come.
//
//	node, err := embedded.Open(path)
//	c, err := node.NewConsumer("billing") // or New, for a Dir that is open already
//	err = c.Subscribe("orders")
//	for rec, err := range c.Records(ctx) { ... }
//	err = c.Close()
//
// The coordinator is an offsetslog.Store in the same process, mostly in the same Dir. Queue
// adds retries and dead letters.
//
// # What is committed
//
// A consumer commits its position: the offset of the next record to read, after any
// transaction markers. It commits when everything below is done:
//
//   - automatically, every Options.AutoCommitInterval, when partitions are given up, and by Close.
//     Records count as done only when the caller has asked for the next ones;
//   - by CommitSync and CommitAsync, when the caller says so;
//   - with Options.MaxInFlight, up to the first record that Complete was not called for, in
//     whatever order the others were: see SafePosition.
//
// A later commit is never undone by an earlier one, nor is one sent for partitions that
// have gone. What is committed is on disk, and so are the records it is about.
//
// # What is promised
//
// A record is delivered at least once: a crash, or a rebalance, between the work and the
// commit has it delivered again. Dedup recognizes it by an id. For results that take effect
// once, store the position with them: in a database as examples/sqlconsumer does, or in a
// Dir with [ExactlyOnce].
//
// docs/reference/kafka-differences.md lists where this differs from Kafka's consumer.
//
// # Concurrency
//
// Poll and Records are for one goroutine at a time; they call the Listener. All other
// methods may be called from any, also while a Poll waits. Heartbeats and asynchronous
// commits are sent by goroutines of the consumer, which end with Close.
package consumer
