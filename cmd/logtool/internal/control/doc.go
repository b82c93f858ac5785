// Package control is the Unix socket through which logtool changes a log directory that "logtool serve"
// holds. docs/reference/format/socket.md describes the protocol.
//
// Only the server's own user and root can connect. A caller therefore gains no right through the server,
// even if it puts symbolic links into the directory. Requests name partitions, never paths.
package control
