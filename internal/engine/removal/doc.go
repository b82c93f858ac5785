// Package removal decides the steps by which a log moves its start or its end.
//
// One line of the manifest commits each such change. Before that line is on disk, nothing has happened. Afterwards all
// other files follow from it, so no reader has to understand a state in between. A failed write of the line that may
// have reached the file gives an error that matches vfs.ErrUnknownOutcome, and the log must then fail.
//
// # A new end
//
// A truncation, a truncation of all records and a roll after a gap have the same steps:
//
//  1. The log syncs the records that stay. [Files.Commit] then tries the writes that need free space, and lowers the
//     recovery point in the checkpoints of the log directory. An error leaves the log as it was.
//  2. Commit appends the line, which ends with a [manifest.NewEnd].
//  3. [Files.Complete] stores the rewind for the coordinators, has the log change its files, and lowers the log start
//     in the checkpoints. Any error fails the log.
//  4. It writes the state. The change is complete once the state names its number, and appends may continue.
//
// After a crash, whatever locks the log next calls [Files.Redo], which repeats steps 3 and 4 on the files. Until then,
// readers see the result through [Files.View]. Both take the state from [Follow].
//
// A change is not completed if a Kafka broker has loaded the log since, or if the state or the manifest is lost, because
// records may have been appended. Recovery then checks the files as they are.
//
// # A new start
//
// [Files.MoveStart] commits the log start, and the local start of a tiered log. The state, the list of tiers and the
// removal of segments follow later, and may fail on a full disk. [ReadTiers] applies the start to a list that is older.
package removal
