package seglog

import (
	"context"
	"errors"
	"fmt"

	"github.com/seglog/seglog/internal/base/fault"
	"github.com/seglog/seglog/internal/dir/roster"
	"github.com/seglog/seglog/internal/engine/erasure"
	"github.com/seglog/seglog/internal/engine/rewrite"
	"github.com/seglog/seglog/internal/files/producerstate"
	"github.com/seglog/seglog/internal/store/backup"
	"github.com/seglog/seglog/internal/store/tier"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/segment"
)

// Categories of errors, for errors.Is. The types below carry the details.
var (
	// ErrOffsetOutOfRange: the offset is below the log start or above the log
	// end. See OffsetError. Kafka: OFFSET_OUT_OF_RANGE (1).
	ErrOffsetOutOfRange = fault.ErrOffsetOutOfRange
	// ErrNoRecord: the offset lies inside the log, but no record has it: it
	// was compacted away, or belongs to a transaction marker. See GapError.
	ErrNoRecord = fault.ErrNoRecord
	// ErrAborted: the record at this offset belongs to an aborted transaction. Log.GetUncommitted returns it.
	ErrAborted = fault.ErrAborted
	// ErrTransactionOpen: the record at this offset belongs to a transaction that has not ended, so try again
	// later. Log.GetUncommitted returns it.
	ErrTransactionOpen = fault.ErrTransactionOpen
	// ErrCorrupt: stored bytes are damaged. See CorruptionError.
	ErrCorrupt = segment.ErrCorrupt
	// ErrTruncated ends an iteration if a truncation removed records that the iteration had already
	// read. See TruncationError.
	ErrTruncated = fault.ErrTruncated
	// ErrRecreated: the log was deleted and created again since a reader was at its position. The error also
	// matches ErrOffsetOutOfRange. See Log.CheckPosition, as for the next two.
	ErrRecreated = fault.ErrRecreated
	// ErrTombstoneExpired: compaction has removed a tombstone that a reader had not reached, so the reader may keep
	// a deleted key.
	ErrTombstoneExpired = fault.ErrTombstoneExpired
	// ErrErased: Log.Erase may have removed a record that a reader has read.
	ErrErased = fault.ErrErased
	// ErrInvalidRevision: a text is not one that Log.CheckPosition or Log.Revision has returned.
	ErrInvalidRevision = fault.ErrInvalidRevision
	// ErrClosed: the log, or a cursor, was closed.
	ErrClosed = errors.New("log is closed")
	// ErrOffline: Dir.Repair or Dir.Reindex has closed the partition for a while, so try again. The error
	// also matches ErrClosed.
	ErrOffline = fmt.Errorf("%w for a repair", ErrClosed)
	// ErrReadOnly: the log was opened with Options.ReadOnly.
	ErrReadOnly = errors.New("log is read-only")
	// ErrUnconfirmed: the call failed after its write, so the write may take effect, and repeating it can
	// store it twice. An append or a commit that fails without this error has stored nothing. The error also
	// matches its cause, such as ErrNotShipped or ErrFailed. See UnconfirmedError.
	ErrUnconfirmed = errors.New("the write may still take effect")
	// ErrFailed: an earlier write or sync failed and left the state of the files unknown. Reads still
	// work. To write, close the log and open it again. The error wraps the first cause.
	ErrFailed = errors.New("log failed, open it again to write")
	// ErrNoSpace: the disk is full, or the user's quota is exhausted. Nothing was partly written.
	// Opening, reading, DeleteBefore and ApplyRetention still work, and appends work again once there
	// is free space. DeleteBefore may need a little free space if the new log start lies inside a
	// segment.
	ErrNoSpace = vfs.ErrNoSpace
	// ErrLocked: another process, or another Log in this process, has the directory open for writing.
	ErrLocked = vfs.ErrLocked
	// ErrMoved: the directory of an open log was moved, or its lock file was removed. The original
	// path may now lead to another log; nothing was written at that path. Close the log, and open it
	// at its new location. If the log's directory or its active segment was deleted, the error also matches
	// ErrFailed, and only a backup has the records. The next sync finds that. A Dir also finds it within five
	// seconds of an unsynced append, and in CheckFiles.
	ErrMoved = fault.ErrMoved
	// ErrNotShipped: the remote store does not have the records yet. Under RemoteOptions.Sync they stay in the
	// local log, and become durable when the store is reachable again. See ErrUnconfirmed.
	ErrNotShipped = errors.New("the records have not reached the remote store")
	// ErrTakenOver: another directory has become the writer of the remote store. This directory can
	// add nothing to the store's history. Under RemoteOptions.Sync it also refuses all local writes.
	ErrTakenOver = backup.ErrTakenOver
	// ErrInvalidBackup: a directory or store holds no backup, or a damaged backup. A writer also gets
	// this error if the store holds the backup of a different log.
	ErrInvalidBackup = backup.ErrInvalid
	// ErrNoPoint: a backup history has no restore point at the given time, or the point lacks the
	// given topic.
	ErrNoPoint = backup.ErrNoPoint
	// ErrRemoteUnavailable: the remote store has not delivered offloaded records in time. The records
	// are not lost, so try again. Kafka: KAFKA_STORAGE_ERROR (56).
	ErrRemoteUnavailable = tier.ErrUnavailable
	// ErrNeedsStore: a log has offloaded segments, and was opened without its remote store. See
	// NeedsStoreError.
	ErrNeedsStore = fault.ErrNeedsStore
	// ErrOffloaded: a truncation, a compaction or an erasure would have to change segments that are
	// only in the remote store.
	ErrOffloaded = tier.ErrOffloaded
	// ErrMessageTooLarge: a batch is larger than MaxMessageBytes, or its uncompressed records exceed
	// a limit such as MaxDecompressedBytes. Kafka: MESSAGE_TOO_LARGE (10).
	ErrMessageTooLarge = errors.New("batch too large")
	// ErrSetTooLarge: a set of batches does not fit one segment. Kafka:
	// RECORD_LIST_TOO_LARGE (18).
	ErrSetTooLarge = errors.New("batches are larger than a segment")
	// ErrInvalidBatch: an append was given a malformed or forbidden batch or record. Kafka:
	// INVALID_RECORD (87), CORRUPT_MESSAGE (2).
	ErrInvalidBatch = errors.New("invalid batch")
	// ErrUnexpectedOffset: a replicated batch does not follow the log end, or
	// the batches of a set do not follow each other. See AppendOffsetError.
	ErrUnexpectedOffset = errors.New("unexpected offset")
	// ErrOutOfOrderSequence: a batch's sequence number does not follow the producer's previous batch.
	// See ProducerError. Kafka: OUT_OF_ORDER_SEQUENCE_NUMBER (45).
	ErrOutOfOrderSequence = producerstate.ErrOutOfOrderSequence
	// ErrInvalidProducerEpoch: a newer instance of the producer has taken over.
	// See ProducerError. Kafka: INVALID_PRODUCER_EPOCH (47).
	ErrInvalidProducerEpoch = producerstate.ErrInvalidProducerEpoch
	// ErrInvalidTxnState: a producer with an open transaction sent a batch that is not part of the
	// transaction. See ProducerError. Kafka: INVALID_TXN_STATE (48).
	ErrInvalidTxnState = producerstate.ErrInvalidTxnState
	// ErrCoordinatorFenced: a newer transaction coordinator has taken over. See
	// ProducerError. Kafka: TRANSACTION_COORDINATOR_FENCED (52).
	ErrCoordinatorFenced = producerstate.ErrCoordinatorFenced
	// ErrTooManyProducers: see AppendOptions.MaxProducers. Kafka: POLICY_VIOLATION (44).
	ErrTooManyProducers = producerstate.ErrTooManyProducers
	// ErrNoTransaction: the producer has no transaction open.
	ErrNoTransaction = errors.New("no transaction is open")
	// ErrFencedLeaderEpoch: a newer leader has taken over. See EpochError. Kafka:
	// FENCED_LEADER_EPOCH (74).
	ErrFencedLeaderEpoch = fault.ErrFencedLeaderEpoch
	// ErrUnknownLeaderEpoch: the given leader epoch is newer than the log's current epoch. See
	// EpochError. Kafka: UNKNOWN_LEADER_EPOCH (75).
	ErrUnknownLeaderEpoch = fault.ErrUnknownLeaderEpoch
	// ErrInvalidTimestamp: a record is too old or too far in the future for
	// TimestampBeforeMax and TimestampAfterMax. See RecordsError. Kafka:
	// INVALID_TIMESTAMP (32).
	ErrInvalidTimestamp = errors.New("timestamp out of range")
	// ErrCommitted: a truncation that was not forced would remove committed records. See Log.TruncateTo.
	ErrCommitted = fault.ErrCommitted
	// ErrCompactionAborted: during a compaction the log was truncated, records were removed from its
	// beginning, or compaction was turned off for its topic. The work completed so far is kept; call
	// Compact again.
	ErrCompactionAborted = rewrite.ErrAborted
	// ErrEraseRefused: Log.Erase cannot safely remove the chosen records, and has changed nothing. The error
	// gives the reason.
	ErrEraseRefused = erasure.ErrRefused
	// ErrNotALog: the directory holds no segment, and the call is not allowed to create a segment.
	ErrNotALog = fault.ErrNotALog
	// ErrNoPartition: the log directory has no such partition.
	ErrNoPartition = errors.New("no such partition")
	// ErrPartitionExists: the log directory has that partition already.
	ErrPartitionExists = errors.New("partition exists")
	// ErrIdentity: meta.properties disagrees with DirOptions.Identity.
	ErrIdentity = errors.New("log directory has a different identity")
	// ErrOverlap: two segments claim the same offsets.
	ErrOverlap = segment.ErrOverlap
	// ErrConflict means that AppendOptions.If does not hold. Nothing was appended. See
	// ConflictError.
	ErrConflict = errors.New("conflict")
	// ErrFull means that the log has reached Options.MaxBytes. Nothing was appended.
	ErrFull = errors.New("log is full")
	// ErrOption: a field of an options struct is out of its range.
	ErrOption = fault.ErrOption
)

