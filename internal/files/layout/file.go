package layout

import (
	"cmp"
	"math"
	"path"
	"strconv"
	"strings"
)

// Names of the files that occur at most once in a directory.
//
// Most come from Kafka's LeaderEpochCheckpointFile, PartitionMetadataFile, LogManager, ReplicaManager,
// LogCleanerManager, MetaPropertiesEnsemble, CleanShutdownFileHandler, BootstrapDirectory and
// FileQuorumStateStore. The names that start with "seglog." are specific to seglog.
const (
	LeaderEpochCheckpointName = "leader-epoch-checkpoint"
	PartitionMetadataName     = "partition.metadata"
	RecoveryPointName         = "recovery-point-offset-checkpoint"
	LogStartName              = "log-start-offset-checkpoint"
	HighWatermarkName         = "replication-offset-checkpoint"
	CleanerOffsetName         = "cleaner-offset-checkpoint"
	MetaPropertiesName        = "meta.properties"
	LockFileName              = ".lock"
	CleanShutdownName         = ".kafka_cleanshutdown"
	KRaftBootstrapName        = "bootstrap.checkpoint"
	QuorumStateName           = "quorum-state"
	SeglogStateName           = "seglog.state"
	SeglogStateCopyName       = "seglog.state.copy"
	GapsName                  = "seglog.gaps" // written by the releases before 0.5.0
	ManifestName              = "seglog.manifest"
	UntouchedName             = "seglog.untouched" + DeletedSuffix
	CheckpointLockName        = "seglog.checkpoints.lock"
	ServerStateName           = "seglog.server"
	ServerSettingsName        = "seglog.settings"
)

// Suffixes that give the state of a file. They follow the suffix for its kind, as in ".log.deleted".
const (
	DeletedSuffix = ".deleted" // waiting to be removed
	CleanedSuffix = ".cleaned" // output of the cleaner, not yet complete
	SwapSuffix    = ".swap"    // complete replacement, not yet in place
	TempSuffix    = ".tmp"     // being written, to be renamed over the real name
)

// CutSuffix marks a file that preserves data removed from a log, for an operator to inspect. The log
// ignores such files.
const CutSuffix = ".cut"

// CutName returns the name for a file that preserves bytes cut out of another file. The name consists
// of the original file's name, the position of the bytes in that file, and the first 16 hex digits of
// their SHA-256. The hash ensures that different contents never overwrite each other.
//
//	00000000000000041022.log.786432.9f2c11d051a07be3.cut
func CutName(file string, position int64, sha256 string) string {
	return file + "." + strconv.FormatInt(position, 10) + "." + sha256[:min(len(sha256), 16)] + CutSuffix
}

// AsideName returns the name for a whole file that is set aside. n distinguishes files that had the
// same original name: the caller uses the smallest n >= 1 for which the result does not exist yet.
func AsideName(file string, n int) string {
	if n > 1 {
		file += "." + strconv.Itoa(n)
	}
	return file + CutSuffix
}

// CutOf parses a name built by CutName or AsideName, and returns the original file that the preserved
// bytes came from.
func CutOf(name string) (f File, ok bool) {
	whole, found := strings.CutSuffix(name, CutSuffix)
	if !found {
		return File{Name: name}, false
	}
	// The original name is followed by nothing, by a number or a hash, or by a position and a hash.
	for parts := range 3 {
		if f, ok = ParseFile(whole); ok && (f.Kind.Segment() || parts < 2 && f.Kind.aside()) {
			return f, true
		}
		whole = strings.TrimSuffix(whole, path.Ext(whole))
	}
	return File{Name: name}, false
}

// UnshippedOf returns the base offset of the segment whose end a standby has set aside under this name, if that
// segment was in the directory `partition`.
func UnshippedOf(name, partition string) (base int64, ok bool) {
	rest, found := strings.CutPrefix(name, UnshippedPrefix)
	parts := strings.SplitN(rest, ".", 3) // the time, a checksum, and the remainder
	if !found || len(parts) < 3 {
		return 0, false
	}
	file, found := strings.CutPrefix(parts[2], partition[:min(len(partition), 150)]+".")
	f, ok := ParseFile(file)
	return f.Base, found && ok && f.Kind == Log
}

// aside reports whether k is a non-segment kind whose files are set aside when they are damaged. Such
// a file is always set aside whole.
func (k Kind) aside() bool {
	return k == LeaderEpochCheckpoint || k == SeglogState
}

