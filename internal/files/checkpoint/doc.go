// Package checkpoint reads and writes the small text files that Kafka keeps next to its logs
// (offset checkpoints, partition.metadata, meta.properties and the clean shutdown marker), and
// seglog's own state file. docs/reference/format/checkpoints.md describes them.
//
// All of these files are derived or optional. A caller that reads a damaged file gets a
// *CorruptError, treats the content as unknown, and writes a new file. Writing goes through a
// temporary file and a rename, so that a full disk or a crash leaves the previous content in place.
// StateFiles is the exception: it overwrites two copies in turn.
//
// The functions keep no state and may be called concurrently. Slices passed in
// are not kept.
package checkpoint
