// Package txnindex lists the aborted transactions of one segment, so that a
// read_committed reader can leave out their records.
//
// docs/reference/format/txn-index.md describes the file <base>.txnindex.
//
// This package takes a missing file for a segment without aborted transactions. The file can always be
// rebuilt from the log.
package txnindex
