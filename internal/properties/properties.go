// Package properties knows the names, units and ranges of Kafka's settings. It stores their
// values in any struct S of options.
package properties

import (
	"fmt"
	"maps"
	"math"
	"strconv"
	"strings"
	"time"
)

// Property is one setting.
type Property[S any] struct {
	// Apply stores a value, or refuses it and says what it wants.
	Apply func(s *S, value string) (want string, ok bool)
	// Inert says why the setting has no effect. It is empty if it has one.
	Inert string
	// Topic is the topic setting whose default this broker setting is, if any. Of several
	// names for one default, that of the lowest Rank counts.
	Topic string
	Rank  int
	unit  int64 // in milliseconds; 0 if the value needs no translation
}

// Table has properties by their names.
type Table[S any] = map[string]Property[S]

// Join makes one table of several.
func Join[S any](tables ...Table[S]) Table[S] {
	all := Table[S]{}
	for _, t := range tables {
		maps.Copy(all, t)
	}
	return all
}

// Whole is a whole number. set may be nil.
func Whole[S any](low, high int64, set func(*S, int64)) Property[S] {
	return Property[S]{Apply: func(s *S, value string) (string, bool) {
		n, err := strconv.ParseInt(value, 10, 64)
		if err != nil || n < low || n > high {
			return fmt.Sprintf("%d to %d", low, high), false
		}
		if set != nil {
			set(s, n)
		}
		return "", true
	}}
}

// millis is a time in milliseconds.
func millis[S any](low int64, set func(*S, time.Duration)) Property[S] {
	return Whole(low, math.MaxInt64, func(s *S, n int64) { set(s, Duration(n)) })
}

// Boolean is true or false, in any case of letters. set may be nil.
func Boolean[S any](set func(*S, bool)) Property[S] {
	return Property[S]{Apply: func(s *S, value string) (string, bool) {
		yes := strings.EqualFold(value, "true")
		ok := yes || strings.EqualFold(value, "false")
		if ok && set != nil {
			set(s, yes)
		}
		return "true or false", ok
	}}
}

func anything[S any](*S, string) (string, bool) { return "", true }

// Fraction is a number above 0.
func Fraction[S any](high float64, set func(*S, float64)) Property[S] {
	return Property[S]{Apply: func(o *S, value string) (string, bool) {
		f, err := strconv.ParseFloat(value, 64)
		if err != nil || !(f > 0 && f <= high) {
			return fmt.Sprintf("above 0, up to %v", high), false
		}
		set(o, f)
		return "", true
	}}
}

// Duration converts milliseconds. What it cannot hold becomes the largest value.
func Duration(ms int64) time.Duration {
	if ms > math.MaxInt64/int64(time.Millisecond) {
		return math.MaxInt64
	}
	return time.Duration(ms) * time.Millisecond
}

// formatMillis is a time in milliseconds; one below 0 is Kafka's 0 where 0 means a default.
func formatMillis(d time.Duration) string {
	if d == math.MaxInt64 {
		return strconv.FormatInt(math.MaxInt64, 10)
	}
	return strconv.FormatInt(max(0, d).Milliseconds(), 10)
}

// millisOrNever formats a time, and 0 as Kafka's value for never.
func millisOrNever(d time.Duration) string {
	if d == 0 {
		d = math.MaxInt64
	}
	return formatMillis(d)
}

// numberOrNever formats a number, and 0 as Kafka's value for never.
func numberOrNever(n int64) string {
	if n == 0 {
		n = math.MaxInt64
	}
	return strconv.FormatInt(n, 10)
}