// UnconfirmedError reports a write that is not known to be durable. It matches ErrUnconfirmed and Err,
// and has the message and the Kafka code of Err.
type UnconfirmedError struct {
	// BaseOffset and LastOffset are the offsets of the written records, or NoOffset if they are not known yet.
	// For a commit or an acknowledgement, they are offsets in the coordinator's log.
	BaseOffset, LastOffset int64
	Err                    error
	// Wait returns nil once the write is durable. After an error the outcome is still unknown. If that is
	// the error of ctx, you can call Wait again. If the log has failed, or was closed or truncated, read the
	// offsets, after reopening the log if needed.
	Wait func(ctx context.Context) error
}

func (e *UnconfirmedError) Error() string { return e.Err.Error() }

// Unwrap returns Err.
func (e *UnconfirmedError) Unwrap() error { return e.Err }

// Is reports whether target is ErrUnconfirmed.
func (e *UnconfirmedError) Is(target error) bool { return target == ErrUnconfirmed }

// CorruptionError reports damaged bytes. It matches ErrCorrupt and the cause in its field Err. File,
// BaseOffset, Position and Length identify the segment and the bytes. FirstOffset and LastOffset
// bound the affected records, or are -1. See [segment.CorruptionError].
type CorruptionError = segment.CorruptionError

