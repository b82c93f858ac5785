// Package partitionlist keeps seglog.partitions, the record of what a log directory should contain. With
// it, a partition directory that is absent is not taken for a deleted one, and one of another topic is not
// taken for the original. docs/reference/format/partition-list.md describes the file.
package partitionlist
