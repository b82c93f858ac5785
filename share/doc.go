// Package share coordinates share groups (KIP-932) in a seglog.Dir. The members of such a group take
// records from the same partitions, and acknowledge each record. Package server serves them to Kafka's
// clients. For a work queue inside your process, see consumer.Queue.
//
//	c, err := share.Open(dir, store, share.Options{})
//	joined, interval, err := c.Heartbeat(ctx, offsetslog.ShareHeartbeatRequest{...})
//	fetched, buffer := c.Fetch(ctx, share.FetchRequest{...})
//	errs := c.Acknowledge(ctx, group, member, acks)
//
// # States of a record
//
//	available  -> acquired      a fetch; the delivery count rises
//	acquired   -> acknowledged  Accept
//	acquired   -> available     Release, an expired lock, or ReleaseAll
//	acquired   -> archived      Reject; or one of those three at the delivery limit
//
// With a dead-letter topic, a record is archiving before it is archived, until its dead letter is on
// disk. The start offset of a partition moves over the acknowledged and archived records at its front.
//
// # Promises
//
//   - Acknowledge returns when the new states are on disk. A record that it has confirmed as accepted or
//     rejected is never delivered again, unless you move the start offset back.
//   - Each record is delivered at least once, unless retention or compaction removes it first.
//   - Locks are not stored. After a crash their records are available, and that delivery is not counted.
//   - The memory of a partition depends on Settings.MaxLocks, and not on the backlog.
//
// The states are in Kafka's topic __share_group_state, and the members in the offsetslog.Store. A Kafka
// broker can read both. docs/format/share-state.md describes the records.
//
// You may call all methods from any goroutine. Errors are those of offsetslog and of the logs.
package share
