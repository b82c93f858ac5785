// Package rewound owns what is known about the records that a log has lost or truncated.
//
// A [Ledger] stores rewinds until the coordinators have acted on them. No other package changes seglog.rewound or
// the epoch floor. A [Tracker] tells the consumers in this process.
//
// # When a partition is rewound
//
//   - A repair gives records up, or the partition is replaced with a copy from "logtool recover" that lacks records.
//   - Recovery removes an unsynced batch that had been completely written, which "logtool verify" reports as damage.
//   - The log is opened, repaired or reindexed without its journal.
//   - A lost end is fetched from a store that may lack the newest records.
//   - The partition is created again after its directory went missing.
//   - A program truncates the log. Then only the Kafka consumers that subscribe to the topic must join their groups again.
//     Producers must start again only if a transaction loses a record or a marker, and only those that write to this
//     partition. A txn.Producer gets an AbortError. A removed marker is written again with the same outcome.
//
// # The file seglog.rewound
//
// The file lies in the log directory while coordinators have yet to act on a truncation, or on a possible
// loss of acknowledged records. They act by resetting their clients. The file is replaced atomically, before
// the records are removed, and for a truncation after its commit. A process that does not hold the whole directory locks seglog.checkpoints.lock for
// that.
//
// An empty file means that the whole directory was restored. Otherwise the first line is the version, and the
// second is a JSON array with an object for each [Rewind]:
//
//	version 1
//	[{"Log":"orders-0","End":5,"Epoch":10000,"Opened":true,"Done":["__consumer_offsets-49"],"ID":7150263318,"Time":1798748627636}]
//
// The fields from ID on may be absent.
//
//	Log        The partition, or "" for a restore.
//	End        The offset at which the log continues.
//	Epoch      The lowest leader epoch in which it continues, or 0. A repair, a fetch and a re-creation
//	           choose an epoch that is 10,000 above the previous epoch floor and the log's last epoch,
//	           and make that the new floor.
//	Opened     Whether the log has been opened since. That open reports the loss.
//	Done       Who has acted, or need not act: partitions of __consumer_offsets, and the topics
//	           __transaction_state and __share_group_state.
//	ID         A random number that tells entries apart.
//	Time       In milliseconds since 1970. A Kafka broker ignores the file, so in its directory an
//	           offset that was committed after this time is not lowered.
//	Truncated  True if a program has removed the records on purpose.
//	Emptying   Only in a log's own file; see below.
//	Producers  The transactional producers whose batches a truncation has removed, by id. Each has the
//	           first marker that it lost, if any: {"7":{"Offset":5,"Epoch":2,"Commit":true}}
//	Truncation Since 0.11.0: the log's count of truncations with this one. Merged entries keep the lowest.
//
// An entry is removed once the log has been opened, and all the coordinators that the directory has are done.
// A restore waits only for __transaction_state. Opened entries with the same Log, Done and Truncated are
// merged into the newest, which gets the lowest End. In a Kafka broker's directory up to four stay apart.
//
// A restore, a takeover and a promotion set the End of a truncation to the end of the copied log, if that is lower or
// the copy has not had the truncation. A promotion does not know that end if the log is damaged, or needs its store.
//
// docs/reference/format/directory-layout.md#a-damaged-list-of-rewinds says what happens if the file is
// damaged.
//
// # The file in a log's own directory
//
// Recovery and logtool's commands repair and recover write a file of the same name and format into the log's
// own directory, so that the fact moves with the log. The next open for writing begins a leader epoch, copies
// each entry whose Log is "." to the log directory, and removes the file. A backup that is made before that open has
// those entries in the file of the log directory.
//
// A partition that is opened outside its log directory, for example through the target of a link, keeps these
// entries. It adds its truncations, with "." in Done.
//
// An open lowers the End of each truncation in the file to the log end. An entry with "Emptying":true says that a release
// before 0.11.0 was removing all records, so that absent segments are no loss.
//
// If a transaction in a single log is in doubt, one entry with Opened stays until an open finds that this
// transaction has ended. A damaged file counts as a rewind to the log end, and an open for writing or a
// repair replaces it with such a rewind.
//
// # Headers in __consumer_offsets
//
// Package offsetslog adds these headers to the records of committed offsets:
//
//	seglog.rewound.v1   A rewind has lowered the offset. The value is the offset that the group had
//	                    reached, in decimal.
//	seglog.seen.v1      The partition had reached that offset at the commit, or at the rewind that has
//	                    lowered it. If it later opens with a lower end, it is rewound. The header has no
//	                    value, and comes first.
//	seglog.revision.v1  Takes the place of seglog.seen.v1 if the consumer reads the files of another
//	                    process. Package revisions describes the value.
package rewound
