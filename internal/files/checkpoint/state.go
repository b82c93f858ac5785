package checkpoint

import (
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/seglog/seglog/internal/base/crc32c"
	"github.com/seglog/seglog/internal/vfs"
)

// These words are written to disk and never change.
const (
	keyLogStartOffset = "log-start-offset"
	keyRecoveryPoint  = "recovery-point"
	keyDurableEnd     = "durable-end-offset"
	keyCleanEndOffset = "clean-end-offset"
	keyCleanSegment   = "clean-segment"
	keyCleanSize      = "clean-size"
	keyProducers      = "producers"
	keyFirstDirty     = "first-dirty-offset"
	keyKnownGaps      = "known-gaps-offset"
	keyJoined         = "joined-offset"
	keyOffloaded      = "offloaded"
	keyTruncations    = "truncations"
	keyTruncatedTo    = "truncated-to"
	keyCleanCRC       = "clean-crc"
	keyManifest       = "manifest"
	keyEpochs         = "epochs"
	keyForeignEpoch   = "foreign-epoch"
	keyAutomaticEnd   = "automatic-end"
	keyRelabeling     = "relabeling"
	keyEpochZeroEnd   = "epoch0-end"
	keyPacked         = "packed-offset"
	keyErasures       = "erasures"
	keyErasedAfter    = "erased-after"
	keyErasedFrom     = "erased-from"
	keyHighWatermark  = "high-watermark"
	keyTimedAbove     = "timed-above"
	keyExpired        = "expired-offset"
	keyExpiredByCut   = "expired-cut"
	keyLostFrom       = "lost-from"
	keyLostTo         = "lost-to"
	keySequence       = "sequence"
	keyPadding        = "padding"

	crcWord    = "crc "
	crcLineLen = len("crc 00000000\n")
)

const (
	// stateVersion 0 had at most one sector, and omitted keys that did not fit.
	stateVersion = 1
	// The file fills whole sectors. Most states need only one, which a disk writes atomically.
	sectorSize = 512
	// maxStateFile allows for keys that later versions may add.
	maxStateFile = 64 << 10
)

// A State is what a log persists between opens, in the file seglog.state of its directory and in a
// copy; see StateFiles. The package comment describes the file.
//
// Kafka keeps the same facts in one checkpoint for a whole log directory. seglog's state file is in
// the log's own directory, because a log may be opened standalone. A broker ignores the file.
type State struct {
	// LogStartOffset is the first offset that readers may see.
	LogStartOffset int64
	// RecoveryPoint is the offset below which the log was known to be on disk.
	RecoveryPoint int64
	// Producers is true once a producer with a producer id has written below the recovery point,
	// which means that producer snapshots exist or once existed. If it is false, there is no need to
	// search the log for producer state.
	Producers bool
	// DurableEnd is an offset that the log is known to have reached on disk, so durable records are
	// missing if the log ends below it. Unlike the recovery point it is never in a gap. 0 means unknown.
	// The type DurableEnd has a later value for a log that was not closed.
	DurableEnd int64
	// HighWatermark is an earlier high watermark of a replicated log without a Dir, or 0.
	HighWatermark int64
	// TimedAbove is 0, or one more than an offset from which each batch has its largest timestamp in its header.
	TimedAbove int64
	// FirstDirty is the offset below which the log was compacted; 0 if it never was.
	FirstDirty int64
	// Expired is the offset after the highest tombstone that compaction has removed. A release before 0.10.0 drops it.
	// ExpiredByCut is 0, or a random id of the truncation in the compacted part whose offset Expired is instead.
	Expired, ExpiredByCut int64
	// KnownGaps is the offset below which there may be gaps between segments that are not data loss. It
	// matters only if the manifest must be rebuilt.
	KnownGaps int64
	// A gap among the offsets [LostFrom, LostTo) is a loss. Only a restored log has them, until it has a manifest.
	LostFrom, LostTo int64
	// Joined is the offset below which packing may have merged batches. Packed is the offset below
	// which background packing is complete.
	Joined, Packed int64
	// Offloaded is true while the log has records below LogStartOffset in the remote store.
	Offloaded bool
	// Truncations counts the truncations.
	Truncations int64
	// TruncatedTo is the offset of the last truncation. It is 0 if that one removed all records.
	TruncatedTo int64
	// Manifest is the number of a change that seglog.manifest has on disk. It stays below that of a new end until the
	// files have it. A release before 0.5.0 drops the key, which shows that the manifest is outdated.
	Manifest int64
	// Epochs says who chooses the leader epochs. A release before 0.6.0 drops the key.
	Epochs EpochOwner
	// Marks is dropped by a release before 0.7.0.
	Marks EpochMarks
	// Compaction is for tools. SegmentFiles is true if the directory had only segments, and has since been
	// opened only for compactions and repairs; see package plaindir. A release before 0.7.0 drops both.
	Compaction   Compaction
	SegmentFiles bool
	// Erasures changes before and after an erasure replaces segments, and is odd in between. Readers in other
	// processes watch it. A release before 0.8.0 drops the key.
	Erasures int64
	// The last erasure began when Erasures was ErasedAfter. It concerns no reader that is at or below ErasedFrom.
	ErasedAfter, ErasedFrom int64
	// Clean is set by a clean close, nil otherwise.
	Clean *CleanClose

	// Sequence numbers the changes of the state. StateFiles sets it.
	Sequence int64
}

