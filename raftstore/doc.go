// Package raftstore keeps the log and the votes of a hashicorp/raft node in seglog.
//
// A [Store] is a raft.LogStore and a raft.StableStore. Each write is on disk when its call returns.
// The store's directory has two logs in Kafka's format, which logtool can read and verify; see
// docs/reference/format/raft-store.md. Package frombolt converts a store of raft-boltdb.
package raftstore