// SegmentExistsError reports that a new segment cannot be created, because a file with its name
// exists. The field Path names the file, which is left unchanged. The error matches fs.ErrExist.
type SegmentExistsError = segment.ExistsError

// NeedsStoreError reports that a log has offloaded segments, and was opened without its remote store. The
// field Path is the log's directory, and Store is the URL that the store had when the last segment was
// tiered. The error matches ErrNeedsStore.
type NeedsStoreError = fault.NeedsStoreError

// GapError reports that the requested Offset lies inside the log but has no record. Next is the next offset that has
// a record, or the log end. The error matches ErrNoRecord. See [fault.GapError].
type GapError = fault.GapError

// TruncationError ends an iteration if a truncation removed records that the iteration had already read. Offset is
// the next offset that it would have read, and End is the current log end. Discard the records at or above
// TruncatedTo, and resume reading there. The error matches ErrTruncated. See [fault.TruncationError].
type TruncationError = fault.TruncationError

// AppendOffsetError reports that a batch cannot be stored at the offsets in its header. It matches
// ErrUnexpectedOffset.
type AppendOffsetError struct {
	FirstOffset, LastOffset int64 // of the refused batch
	Want                    int64 // the smallest first offset that is accepted
}

func (e *AppendOffsetError) Error() string {
	return fmt.Sprintf("batch of offsets [%d, %d] is out of order: want %d or above", e.FirstOffset, e.LastOffset, e.Want)
}

