// Package partitionlist keeps seglog.partitions, the record of what a log directory should contain. With
// it, a partition directory that is absent is not taken for a deleted one, and one of another topic is not
// taken for the original.
//
// # The file seglog.partitions
//
// Every log directory has this file.
//
//	version 1
//	flipped-0 present d74c41215d8e4a4a881b5a26c3839012 d063d7a2
//
// Each line after the first has a name, a state, the topic id in hex (zeros for none), and the CRC-32C of the
// text before the last space. The states are:
//
//	present    The partition exists.
//	deleted    It was deleted, and the remote store may still have it. This line is durable before the
//	           partition's directory is renamed.
//	discarded  It was deleted while its directory was absent. If that directory comes back, it stays
//	           offline.
//	replaced   It exists, and the remote store may still have a deleted partition of this name.
//	gone       It was deleted, and the log directory does not ship, or has shipped the deletion. A
//	           one-time backup drops its copy.
//	lost       It is absent from a log directory that does not ship. The health report, "logtool verify"
//	           and a one-time backup name it, and transactions wait for it.
//	recreated  It was lost, and a repair created it again. The new directory has the empty file
//	           seglog.recreated. If a directory without that file takes its place, the partition is
//	           rewound to offset 0; see package rewound.
//	unlisted   The name is not in the list. This line cancels the lines of that name above it.
//
// Changes are appended, and the last line of a name counts. Readers skip a line whose checksum is wrong. The
// file is replaced atomically when most of its lines are outdated, or when one is damaged.
//
// The names seglog.topics, seglog.settings, seglog.server and seglog.epoch-floor are not partitions. Their
// lines say that these files exist.
//
// # How the list changes
//
// Each open adds the partitions that the list lacks. In a server's directory, such a partition must have the
// id of its topic's listed partitions. If none is listed, it must have the id that more than half of the
// topic's partitions have. A folder that has only files of other kinds is not a partition, unless the list or a
// checkpoint has it.
//
// The state "gone" lasts until the name is used again. "lost" lasts until a repair or a deletion gives the
// partition up.
//
// A Kafka broker does not update the list. So in a broker's directory that does not ship, the list has no
// ids, and a partition is lost only if the checkpoints still have it.
//
// An open or a deletion drops the "gone" lines once there are 64 of them, plus one for every four partitions.
// A line stays while a checkpoint, the journal or a share group's state refers to its partition. The line
// "seglog.pruned gone" records when that last happened: the last eight bytes of its id are the time in
// nanoseconds since 1970. A one-time backup drops its copy of an unlisted partition only if all of this
// holds: the last point is not newer than that time, that point did not leave the partition out, and another
// log continues it.
//
// # The file seglog.deleted-logs
//
// A folder whose name is listed as deleted may be the deleted partition, which a copy has brought back. But a crash
// may also have interrupted the deletion or a new creation, or a broker or a single Log may have created the folder.
// Since 0.11.0, this file tells the first case from the others.
//
// Its first line is "version 1". Each other line has two words of 16 hex digits. The first, which may recur, is the start of
// the SHA-256 of the folder's name. The second is the XOR of the two halves of the topic id or, without one, the origin of
// the log; see package manifest. A damaged line matches no folder.
//
// A line is added when the rename of the partition's folder is durable. It is dropped before the partition is created
// again with that topic id, and by "logtool repair --force". The file is replaced atomically, and keeps the last 4,096
// lines, or all of the last deletion. It gets no line on a full disk, and no topic id in a broker's directory, because a
// broker creates a missing partition again with its id.
//
// A folder that matches a line is not part of the log directory, unless seglog.partitions is absent, or lists its
// name as existing or lost.
package partitionlist
