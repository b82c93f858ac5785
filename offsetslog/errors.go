package offsetslog

import (
	"errors"
	"fmt"
	"strings"

	"github.com/seglog/seglog"
)

// Error is a Kafka protocol error code. Use errors.Is to match an error from this package against a
// code, or KafkaErrorOf to extract the code.
type Error int16

// The errors, with Kafka's numbers (Errors.java).
const (
	// ErrUnknownServer: the log rejected the records for a reason that the client cannot act on, such
	// as their size.
	ErrUnknownServer Error = -1
	// ErrOutOfRange: the log of a partition does not hold the offset.
	ErrOutOfRange Error = 1
	// ErrUnknownPartition: the Dir has no such partition.
	ErrUnknownPartition Error = 3
	// ErrMetadataTooLarge: the metadata of a commit is longer than
	// Options.MaxMetadata.
	ErrMetadataTooLarge Error = 12
	// ErrLoading: the group's partition is being loaded. Retriable.
	ErrLoading Error = 14
	// ErrNotAvailable: the group is being removed, or the Store is closed. Retriable.
	ErrNotAvailable Error = 15
	// ErrNotCoordinator: the log of the group's partition cannot be written or read. Retriable once
	// the Dir has been reopened.
	ErrNotCoordinator Error = 16
	// ErrInvalidTopic: the name of a topic is empty or longer than 249 bytes.
	ErrInvalidTopic Error = 17
	// ErrIllegalGeneration: the member has missed a rebalance.
	ErrIllegalGeneration Error = 22
	// ErrInconsistentProtocol: the member has no protocol in common with all other members.
	ErrInconsistentProtocol Error = 23
	// ErrInvalidGroupID: the group id is longer than 32767 bytes, or is empty in a request that
	// requires an id.
	ErrInvalidGroupID Error = 24
	// ErrUnknownMember: the member does not exist, or the request names no member although the group
	// has members.
	ErrUnknownMember Error = 25
	// ErrInvalidSessionTimeout: the session timeout is below Options.MinSessionTimeout or above
	// Options.MaxSessionTimeout.
	ErrInvalidSessionTimeout Error = 26
	// ErrRebalancing: the group is rebalancing, so the member must join again.
	ErrRebalancing Error = 27
	// ErrGroupAuthorization: Options.Authorize rejected the operation.
	ErrGroupAuthorization Error = 30
	// ErrUnsupportedVersion: the KIP-848 consumer protocol cannot be used, because Options.Topics is
	// nil or the request's version is too old.
	ErrUnsupportedVersion Error = 35
	// ErrInvalidRequest: a malformed request, such as a partition number below 0.
	ErrInvalidRequest Error = 42
	// ErrNonEmptyGroup: the group has members.
	ErrNonEmptyGroup Error = 68
	// ErrGroupNotFound: there is no such group.
	ErrGroupNotFound Error = 69
	// ErrGroupFull: the group has Options.MaxGroupSize members, or is new and would
	// exceed Options.MaxGroups.
	ErrGroupFull Error = 81
	// ErrFencedInstance: another member has taken over the instance id.
	ErrFencedInstance Error = 82
	// ErrSubscribed: a member of the group is subscribed to the topic.
	ErrSubscribed Error = 86
	// ErrUnstable: an open transaction has a pending offset for the partition. Retriable.
	ErrUnstable Error = 88
	// ErrUnknownTopicID: the topic id in the commit differs from the topic's current id, for example
	// because the topic was recreated.
	ErrUnknownTopicID Error = 100
	// ErrFencedMemberEpoch: the heartbeat has the wrong member epoch. The member must revoke all its
	// partitions and join again.
	ErrFencedMemberEpoch Error = 110
	// ErrUnreleasedInstance: another member still has the instance id.
	ErrUnreleasedInstance Error = 111
	// ErrUnsupportedAssignor: the assignor is neither uniform nor range.
	ErrUnsupportedAssignor Error = 112
	// ErrStaleMemberEpoch: a member of a KIP-848 group sent an outdated member epoch.
	ErrStaleMemberEpoch Error = 113
	// ErrInvalidRecordState: a member of a share group acknowledges a record that it does not hold, for
	// example because its lock has expired.
	ErrInvalidRecordState Error = 121
	// ErrInvalidPattern: the subscription pattern is not a valid RE2 regular expression.
	ErrInvalidPattern Error = 128
)

