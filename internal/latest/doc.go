// Package latest keeps the latest committed record of each key of a log in memory, and acts when the time of such a
// record has come. Packages table and schedule are built on it.
//
//	state.go     a [State], which never changes, and its rows
//	view.go      a [View], and the calls that wait for it
//	follow.go    the goroutine that reads the log and checks its position
//	publish.go   how that goroutine makes the next State
//	write.go     appends, with and without conditions
//	due.go       the time of a record, and the goroutine that waits for it
//	snapshot.go  the file that saves a replay
//
// # What a State has
//
// A key's row is its committed record with the highest offset, as for seglog.Log.LatestByKey. Below the last stable
// offset the log says what is committed. From there to the high watermark, the view applies plain batches at once, and
// the records of a transaction when it reads its marker. A State is published only after a whole round of reading, so it
// never has a part of a batch or of a transaction.
//
// # The header seglog.due.v1
//
// Its value is a time in decimal milliseconds since 1970, above 0. If a record has the header several times, the last one
// counts. Any other value makes the row an error, and it is never due. Kafka ignores the header.
//
// A record is due once the clock has reached that time. A forward step of the clock counts as it does for retention:
// only after the process has run for the record's whole delay since the step, or has restarted. The delay is the
// difference between the header and the record's timestamp.
package latest
