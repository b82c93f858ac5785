// Package scrub finds damage in the open logs of a directory. It reads one segment after the other at
// a limited rate, with the checks of package verify, and keeps the list of damaged segments.
//
// # The file seglog.scrub
//
// The file lies in the log directory, and has the progress and the findings. It is JSON with times in the
// format of RFC 3339, and is replaced atomically. Only the version is required, and readers ignore keys that
// they do not know.
//
//	version   1
//	began     When the latest round began. The next round is due one interval later, or at once if this
//	          time is in the future.
//	finished  When the latest complete round ended.
//	next      Only during a round: the "topic", "partition" and "offset" of the segment with which the
//	          round continues. Partitions are sorted by topic, and then by number.
//	damage    A list of up to 10,000 damaged segments. Each has its "topic", "partition", base "offset",
//	          first "problem", and the time when it was "found". They are checked again at each start.
//
// The file is written once a minute during a round, at the end of a round, at a stop, and when the list of
// damage changes. If it is missing, unreadable or of another version, a new round begins and replaces it.
package scrub
