package server

import (
	"context"
	"errors"
	"log/slog"
	"strings"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/broker/catalog"
	"github.com/seglog/seglog/internal/engine/properties"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/offsetslog"
	"github.com/seglog/seglog/server/internal/auth"
	"github.com/seglog/seglog/txn"
)

// Kafka's error codes (Errors.java), as far as the server raises them itself.
const (
	unknownServerError          int16 = -1
	corruptMessage              int16 = 2
	unknownTopicOrPartition     int16 = 3
	leaderNotAvailable          int16 = 5
	notLeaderOrFollower         int16 = 6
	requestTimedOut             int16 = 7
	messageTooLarge             int16 = 10
	coordinatorNotAvailable     int16 = 15
	invalidTopic                int16 = 17
	recordListTooLarge          int16 = 18
	notEnoughReplicas           int16 = 19
	invalidRequiredAcks         int16 = 21
	topicAuthorization          int16 = 29
	unsupportedVersion          int16 = 35
	topicAlreadyExists          int16 = 36
	invalidPartitions           int16 = 37
	invalidReplicationFactor    int16 = 38
	invalidReplicaAssignment    int16 = 39
	invalidConfig               int16 = 40
	invalidRequest              int16 = 42
	policyViolation             int16 = 44
	invalidProducerEpoch        int16 = 47
	invalidTxnState             int16 = 48
	concurrentTransactions      int16 = 51
	txnIDAuthorization          int16 = 53
	operationNotAttempted       int16 = 55
	kafkaStorageError           int16 = 56
	logDirNotFound              int16 = 57
	tokenAuthDisabled           int16 = 61
	tokenRequestNotAllowed      int16 = 64
	fetchSessionIDNotFound      int16 = 70
	invalidFetchSessionEpoch    int16 = 71
	topicDeletionDisabled       int16 = 73
	unsupportedCompression      int16 = 76
	memberIDRequired            int16 = 79
	preferredLeaderNotAvailable int16 = 80
	eligibleLeadersNotAvailable int16 = 83
	electionNotNeeded           int16 = 84
	noReassignmentInProgress    int16 = 85
	producerFenced              int16 = 90
	invalidUpdateVersion        int16 = 95
	unknownTopicID              int16 = 100
	fetchSessionTopicIDError    int16 = 106
	mismatchedEndpointType      int16 = 114
	unsupportedEndpointType     int16 = 115
	transactionAbortable        int16 = 120
	resourceNotFound            int16 = 91
	shareSessionNotFound        int16 = 122
	invalidShareSessionEpoch    int16 = 123
	invalidRegularExpression    int16 = 128
	shareSessionLimit           int16 = 133
)

// Codes that other packages raise, and that the server logs.
const (
	offsetMetadataTooLarge      int16 = 12
	inconsistentGroupProtocol   int16 = 23
	invalidGroupID              int16 = 24
	invalidSessionTimeout       int16 = 26
	invalidCommitOffsetSize     int16 = 28
	invalidTimestamp            int16 = 32
	unsupportedSASLMechanism    int16 = 33
	illegalSASLState            int16 = 34
	unsupportedForMessageFormat int16 = 43
	invalidTransactionTimeout   int16 = 50
	invalidRecord               int16 = 87
	duplicateResource           int16 = 92
	unacceptableCredential      int16 = 93
	unsupportedAssignor         int16 = 112
)

// refuse returns an error with the code that the client gets.
func refuse(code int16, format string, args ...any) error { return auth.Refuse(code, format, args...) }

var (
	errUnknownTopicID = refuse(unknownTopicID, "no topic has this id")
	errNamedTwice     = refuse(invalidRequest, "the request names the topic twice")
)

// code translates an error for the client.
func (s *Server) code(err error) int16 {
	if err == nil {
		return 0
	}
	code := s.translate(err)
	if o := s.observer.Load(); o != nil {
		(*o).Refusal(code)
	}
	return code
}

// code also logs why the present request is invalid, or which limit it has met, since many clients
// show only the code.
func (c *conn) code(err error) int16 {
	code := c.Server.code(err)
	switch code {
	case policyViolation, messageTooLarge, recordListTooLarge, shareSessionLimit, int16(offsetslog.ErrGroupFull):
		c.warn(&c.usage.refusals, "a request met a limit", "kind", c.header.key.Name(),
			"peer", c.socket.RemoteAddr().String(), "client", c.clientName(), "user", c.may.User(), "reason", *messageOf(err))
	default:
		if isInvalid(code) || code == corruptMessage && errors.Is(err, seglog.ErrInvalidBatch) {
			c.logInvalid(code, err)
		}
	}
	return code
}

