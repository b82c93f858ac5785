// Package revisions tells whether another process has replaced the records of a read-only log, and from which offset.
// Records are replaced after a truncation, after a loss, and when the log is deleted or an older copy is put back.
//
// There are three kinds of evidence. The manifest has an id and a record of each truncation. A leader epoch begins
// where the log ended after a truncation. And samples, which are checksums of single records, show the changes that
// nobody has recorded.
//
//   - Within a process, [Samples.FindCut] compares a log with its reopened files at each refresh.
//   - Across restarts, a reader stores the text of [Of] with its position, and passes it to [ReplacedSince].
//
// Consumers store that text, so later releases must accept it. Package rewound describes its format.
package revisions
