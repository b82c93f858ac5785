package seglog

import (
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

// OptionsFromProperties returns base with the topic settings in props applied. props uses Kafka's
// names and values, which docs/settings.md lists. flush.messages and flush.ms never make the sync
// policy weaker than base.Sync.
//
// An unknown key gives an *UnknownPropertyError. A value that Kafka rejects or seglog does not
// support gives an *OptionError whose Field is the key. The returned error joins the errors for all
// keys.
func OptionsFromProperties(base Options, props map[string]string) (Options, error) {
	o := base
	errs := checkProperties(properties.OfTopics(), props)
	if err := errors.Join(append(errs, properties.ApplyTopic(&o, props))...); err != nil {
		return base, err
	}
	if _, given := props["retention.ms"]; given {
		o.retentionUnset = false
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