// isInvalid reports whether a code says that the request is wrong in itself, so that no retry helps.
func isInvalid(code int16) bool {
	switch code {
	case offsetMetadataTooLarge, invalidTopic, invalidRequiredAcks, inconsistentGroupProtocol, invalidGroupID, invalidSessionTimeout,
		invalidCommitOffsetSize, invalidTimestamp, unsupportedSASLMechanism, illegalSASLState, unsupportedVersion, invalidPartitions,
		invalidReplicationFactor, invalidReplicaAssignment, invalidConfig, invalidRequest, unsupportedForMessageFormat, invalidTxnState,
		invalidTransactionTimeout, unsupportedCompression, invalidRecord, duplicateResource, unacceptableCredential, unsupportedAssignor,
		invalidUpdateVersion, mismatchedEndpointType, unsupportedEndpointType, invalidRegularExpression:
		return true
	}
	return false
}

// translate also logs the errors that are the server's fault.
func (s *Server) translate(err error) int16 {
	var refused *auth.Error
	code := txn.KafkaErrorOf(err).Code
	switch {
	case errors.As(err, &refused):
		return refused.Code
	case errors.Is(err, catalog.ErrLimit):
		return policyViolation
	case errors.Is(err, context.Canceled):
		return coordinatorNotAvailable
	case code == kafkaStorageError && errors.Is(err, seglog.ErrNotShipped):
		return requestTimedOut // as when Kafka's replicas do not answer: the outcome is unknown
	case errors.Is(err, seglog.ErrNotShipped), errors.Is(err, seglog.ErrTakenOver):
		return code // the Dir logs the cause, once
	case errors.Is(err, seglog.ErrRemoteUnavailable):
		s.logRepeating(&s.usage.outages, err.Error(), slog.LevelWarn, "cannot read from the remote store", "cause", err)
		return kafkaStorageError
	case errors.Is(err, seglog.ErrFull) && code == kafkaStorageError:
		s.warn(&s.usage.refusals, "a request met a limit", "reason", err)
		return code
	case code == corruptMessage && !errors.Is(err, seglog.ErrInvalidBatch): // clients ask again and again
		s.logFailure(err)
	case code == kafkaStorageError && errors.Is(err, seglog.ErrClosed):
		return notLeaderOrFollower // the topic is being deleted
	case code == unknownServerError && errors.Is(err, seglog.ErrOption):
		return invalidConfig
	case code == unknownServerError && (vfs.IsFileError(err) || errors.Is(err, seglog.ErrMoved)):
		code = kafkaStorageError
	}
	if code == unknownServerError || code == kafkaStorageError || code == int16(offsetslog.ErrNotCoordinator) || errors.Is(err, txn.ErrNotAvailable) {
		s.logFailure(err)
	}
	return code
}

// maxMessage keeps a message that quotes the client's input within a string of the protocol.
const maxMessage = 2000

// asSettings names the limits that both the broker and a topic have. properties.ForOperator names the others.
var asSettings = strings.NewReplacer(
	"(Options.MaxMessageBytes)", "(message.max.bytes, or the topic's max.message.bytes)",
	"(Options.SegmentBytes)", "(log.segment.bytes, or the topic's segment.bytes)",
)

// messageOf is the text of an error for the client, or nil.
func messageOf(err error) *string {
	if err == nil {
		return nil
	}
	text := err.Error()
	if err == offsetslog.ErrGroupFull { // a classic join gets the bare code
		text += " (Options.MaxGroupSize)"
	}
	text = asSettings.Replace(text[:min(len(text), maxMessage)])
	text = strings.ToValidUTF8(properties.ForOperator(text), "?")
	return &text
}

// explain is code for responses that also carry a message.
func (c *conn) explain(err error) (int16, *string) { return c.code(err), messageOf(err) }

// injected returns the error that Options.Faults asked for, or nil.
func (c *conn) injected() error {
	if code := c.header.fault.ErrorCode; code != 0 {
		return refuse(code, "a fault injected by the test")
	}
	return nil
}

// byPartition splits an error of the store into that of the whole request and those of
// single partitions.
func byPartition(err error) (map[offsetslog.TopicPartition]error, error) {
	var some *offsetslog.PartitionsError
	if !errors.As(err, &some) {
		return nil, err
	}
	errs := map[offsetslog.TopicPartition]error{}
	for _, p := range some.Partitions {
		errs[p.TopicPartition] = p.Err
	}
	return errs, nil
}
