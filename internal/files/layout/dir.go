package layout

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
)

const (
	// maxTopic is the longest topic name that Kafka allows (Topic.java).
	maxTopic = 249
	// MaxName is the longest file name that common file systems allow. To fit this limit, Kafka
	// truncates the topic in the name of a directory that it is about to remove.
	MaxName = 255
	// idDigits is the length of a UUID in hexadecimal without dashes.
	idDigits = 32

	deletedDirSuffix = "-delete"
	futureDirSuffix  = "-future"
	strayDirSuffix   = "-stray"
)

// ErrName matches every *NameError with errors.Is.
var ErrName = errors.New("name breaks a rule of the directory layout")

// A NameError reports which rule a name violates. It is returned both when parsing and when building a
// name. It matches ErrName.
type NameError struct {
	Name string
	Rule Rule
}

func (e *NameError) Error() string { return fmt.Sprintf("name %.300q: %s", e.Name, string(e.Rule)) }

// Unwrap returns ErrName.
func (e *NameError) Unwrap() error { return ErrName }

// Rule is a naming rule, as human-readable text.
type Rule string

// The rules for topics and for the directories of partitions.
const (
	RuleTopicEmpty      Rule = "the topic is empty"
	RuleTopicDots       Rule = "a topic cannot be named . or .."
	RuleTopicLength     Rule = "a topic has at most 249 characters"
	RuleTopicCharacters Rule = "a topic has only ASCII letters, digits, dots, underscores and dashes"
	RuleTopicCase       Rule = "another topic differs only in case, and this file system is case-insensitive"
	RuleTopicDevice     Rule = "Windows reserves this name for a device"
	RuleDash            Rule = "a dash must separate topic and partition"
	RulePartition       Rule = "a partition is a plain decimal number from 0 to 2147483647"
	RuleSuffix          Rule = "a deleted, future or stray directory is named topic-partition.id-suffix"
	RuleID              Rule = "a deleted, future or stray directory has an id of 32 hexadecimal digits; a live one has none"
	RuleState           Rule = "a directory is live, deleted, future or stray"
	RuleLength          Rule = "a name has at most 255 characters"
)

// Dir is the parsed name of a partition directory.
type Dir struct {
	Topic     string
	Partition int32
	State     State
	// ID is 32 hexadecimal digits that distinguish several directories of the same partition. It is ""
	// if State is Live.
	ID string
}

// ParseDir parses the name of a partition directory. The last dash separates topic and partition,
// because topics may contain dashes and dots:
//
//	orders.eu-west-3                                         live
//	orders-3.0123456789abcdef0123456789abcdef-delete         deleted
//	orders-3.0123456789abcdef0123456789abcdef-future         future
//	orders-3.0123456789abcdef0123456789abcdef-stray          stray
//
// For any other name ParseDir returns a *NameError, and seglog must not touch the directory. ParseDir
// is stricter than Kafka's LocalLog.parseTopicPartitionName, so that two names can never refer to the
// same partition. Kafka also accepts partition numbers such as +3 or 007, IDs that are not
// hexadecimal, and topic names that it would not create.
//
// In a deleted or stray directory, the topic name may have been truncated; see [Dir.Name].
func ParseDir(name string) (Dir, error) {
	dir, plain, err := splitSuffix(name)
	if err != nil {
		return Dir{}, err
	}
	dash := strings.LastIndexByte(plain, '-')
	if dash < 0 {
		return Dir{}, &NameError{name, RuleDash}
	}
	dir.Topic = plain[:dash]
	if rule := brokenTopicRule(dir.Topic); rule != "" {
		return Dir{}, &NameError{name, rule}
	}
	dir.Partition, err = ParsePartition(plain[dash+1:])
	if err != nil {
		return Dir{}, &NameError{name, RulePartition}
	}
	if len(name) > MaxName {
		return Dir{}, &NameError{name, RuleLength}
	}
	return dir, nil
}

