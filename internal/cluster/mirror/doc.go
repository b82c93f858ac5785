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
//     therefore its position. What a log cannot show is stored after its records; see the last section.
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
//	revision.go          those checks for a source that is a local log
//	range.go             ranges by offset and by time
//	source.go            the Source and Log interfaces; helpers for sources that are directories
//	source_cluster.go    a cluster as the source
//	prefetch.go          reading many partitions of a source cluster in one round trip
//	failures.go          partitions that have failed, or wait for a leader or a marker
//	dir.go               a directory as the target
//	dir_positions.go     the revisions and ranges that a directory stores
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
//
// # Special cases
//
// A copy writes a missing marker by committing an empty transaction, which takes two requests. If it is killed between them,
// the cluster aborts the committed records, and the partition stops as diverged. It also does after "logtool transactions
// --abort".
//
// Another producer's open transaction does not stop a copy, but a warning at the end says that it holds up consumers. Some
// clusters, such as Kafka before 3.0, cannot say whose transaction is open. There the partition waits until that transaction
// ends, and all partitions wait for a blocked transactional id.
//
// A broker's search by time misses a batch whose largest timestamp is -1, which Kafka never stores. If the first or the last
// batch that the search has skipped is such a one, the copy reads them all. Otherwise only a copy from the broker's directory
// finds it.
//
// For a partition without a position, a forwarder reports the records that were deleted since it started, but not those
// deleted before a restart.
//
// # The records of _seglog_copy
//
// A target cluster has the compacted topic _seglog_copy, which is [StateTopic]. Only its partition 0 is used.
// A copy named NAME writes with the transactional id seglog-copy-NAME. Each transaction has the copied
// records and the records below, so only the committed records of this topic count.
//
// Keys are text, and values are JSON objects with a "version". The version is 1, except that the record NAME
// can have version 2. A reader refuses an unknown version or an unknown key under its name, and ignores
// unknown fields.
//
//	NAME                         "run" is a random text that names the run which has last taken the copy
//	                             over. An earlier run that finds another text stops. "ids" is how many
//	                             transactional ids may have an unfinished transaction with copied
//	                             records.
//	NAME/TOPIC/PARTITION         The position of a partition.
//	NAME/TOPIC/PARTITION/OFFSET  "runs" is a full page of pairs of offsets. OFFSET is the source offset
//	                             after the last of them.
//
// # Spare transactional ids
//
// Before a run copies with the first free spare id, it commits the record NAME with a higher "ids" and with
// version 2. So release 0.3.0, which would not fence the spare ids, refuses the record. The next run that
// finds no id blocked writes version 1 again.
//
// Each run fences all ids that "ids" counts, but Kafka cannot fence a blocked one. So a run also checks this
// topic before each commit. It aborts if another run has written under NAME since it last read or wrote the
// topic. A record without "ids" comes from 0.3.0, and counts the usual id alone.
//
// # A position
//
// The first position of a partition is committed before its first record.
//
//	{
//	  "version": 1, "source_id": "L6N92IRXc3GgAhCbzw58Og", "next": 18, "last": 16, "digest": 2915743301,
//	  "target_id": "c2VnbG9nLWludGVyb3AtMQ", "target_start": 0, "target_end": 6, "foreign": -1,
//	  "forgotten": 0, "runs": "CgADAgEC"
//	}
//
// A position has these fields:
//
//	source_id, target_id  the topic's id on each side. A missing id is not compared.
//	next                  the source offset below which everything is copied
//	last                  the source offset of the last copied record, or -1
//	digest                the CRC-32C of that record's timestamp and key length (big-endian int64s), key
//	                      and value. Null counts as empty.
//	epoch                 the leader epoch of that record. Without it, only the digest is compared.
//	open                  the producer ids of copied transactions whose commit markers lie after "last"
//	skipped               while "last" is -1: how many offsets below "next" had no committed record
//	revision              since 0.10.0, if the source is a local log: the text for seglog.Log.CheckPosition. It
//	                      replaces the comparison of "digest" and "epoch". Its position is the offset after
//	                      "last", or "next" if there is a range.
//	times                 since 0.10.0, if the copy has a range by time: it selects the timestamps from "since"
//	                      to just before "until", in Unix milliseconds. The smallest and the largest int64 mean
//	                      no limit. Below the offset "first", no record was left out because of "until".
//	origins               the ids of the topics from which other copies had brought these records to the
//	                      source
//	target_start          the target's log end when the copy began
//	target_end            the target offset after the last copied record
//	foreign               the target offset from which there may be records of other writers, or -1
//	forgotten             the source offset below which the pairs were deleted
//	runs                  the last page of pairs, which is not full
//
// # Pairs of offsets
//
// In this section, a run is a series of records with consecutive offsets on both sides. "runs" is the base64
// of three unsigned varints for each run: its distance from the end of the previous run in the source, the
// same distance in the target, and its number of records. The first run of a page counts from 0.
//
// The example above has the runs 10 0 3 and 2 1 2. So the offsets 10 to 12 became 0 to 2, and 15 and 16
// became 4 and 5.
//
// A page is full from 256 bytes on. A tombstone deletes it once it lies below the source's log start, or
// below both the oldest group and the newest 256 pages.
//
// # The records of a directory
//
// Since 0.10.0, a target directory has _seglog_copy too, if its source is a local log or the copy has a range by time.
// The records are not transactional. Their keys are :directory/TOPIC/PARTITION, and their values have "version", which
// is 1, and "next", "revision" and "times" as above. "next" counts only while the target's log ends at "end".
//
// A record is stored before the first batch of its partition, and again after each sync of the batches. So a crash can
// leave a revision that is one step old, which CheckPosition accepts.
package mirror