const (
	offsetDigits = 20 // enough for any int64; the names then sort by offset
	epochDigits  = 10 // enough for any int32

	kraftSuffix     = ".checkpoint"
	kraftPartSuffix = ".checkpoint.part"
)

// Kind is the type of a file in a log directory.
type Kind uint8

// The kinds of file. The kinds from Log through Snapshot belong to a segment and have an offset in
// their name. KRaftCheckpoint has an offset and an epoch in its name. The other kinds have fixed
// names.
const (
	Unknown Kind = iota // an unrecognized name; the file must be left alone
	Log
	OffsetIndex
	TimeIndex
	TxnIndex
	Snapshot // producer state; the name holds the first offset that the snapshot does not cover
	LeaderEpochCheckpoint
	PartitionMetadata
	RecoveryPoint
	LogStart
	HighWatermark
	CleanerOffset
	MetaProperties
	LockFile
	CleanShutdown
	KRaftCheckpoint
	KRaftBootstrap
	QuorumState
	SeglogState
	Untouched // an empty file that a broker removes when it loads the log
	Spare     // a file of a segment without a base offset yet
	Manifest
	DurableEnd // how far a log that is open has been synced
)

var kindNames = map[Kind]string{
	Log:                   "log",
	OffsetIndex:           "offset index",
	TimeIndex:             "time index",
	TxnIndex:              "transaction index",
	Snapshot:              "producer snapshot",
	LeaderEpochCheckpoint: "leader epoch checkpoint",
	PartitionMetadata:     "partition metadata",
	RecoveryPoint:         "recovery point checkpoint",
	LogStart:              "log start offset checkpoint",
	HighWatermark:         "high watermark checkpoint",
	CleanerOffset:         "cleaner offset checkpoint",
	MetaProperties:        "meta properties",
	LockFile:              "lock file",
	CleanShutdown:         "clean shutdown marker",
	KRaftCheckpoint:       "kraft checkpoint",
	KRaftBootstrap:        "kraft bootstrap checkpoint",
	QuorumState:           "kraft quorum state",
	SeglogState:           "seglog state",
	Untouched:             "mark that no broker was here",
	Spare:                 "spare segment",
	Manifest:              "manifest",
	DurableEnd:            "durable end",
}

// String returns the kind in words, for messages.
func (k Kind) String() string { return cmp.Or(kindNames[k], "unknown") }

// Suffix returns the suffix of a kind that is numbered by an offset, such as
// ".log", and "" for every other kind.
func (k Kind) Suffix() string {
	switch k {
	case Log:
		return ".log"
	case OffsetIndex:
		return ".index"
	case TimeIndex:
		return ".timeindex"
	case TxnIndex:
		return ".txnindex"
	case Snapshot:
		return ".snapshot"
	}
	return ""
}

// Segment reports whether files of this kind are created and deleted with a segment. Their names
// contain the segment's base offset or, for a Snapshot, the offset at which it was taken.
func (k Kind) Segment() bool { return k.Suffix() != "" }

// State is the lifecycle state of a file or directory, as encoded in its name.
type State uint8

const (
	Live    State = iota // in use
	Deleted              // files and directories: waiting to be removed
	Cleaned              // files: cleaner output, not yet complete
	Swap                 // files: complete replacement, not yet in place
	Temp                 // files: being written
	Future               // directories: target of a move between log directories
	Stray                // directories: found at startup, but not part of any known replica
)

var stateNames = map[State]string{
	Live:    "live",
	Deleted: "deleted",
	Cleaned: "cleaned",
	Swap:    "swap",
	Temp:    "temp",
	Future:  "future",
	Stray:   "stray",
}

// String returns the state in one word, for messages.
func (s State) String() string { return cmp.Or(stateNames[s], "unknown") }

// Suffix returns the suffix that the state adds to a file name, or "" if it adds none. For directory
// names, see [Dir.Name].
func (s State) Suffix() string {
	switch s {
	case Deleted:
		return DeletedSuffix
	case Cleaned:
		return CleanedSuffix
	case Swap:
		return SwapSuffix
	case Temp:
		return TempSuffix
	}
	return ""
}

// LogName returns the name of the .log file of the segment with the given base offset. Here and in the
// functions below, the offset must not be negative, because ParseFile would reject the name.
func LogName(base int64) string { return SegmentFileName(Log, base, Live) }

