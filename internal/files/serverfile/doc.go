// Package serverfile reads and writes seglog.server, in which a server stores what it remembers beside
// the logs. docs/reference/format/server-files.md describes the format.
package serverfile
