// Package mirror copies topics and the offsets of groups from a source to a target. The source is a cluster,
// a directory or a remote store. The target is a cluster or a directory. The command `logtool copy` and the
// package `forward` use this package.
//
// # Model
//
// A copy is one transfer from a source to a target. It can be stopped and continued later. For each partition
// it has a position: the source offset up to which the target has the records. Only the target stores
// positions, and it stores them atomically with the records:
//
//   - A directory gets the batches of the source with their offsets unchanged. The end of each log is
//     therefore its position.
//   - A cluster assigns its own offsets. It gets the committed records in transactions, and each transaction
//     also writes the new positions to StateTopic. These positions include the mapping from source offsets
//     to target offsets, which is needed to translate the offsets of groups.
//
// A run is one call of Copier.Run, and consists of sessions. A session opens the source and the target, reads
// the positions, and then copies in steps of bounded size. The session continues after an error that concerns
// only single partitions or the groups. Any other error ends the session, and the next session reads the
// positions again. The same code therefore recovers from a killed process, an outage and a lost response.
//
// A step consists of rounds, and ends with one commit: a transaction in a cluster, or an fsync of each log in a
// directory. Each round reads and writes as many records as may be in memory at once. If there is a backlog, a
// step has several rounds, so that one commit covers more records.
//
// Within a session, a partition is first attached: it is created in the target if necessary, and its position
// is checked against the source. The partition is then active until it fails. To move a group means to commit
// its translated offsets in the target. The group also stays in the source.
//
// # Files
//
//	mirror.go            Copier: sessions, steps and retries; the sink interface of the targets
//	rounds.go            the size and the number of a step's rounds
//	cursor.go            progress in a source partition; the checks that a copy can continue from there
//	seek.go              Options.From and Options.To
//	source.go            the Source and Log interfaces; helpers for sources that are directories
//	source_cluster.go    a cluster as the source
//	prefetch.go          reading many partitions of a source cluster in one round trip
//	failures.go          partitions that have failed, or wait for a leader or a marker
//	dir.go               a directory as the target
//	cluster.go           a cluster as the target: attaching partitions
//	cluster_owner.go     fencing earlier runs; the transactional ids of a copy
//	cluster_markers.go   confirming that a transaction has ended in each partition; writing lost markers
//	cluster_prepare.go   finding and creating many topics of a target cluster at once
//	cluster_gather.go    reading the records that a round sends to a cluster
//	cluster_pack.go      building the batches from those records
//	cluster_send.go      the transactions that write those batches
//	cluster_throttle.go  fitting the transactions to a target with a quota
//	cluster_settings.go  the settings of topics in a target cluster
//	state.go             the records of StateTopic
//	pairs.go             the stored position, and its mapping from source offsets to target offsets
//	origins.go           detecting copies that form a loop
//	groups.go            moving the offsets of groups
//	shares.go            moving share groups
package mirror
