// Package scrub finds damage in the open logs of a directory. It reads one segment after the other at
// a limited rate, with the checks of package verify, and keeps the list of damaged segments.
package scrub
