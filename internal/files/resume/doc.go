// Package resume lets a recovery start within a segment, so that the recovery time does not grow with
// the segment size. A writer saves a Point after every few megabytes.
//
// A point is only an optimization. Without a point, recovery reads from the start of the segment.
//
// # When a point is written and trusted
//
// A point holds what recovery would know after reading up to a place within a segment. A log has up to three
// files with one point each. A broker deletes them when it loads the log.
//
//   - seglog.resume.0.deleted and seglog.resume.1.deleted are written by turns, after every 8 MiB of appends,
//     and without an fsync. They count only while the same page cache holds the log, which means the same
//     boot, mount and directory.
//   - seglog.resume.synced.deleted is written after every 24 MiB that are synced, and by Close. The segment
//     and its indexes are synced first. So this point also counts after a power loss, and in a copy of the
//     log.
//
// Recovery takes the latest point whose checksums match the files. It takes none if a broker may have written
// last. A truncation, a repair and a failure of the log remove all points. A failed log saves none, not even
// in Close, because recovery must write its unsynced batches again. Segments below 8 MiB need no point.
//
// Only Linux identifies its page cache: for ext4, xfs and tmpfs, and since Linux 6.8 for btrfs, f2fs, ZFS and
// overlayfs. On the last four, a new container counts as a new mount. Elsewhere there are only synced points.
//
// # When recovery reads more
//
// Recovery reads further back if batches, or the space that AheadBytes preallocates, have tens of megabytes. It also does if
// one log has more than about 10,000 producers, because points are then saved less often. If a Dir was using its journal, it
// also reads the journal and the parts of the logs that the journal covers: up to twice JournalBytes for all logs together.
//
// After a kill, recovery writes at least the last 8 MiB of unsynced records again, and syncs older ones as they are. Suppose
// that the disk had failed to write one of the older ones, and the process was killed before it got the error. A read then
// reports that record as damaged later.
//
// # The file format
//
// The fields follow each other without gaps, and numbers are big-endian.
//
//	uint32          CRC-32C of all that follows, up to the length of the point
//	uint16          version: 1. A point of another version is ignored.
//	uint32          length of the point, from the start of the file. The file may be longer.
//	uint32          number of checkpoints, at least 1
//	uint16          length of the page cache's name; 0 in a synced point
//	uint8           1 if the log has had any producer with an id
//	uint8           1 if it has had any transactional producer
//	text            the name of the page cache
//	113 bytes each  a checkpoint for each sealed segment that waits for its flush, and then one for the
//	                active segment
//	varints         each producer with its last five batches; internal/files/producerstate/image.go has
//	                the order
//
// A checkpoint is a segment.Mark, with these fields:
//
//	int64          base offset of the segment
//	int64          position of its end
//	int64          next offset
//	int64          first timestamp, from which segment.ms counts
//	int64, int64   largest timestamp, and its offset
//	int64          the position in the last entry of the .index file
//	int64          the position from which recovery writes unsynced batches again
//	int64, uint32  length and CRC-32C of the last 4 KiB of the .log file
//	int64, uint32  length and CRC-32C of the .index file, from its start
//	int64, uint32  the same for the .timeindex file
//	int64, uint32  the same for the .txnindex file; the length is -1 if the list of aborted transactions
//	               is unknown
//	uint8          1 if the segment is sealed, so that no batch follows
package resume