// IsTimedFrom reports whether the time indexes lead to each record from an offset on.
func (s State) IsTimedFrom(offset int64) bool { return s.TimedAbove != 0 && offset >= s.TimedAbove-1 }

// HasLost reports whether a gap from `first` to `next` is known to be a loss.
func (s State) HasLost(first, next int64) bool { return max(first, s.LostFrom) < min(next, s.LostTo) }

// Erasing reports whether an erasure has begun, and has not yet told the readers that it is done.
func (s State) Erasing() bool { return s.Erasures%2 == 1 }

// BeginErasure makes Erasing true. The number comes from the clock, so that it does not repeat after the key was
// dropped or the state was lost. A reader may have an erased record only if it has passed the offset `from`.
func (s *State) BeginErasure(from int64) {
	if !s.Erasing() {
		s.ErasedAfter, s.ErasedFrom = s.Erasures, from
		s.Erasures = max(s.Erasures, time.Now().UnixMilli()) | 1
	}
	s.ErasedFrom = min(s.ErasedFrom, from)
}

// InterruptErasure tells the readers that have begun during an erasure of the segments that it has replaced since.
func (s *State) InterruptErasure() {
	if s.Erasing() {
		s.Erasures += 2
	}
}

// ErasedSince returns the lowest offset that the erasures since an earlier value of Erasures may have removed, or
// math.MaxInt64.
func (s State) ErasedSince(erasures int64) int64 {
	switch {
	case erasures == s.Erasures:
		return math.MaxInt64
	case s.ErasedAfter <= erasures && erasures < s.Erasures:
		return s.ErasedFrom
	}
	return 0
}

// EndErasure makes Erasing false.
func (s *State) EndErasure() { s.Erasures += s.Erasures % 2 }

// EpochOwner says who chooses the leader epochs of a log. 0 means that it is not recorded.
type EpochOwner int64

// These numbers are written to disk and never change.
const (
	EpochsByLog     EpochOwner = 1 // the log begins an epoch whenever it may use offsets again
	EpochsByProgram EpochOwner = 2
	EpochsBySource  EpochOwner = 3 // the last batch was copied from another log, with its epoch
)

// EpochMarks has the facts about leader epochs that Kafka's checkpoint lacks.
type EpochMarks struct {
	// Foreign is the last epoch that the log has not begun by itself. Those above it are automatic.
	Foreign int32 `json:"foreign,omitempty"`
	// AutomaticEnd is the offset at which the automatic epochs end, once the log has stopped choosing epochs.
	AutomaticEnd int64 `json:"automatic_end,omitempty"`
	// Relabeling is true while the batches of the automatic epochs are rewritten with the epoch Foreign.
	Relabeling bool `json:"relabeling,omitempty"`
	// ZeroEnd is 0 unless epoch 0 has lost records. It is then the offset that this epoch may have reached.
	ZeroEnd int64 `json:"epoch0_end,omitempty"`
}

// A CleanClose records where the log ended when it was closed. The next write invalidates it.
// Such a write is detected because it changes the size of the segment.
type CleanClose struct {
	EndOffset int64 // log end offset
	Segment   int64 // base offset of the active segment
	Size      int64 // size of the active segment's log file, in bytes
	// LastCRC is 0, or the checksum of the last batch.
	LastCRC uint32
}

type stateLine struct {
	key   string
	value string
}

func stateLines() Format[stateLine] {
	return Format[stateLine]{
		Version: stateVersion,
		Entry:   "key value",
		Parse: func(line string) (stateLine, bool) {
			key, value, found := strings.Cut(line, " ")
			return stateLine{key, value}, found && key != ""
		},
		Append: func(dst []byte, l stateLine) []byte {
			return append(append(append(dst, l.key...), ' '), l.value...)
		},
	}
}

