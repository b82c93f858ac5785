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
// of a group. A commit is one batch with a record for each offset; key.go and value.go have the bytes.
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
//   - Deleting a partition from the Dir removes the offsets committed for that partition.
//   - A Store checks requests as Kafka does, and returns Kafka's errors: see Error.
//
// You may call all methods from any goroutine.
package offsetslog
