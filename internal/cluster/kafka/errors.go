package kafka

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/offsetslog"
	"github.com/seglog/seglog/record"
)

// ErrSettings marks an error in the options of Connect.
var ErrSettings = errors.New("invalid settings")

// ErrUnreachable marks the error of a call that got no answer. Later calls of the client fail at once.
var ErrUnreachable = errors.New("the broker is unreachable")

type unreachable struct{ error }

func (e unreachable) Unwrap() []error { return []error{e.error, ErrUnreachable} }

type settingsError struct{ error }

func (e settingsError) Unwrap() []error { return []error{e.error, ErrSettings} }

// refusal is an error code in a broker's response. It matches the errors with which the library reports
// the same condition, so that a command ends with the same exit status as on a directory.
type refusal struct {
	code    *kerr.Error
	message string
}

// refused returns the error for a code and the broker's message, which may be nil. Code 0 gives nil.
func refused(code int16, message *string) error {
	if code == 0 {
		return nil
	}
	r := &refusal{code: kerr.TypedErrorForCode(code)}
	if message != nil {
		r.message = *message
	}
	return r
}

func (r *refusal) Error() string {
	if r.message == "" {
		return fmt.Sprintf("%s (%s)", strings.TrimSuffix(r.code.Description, "."), r.code.Message)
	}
	return fmt.Sprintf("%s (%s)", strings.TrimSuffix(r.message, "."), r.code.Message)
}

func (r *refusal) Unwrap() []error {
	errs := []error{r.code, offsetslog.Error(r.code.Code)}
	switch r.code {
	case kerr.UnknownTopicOrPartition:
		return append(errs, seglog.ErrNoPartition)
	case kerr.OffsetOutOfRange:
		return append(errs, seglog.ErrOffsetOutOfRange)
	case kerr.CorruptMessage:
		return append(errs, record.ErrCorrupt)
	case kerr.TransactionalIDNotFound:
		return append(errs, seglog.ErrNoTransaction)
	}
	return errs
}

// MissingError says that a topic or a partition does not exist. It matches seglog.ErrNoPartition.
type MissingError struct {
	Topic     string
	Partition int32 // -1 if the whole topic is missing
}

func (e *MissingError) Error() string {
	if e.Partition >= 0 {
		return fmt.Sprintf("topic %.249q has no partition %d", e.Topic, e.Partition)
	}
	return fmt.Sprintf("there is no topic %.249q", e.Topic)
}

func (e *MissingError) Unwrap() []error {
	return []error{seglog.ErrNoPartition, offsetslog.ErrUnknownPartition}
}

// IsRefusal reports whether a broker has answered with an error code.
func IsRefusal(err error) bool { return errors.As(err, new(*kerr.Error)) }

// IsDenied reports whether the broker refused a request because the user lacks a right.
func IsDenied(err error) bool {
	var code *kerr.Error
	return errors.As(err, &code) && strings.HasSuffix(code.Message, "_AUTHORIZATION_FAILED")
}

// IsPassing reports whether a new client may succeed later where a call has failed: the cluster, a leader
// or a coordinator was away, or a transaction has timed out.
func IsPassing(err error) bool {
	var code *kerr.Error
	if errors.Is(err, ErrUnreachable) || errors.Is(err, errAgain) || errors.As(err, new(*BlockedError)) {
		return true
	}
	return errors.As(err, &code) && (passing(err) || slices.Contains(endsProducer, code) || code == kerr.KafkaStorageError)
}

// ErrLeaderless is the error for a partition that has no leader.
var ErrLeaderless = refused(kerr.LeaderNotAvailable.Code, kmsg.StringPtr("the partition has no leader"))

// IsLeaderless reports whether a call has failed because a partition has no leader.
func IsLeaderless(err error) bool { return errors.Is(err, kerr.LeaderNotAvailable) }

// IsBadSetting reports whether a broker refused a topic's settings.
func IsBadSetting(err error) bool {
	return errors.Is(err, kerr.InvalidConfig) || errors.Is(err, kerr.PolicyViolation)
}

// IsExisting reports whether a topic was not created because it exists.
func IsExisting(err error) bool { return errors.Is(err, kerr.TopicAlreadyExists) }

// HasPartitions reports whether partitions were not added because the topic has them already.
func HasPartitions(err error) bool { return errors.Is(err, kerr.InvalidPartitions) }

// MayBeCodec reports whether a broker may have refused a batch because of its compression.
func MayBeCodec(err error) bool {
	return errors.Is(err, kerr.UnsupportedCompressionType) || errors.Is(err, kerr.UnsupportedForMessageFormat)
}

// IsUnsupported reports whether the broker does not know a request, or has its feature turned off.
func IsUnsupported(err error) bool {
	return errors.Is(err, errUnsupported) || errors.Is(err, kerr.UnsupportedVersion)
}
