// Package offsetslog stores the offsets of consumer groups and coordinates their members. It keeps this
// data in Kafka's topic __consumer_offsets, in a seglog.Dir.
//
//	dir, err := seglog.OpenDir(path, seglog.AppDirOptions())
//	store, err := offsetslog.Open(dir, offsetslog.AppOptions())
//	orders := offsetslog.TopicPartition{Topic: "orders", Partition: 0}
//	err = store.Commit(ctx, offsetslog.CommitRequest{
//		Group:   "billing",
//		Offsets: []offsetslog.Commit{{TopicPartition: orders, Offset: 42, LeaderEpoch: -1}},
//	})
//	at, err := store.Fetch(ctx, offsetslog.FetchRequest{Group: "billing"})
//
// # What is stored
//
// The topic is compacted and has 50 partitions by default. PartitionFor gives the partition
// of a group. A commit is one batch with a record for each offset, so a crash leaves all of them or none.
// A segment is sealed at 100 MiB, and the Dir then compacts it in the background.
//
// A tombstone removes its key. A group with members also has a group metadata record. A Store can read
// what a broker wrote, and a broker can read what a Store wrote. A Store coordinates classic groups
// and, with Options.Topics, the consumer groups of KIP-848. It stores the members of share groups
// for package share. It preserves the records of streams groups, but does not coordinate those groups.
//
// # Promises
//
//   - Commit returns when its records are on disk. Fetch does not show the new offsets before
//     then, so a crash never loses an offset that you have fetched.
//   - Concurrent commits share fsyncs.
//   - If two commits are for the same partition, the commit that is later in the log wins, even
//     if the earlier commit belongs to a transaction that ends later.
//   - Deleting a partition from the Dir removes the offsets committed for that partition. A commit that was
//     made to an earlier topic of the same name is ignored, if the two have different topic ids.
//   - A Kafka client may commit a negative offset to reset its position. A consumer then applies its OffsetReset,
//     the lag is unknown, and "logtool offsets export" leaves it out.
//   - A Store checks requests as Kafka does, and returns Kafka's errors: see Error.
//
// You may call all methods from any goroutine.
package offsetslog

// A Store has one partition for each partition of the topic. A partition has a log, and the state that results
// from replaying that log: its groups, and a table of offsets for each group. To follow a commit, start at
// Store.Commit. It finds the group's partition, appends the records that an encoder has collected, waits until they are
// durable, and then applies them with state.replay, which is also how a partition is loaded.
//
// The store and its state:
//
//	store.go               the options, opening and closing, and the checks that all requests share
//	partition.go           one partition: its locks, loading, appending and applying
//	state.go               the groups of a partition, and how a record changes them
//	table.go               the offsets of one group
//	errors.go              Kafka's error codes, and the errors of single partitions
//	embedded.go            what a Store inside an application needs
//
// The bytes:
//
//	key.go                 the keys of records, and PartitionFor
//	value.go               the values of committed offsets and of classic groups
//	protocol.go            the subscriptions and assignments that consumers exchange
//	wire.go                errors of decoding, and strings in the classic encoding
//	encoder.go             the records of one append
//
// Offsets:
//
//	commit.go              commits
//	fetch.go               fetches of committed offsets
//	transaction.go         commits within a transaction, and its end
//	delete.go              deleting offsets and groups on request
//	deleted.go             removing the offsets of deleted partitions
//	expire.go              the expiry of offsets and of empty groups
//	expiry_clock.go        its clock, which discounts forward jumps of the wall clock
//	idle.go                keeping the offsets of a consumer that was killed while idle
//	retention.go           telling the retention of the Dir how far the groups have read
//
// After a log has lost records that a group had read, which is called a rewind:
//
//	rewound.go             lowering the stored offsets, and making members rejoin
//	commit_rewound.go      lowering a commit of an offset that was reached before the rewind
//	evidence.go            finding such a loss from the committed offsets
//
// Groups with the classic protocol, in which one member assigns the partitions:
//
//	group.go               a group and its members
//	join.go                JoinGroup
//	rebalance.go           the phases of a rebalance, and their timers
//	sync.go                SyncGroup, which hands out the assignments
//	session.go             heartbeats and session timers
//	leave.go               leaving, and removing members
//	assignor.go            the range and round-robin assignors, for the member that assigns
//
// Groups with the newer protocols, in which the Store assigns the partitions. Package internal/consumergroup has
// their state and their assignors, without locks or I/O:
//
//	modern.go              the stored records of consumer, share and streams groups
//	consumer_group.go      changing and storing a consumer group (KIP-848), and its timers
//	consumer_heartbeat.go  the heartbeat, with which its members also join and leave
//	consumer_classic.go    its members that use the classic protocol
//	consumer_migrate.go    converting a classic group to a consumer group, and back
//	consumer_times.go      the times that one group may set for itself
//	share_group.go         the members of share groups (KIP-932)
//	topics.go              the names, ids and partitions of the topics to assign
//
// For operators:
//
//	list.go                listing and describing groups, and their lag
//	reset.go               resetting offsets
//	events.go              the log messages about rebalances and expelled members
//	format.go              how offsets print with package fmt
