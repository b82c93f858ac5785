// Package refetch takes back from the remote store what a log has lost. The log's manifest says what that is.
// Opening a log and repairing it both use the package before they accept a loss.
//
// # What follows from each loss
//
// A single Log, an embedded directory and a served one detect the same losses. A server checks each partition when it first
// opens it. A partition that is offline does not open for writing, and nothing in it is deleted.
//
//   - Any segments, the end of one, seglog.tiers, or a segment that another version has replaced, even one of the same size:
//     the next open fetches it. Without a store that answers, the partition is offline. If the last segment is lost after a
//     crash, its end is unknown, so the error may give no offsets, or too few.
//   - A batch: a repair fetches it. Until then its reads fail.
//   - seglog.manifest: the next open for writing rebuilds it. If compaction has left gaps between segments and no store shows
//     them, the partition is offline until a repair accepts them.
//   - Both seglog.state and seglog.state.copy: all records stay, and Recovery.StateLost is set. Records that were deleted from
//     the first segment may be back, until DeleteBefore is called again.
//   - seglog.topics or seglog.settings: the next start fetches it. Without a store, the start fails.
//   - The newest records, as in an older copy of the partition: the next open fetches them, and the newer leader epochs. The
//     partition is offline if it also has records that the store lacks, or if the log was truncated after the copy was made.
//     Without a store, see the next section.
//
// A read-only log opens, and fails only the reads that reach lost offsets. If no segment is left and the lost offsets are
// unknown, the open itself fails.
//
// If the store is away, an intact directory starts anyway, and is compared with the store when that answers. A partition that
// differs then goes offline. If only unsynced records differ after a crash, the log warns and ships its own version.
//
// A fetch could bring back records that a compaction or a repair has removed, and those would still need their tombstones and
// transaction markers. So tombstones and markers do not expire until the last compaction or repair is shipped.
//
// # An older copy without a store
//
// The copy brings its own manifest and durable end. The partition is offline if a checkpoint of its directory has a higher
// offset than its end. If instead a group has committed an offset past that end, the partition is rewound when the groups are
// next opened, and a share group goes back to the log end, with a warning.
//
// A commit does not show the loss if it was already past the end when it was set, if Kafka or a release before 0.7.0 has stored
// it, or if the log has grown back to that offset before the groups were opened. The group then skips the new records below its
// offset, unless they have a higher leader epoch than the one in its commit.
//
// # Losses in the store
//
//   - An entry or a snapshot: the directory starts, and ships again what the object held. Later points are complete. A start
//     checks only the newest 16 MiB of entries.
//   - A pack, or the object of a segment that is still on the disk: the next start or clean-up finds the loss, and ships the
//     files again. Until then the segment is not offloaded.
//   - The .indexes object of a tiered segment: a read rebuilds it from the records, and the writer uploads it again.
//   - The .log object of an offloaded segment: its records are lost, and health reports that.
package refetch
