// Package share coordinates share groups (KIP-932) in a seglog.Dir. The members of such a group take records
// from the same partitions, and acknowledge each record. The package `server` serves share groups to Kafka's
// clients. For a work queue inside your process, see consumer.Queue.
//
//	c, err := share.Open(dir, store, share.Options{})
//	joined, interval, err := c.Heartbeat(ctx, offsetslog.ShareHeartbeatRequest{...})
//	fetched, buffer := c.Fetch(ctx, share.FetchRequest{...})
//	errs := c.Acknowledge(ctx, group, member, acks)
//
// # Model
//
// Every member of a group is assigned all partitions of the topics that it subscribes to. A fetch acquires
// records: it locks them for one member for a limited time. The member then accepts, releases or rejects each
// record. A record is finished once it is acknowledged or archived; see "States of a record". A finished
// record is not delivered again.
//
// For each partition that it reads, a group has a start offset and a window. All records below the start
// offset are finished. The window covers the delivered records from the start offset on. It holds the record
// state and the delivery count of each of these records. Kafka calls the start offset and the window together
// a share-partition. This package also calls a share-partition a "state" of the group, which is not the same
// as the state of a single record. The Coordinator keeps the share-partitions in memory, and appends their
// changes to the state topic, __share_group_state. Open replays that topic.
//
// # States of a record
//
//	available  -> acquired      a fetch; the delivery count rises
//	acquired   -> acknowledged  Accept
//	acquired   -> available     Release, an expired lock, or ReleaseAll
//	acquired   -> archived      Reject; or Release, an expired lock or ReleaseAll at the delivery limit
//
// If the group has a dead-letter topic, a record is not archived at once. The Coordinator first writes a dead
// letter to that topic: a new record that identifies the failed record. Until the dead letter is on disk, the
// failed record has the state "archiving". The start offset advances past the finished records at the front
// of the window.
//
// # Promises
//
//   - Acknowledge returns when the new states are on disk. Once it has confirmed that a record is accepted
//     or rejected, that record is never delivered again, unless you move the start offset back.
//   - Each record is delivered at least once, unless retention or compaction removes it first.
//   - Locks are not stored. After a crash, the records that were locked are available again, and the
//     interrupted delivery is not counted.
//   - The memory that a share-partition uses depends on Settings.MaxLocks, and not on the backlog.
//
// The share-partitions are stored in the state topic, and the members in the offsetslog.Store. A Kafka broker
// can read both. docs/reference/format/share-state.md describes the records of the state topic.
//
// You may call all methods from any goroutine. The errors come from package offsetslog and from the logs.
//
// # Files
//
//	coordinator.go  Coordinator: opening, closing, finding a state, waiting for the disk
//	options.go      Options, and the Settings of a group
//	groups.go       Heartbeat; creating, replacing and removing the states of a group
//	fetch.go        Fetch: the first start offset, and waiting for records
//	acquire.go      choosing and locking the records of one partition for a fetch
//	acknowledge.go  Acknowledge and ReleaseAll
//	window.go       the states of a partition's records, as ranges of offsets
//	partition.go    one share-partition: expiring its locks and saving its changes
//	statelog.go     creating and loading the state topic
//	codec.go        the records of the state topic
//	deadletter.go   writing dead letters
//	maintain.go     removing obsolete states, and pruning the state topic
//	progress.go     start offsets and lag, for monitoring
package share