// Unwrap returns ErrUnexpectedOffset.
func (e *AppendOffsetError) Unwrap() error { return ErrUnexpectedOffset }

// ProducerError says why a producer's batch is refused. It matches its field Reason:
// ErrOutOfOrderSequence, ErrInvalidProducerEpoch, ErrInvalidTxnState, ErrCoordinatorFenced or
// ErrTooManyProducers. ProducerID, ProducerEpoch and BaseOffset describe the batch. Got and
// Expected are the sequences, epochs or numbers that disagree.
type ProducerError = producerstate.Error

// EpochError reports a leader epoch, Epoch, that differs from the log's current one, Current. It matches its field
// Err, which is ErrFencedLeaderEpoch or ErrUnknownLeaderEpoch. See [fault.EpochError].
type EpochError = fault.EpochError

// RecordsError lists the records that caused a batch to be refused. No part of the batch was written.
// The error matches ErrInvalidBatch and the error of each listed record.
type RecordsError struct {
	Records []RecordError
}

// RecordError is why one record is refused.
type RecordError struct {
	Index int // of the record in its batch, from 0
	Err   error
}

func (e *RecordsError) Error() string {
	msg := fmt.Sprintf("%v: ", ErrInvalidBatch)
	for i, r := range e.Records {
		if i == 3 { // as Kafka does
			return msg + fmt.Sprintf(" and %d more", len(e.Records)-i)
		}
		if i > 0 {
			msg += ", "
		}
		msg += fmt.Sprintf("record %d: %v", r.Index, r.Err)
	}
	return msg
}

// Unwrap returns ErrInvalidBatch and the errors of the records.
func (e *RecordsError) Unwrap() []error {
	errs := []error{ErrInvalidBatch}
	for _, r := range e.Records {
		errs = append(errs, r.Err)
	}
	return errs
}

// SizeError reports that a batch or a set of batches exceeds a size limit. It matches Err.
type SizeError struct {
	Err         error // ErrMessageTooLarge or ErrSetTooLarge
	Size, Limit int   // bytes
}

func (e *SizeError) Error() string {
	return fmt.Sprintf("%v: %d bytes, the limit is %d", e.Err, e.Size, e.Limit)
}

// Unwrap returns Err.
func (e *SizeError) Unwrap() error { return e.Err }

// OverlapError reports two segments whose offset ranges overlap. It matches ErrOverlap and
// ErrCorrupt.
type OverlapError struct {
	Segment    int64 // base offset of the earlier segment
	LastOffset int64 // last offset of the earlier segment
	Next       int64 // base offset of the next segment
}

