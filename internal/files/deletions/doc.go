// Package deletions remembers the deleted partitions of a log directory until their committed
// consumer offsets have been removed. Otherwise, after a crash or after a deletion while no offset
// store is open, a new partition with the same name would inherit the offsets of the deleted
// partition.
package deletions
