// Package backup keeps the history of a log directory, or of one log, in a remote store.
//
// # Model
//
// The store holds objects, which are named by keys. The history is a chain of numbered entries. Each entry is
// one immutable object that holds the changes since the previous entry, and usually the new file bytes too
// (its payload). An entry is created with a conditional write, which fails if an entry with that number
// exists. The chain therefore has one writer at a time. A writer's first entry is called its claim. The claim
// fences the previous writer: the claim takes the next entry number, so the previous writer's next write
// fails.
//
// Applying the entries in order gives a State. A State lists folders and their files, and describes each file
// as a list of extents, which are byte ranges in objects. Those objects are entries, packs (bytes of several
// files), and segment objects (one sealed segment each).
//
// A shipment takes a Capture, which describes the local files at one moment. It uploads the bytes that the
// store lacks, and adds an entry. The state after that entry is a restore point, or point for short: the
// directory can be restored to that state. A point stays restorable for a configured time, which is called
// the window.
//
// Three kinds of background work keep the history small. Merging uploads scattered extents again in fewer
// objects. A snapshot stores a whole State, so that a reader can skip the earlier entries. The clean-up
// removes the objects that no point in the window needs.
//
// A tiered segment, also called a remote segment, is a sealed segment that can be read directly from the
// store. It is offloaded once its local file has been removed.
//
// # Files
//
// The stored history:
//
//	state.go           State, entries, and how an entry changes a State
//	object.go          the keys of objects, and the header of entries and snapshots
//	history.go         reading the chain, and finding the point for a time
//	version1.go        reading a backup of version 1
//
// Writing:
//
//	source.go          Live and Capture, which the caller provides; reading the local files
//	top_files.go       capturing the files at the top of a log directory
//	shipper.go         Shipper, which runs a Writer in the background
//	writer.go          Writer, and adding one entry to the chain
//	claim.go           which directory may continue a history; the file seglog.remote
//	init.go            telling a new store from a mistyped one
//	yield.go           making a busy writer pause, so that another process can claim the store
//	heartbeat.go       telling standbys that the writer is alive
//	handover.go        giving the role to a standby when the disk has failed
//	position.go        recording how much of the history a directory has
//	terms.go           whether a store still has all that a directory has
//	lock.go            locking a backup that is in a local directory
//	ship.go            one shipment: comparing the files with the State, and building the entry
//	gate.go            refusing a point that loses records without a recorded removal
//	upload.go          uploading packs and segment objects
//	merge.go           merging
//	clean.go           snapshots and the clean-up
//	purge.go           moving bytes out of the objects that have erased records
//	catch_up.go        doing that work at the end of a short run
//	inventory.go       what the clean-up knows of the store without a listing
//	tiers.go           tiered segments, whose format is in package tier
//	listed.go          protecting the tiered segments of a directory restored to an earlier point
//
// Damage:
//
//	salvage.go         continuing after the store has lost objects
//	local_damage.go    keeping a damaged local file from replacing its good copy
//	own_files.go       checking the files without which a directory cannot be served
//	unreadable.go      telling the caller about a local file that cannot be read
//
// Reading:
//
//	restore.go         writing a point to a directory
//	restore_beside.go  doing that under a temporary name
//	strays.go          removing from that directory what the point does not have
//	follow.go          reading the chain while it grows, for a standby
//	lost.go            leader epochs and transactions of a restored directory
//	copy.go            the store's copy of one folder, for checking or repairing the local folder
//	reader.go          reading a store without a restore, for logtool
//	verify.go          checking a whole history
//	verify_batches.go  checking the batches of stored segments
//
// Requests to the store:
//
//	client.go          creating, reading, listing and deleting objects
//	retry.go           retries and timeouts
//	fetch.go           downloading many extents with few requests
//
// The remaining sections describe the format.
//
// # Objects
//
// The objects are at version 2. Every object is created with a conditional write, and is never changed. These
// are their keys:
//
//	entries/SEQ               a header with changes, and then the new bytes of files
//	snapshots/SEQ-TIME        a header with the state after the entry SEQ, which was written at TIME, in
//	                          milliseconds since 1970
//	heartbeats/CLAIM-N        a header, with the number of the writer's newest entry as "seq"
//	heartbeats/CLAIM-N-offer  a standby's answer to a heartbeat that has "failure"
//	packs/FROM-RANDOM         bytes of several files, without a header
//
// One sealed segment, unchanged, has the key segments/TOPIC-TOPICID/PARTITION/BASE-ID.log. A tiered segment
// also has that key with the suffixes .indexes and .rsm-manifest; see package tier.
//
// SEQ, CLAIM, N, FROM and BASE have 20 digits. FROM is the number of the next entry when the upload began.
// TOPICID and ID are 16 bytes in URL-safe base64. ID has 4 bytes of the history's id, 6 bytes of FROM, and 6
// random bytes.
//
// The object packs/00000000000000000000-init says that an empty store is meant to be new. Its content has no
// meaning. Without it, neither a takeover nor a standby begins a history with an empty directory.
//
// A store in a local directory also has two lock files: .seglog-store.lock is held for each rename, and
// seglog-backup.lock is held by a one-time backup.
//
// # The header
//
// Numbers are big-endian, and "at" is a position in bytes.
//
//	at  bytes   field
//	0   8       magic: "seglogbk"
//	8   4       CRC-32C of the rest of the header
//	12  4       version: 2
//	16  4       length
//	20  length  JSON, compressed with gzip
//
// The command "tail -c +21 OBJECT | zcat" shows the JSON. Readers ignore keys that they do not know. The
// types in state.go have all keys.
//
// # The state
//
// The JSON of a snapshot is a [State]. It lists folders, which are "." and the directories in it. A folder
// has files, and a file is a list of extents with these keys:
//
//	object, at, size  Where the bytes are. An extent has at most 4 MiB. In an entry, an extent without
//	                  "object" means the bytes after that entry's header.
//	crc               Their CRC-32C.
//	of                How many bytes of files the whole object holds.
//
// A file also has "modified", in nanoseconds, and "edges", which is the CRC-32C of its first 4 KiB and that
// of its last 4 KiB, as eight hex digits each. Together with its size, they let a writer recognize a closed
// file without reading it. Any other file is compared by its checksums. So is a segment that may have been
// rewritten since the last point, because a rewrite can keep the size, the time and the edges. The log's
// manifest records such rewrites. If the log has another manifest by now, a change of its "erasures",
// "first_dirty" or "packed" counts as a rewrite of all its segments.
//
// The files of a log are its segments, its producer snapshots, seglog.producers, leader-epoch-checkpoint and
// partition.metadata. Its folder also has the key "log", which is a [Log]: the log's offsets, its leader
// epoch, and the values of seglog.state. A restore writes the state files and the offset checkpoints from
// that, and rebuilds all indexes. The folder's key "remote" lists the tiered segments, as seglog.tiers does.
// Those below the log's "local_start" are not among the files.
//
// In "log", the key "lineage" has what readers know the log by; see package manifest. An entry omits the key if
// neither it nor "manifest" has changed. Before 0.11.0 there was none, and "manifest" then counts as the origin.
//
// In "log", the key "lost" is a [Loss]. A backup of a closed directory writes it for a log that has lost segments. The
// restored log then reports the loss until it is repaired. Releases before 0.10.0 ignore the key.
//
// In "log", the key "damaged" says that a one-time backup has found a damaged batch. The next one then checks the unchanged
// segments too. Releases before 0.11.0 ignore the key.
//
// In "log", the key "erasures" is rounded up to an even number, and "exact_erasures" is not. If only
// "erasures" is there, version 0.8.0 has shipped the log, and may have missed an erasure that kept a
// segment's size. The next writer then compares all segments of that log once.
//
// # Entries
//
// Entries are numbered from 1 without a hole. To read a point, take the last snapshot before it, and apply
// the entries that follow. The JSON of an entry has these keys:
//
//	history     A random id of the history.
//	seq, time   The entry's number, and when it was made.
//	writer, id  Random ids of the writing process and of this entry. A writer whose create fails reads
//	            the entry, and so recognizes its own earlier attempt.
//	claim       Only in the first entry of each process: a Claim.
//	mark        The value that the writer's file seglog.remote has.
//	point       The state after this entry is the directory as it was at "time". Other entries only move
//	            bytes to other objects.
//	changes     For each folder, its "path" and either "deleted" or its changes: its "log", the files
//	            that are "removed", its "splices", the base offsets of the remote segments that are
//	            "untiered", and the segments that are "tiered". A splice replaces the bytes "from" to
//	            "to" of the file "name" with "extents", and has the file's new "stamp".
//	staged      The files that a long upload has finished, so that it can continue after a kill. The
//	            next point drops the list.
//	gaps        The offsets that retention removed before they were shipped.
//	left_out    In a point: the logs that could not be shipped, and so keep an earlier state. A state
//	            lists as "acknowledged" those of which the store has all acknowledged records.
//	includes    The point has all changes up to this position, even if the store has lost those entries.
//	            See "Whether a store includes a position".
//	revives     The entry adds tiered segments of an earlier point. A state has the entry's number as
//	            "revived".
//	closes      The writer adds nothing more. A state has this as "closed".
//	holds       Together with "closes": no standby may take over. A state has this as "held".
//
// A writer creates only the entry after the last one that it has read or written. So after another process
// has added a claim, the writer's create fails for ever. For that reason the clean-up keeps each claim whose
// predecessor did not close, and a snapshot lists those claims as "fences".
//
// An entry that took several attempts counts only if no snapshot has reached its number, because the clean-up
// may have removed the first attempt. Attempts can overlap, and have the same bytes. An attempt that arrives
// after the clean-up leaves an entry that no snapshot needs.
//
// A writer without pauses would always take the next number first. So a process that has lost twice creates
// the object packs/00000000000000000000-yield. A writer that adds three or more entries a second looks for
// that object once a second. If it finds it, it removes it and pauses for two seconds. If the object already
// exists, the request is the first free key with the suffix -1, -2 and so on. A writer that may not delete a
// request looks for the next one.
//
// A log's folder is "deleted" only if seglog.partitions records its deletion, in the first point after a
// claim with "earlier", or in a history of one-time backups.
//
// No reader can pass a lost or damaged entry. The directory that owns the history then claims the number
// after the last entry, ships what the readable entries do not describe, and writes a snapshot of that point.
// Readers of later points start there. If no entry and no snapshot can be read, the writer refuses the store.
//
// # Heartbeats
//
// A writer with standbys creates the heartbeat N, from 1 on, every "heartbeat_ms" after its claim. CLAIM is
// the number of that claim. Before each heartbeat it reads the entry after its newest, and stops if another
// writer has made that entry. A failed heartbeat is retried for only one interval, so numbers can be missing.
// Every 32 heartbeats the writer removes all but its last 32, without a listing. It lists and removes the
// heartbeats of earlier claims once. No restore needs them.
//
// A writer whose disk has failed adds the reason as "failure", and looks for an offer in answer to its last
// three heartbeats. If it finds one, it adds no entry for nine heartbeats, which have "paused". A standby
// then claims at once.
//
// A standby claims only the entry after the last one that it has copied. Before that, it requires that the
// store has each entry after the newest snapshot, up to the "seq" of the last heartbeat.
//
// # The clean-up
//
// A writer takes a snapshot after 100 entries and 100 seconds, after 1,000 entries, or a 24th of the window
// (at most a day) after a change. Before that it moves extents into packs: the small ones, and those in
// objects that are more than a quarter unused. A takeover into an empty directory takes a snapshot too, if it
// had to read more than 64 entries.
//
// A state has "erased", the number of the last entry that changed the "exact_erasures" of a log. The objects
// up to that number may hold erased records in their unused bytes. So before a snapshot, a writer also moves
// all extents out of those that have any unused bytes. It reads the extents from the store if it has no
// intact local file. An erasure in a log that ships does that for all objects, and writes a snapshot, before
// it returns.
//
// The horizon is the newest snapshot that is older than the window. A point uses only the objects of the
// point before it, and new ones. So the clean-up removes the following objects, in this order, unless the
// horizon uses them:
//
//  1. the earlier snapshots;
//  2. the entries up to the horizon's;
//  3. the packs, and the segments of this history, whose FROM is below the horizon's "uploads_from".
//
// The three objects of a tiered segment are kept or removed together. None is removed while an entry after
// the horizon revives segments, or while the store has entries that the writer has not seen. Until its first
// point, a writer also keeps the segments that its seglog.tiers files list.
//
// Only a writer's first clean-up lists all objects, and so does one that finds that a needed object is lost.
// The others use that listing and the writer's own requests, and read the last byte of up to 2,000 needed
// objects, in turn. So what another process leaves behind stays until the next start.
//
// After a run of less than a minute, Close does the clean-up and the offloading that are overdue, and the next run does the
// rest. Only a segment that uploads in half of Remote.Timeout can be offloaded this way. A writer with standbys skips this
// work, because they are waiting to take over.
//
// In the store, only heartbeats record which entry is the newest. If somebody removes the last entries, a
// reader sees an earlier point.
//
// # Leader epochs
//
// A writer may raise its leader epochs while the store is away. So a restore or a takeover computes an epoch
// that is 10,000 above the highest one in any claim or log of the history, which the state has as
// "leader_epoch". (A snapshot of 0.3.0 lacks that key.) A copy that was served without the store has left no
// claim, so the epoch also rises with the time since the last point: by one for each millisecond of the first
// minute, and by one for each second.
//
// All logs of the directory continue at or above that epoch, new ones too. It is stored in
// seglog.epoch-floor, which package checkpoint describes. A single log continues 10,000 above its last stored
// epoch. Package epochs says which logs keep their epochs.
//
// # The file seglog.remote
//
// This file in the log directory says which histories the directory may continue. It is JSON at version 1,
// and is replaced atomically.
//
//	{"version": 1, "histories": {"9f2c…": {"owners": ["41d0…"], "mark": 17, "store": "s3://bucket/orders"}}}
//
// The directory may continue a history if "owners" has the "owner" of that history's newest claim. A writer
// adds its id before it claims, and removes the others afterwards. While it ships, it increases "mark" every
// five seconds and at its close. So a directory with a lower mark than the entries have is an outdated copy.
//
// "ended" is true if the directory has since shipped to another store, or was served with --without-remote.
// Otherwise "logtool serve" refuses to start without a store. Releases before 0.10.0 ignore and drop the key.
//
// A restored copy has the key "restored" instead. That has the number of the newest entry as "head", and has
// "earlier" if the copy was restored to a given time. A standby's copy has "restored" with a head of 0. A
// promoted copy has "earlier" and a head of -1.
//
// # The file seglog.remote.position
//
// This file says how much of a history a log directory has. A standby keeps it, and so does a writer with
// Remote.Sync. The file has 512 bytes and is overwritten in place. It consists of JSON that is padded with
// spaces to 503 bytes, the CRC-32C of those bytes as eight hex digits, and a newline. A file with a wrong
// checksum counts as absent.
//
//	{"version": 1, "history": "9f2c…", "owner": "41d0…", "seq": 1207, "time": "2026-12-31T10:00:05Z", "stage": "copied"}
//
// The JSON is a [Position]:
//
//	history, seq  The newest entry whose changes the directory has.
//	owner         The owner in the claim of that entry's writer.
//	time          The time of the last point.
//	stage         A writer is "writing", or "closed" with everything shipped. A copy is "filling" until
//	              it is first complete, "updating" between two points, or "copied".
//	replaceable   A standby may take over from this writer.
//	unlinked      The directory may have acknowledged changes that the history lacks. It was opened for
//	              writing without its store or with another one, or the store has gone back to an
//	              earlier state.
//
// A standby fsyncs the position before it changes its copy. A writer writes it after each entry, and fsyncs
// it at its claim, at its close and once for each heartbeat. A writer with "unlinked" keeps its position
// until it has shipped a point that leaves no log out.
//
// # Whether a store includes a position
//
// The entry's number does not decide that, because the writer after a loss uses the lost numbers again. So a
// state lists the last 1,000 "terms". A term is an "owner" with the "seq" of its last entry. A claim adds the
// term that it ends, and a point adds the one that it "includes". A state includes a position if the present
// term or a listed one has the position's owner, and at least its seq.
//
// The list is complete from the entry "terms_from" on. A snapshot of 0.5.0 has neither key. For an older
// position, the present writer's claim must come after the position. A copy without a position is compared by
// the lengths of its logs.
//
// # Other local files
//
// The empty file seglog.synced says that the store has all acknowledged writes. A start without Remote.Sync
// must revoke it in the store.
//
// A writer without Remote.Sync adds an empty seglog.rewound to the points that it ships, but not to its own
// directory. A restore to a given time creates that file too. Package rewound describes it.
//
// The directory seglog.restoring exists until a restore has finished, and in a standby's copy. Neither seglog
// nor Kafka opens a log directory that has it.
//
// The file seglog.unshipped.TIME.N.PARTITION.BASE.log has the bytes with which a segment of a replaced writer
// ended, and which the store lacks. TIME is in milliseconds. Nothing is kept of a deleted topic, of a log in
// which a later writer has erased records, on a full disk, or of a segment whose offsets the store's log has
// since deleted, tiered or compacted. The directory seglog.unshipped.RANDOM.PARTITION.files has the files
// that somebody else had put into a deleted partition.
//
// # Version 1
//
// Release 0.2.0 wrote the object seglog-backup.json, which lists the logs, and the path, size, time and
// SHA-256 of each file; version1.go has its keys. The content of each file is the object objects/SHA-256.
// Such a backup is read as long as the store has no point of version 2. The first clean-up whose horizon has
// such a point removes it.
package backup