func (e *OverlapError) Error() string {
	return fmt.Sprintf("segment %d ends at offset %d, beyond the start of segment %d", e.Segment, e.LastOffset, e.Next)
}

// Unwrap returns ErrOverlap and ErrCorrupt.
func (e *OverlapError) Unwrap() []error { return []error{ErrOverlap, ErrCorrupt} }

// MissingEndError means that synced records are missing at the end of a log. Open fails, because
// continuing would assign the missing offsets a second time. You can read the remaining records with
// Options.ReadOnly, copy them with Recover, or run Repair, which continues the log at offset Want.
// The error matches ErrCorrupt.
type MissingEndError struct {
	File string // the last segment that exists
	End  int64  // the end of that segment: the first missing offset
	Want int64  // the log was durable below this offset
}

func (e *MissingEndError) Error() string {
	return fmt.Sprintf("%s: the log ends at offset %d, but was on disk up to %d: offsets %d to %d are missing", e.File, e.End, e.Want, e.End, e.Want-1)
}

// Unwrap returns ErrCorrupt.
func (e *MissingEndError) Unwrap() error { return ErrCorrupt }

// invalid wraps the codec's error for a refused batch in ErrInvalidBatch.
func invalid(err error) error {
	if errors.Is(err, ErrInvalidBatch) {
		return err
	}
	return fmt.Errorf("%w: %w", ErrInvalidBatch, err)
}

// OffsetError reports that the requested Offset is outside the log's range [Start, End). It matches
// ErrOffsetOutOfRange. See [fault.OffsetError].
type OffsetError = fault.OffsetError

// OptionError reports an invalid option. Field is the option's name, Value is the rejected value, and
// Want describes the allowed values. The error matches ErrOption. See [fault.OptionError].
type OptionError = fault.OptionError

// KafkaError is an error code of Kafka's protocol, as a broker returns it to clients.
type KafkaError struct {
	Code int16
	Name string
	// Retriable: the same request may succeed later.
	Retriable bool
}

// These values are part of Kafka's protocol and never change (Errors.java).
var (
	kafkaUnknown                 = KafkaError{-1, "UNKNOWN_SERVER_ERROR", false}
	kafkaNone                    = KafkaError{0, "NONE", false}
	kafkaOffsetOutOfRange        = KafkaError{1, "OFFSET_OUT_OF_RANGE", false}
	kafkaCorruptMessage          = KafkaError{2, "CORRUPT_MESSAGE", true}
	kafkaMessageTooLarge         = KafkaError{10, "MESSAGE_TOO_LARGE", false}
	kafkaRecordListTooLarge      = KafkaError{18, "RECORD_LIST_TOO_LARGE", false}
	kafkaUnknownTopicOrPartition = KafkaError{3, "UNKNOWN_TOPIC_OR_PARTITION", true}
	kafkaTopicAlreadyExists      = KafkaError{36, "TOPIC_ALREADY_EXISTS", false}
	kafkaInvalidConfig           = KafkaError{40, "INVALID_CONFIG", false}
	kafkaInvalidTimestamp        = KafkaError{32, "INVALID_TIMESTAMP", false}
	kafkaPolicyViolation         = KafkaError{44, "POLICY_VIOLATION", false}
	kafkaOutOfOrderSequence      = KafkaError{45, "OUT_OF_ORDER_SEQUENCE_NUMBER", false}
	kafkaInvalidProducerEpoch    = KafkaError{47, "INVALID_PRODUCER_EPOCH", false}
	kafkaInvalidTxnState         = KafkaError{48, "INVALID_TXN_STATE", false}
	kafkaCoordinatorFenced       = KafkaError{52, "TRANSACTION_COORDINATOR_FENCED", false}
	kafkaStorageError            = KafkaError{56, "KAFKA_STORAGE_ERROR", true}
	kafkaFencedLeaderEpoch       = KafkaError{74, "FENCED_LEADER_EPOCH", true}
	kafkaUnknownLeaderEpoch      = KafkaError{75, "UNKNOWN_LEADER_EPOCH", true}
	kafkaInvalidRecord           = KafkaError{87, "INVALID_RECORD", false}
)

