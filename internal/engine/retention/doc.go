// Package retention decides which of a log's oldest segments may be removed, and when. It only
// examines descriptions of segments and removes nothing, so Log.ApplyRetention, logtool trim and
// logtool top can all use it.
//
// # When the clock steps
//
// Records, commits and deletions are ordered by offsets and ids, so a step of the wall clock does not reorder them.
// Retention by size ignores the clock too. Retention by time compares timestamps with it:
//
//   - A clock in 1970 keeps all records with a true timestamp. Those that it stamps go at the first check after the clock
//     is right, unless their segment has a newer record. Appends with true timestamps are refused meanwhile, because
//     they are more than message.timestamp.after.max.ms ahead.
//   - A clock that is ahead deletes every segment that looks older than retention.ms, the active one too.
//   - A clock that was ahead has left timestamps in the future. They keep their segment and all newer ones, and a
//     segment that begins with one is sealed only by its size. With LogAppendTime, later timestamps can be lower.
//
// delete.retention.ms and the compaction lags follow the wall clock. Sessions, rebalances, requests, quotas, flushes,
// file.delete.delay.ms and the intervals of maintenance use the monotonic clock. The following have a stored time:
//
//   - The timeout of a transaction, the expiry of its id, and the Window of a consumer.Dedup ignore a step while the
//     process runs. After a step back between two runs they start again, and after a step forward they end early.
//   - Committed offsets expire later after a step back. They expire early only after a step forward between two runs.
//   - A running log keeps an idempotent producer for 15 minutes after its last append. After a step forward of more than
//     a day between two runs the producer is forgotten, so a retry across that restart can be stored twice.
//   - After a step back, a retry of a consumer.Queue waits for its delay once more at most. After a step forward it can
//     come early.
package retention
