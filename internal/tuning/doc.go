// Package tuning sets up a server's process and sockets to use less CPU time. It acts only on
// Linux, and it reports no error: a server works without it. It is for programs: the library
// leaves its host's process alone.
package tuning
