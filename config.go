package seglog

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/seglog/seglog/internal/properties"
)

// ErrUnknownProperty: Kafka has no setting of that name.
var ErrUnknownProperty = errors.New("unknown property")

// UnknownPropertyError reports a key that names no setting, and suggests similar ones.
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

// OptionsFromProperties returns base with the topic settings in props, which has Kafka's
// names and values. docs/configuration.md lists them. flush.messages and flush.ms never
// weaken base.Sync.
//
// An unknown key is an *UnknownPropertyError. A value that Kafka refuses or seglog cannot
// follow is an *OptionError with the key as its field. The error joins all of them.
func OptionsFromProperties(base Options, props map[string]string) (Options, error) {
	o := base
	t := o.topicFields()
	errs := applyProperties(properties.OfTopics(), t, props)
	if err := errors.Join(append(errs, t.Finish())...); err != nil {
		return base, err
	}
	for policy := range CleanupNone + 1 {
		if policy.String() == t.Policy {
			o.CleanupPolicy = policy
		}
	}
	if _, given := props["retention.ms"]; given {
		o.retentionUnset = false
	}
	o.SegmentJitter = min(o.SegmentJitter, cmp.Or(o.SegmentAge, defaultSegmentAge)) // as LogConfig.randomSegmentJitter
	return o, nil
}

func (o *Options) topicFields() *properties.Topic {
	return &properties.Topic{
		SegmentBytes: &o.SegmentBytes, SegmentAge: &o.SegmentAge, SegmentJitter: &o.SegmentJitter,
		SegmentIndexBytes: &o.SegmentIndexBytes, IndexIntervalBytes: &o.IndexIntervalBytes,
		FlushMessages: &o.FlushMessages, FlushInterval: &o.FlushInterval,
		RetentionBytes: &o.RetentionBytes, RetentionTime: &o.RetentionTime, FileDeleteDelay: &o.FileDeleteDelay,
		Policy: o.CleanupPolicy.String(), DirtyRatio: &o.MinCleanableDirtyRatio, DeleteRetention: &o.DeleteRetention,
		MinCompactionLag: &o.MinCompactionLag, MaxCompactionLag: &o.MaxCompactionLag,
		MaxMessageBytes: &o.MaxMessageBytes, MaxRecordBytes: &o.MaxDecompressedRecordBytes,
		Compression: &o.Compression, CompressionLevel: &o.CompressionLevel, Pack: &o.Pack,
		TimestampType: &o.TimestampType, TimestampBeforeMax: &o.TimestampBeforeMax, TimestampAfterMax: &o.TimestampAfterMax,
	}
}

func applyProperties[S any](known properties.Table[S], s *S, props map[string]string) (errs []error) {
	for _, key := range slices.Sorted(maps.Keys(props)) {
		if p, ok := known[key]; !ok {
			errs = append(errs, &UnknownPropertyError{Key: key, Near: properties.Similar(key, maps.Keys(known))})
		} else if want, ok := p.Apply(s, strings.TrimSpace(props[key])); !ok {
			errs = append(errs, &OptionError{Field: key, Value: strconv.Quote(props[key]), Want: want})
		}
	}
	return errs
}
