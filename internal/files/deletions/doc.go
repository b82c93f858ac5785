// Package deletions remembers the deleted partitions of a log directory until their committed
// consumer offsets have been removed. Otherwise, after a crash or after a deletion while no offset
// store is open, a new partition with the same name would inherit the offsets of the deleted
// partition.
//
// # The file seglog.deleted-partitions
//
// The file lies in the log directory while offsets that were committed to a deleted partition wait to be
// removed. The next store of offsets that opens removes them. The file is replaced atomically.
//
//	version 1
//	"orders" 0 1767225600000 true 9:120,49:0
//	"orders" 1 1767225600002 false same
//
// Each line after the first has these fields, separated by spaces. Readers ignore what follows the fields
// that they know.
//
//  1. The topic, in double quotes.
//  2. The number of the deleted partition.
//  3. When the partition was deleted, or created again, in milliseconds since 1970.
//  4. Whether the name was used again. A line with "false" is ignored if the partition exists, because a
//     crash then came before the deletion.
//  5. Optionally the ends: the number and the log end offset of each partition of __consumer_offsets at that
//     time. A partition that is left out did not exist. The word "same" stands for the ends of the line
//     before.
//
// A commit belongs to the deleted partition if its record lies below the end of its partition of
// __consumer_offsets. The time decides only in a line without ends.
package deletions