// splitSuffix splits a directory name into the state and ID in its suffix, and the topic-partition part.
func splitSuffix(name string) (dir Dir, plain string, err error) {
	for _, state := range []State{Deleted, Future, Stray} {
		marked, found := strings.CutSuffix(name, dirSuffix(state))
		if !found {
			continue
		}
		dot := strings.LastIndexByte(marked, '.')
		if dot < 0 {
			return Dir{}, "", &NameError{name, RuleSuffix}
		}
		id := marked[dot+1:]
		if !isID(id) {
			return Dir{}, "", &NameError{name, RuleID}
		}
		return Dir{State: state, ID: id}, marked[:dot], nil
	}
	return Dir{}, name, nil
}

// Name returns the name of the directory. If the name would exceed 255 characters, the topic of a
// deleted or stray directory is truncated. For a live or future directory Name fails instead, because
// the full topic must be recoverable from the name. The error is a *NameError.
func (d Dir) Name() (string, error) {
	tail := "-" + strconv.Itoa(int(d.Partition))
	if d.State != Live {
		tail += "." + d.ID + dirSuffix(d.State)
	}
	name := d.Topic + tail
	if rule := d.brokenRule(); rule != "" {
		return "", &NameError{name, rule}
	}
	if len(name) <= MaxName {
		return name, nil
	}
	if d.State == Live || d.State == Future {
		return "", &NameError{name, RuleLength}
	}
	return d.Topic[:MaxName-len(tail)] + tail, nil
}

func (d Dir) brokenRule() Rule {
	if rule := brokenTopicRule(d.Topic); rule != "" {
		return rule
	}
	if d.Partition < 0 {
		return RulePartition
	}
	if d.State == Live {
		if d.ID != "" {
			return RuleID
		}
		return ""
	}
	if dirSuffix(d.State) == "" {
		return RuleState
	}
	if !isID(d.ID) {
		return RuleID
	}
	return ""
}

// JournalDirName is the subdirectory that holds a log directory's journal. A Kafka broker refuses to
// start if it finds a directory that is not a partition, and prints that directory's name. A broker
// therefore cannot silently miss the journal's records.
const JournalDirName = "seglog.journal.run_logtool_replay"

// ReservedDir reports whether a subdirectory of a log directory is not an ordinary partition, even if
// ParseDir accepts its name. The reserved directories are the KRaft metadata log, Kafka's cache of
// remote indexes, and seglog's journal.
func ReservedDir(name string) bool {
	return name == "__cluster_metadata-0" || name == RemoteCacheName || name == JournalDirName
}

// CheckTopic returns a *NameError unless Kafka would create a topic of this
// name (Topic.java).
func CheckTopic(topic string) error {
	if rule := brokenTopicRule(topic); rule != "" {
		return &NameError{topic, rule}
	}
	return nil
}

func brokenTopicRule(topic string) Rule {
	switch {
	case topic == "":
		return RuleTopicEmpty
	case topic == "." || topic == "..":
		return RuleTopicDots
	case len(topic) > maxTopic:
		return RuleTopicLength
	}
	for i := range len(topic) {
		if !isTopicByte(topic[i]) {
			return RuleTopicCharacters
		}
	}
	return ""
}

func isTopicByte(c byte) bool {
	return c >= 'a' && c <= 'z' || c >= 'A' && c <= 'Z' || c >= '0' && c <= '9' ||
		c == '.' || c == '_' || c == '-'
}

// ParsePartition parses a partition number in the form that strconv.Itoa writes, without a sign or
// leading zeros. For any other text it returns a *NameError.
func ParsePartition(s string) (int32, error) {
	n, ok := parseInt31(s)
	if !ok || len(s) > 1 && s[0] == '0' {
		return 0, &NameError{s, RulePartition}
	}
	return n, nil
}

func isID(s string) bool {
	return len(s) == idDigits && strings.Trim(s, "0123456789abcdefABCDEF") == ""
}

func dirSuffix(s State) string {
	switch s {
	case Deleted:
		return deletedDirSuffix
	case Future:
		return futureDirSuffix
	case Stray:
		return strayDirSuffix
	}
	return ""
}

// IsRaftLog reports whether a directory's name is that of a log of package raftstore. A raft node must
// not continue on a log that has lost records.
func IsRaftLog(name string) bool { return name == "raft-entries-0" || name == "raft-values-0" }
