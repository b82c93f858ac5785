// Package tuning sets socket options that save a server CPU time. It acts only on Linux, and it
// reports no error: a server works without it.
package tuning
