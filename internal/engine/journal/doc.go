// Package journal implements group commit across the partitions of a log directory, so that appends
// to different partitions share one fsync.
//
// A log copies each small write into the journal, and the appender waits only for the journal's
// fsync. After a crash, Replay writes the same bytes to the same positions again, and the log then
// recovers as it would after its process was killed.
//
// An entry identifies its segment by a tag: an empty file next to the segment, with a random id in
// its name. A log fsyncs the segment and removes the tag before it truncates or replaces the segment.
// So an entry whose tag exists is always valid, and entries never need to be ordered or erased.
//
// A journal that is used on demand exists only while several logs wait for syncs: see demand.go.
// Copies of records that a log may have deleted leave the journal within a minute: see empty.go.
//
// The journal never fails an append. Whenever it cannot accept a write, the log fsyncs its own files.
package journal