// ParseState parses the contents of a state file. Every error is a *CorruptError.
func ParseState(data []byte) (State, error) {
	body, err := cutChecksum(data)
	if err != nil {
		return State{}, err
	}
	lines, err := stateLines().Decode(body)
	if err != nil {
		return State{}, err
	}
	values := make(map[string]int64)
	for i, line := range lines {
		if !knownStateKey(line.key) {
			continue
		}
		if _, seen := values[line.key]; seen {
			return State{}, &CorruptError{Line: 3 + i, Expected: "each key once", Found: line.key}
		}
		n, ok := ParseCount(line.value, 64)
		if !ok {
			return State{}, &CorruptError{Line: 3 + i, Expected: line.key + " and a number from 0", Found: line.value}
		}
		values[line.key] = n
	}
	return stateOf(values)
}

func knownStateKey(key string) bool {
	switch key {
	case keyLogStartOffset, keyRecoveryPoint, keyProducers, keyFirstDirty, keyKnownGaps, keyJoined, keyPacked,
		keyOffloaded, keyTruncations, keyTruncatedTo, keyManifest, keyEpochs, keyDurableEnd,
		keyForeignEpoch, keyAutomaticEnd, keyRelabeling, keyEpochZeroEnd,
		keyCompact, keyCompactLag, keyTombstones, keySegmentFiles, keyErasures, keyErasedAfter, keyErasedFrom, keyExpired,
		keyExpiredByCut, keyHighWatermark, keyTimedAbove, keyLostFrom, keyLostTo,
		keyCleanEndOffset, keyCleanSegment, keyCleanSize, keyCleanCRC, keySequence:
		return true
	}
	return false
}

// stateOf builds a State from parsed values, and checks that all required keys are present.
func stateOf(values map[string]int64) (State, error) {
	for _, key := range []string{keyLogStartOffset, keyRecoveryPoint} {
		if _, found := values[key]; !found {
			return State{}, &CorruptError{Expected: "a line for " + key}
		}
	}
	producers, known := values[keyProducers]
	if known && producers != 1 {
		return State{}, &CorruptError{Expected: "producers 1, or no such line", Found: strconv.FormatInt(producers, 10)}
	}
	s := State{
		LogStartOffset: values[keyLogStartOffset],
		RecoveryPoint:  values[keyRecoveryPoint],
		Producers:      known,
		DurableEnd:     values[keyDurableEnd],
		FirstDirty:     values[keyFirstDirty],
		KnownGaps:      values[keyKnownGaps],
		LostFrom:       values[keyLostFrom],
		LostTo:         values[keyLostTo],
		Joined:         values[keyJoined],
		Packed:         values[keyPacked],
		Offloaded:      values[keyOffloaded] != 0,
		Truncations:    values[keyTruncations],
		TruncatedTo:    values[keyTruncatedTo],
		Manifest:       values[keyManifest],
		Epochs:         EpochOwner(values[keyEpochs]),
		Compaction:     Compaction{values[keyCompact], values[keyCompactLag], values[keyTombstones]},
		SegmentFiles:   values[keySegmentFiles] != 0,
		Erasures:       values[keyErasures],
		ErasedAfter:    values[keyErasedAfter],
		ErasedFrom:     values[keyErasedFrom],
		HighWatermark:  values[keyHighWatermark],
		TimedAbove:     values[keyTimedAbove],
		Expired:        values[keyExpired],
		ExpiredByCut:   values[keyExpiredByCut],
		Sequence:       values[keySequence],
		Marks: EpochMarks{
			Foreign:      int32(min(values[keyForeignEpoch], math.MaxInt32)),
			AutomaticEnd: values[keyAutomaticEnd],
			Relabeling:   values[keyRelabeling] != 0,
			ZeroEnd:      values[keyEpochZeroEnd],
		},
	}
	end, hasEnd := values[keyCleanEndOffset]
	segment, hasSegment := values[keyCleanSegment]
	size, hasSize := values[keyCleanSize]
	if hasEnd != hasSegment || hasEnd != hasSize {
		return State{}, &CorruptError{Expected: "all of clean-end-offset, clean-segment and clean-size, or none"}
	}
	if hasEnd {
		s.Clean = &CleanClose{EndOffset: end, Segment: segment, Size: size, LastCRC: uint32(values[keyCleanCRC])}
	}
	return s, nil
}

