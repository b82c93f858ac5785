package seglog

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/seglog/seglog/internal/engine/properties"
	"github.com/seglog/seglog/record"
)

// ErrUnknownProperty: there is no setting of that name.
var ErrUnknownProperty = errors.New("unknown property")

// UnknownPropertyError reports a key that is not the name of a setting, and suggests similar names.
// It matches ErrUnknownProperty and ErrOption.
type UnknownPropertyError struct {
	Key  string
	Near []string // the most similar first; may be empty
}

func (e *UnknownPropertyError) Error() string {
	if len(e.Near) == 0 {
		return fmt.Sprintf("%v %.300q", ErrUnknownProperty, e.Key)
	}
	return fmt.Sprintf("%v %.300q, did you mean %s?", ErrUnknownProperty, e.Key, strings.Join(e.Near, " or "))
}

// Unwrap returns ErrUnknownProperty and ErrOption.
func (e *UnknownPropertyError) Unwrap() []error { return []error{ErrUnknownProperty, ErrOption} }

// OptionsFromProperties returns base with the topic settings in props applied. props uses the
// names and values that docs/reference/settings.md lists. flush.messages and flush.ms never make the sync
// policy weaker than base.Sync. If neither base nor props sets a retention time, Kafka's 7 days apply.
//
// An unknown key gives an *UnknownPropertyError. A value that Kafka rejects or seglog does not
// support gives an *OptionError whose Field is the key. The returned error joins the errors for all
// keys. Options cannot hold seglog.retention.groups: pass that to [Dir.UpdateTopicSettings].
func OptionsFromProperties(base Options, props map[string]string) (Options, error) {
	if props[properties.RetentionGroups] != "" {
		return base, properties.RefuseUnstoredGroups()
	}
	o, err := applyProperties(base, props)
	if err == nil && o.RetentionTime == 0 {
		o.kafkaDefaults = true
	}
	return o, err
}

func applyProperties(base Options, props map[string]string) (Options, error) {
	o := base
	errs := checkProperties(properties.OfTopics(), props)
	if err := errors.Join(append(errs, properties.ApplyTopic(&o, props))...); err != nil {
		return base, err
	}
	if _, given := props["retention.ms"]; given {
		o.kafkaDefaults = false
	}
	return o, nil
}

// checkProperties reports unknown keys and wrong values.
func checkProperties(known *properties.Table, props map[string]string) (errs []error) {
	for _, key := range slices.Sorted(maps.Keys(props)) {
		if s := known.Get(key); s == nil {
			errs = append(errs, &UnknownPropertyError{Key: key, Near: known.Similar(key)})
		} else if want, ok := s.Check(props[key]); !ok && (!s.OfServer || s.Dir != "") {
			errs = append(errs, &OptionError{Field: key, Value: strconv.Quote(props[key]), Want: want})
		}
	}
	return errs
}

// CleanupPolicy is what is done with old records. Kafka: cleanup.policy.
type CleanupPolicy int8

const (
	// CleanupDelete removes old segments.
	CleanupDelete CleanupPolicy = iota
	// CleanupCompact keeps the last record of each key. Records need keys.
	CleanupCompact
	// CleanupCompactDelete both compacts the log and removes old segments.
	CleanupCompactDelete
	// CleanupNone neither compacts nor applies retention. Only records below the log start are
	// removed. In Kafka this is an empty cleanup.policy list.
	CleanupNone
)

// Compacts reports whether the policy keeps the last record of each key.
func (p CleanupPolicy) Compacts() bool { return p == CleanupCompact || p == CleanupCompactDelete }

// Deletes reports whether the policy removes old segments.
func (p CleanupPolicy) Deletes() bool { return p == CleanupDelete || p == CleanupCompactDelete }

// String returns the value of Kafka's setting.
func (p CleanupPolicy) String() string {
	switch p {
	case CleanupDelete:
		return "delete"
	case CleanupCompact:
		return "compact"
	case CleanupCompactDelete:
		return "compact,delete"
	case CleanupNone:
		return "none"
	}
	return fmt.Sprintf("CleanupPolicy(%d)", int8(p))
}

// rules are the checks that every record of an append must pass (LogValidator.java).
type rules struct {
	keyed            bool
	oldest, youngest int64 // the range of allowed timestamps, with record.CreateTime
	now              int64
	timed            bool
	broken           []RecordError
}

func (r *rules) set(o *Options, now int64) {
	r.keyed, r.timed, r.now = o.CleanupPolicy.Compacts(), o.TimestampType == record.CreateTime, now
	// As in Kafka, now - timestamp must fit in an int64.
	r.oldest, r.youngest = max(now, 0)-math.MaxInt64, math.MaxInt64
	if limit := o.TimestampBeforeMax; limit != noTimeLimit {
		r.oldest = r.now - limit.Milliseconds()
	}
	if limit := o.TimestampAfterMax; limit != noTimeLimit {
		r.youngest = r.now + limit.Milliseconds()
	}
}

// allow reports whether the summary of a batch proves that all its records would pass rules.check.
func (r *rules) allow(all record.Skimmed) bool {
	return !(r.keyed && all.Keyless) && all.Oldest >= max(0, r.oldest) && all.Newest <= r.youngest
}

// check notes what is wrong with record i.
func (r *rules) check(i int, rec *Record) {
	switch {
	case r.keyed && rec.Key == nil:
		r.broken = append(r.broken, RecordError{i, errNoKey})
	case r.timed && rec.Timestamp != record.NoTimestamp && (rec.Timestamp < r.oldest || rec.Timestamp > r.youngest):
		r.broken = append(r.broken, RecordError{i, fmt.Errorf("%w: %d, want %d to %d (milliseconds since 1970; see TimestampBeforeMax and TimestampAfterMax)", ErrInvalidTimestamp, rec.Timestamp, r.oldest, r.youngest)})
	}
}

// stamped rejects a client's batch that is marked as LogAppendTime, because only the log may set that
// type. For a topic with record.CreateTime, Kafka accepts such a batch if it has a timestamp, but
// then does not know the timestamps of the batch's records.
func (r *rules) stamped() {
	r.broken = append(r.broken, RecordError{0, fmt.Errorf("%w: a client's batch with log append time", ErrInvalidTimestamp)})
}

var errNoKey = fmt.Errorf("a record of a compacted log needs a key: %w", record.ErrInvalid)

func (r *rules) err() error {
	if len(r.broken) == 0 {
		return nil
	}
	return &RecordsError{r.broken}
}

// joinedBytes returns the maximum size of the records in a batch that the log builds by merging, for
// AppendLater or Pack.
func (o *Options) joinedBytes() int {
	stored := min(int64(o.MaxMessageBytes), o.SegmentBytes, 16<<20) - record.HeaderSize
	return int(min(stored, o.MaxDecompressedBytes, int64(cmp.Or(o.MaxDecompressedRecordBytes, math.MaxInt32))))
}

func packFits(pack, replicated bool) error {
	if pack && replicated {
		return &OptionError{Field: "Replicated", Value: "true", Want: "false in a log that is packed: all replicas must have the same batches"}
	}
	return nil
}
