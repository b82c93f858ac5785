// Package serverfile reads and writes seglog.server, in which a server stores what it remembers beside
// the logs.
//
// # The file seglog.server
//
// The file lies in the log directory, holds the JSON of a [State], and is replaced atomically. Where it
// exists, a log begins leader epochs by itself, even if a program has chosen some; see package epochs.
//
//	version                        1
//	cluster_id                     What clients are told, unless the directory has a meta.properties.
//	offsets_partitions             The number of partitions of __consumer_offsets.
//	defaults                       What the last server was started with, so that logtool can forecast
//	                               retention and hand the directory over to Kafka. It is missing if a
//	                               program has started the server without ConfigFromProperties.
//	defaults.topics                cleanup.policy, retention.ms, retention.bytes, local.retention.ms and
//	                               local.retention.bytes, as strings.
//	defaults.offsets_retention_ms  How long committed offsets stay: -1 for ever, and 0 for the default.
//	defaults.message_max_bytes     An optional string, for "logtool copy".
//	access                         "users" if the last server had users, and "certificates" if "logtool serve"
//	                               only required client certificates. It is "unknown" after a repair has
//	                               accepted the loss of the file, which counts as "users". A start with less
//	                               is refused. It is missing otherwise, and releases before 0.10.0 drop it.
//	unfinished                     The "topic" that is being created or, if it has an "id", deleted.
//	                               After a crash, the next server removes what is left of it.
//	crc32c                         The CRC-32C of the object without this field, with sorted keys and no
//	                               spaces, as 8 hex digits. If it is missing or empty, nothing is checked.
//	                               Releases before 0.10.0 drop it.
//
// docs/reference/format/directory-layout.md#a-lost-or-damaged-settings-file says what happens if the file is
// lost.
package serverfile
