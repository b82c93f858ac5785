// Package retention decides which of a log's oldest segments may be removed, and when. It only
// examines descriptions of segments and removes nothing, so Log.ApplyRetention, logtool trim and
// logtool top can all use it.
//
// # When the clock steps
//
// Records, commits and deletions are ordered by offsets and ids, so a step of the wall clock does not reorder them.
// Retention by size ignores the clock too. Sessions, rebalances, requests, quotas, flushes, file.delete.delay.ms and the
// intervals of maintenance use the monotonic clock.
//
// A step forward while the process runs makes nothing expire early. Records, tombstones, min.compaction.lag.ms,
// producers, committed offsets and restore points wait as package wallclock describes. The timeout of a transaction,
// the expiry of its id, and the Window of a consumer.Dedup use the monotonic clock. Only a retry of a consumer.Queue
// can come early. A step forward between two runs looks like a long stop, so all of these expire early.
//
// After a step back, stored times expire later. A timeout starts again in the next run, and a retry of a Queue waits for
// its delay once more at most. A wrong clock also leaves wrong timestamps:
//
//   - A clock in 1970 keeps all records with a true timestamp. Once it is right, those that it has stamped go after
//     retention.ms or a restart, unless their segment has a newer record. Appends with true timestamps are refused
//     meanwhile, because they are more than message.timestamp.after.max.ms ahead.
//   - A clock that was ahead has left timestamps in the future. They keep their segment and all newer ones, and a
//     segment that begins with one is sealed only by its size. With LogAppendTime, later timestamps can be lower.
package retention