// cutChecksum verifies the checksum in the last line, and returns the data before that line.
func cutChecksum(data []byte) ([]byte, error) {
	at := len(data) - crcLineLen
	if at < 0 {
		return nil, &CorruptError{Expected: "checksum in the last line", Found: string(data)}
	}
	body, line := data[:at], string(data[at:])
	if want := string(appendChecksum(nil, body)); line != want {
		return nil, &CorruptError{Expected: fmt.Sprintf("last line %q", want), Found: line}
	}
	return body, nil
}

// appendChecksum appends the checksum line for body to dst.
func appendChecksum(dst, body []byte) []byte {
	return fmt.Appendf(dst, "%s%08x\n", crcWord, crc32c.Sum(body))
}

// AppendState appends the encoding of s to dst. Its size is a multiple of sectorSize.
func AppendState(dst []byte, s State) []byte {
	number := func(n int64) string { return strconv.FormatInt(n, 10) }
	lines := []stateLine{
		{keyLogStartOffset, number(s.LogStartOffset)},
		{keyRecoveryPoint, number(s.RecoveryPoint)},
	}
	addUnlessZero := func(key string, n int64) {
		if n != 0 {
			lines = append(lines, stateLine{key, number(n)})
		}
	}
	if s.Producers {
		lines = append(lines, stateLine{keyProducers, "1"})
	}
	addUnlessZero(keyFirstDirty, s.FirstDirty)
	addUnlessZero(keyKnownGaps, s.KnownGaps)
	addUnlessZero(keyLostFrom, s.LostFrom)
	addUnlessZero(keyLostTo, s.LostTo)
	if s.Offloaded {
		lines = append(lines, stateLine{keyOffloaded, "1"})
	}
	addUnlessZero(keyTruncations, s.Truncations)
	addUnlessZero(keyManifest, s.Manifest)
	addUnlessZero(keyTruncatedTo, s.TruncatedTo)
	addUnlessZero(keyJoined, s.Joined)
	addUnlessZero(keyPacked, s.Packed)
	addUnlessZero(keyEpochs, int64(s.Epochs))
	addUnlessZero(keyForeignEpoch, int64(s.Marks.Foreign))
	addUnlessZero(keyAutomaticEnd, s.Marks.AutomaticEnd)
	if s.Marks.Relabeling {
		lines = append(lines, stateLine{keyRelabeling, "1"})
	}
	addUnlessZero(keyEpochZeroEnd, s.Marks.ZeroEnd)
	addUnlessZero(keyCompact, s.Compaction.Policy)
	addUnlessZero(keyCompactLag, s.Compaction.MinLag)
	addUnlessZero(keyTombstones, s.Compaction.DeleteRetention)
	if s.SegmentFiles {
		lines = append(lines, stateLine{keySegmentFiles, "1"})
	}
	addUnlessZero(keyErasures, s.Erasures)
	addUnlessZero(keyErasedAfter, s.ErasedAfter)
	addUnlessZero(keyErasedFrom, s.ErasedFrom)
	addUnlessZero(keyExpired, s.Expired)
	addUnlessZero(keyExpiredByCut, s.ExpiredByCut)
	addUnlessZero(keyTimedAbove, s.TimedAbove)
	addUnlessZero(keyHighWatermark, s.HighWatermark)
	addUnlessZero(keyDurableEnd, s.DurableEnd)
	if s.Clean != nil {
		lines = append(lines,
			stateLine{keyCleanEndOffset, number(s.Clean.EndOffset)},
			stateLine{keyCleanSegment, number(s.Clean.Segment)},
			stateLine{keyCleanSize, number(s.Clean.Size)})
		addUnlessZero(keyCleanCRC, int64(s.Clean.LastCRC))
	}
	lines = append(lines, stateLine{keySequence, number(s.Sequence)}, stateLine{key: keyPadding})
	padding := -(len(stateLines().Encode(nil, lines)) + crcLineLen) & (sectorSize - 1)
	lines[len(lines)-1].value = strings.Repeat(".", padding)
	start := len(dst)
	dst = stateLines().Encode(dst, lines)
	return appendChecksum(dst, dst[start:])
}

// ReadState reads a file and parses it with ParseState. It returns fs.ErrNotExist if the file is
// missing. It reads a damaged file up to three times, because a read that races with a writer may see
// a torn write.
func ReadState(fsys vfs.FS, path string) (State, error) {
	const tries = 3
	for i := 1; ; i++ {
		data, err := ReadFile(fsys, path, maxStateFile)
		if err != nil {
			return State{}, err
		}
		s, err := ParseState(data)
		if err == nil || i == tries {
			return s, In(path, err)
		}
	}
}
