// Package servelog has what "logtool serve" tells its supervisor: its log as JSON, the lines about its start, and its
// readiness for systemd.
package servelog
