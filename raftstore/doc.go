// Package raftstore keeps the log and the votes of a hashicorp/raft node in seglog.
//
// A [Store] is a raft.LogStore and a raft.StableStore. Each write is on disk when its call returns.
// The store's directory has two logs in Kafka's format, which logtool can read and verify.
// Package frombolt converts a store of raft-boltdb.
//
// # The format on disk
//
// The layout of the records in the two logs is seglog's own. The first byte of each key is the version, which
// is 1, and a reader refuses any other.
//
// The log raft-entries-0 has one record for each entry, whose offset is the entry's index. Each call of
// StoreLogs is one batch. The log start offset is the first index, and an empty store has no record from
// there on. The record's value is the entry's Data. Its header "extensions" has the Extensions, and is absent
// if they are nil. Its key has these fields:
//
//	1 byte           version: 1
//	1 byte           Type
//	unsigned varint  Term
//	unsigned varint  the commit index when the entry was stored, which is at most the entry's index
//	int64, uint32    AppendedAt, as big-endian seconds since 1970 and nanoseconds. Both are absent for
//	                 the zero time.
//
// The log raft-values-0 has one record for each call of Set. Its key is the version and then the caller's
// key. The last record of a key has its value. SetUint64 stores eight big-endian bytes. When this log has
// 1,000 more records than twice the number of its keys, the store writes all values to a new segment and
// deletes the older segments.
//
// The log of entries is created first. So if there are values but no log of entries, a directory was lost.
// The same holds if the log of entries was written to and there is no log of values.
package raftstore
