// Package control is the Unix socket through which logtool changes a log directory that "logtool serve"
// holds, or a program with package operate. Here both are called the server.
//
// Only the server's own user and root can connect. A caller therefore gains no right through the server,
// even if it puts symbolic links into the directory. Requests name partitions, never paths.
//
// # The protocol
//
// The socket is seglog.sock in the log directory, and its protocol is private. The socket has the mode 0600
// before it accepts a connection. The server removes it when it stops, and replaces one that a killed server
// has left.
//
// A connection begins with the line "seglog VERSION KIND", where the version is 3. The server answers with
// the line "ok", or with its reason for a refusal. It refuses every other version. Messages are in Go's
// encoding/gob, and wire.go has their types. What follows depends on the kind:
//
//	work      The caller sends one request, which names a topic and a partition, asks for a backup or for health, or
//	          names a changed file. The server sends progress, requests for the caller's store, and one
//	          result. With "--sync remote", the result of a change waits for the store. If the caller
//	          closes its side, the server cancels the work.
//	store ID  The body and the answer of one request for the caller's store.
//	kafka     Kafka's protocol, with all rights.
package control
