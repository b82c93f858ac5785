// Package epochs has the rules for the leader epochs of an open log: who chooses them, when one begins, and which
// calls are fenced. Package leaderepoch stores where each epoch begins.
//
// An epoch that a log has begun by itself is automatic. The log's program, or a log that it copies, may use the same
// number for other records.
//
//	epochs.go    the answers to a program's questions
//	open.go      the epochs and their owner at an open
//	append.go    the checks before a write
//	owner.go     the change of the owner, which may give up the automatic epochs
//	truncate.go  truncations and losses
//
// # Who chooses the epochs
//
// A log begins an epoch by itself after a crash, a truncation, a restore or a loss. It keeps its epoch in these cases:
//
//   - It has Options.ManualEpochs, or its program has named an epoch: in SetLeaderEpoch, in AppendOptions.LeaderEpoch, or
//     with an Options.LeaderEpoch above 0. That ends when the directory is served, because Kafka clients have no other
//     way to notice a loss.
//   - Its last batch came from AppendReplicated. That ends with the next Append, or when the directory is served.
//   - It is open with Options.Replicated.
//   - It belongs to a Kafka broker that could not load a higher epoch. That ends when the broker has run again.
//
// # Giving up automatic epochs
//
// Suppose that two crashes have brought a log to the automatic epoch 2, and its program now names epoch 1. Normally a log
// refuses an epoch below its own, but here it accepts that one and drops the automatic ones. It does not do so in a
// directory that is served or that belongs to a Kafka broker. This has three consequences:
//
//   - If records have an automatic epoch above the named one, the call rewrites their local segments, which needs the
//     disk space of one segment. Those records get the epoch that the log had before the automatic ones.
//   - Another log may have used the same numbers for other records. That matters if the last record has an automatic
//     epoch, or if LeaderEpoch has returned one. AppendReplicated then refuses a batch with any epoch above the one before
//     the automatic ones, with ErrFencedLeaderEpoch, and the log drops its automatic epochs. The program must compare the
//     epochs again, and truncate. Until the leader has a batch to copy, the follower keeps the records that differ.
//   - A follower cannot tell that an epoch which it has copied was automatic on the leader. If a later leader uses that
//     number again, the two logs can differ without an error. Options.ManualEpochs prevents that.
package epochs