// name returns Kafka's name for the error.
func (e Error) name() string {
	switch e {
	case ErrUnknownServer:
		return "UNKNOWN_SERVER_ERROR"
	case ErrOutOfRange:
		return "OFFSET_OUT_OF_RANGE"
	case ErrUnknownPartition:
		return "UNKNOWN_TOPIC_OR_PARTITION"
	case ErrMetadataTooLarge:
		return "OFFSET_METADATA_TOO_LARGE"
	case ErrLoading:
		return "COORDINATOR_LOAD_IN_PROGRESS"
	case ErrNotAvailable:
		return "COORDINATOR_NOT_AVAILABLE"
	case ErrNotCoordinator:
		return "NOT_COORDINATOR"
	case ErrInvalidTopic:
		return "INVALID_TOPIC_EXCEPTION"
	case ErrIllegalGeneration:
		return "ILLEGAL_GENERATION"
	case ErrInconsistentProtocol:
		return "INCONSISTENT_GROUP_PROTOCOL"
	case ErrInvalidGroupID:
		return "INVALID_GROUP_ID"
	case ErrUnknownMember:
		return "UNKNOWN_MEMBER_ID"
	case ErrInvalidSessionTimeout:
		return "INVALID_SESSION_TIMEOUT"
	case ErrRebalancing:
		return "REBALANCE_IN_PROGRESS"
	case ErrGroupAuthorization:
		return "GROUP_AUTHORIZATION_FAILED"
	case ErrUnsupportedVersion:
		return "UNSUPPORTED_VERSION"
	case ErrInvalidRequest:
		return "INVALID_REQUEST"
	case ErrNonEmptyGroup:
		return "NON_EMPTY_GROUP"
	case ErrGroupNotFound:
		return "GROUP_ID_NOT_FOUND"
	case ErrGroupFull:
		return "GROUP_MAX_SIZE_REACHED"
	case ErrFencedInstance:
		return "FENCED_INSTANCE_ID"
	case ErrSubscribed:
		return "GROUP_SUBSCRIBED_TO_TOPIC"
	case ErrUnstable:
		return "UNSTABLE_OFFSET_COMMIT"
	case ErrUnknownTopicID:
		return "UNKNOWN_TOPIC_ID"
	case ErrFencedMemberEpoch:
		return "FENCED_MEMBER_EPOCH"
	case ErrUnreleasedInstance:
		return "UNRELEASED_INSTANCE_ID"
	case ErrUnsupportedAssignor:
		return "UNSUPPORTED_ASSIGNOR"
	case ErrStaleMemberEpoch:
		return "STALE_MEMBER_EPOCH"
	case ErrInvalidRecordState:
		return "INVALID_RECORD_STATE"
	case ErrInvalidPattern:
		return "INVALID_REGULAR_EXPRESSION"
	default:
		return fmt.Sprintf("KAFKA_ERROR_%d", int16(e))
	}
}

// Error returns Kafka's name for the error, in lower case and with spaces.
func (e Error) Error() string {
	return strings.ToLower(strings.ReplaceAll(e.name(), "_", " "))
}

// limits maps an error code to text that names the exceeded limit. PartitionsError adds the text to its
// message.
var limits = map[Error]string{
	ErrMetadataTooLarge: " (Options.MaxMetadata)",
	ErrInvalidTopic:     " (a name has 1 to 249 characters)",
}

// Retriable reports whether the same request may succeed later.
func (e Error) Retriable() bool {
	switch e {
	case ErrUnknownPartition, ErrLoading, ErrNotAvailable, ErrNotCoordinator, ErrUnstable:
		return true
	}
	return false
}

// KafkaErrorOf returns the error that a Kafka broker would send for err, which may come from this
// package or from an underlying log. See seglog.KafkaErrorOf.
func KafkaErrorOf(err error) seglog.KafkaError {
	var e Error
	if errors.As(err, &e) {
		return seglog.KafkaError{Code: int16(e), Name: e.name(), Retriable: e.Retriable()}
	}
	return seglog.KafkaErrorOf(err)
}

// MisplacedError reports that groups found in a partition of __consumer_offsets do not hash to that
// partition. In a broker's directory, this means that the assumed partition count is wrong; set Options.Partitions to the real
// count. The partition is neither served nor written, because groups would be looked up in the wrong
// partition.
type MisplacedError struct {
	// Group is an example of a misplaced group. Groups is the number of groups in the partition, and
	// Misplaced is how many of them are misplaced.
	Group             string
	Groups, Misplaced int
	// Partition is the partition in which the groups were found. Partitions is the assumed partition
	// count.
	Partition, Partitions int32
}

func (e *MisplacedError) Error() string {
	return fmt.Sprintf("%s does not have %d partitions: group %q would belong in partition %d, but is in %d (%d of %d groups there are misplaced)",
		Topic, e.Partitions, e.Group, PartitionFor(e.Group, e.Partitions), e.Partition, e.Misplaced, e.Groups)
}

// PartitionError gives the reason why one partition of a request was rejected.
type PartitionError struct {
	TopicPartition
	Err error
}

// PartitionsError lists the partitions that were rejected; the call succeeded for all other
// partitions. errors.Is matches the error of any listed partition.
type PartitionsError struct {
	Partitions []PartitionError
}

func (e *PartitionsError) Error() string {
	var b strings.Builder
	for i, p := range e.Partitions {
		if i == 3 {
			fmt.Fprintf(&b, "; and %d more", len(e.Partitions)-i)
			break
		}
		if i > 0 {
			b.WriteString("; ")
		}
		fmt.Fprintf(&b, "%s: %s", p.TopicPartition, p.Err)
		if code, ok := p.Err.(Error); ok {
			b.WriteString(limits[code])
		}
	}
	return b.String()
}

// Unwrap returns the errors of the partitions.
func (e *PartitionsError) Unwrap() []error {
	errs := make([]error, len(e.Partitions))
	for i, p := range e.Partitions {
		errs[i] = p.Err
	}
	return errs
}

// refusals collects the entries of a PartitionsError.
type refusals []PartitionError

func (r *refusals) add(tp TopicPartition, err error) { *r = append(*r, PartitionError{tp, err}) }

func (r refusals) err() error {
	if len(r) == 0 {
		return nil
	}
	return &PartitionsError{r}
}
