package layout

import "path"

// The places of an added file: a log's directory, and the top of a log directory.
const InLog, InDir = 1, 2

// Added is a kind of file that seglog adds to Kafka's.
type Added struct {
	Pattern            string // for path.Match
	Where              int
	Owner              string
	Shipped, Removable bool   // Removable: after a clean stop, every record is read as before without it
	Meaning            string // in Markdown, for directory-layout.md
}

// AddedFiles has every kind. A name that ends in TempSuffix and has no row is a new version of another file.
var AddedFiles = []Added{
	{"seglog.state", InLog, "log", false, false, "The log's [state](../../../internal/files/checkpoint/doc.go). Its copy replaces it."},
	{"seglog.state.copy", InLog, "log", false, true, "The same once more."},
	{"seglog.manifest", InLog, "log", false, false, "The [segments that must exist, and the removals](../../../internal/files/manifest/doc.go)."},
	{RemovingName, InLog, "log", false, false, "First segments were [removed while the disk refused to record that](../../../internal/files/manifest/doc.go)."},
	{"seglog.gaps", InLog, "log", false, true, "Written by the releases before 0.5.0, and not read."},
	{"seglog.untouched.deleted", InLog, "log", false, true, "Empty. No broker has loaded the log since seglog. A journal needs it."},
	{"seglog.resume.*.deleted", InLog, "log", false, true, "[Resume points](../../../internal/files/resume/doc.go), which shorten recovery."},
	{"seglog.producers", InLog, "log", true, true, "Each producer's [last batches](../../../internal/files/producerstate/doc.go), to recognize retries."},
	{"seglog.spare.*.tmp", InLog, "log", false, true, "The files of the next segment."},
	{DurableEndName, InLog, "log", false, true, "The [durable end](durable-end.md) of a log that is open, or has crashed."},
	{TailName, InLog, "log", false, false, "The record of an [interrupted truncation](../../../internal/engine/journal/doc.go)."},
	{"*.keyindex", InLog, "log", false, true, "The [key index](../../../internal/engine/keyindex/doc.go)."},
	{".lock", InLog, "log", false, true, "A `Log` that is opened alone [locks it](../../../internal/vfs/doc.go)."},
	{"seglog.rewound", InLog, "log", false, false, "A [loss of records](../../../internal/engine/rewound/doc.go) on which the next open must act."},
	{"seglog.recreated", InLog, "Dir", false, false, "Empty. The partition was [created in the place of a lost one](../../../internal/files/partitionlist/doc.go)."},
	{"*.cut", InLog, "repair", false, true, "What recovery or a repair took out of the log."},
	{"seglog.tiers", InLog, "tiers", true, false, "The [remote segments](../../../internal/store/tier/doc.go)."},
	{"seglog.tiers.spare", InLog, "tiers", false, true, "Disk space for the next `seglog.tiers`."},
	{"seglog-needs-remote-store.index", InLog, "tiers", false, false, "Empty. It makes a broker refuse a log with offloaded segments."},
	{"remote-log-index-cache", InLog | InDir, "tiers", false, true, "A directory: the cache of remote segments."},
	{"seglog.remote", InLog | InDir, "backup", false, false, "The [history](../../../internal/store/backup/doc.go) that may be continued."},
	{"seglog.synced", InDir, "backup", true, false, "Empty. The store has all acknowledged writes."},
	{"seglog.rewound", InDir, "backup", true, false, "The directory [may lack acknowledged writes](../../../internal/engine/rewound/doc.go), after a restore, a loss or a truncation."},
	{"seglog.epoch-floor", InDir, "backup", true, false, "The [lowest leader epoch](../../../internal/files/checkpoint/doc.go) after a restore or a rewind."},
	{"seglog.restoring", InLog | InDir, "backup", false, false, "A directory that marks an unfinished restore, or a standby's copy."},
	{"seglog.unshipped.*", InDir, "standby", false, true, "[Records that a replaced writer had not shipped](../../../internal/store/backup/doc.go)."},
	{"seglog.incoming.*.tmp", InLog | InDir, "standby", false, true, "Downloaded bytes that will replace those of another file."},
	{"seglog.remote.position", InDir, "standby", false, true, "[How much of the history](../../../internal/store/backup/doc.go) the directory has."},
	{"seglog.journal.run_logtool_replay", InDir, "journal", false, false, "A directory: the [journal](../../../internal/engine/journal/doc.go)."},
	{"*-2147483647-*.checkpoint.part", InLog, "journal", false, false, "Empty. It [ties](../../../internal/engine/journal/doc.go) the journal's entries to a segment."},
	{"seglog.partitions", InDir, "Dir", false, false, "The [partitions](../../../internal/files/partitionlist/doc.go) that must exist, and the deleted ones."},
	{"seglog.deleted-logs", InDir, "Dir", false, true, "The [identities of deleted partitions](../../../internal/files/partitionlist/doc.go), to refuse a folder that comes back."},
	{"seglog.deleted-partitions", InDir, "Dir", true, false, "The [deletions](../../../internal/files/deletions/doc.go) whose offsets must still go."},
	{"seglog.topics", InDir, "Dir", true, false, "The [stored settings](../../../internal/files/topicfile/doc.go) of topics."},
	{"seglog.scrub", InDir, "Dir", false, true, "The [scrub's](../../../internal/engine/scrub/doc.go) progress and findings."},
	{"seglog.reserve", InDir, "Dir", false, true, "[Space for a full disk](../../operate/full-disk.md#the-servers-reserve)."},
	{"seglog.checkpoints.lock", InDir, "Dir", false, true, "Empty. It is locked to lower a line of a checkpoint, or to store a rewind."},
	{"seglog.server", InDir, "server", true, false, "The server's [identity and defaults](../../../internal/files/serverfile/doc.go)."},
	{"seglog.settings", InDir, "server", true, false, "The [stored settings](../../../internal/files/dynamic/doc.go) of groups."},
	{"seglog.sock", InDir, "server", false, true, "The [socket](../../../internal/operate/control/doc.go) of a running `logtool serve`, or of a program with package `operate`."},
	{"seglog.producer-ids", InDir, "transactions", true, true, "The next [producer id](../../../internal/files/checkpoint/doc.go)."},
}

// Matches reports whether a file in the given place is of this kind.
func (a Added) Matches(name string, where int) bool {
	ok, _ := path.Match(a.Pattern, name) // the patterns are valid
	return ok && a.Where&where != 0
}