// OffsetIndexName returns the name of the offset index for the given base offset.
func OffsetIndexName(base int64) string { return SegmentFileName(OffsetIndex, base, Live) }

// TimeIndexName returns the name of the time index for the given base offset.
func TimeIndexName(base int64) string { return SegmentFileName(TimeIndex, base, Live) }

// TxnIndexName returns the name of the transaction index for the given base offset.
func TxnIndexName(base int64) string { return SegmentFileName(TxnIndex, base, Live) }

// SnapshotName returns the name of the producer snapshot that covers all offsets < end.
func SnapshotName(end int64) string { return SegmentFileName(Snapshot, end, Live) }

// SegmentFileName returns the name of a file for which kind.Segment is true.
func SegmentFileName(kind Kind, offset int64, state State) string {
	return padded(offset, offsetDigits) + kind.Suffix() + state.Suffix()
}

// File is a parsed file name.
type File struct {
	Kind  Kind
	State State
	// Base is the number in the name: the base offset of the segment, or the end offset (exclusive) of
	// a Snapshot or KRaftCheckpoint. It is 0 for other kinds.
	Base int64
	// Epoch is the second number in the name of a KRaftCheckpoint. It is 0 for other kinds.
	Epoch int32
	// Name is the whole name as it was given.
	Name string
}

// ParseFile parses a file name without its directory. For a name that this package would not build, it
// returns Kind Unknown and false, and seglog must not read, move or remove the file. That includes a
// name whose number does not have exactly 20 digits, or overflows int64.
//
// ParseFile looks only at the name. The caller must check that the file is a regular file.
func ParseFile(name string) (f File, ok bool) {
	if name == DurableEndName {
		return File{Kind: DurableEnd, Name: name}, true
	}
	if f, ok = parseSegmentFile(name); ok {
		return f, true
	}
	if f, ok = parseSingleFile(name); ok {
		return f, true
	}
	if f, ok = parseKRaftCheckpoint(name); ok {
		return f, true
	}
	return File{Name: name}, false
}

func parseSegmentFile(name string) (File, bool) {
	if len(name) <= offsetDigits {
		return File{}, false
	}
	base, ok := parseInt63(name[:offsetDigits])
	if !ok {
		return File{}, false
	}
	rest := name[offsetDigits:]
	for kind := Log; kind <= Snapshot; kind++ {
		if after, found := strings.CutPrefix(rest, kind.Suffix()); found {
			state, ok := segmentState(kind, after)
			return File{Kind: kind, State: state, Base: base, Name: name}, ok
		}
	}
	return File{}, false
}

// segmentState returns the state that a suffix denotes. It rejects combinations of kind and suffix
// that no writer creates: a .log is never written through a .tmp file, and the cleaner never writes
// producer snapshots.
func segmentState(kind Kind, suffix string) (State, bool) {
	switch suffix {
	case "":
		return Live, true
	case DeletedSuffix:
		return Deleted, true
	case CleanedSuffix:
		return Cleaned, kind != Snapshot
	case SwapSuffix:
		return Swap, kind != Snapshot
	case TempSuffix:
		return Temp, kind != Log
	}
	return Live, false
}

func parseSingleFile(name string) (File, bool) {
	switch name {
	case SpareLogName, SpareOffsetIndexName, SpareTimeIndexName:
		return File{Kind: Spare, State: Temp, Name: name}, true
	}
	if kind := singleKinds[name]; kind != Unknown {
		return File{Kind: kind, Name: name}, true
	}
	if whole, found := strings.CutSuffix(name, TempSuffix); found {
		kind := singleKinds[whole]
		if kind != Unknown && kind != LockFile && kind != Untouched {
			return File{Kind: kind, State: Temp, Name: name}, true
		}
	}
	return File{}, false
}

// singleKinds has the files with fixed names. Any other name gives Unknown.
var singleKinds = map[string]Kind{
	LeaderEpochCheckpointName: LeaderEpochCheckpoint,
	PartitionMetadataName:     PartitionMetadata,
	RecoveryPointName:         RecoveryPoint,
	LogStartName:              LogStart,
	HighWatermarkName:         HighWatermark,
	CleanerOffsetName:         CleanerOffset,
	MetaPropertiesName:        MetaProperties,
	LockFileName:              LockFile,
	CheckpointLockName:        LockFile,
	CleanShutdownName:         CleanShutdown,
	KRaftBootstrapName:        KRaftBootstrap,
	QuorumStateName:           QuorumState,
	SeglogStateName:           SeglogState,
	SeglogStateCopyName:       SeglogState,
	UntouchedName:             Untouched,
	ManifestName:              Manifest,
}

