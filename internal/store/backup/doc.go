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
// docs/reference/format/remote-store.md describes the objects.
package backup
