package properties

import (
	"cmp"
	"math"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"
)

// Zero is stored in a field to represent an explicit Kafka value of 0, because a field value of 0
// selects the default.
const Zero = math.MinInt32

const millisecond = int64(time.Millisecond)

// zeroAs returns a Store function that replaces any number <= 0 with the given value.
func zeroAs(instead int64) func(int64) int64 {
	return func(n int64) int64 {
		if n <= 0 {
			return instead
		}
		return n
	}
}

func within(low, high int64) func(int64) int64 {
	return func(n int64) int64 { return min(max(n, low), high) }
}

func atLeast(low int64) func(int64) int64 { return within(low, math.MaxInt64) }

// neverAsZero is a Store function for a field whose default (0) means "never". It maps math.MaxInt64,
// which is Kafka's "never", to 0, and raises other values to at least 1.
func neverAsZero(n int64) int64 {
	if n == math.MaxInt64 {
		return 0
	}
	return max(n, 1)
}

// field finds a path such as "Groups.Retention" in the struct that options points to. The
// prefix "!" says that a boolean field is the opposite of its setting.
func field(options any, path string) (f reflect.Value, negated bool) {
	path, negated = strings.CutPrefix(path, "!")
	f = reflect.ValueOf(options).Elem()
	for name := range strings.SplitSeq(path, ".") {
		f = f.FieldByName(name)
	}
	return f, negated
}

// scale returns the factor that converts a value from the setting's unit to the field's unit.
func (s *Setting) scale(f reflect.Value) int64 {
	if f.Type() == reflect.TypeFor[time.Duration]() {
		return cmp.Or(s.Unit, 1) * millisecond
	}
	return 1
}

// times multiplies, and saturates on overflow.
func times(n, factor int64) int64 {
	switch {
	case n > math.MaxInt64/factor:
		return math.MaxInt64
	case n < math.MinInt64/factor:
		return math.MinInt64
	}
	return n * factor
}

// Set stores a value in the field at path, in the struct that `options` points to. The value must
// have passed Check, and path must be s.Log, s.Dir or s.Server.
func (s *Setting) Set(options any, path, value string) {
	value = strings.TrimSpace(value)
	switch f, negated := field(options, path); {
	case f.Kind() == reflect.Bool:
		f.SetBool(strings.EqualFold(value, "true") != negated)
	case f.Kind() == reflect.String:
		f.SetString(value)
	case f.CanFloat():
		n, _ := parseDouble(value)
		if s.In == (Range{}) { // a ratio whose range Kafka does not check
			n = min(max(n, 0.01), 1)
		}
		f.SetFloat(cmp.Or(n, -1))
	case s.Choices != nil:
		f.SetInt(s.choice(value))
	default:
		n := times(s.number(value), s.scale(f))
		if s.Store != nil {
			n = s.Store(n)
		}
		f.SetInt(n)
	}
}

func (s *Setting) number(value string) int64 {
	if s.Type != Double {
		n, _ := strconv.ParseInt(value, 10, 64)
		return n
	}
	f, _ := parseDouble(value)
	if f >= math.MaxInt64 {
		return math.MaxInt64
	}
	return int64(max(f, 0))
}

// policies are the values of seglog.CleanupPolicy, in the order of its constants.
var policies = []string{"delete", "compact", "compact,delete", ""}

// enum returns the names of an enumerated field's values.
func (s *Setting) enum() []string {
	if s.Type == List {
		return policies
	}
	return s.Choices
}

func (s *Setting) choice(value string) int64 {
	if value = s.Normal(value); value == "delete,compact" {
		value = "compact,delete"
	}
	return int64(max(0, slices.Index(s.enum(), value)))
}

// IsZero reports whether the field at path is left to its default.
func IsZero(options any, path string) bool {
	f, _ := field(options, path)
	return f.IsZero()
}

// Get returns the value of the field at path, formatted as a Kafka setting. It is the inverse of Set.
func (s *Setting) Get(options any, path string) string {
	f, negated := field(options, path)
	switch {
	case f.Kind() == reflect.Bool:
		return strconv.FormatBool(f.Bool() != negated)
	case f.IsZero(), f.Type() == reflect.TypeFor[int64]() && f.Int() == sameAsTotal && s.Default == "-2":
		return s.Default
	case f.Kind() == reflect.String:
		return f.String()
	case f.CanFloat():
		return strconv.FormatFloat(max(0, f.Float()), 'g', -1, 64)
	case s.Choices != nil:
		return s.enum()[f.Int()]
	case f.Int() < 0:
		return cmp.Or(s.Negative, "0")
	}
	n := f.Int()
	if n != math.MaxInt64 {
		n /= s.scale(f)
	}
	return strconv.FormatInt(min(n, s.Type.bounds().High), 10)
}