// parseKRaftCheckpoint accepts three forms (Kafka's Snapshots.java):
//
//	<end>-<epoch>.checkpoint
//	<end>-<epoch>.checkpoint.deleted
//	<end>-<epoch>-<random number>.checkpoint.part
func parseKRaftCheckpoint(name string) (File, bool) {
	const numbers = offsetDigits + 1 + epochDigits
	if len(name) <= numbers || name[offsetDigits] != '-' {
		return File{}, false
	}
	end, ok := parseInt63(name[:offsetDigits])
	if !ok {
		return File{}, false
	}
	epoch, ok := parseInt31(name[offsetDigits+1 : numbers])
	if !ok {
		return File{}, false
	}
	f := File{Kind: KRaftCheckpoint, Base: end, Epoch: epoch, Name: name}
	rest := name[numbers:]
	switch {
	case rest == kraftSuffix:
		f.State = Live
	case rest == kraftSuffix+DeletedSuffix:
		f.State = Deleted
	case rest[0] == '-' && strings.HasSuffix(rest, kraftPartSuffix) &&
		allDigits(strings.TrimSuffix(rest[1:], kraftPartSuffix)):
		f.State = Temp
	default:
		return File{}, false
	}
	return f, true
}

func parseInt63(digits string) (int64, bool) {
	var n uint64
	for i := range len(digits) {
		digit := uint64(digits[i] - '0')
		if digit > 9 || n > math.MaxInt64/10 {
			return 0, false
		}
		n = n*10 + digit
	}
	return int64(n), digits != "" && n <= math.MaxInt64
}

func parseInt31(digits string) (int32, bool) {
	if !allDigits(digits) {
		return 0, false
	}
	n, err := strconv.ParseInt(digits, 10, 32)
	return int32(n), err == nil
}

// allDigits reports whether s is one or more digits. Unlike strconv, it rejects a leading sign.
func allDigits(s string) bool { return s != "" && strings.Trim(s, "0123456789") == "" }

func padded(n int64, digits int) string {
	s := strconv.FormatInt(n, 10)
	return strings.Repeat("0", max(0, digits-len(s))) + s
}

// The files that mark a directory as a backup.
const (
	BackupManifestName = "seglog-backup.json"
	BackupLockName     = "seglog-backup.lock"
	StoreLockName      = ".seglog-store.lock"
)

// Names that AddedFiles describes.
const (
	SpareLogName         = "seglog.spare.log" + TempSuffix
	SpareOffsetIndexName = "seglog.spare.index" + TempSuffix
	SpareTimeIndexName   = "seglog.spare.timeindex" + TempSuffix
	RemoteStateName      = "seglog.remote"
	RestoringName        = "seglog.restoring"
	UnshippedPrefix      = "seglog.unshipped."
	RewoundName          = "seglog.rewound"
	RecreatedName        = "seglog.recreated"
	SyncedName           = "seglog.synced"
	EpochFloorName       = "seglog.epoch-floor"
	TiersName            = "seglog.tiers"
	TiersSpareName       = "seglog.tiers.spare"
	OffloadedName        = "seglog-needs-remote-store.index" // Kafka takes it for an index with an invalid name
	RemoteCacheName      = "remote-log-index-cache"          // Kafka ignores it, as the name of its own cache
	ScrubStateName       = "seglog.scrub"
	ReserveName          = "seglog.reserve"
	PositionName         = "seglog.remote.position"
	IncomingPrefix       = "seglog.incoming."
	ProducerIDsName      = "seglog.producer-ids"
	SocketName           = "seglog.sock"
)

// The names of the redo record of a truncation. Kafka and earlier releases cannot replay it, so they must remove it
// before they append. They do that because they take it for the leftover of a producer snapshot.
const (
	TailName     = "09223372036854775807.snapshot" + DeletedSuffix
	TailTempName = "09223372036854775807.snapshot" + TempSuffix
)

// DurableEndName has such a name too, because Kafka and earlier releases may shorten the log without updating the file.
const DurableEndName = "09223372036854775806.snapshot" + DeletedSuffix

// RemovingName is a file that explains absent first segments while a full disk keeps the manifest from doing so.
const RemovingName = "seglog.removing"
