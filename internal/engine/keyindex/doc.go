// Package keyindex maps each key of a log to the offsets of the records that may have that key.
//
// The index reads the log like any other reader, so appends do no work for it. It consists of runs,
// one file each, that cover consecutive ranges of offsets. A run that is missing, damaged or does not
// match the log is rebuilt.
//
// A lookup may return false positives but never misses a record, so the caller must compare the keys.
package keyindex