// These errors keep a partition offline until an operator acts, as a failed disk does in Kafka.
var (
	errCannotFetch = errors.New("files of the log are absent, and cannot be fetched")
	errInDoubt     = errors.New("the log may have lost records")
)

// doubtError is the refusal to serve a log that has lost records, or differs from its copy in the store.
type doubtError struct{ error }

func (e *doubtError) Unwrap() []error { return []error{e.error, errInDoubt, ErrCorrupt} }

// kafkaErrors is searched from the top. Storage failures come first, and specific errors
// before general ones.
var kafkaErrors = []struct {
	err   error
	kafka KafkaError
}{
	{ErrFailed, kafkaStorageError},
	{ErrClosed, kafkaStorageError},
	{ErrReadOnly, kafkaStorageError},
	{ErrLocked, kafkaStorageError},
	{ErrNoSpace, kafkaStorageError},
	{ErrFull, kafkaStorageError},
	{ErrNotShipped, kafkaStorageError},
	{ErrOffline, kafkaStorageError},
	{ErrRemoteUnavailable, kafkaStorageError},
	{ErrNeedsStore, kafkaStorageError},
	{roster.ErrAbsent, kafkaStorageError},
	{roster.ErrOtherTopic, kafkaStorageError},
	{roster.ErrDiscarded, kafkaStorageError},
	{errInDoubt, kafkaStorageError},
	{ErrTakenOver, kafkaStorageError},
	{ErrOutOfOrderSequence, kafkaOutOfOrderSequence},
	{ErrInvalidProducerEpoch, kafkaInvalidProducerEpoch},
	{ErrInvalidTxnState, kafkaInvalidTxnState},
	{ErrNoTransaction, kafkaInvalidTxnState},
	{ErrCoordinatorFenced, kafkaCoordinatorFenced},
	{ErrTooManyProducers, kafkaPolicyViolation},
	{ErrFencedLeaderEpoch, kafkaFencedLeaderEpoch},
	{ErrUnknownLeaderEpoch, kafkaUnknownLeaderEpoch},
	{ErrMessageTooLarge, kafkaMessageTooLarge},
	{ErrSetTooLarge, kafkaRecordListTooLarge},
	{ErrInvalidTimestamp, kafkaInvalidTimestamp},
	{ErrOffsetOutOfRange, kafkaOffsetOutOfRange},
	{ErrNoRecord, kafkaOffsetOutOfRange},
	{ErrAborted, kafkaOffsetOutOfRange},
	{ErrTransactionOpen, kafkaOffsetOutOfRange},
	{ErrNoPartition, kafkaUnknownTopicOrPartition},
	{ErrPartitionExists, kafkaTopicAlreadyExists},
	{ErrUnknownProperty, kafkaInvalidConfig},
	{producerstate.ErrInvalidRecord, kafkaInvalidRecord},
	{record.ErrCorrupt, kafkaCorruptMessage},
	{ErrInvalidBatch, kafkaInvalidRecord},
	// A broker returns this code to a reader that hits damage, and the reader retries.
	{ErrCorrupt, kafkaCorruptMessage},
}

// KafkaErrorOf returns what a Kafka broker would answer for an error of this package. It
// returns NONE for nil, and UNKNOWN_SERVER_ERROR if Kafka has no code for the error.
func KafkaErrorOf(err error) KafkaError {
	if err == nil {
		return kafkaNone
	}
	for _, e := range kafkaErrors {
		if errors.Is(err, e.err) {
			return e.kafka
		}
	}
	return kafkaUnknown
}
