package layout

// SocketName is the Unix socket in a log directory on which "logtool serve" takes commands.
const SocketName = "seglog.sock"
