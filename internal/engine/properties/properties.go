// Package properties has the table of all settings under Kafka's names. Parsing, validation,
// DescribeConfigs and docs/reference/settings.md all come from it.
//
// To add a setting, add a row to table_topic.go, table_dir.go or table_server.go, and run
//
//	go test ./tests/repo -run ThePageOfSettings -update.config
//
// in the repository root. A row names the Go field that holds its value; field.go stores and reads
// it.
package properties

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"sync"
)

// Setting is a row of the table.
type Setting struct {
	Name string
	Type Type
	// Default is seglog's default, written as Kafka writes values, or Null.
	Default string
	// In is the valid range of a numeric setting. The zero value means the whole range of Type.
	In Range
	// Choices lists the valid values of a string, or the valid items of a list.
	Choices []string
	// Doc says what the setting does. If the setting has no effect, Inert says why.
	Doc, Inert string
	Origin     Origin
	// Dynamic marks a broker setting that Kafka can change at run time.
	Dynamic bool

	// Topic is the topic setting for which this broker setting gives the default. If several rows
	// name the same topic setting, the first row that has a value takes precedence.
	Topic string
	// Unit is the length of the setting's time unit in milliseconds, if that is not 1.
	Unit int64

	// Log, Dir and Server are paths of fields in seglog.Options, seglog.DirOptions and
	// server.Options. If a setting has an effect but no path, the code that needs the setting looks
	// it up by name.
	Log, Dir, Server string
	// OfServer marks a setting that only a server applies. It is set automatically if the field
	// Server is set.
	OfServer bool
	// Store adjusts a number, already in the field's unit, before it is stored in the field. It is
	// needed where Kafka allows 0, because a field value of 0 selects the default.
	Store func(int64) int64
	// Negative is the setting value that Get reports for a negative field. The default is "0".
	Negative string

	// check, if set, replaces In and Choices. It describes the valid values, and reports whether the
	// given value is valid.
	check func(value string) (want string, ok bool)
}

// Null is the Default of a setting that has no value until it is set.
const Null = "\x00"

// Type is Kafka's ConfigDef.Type. Its numeric values are the type codes used in DescribeConfigs.
type Type int8

// The types. Kafka's PASSWORD type is omitted, because no setting that seglog applies has that type.
const (
	Boolean Type = iota + 1
	String
	Int
	Short
	Long
	Double
	List
	Class
)

func (t Type) String() string {
	return [...]string{"unknown", "boolean", "string", "int", "short", "long", "double", "list", "class"}[t]
}

func (t Type) whole() bool { return t == Int || t == Short || t == Long }

// Origin says which Kafka versions have a setting.
type Origin int8

// The origins.
const (
	Kafka    Origin = iota // in every Kafka 4.x
	Kafka44                // since Kafka 4.4
	Kafka3                 // removed in Kafka 4.0
	Internal               // an internal, undocumented Kafka setting
	Seglog                 // only in seglog
)

// Range is an inclusive range of integers.
type Range struct{ Low, High int64 }

// Bounds returns the range of integers that the setting accepts.
func (s *Setting) Bounds() Range {
	if s.In != (Range{}) {
		return s.In
	}
	return s.Type.bounds()
}

func (t Type) bounds() Range {
	switch t {
	case Short:
		return Range{math.MinInt16, math.MaxInt16}
	case Int:
		return Range{math.MinInt32, math.MaxInt32}
	}
	return Range{math.MinInt64, math.MaxInt64}
}

func ints(low int64) Range  { return Range{low, math.MaxInt32} }
func longs(low int64) Range { return Range{low, math.MaxInt64} }

const (
	maxInt  = "2147483647"
	maxLong = "9223372036854775807"

	minute, hour = 60_000, 3_600_000
)

// Check reports whether the setting accepts a value, and describes the valid values.
func (s *Setting) Check(value string) (want string, ok bool) {
	value = strings.TrimSpace(value)
	switch bounds := s.Bounds(); {
	case s.check != nil:
		return s.check(value)
	case s.Type == Boolean:
		return "true or false", strings.EqualFold(value, "true") || strings.EqualFold(value, "false")
	case s.Type.whole():
		n, err := strconv.ParseInt(value, 10, 64)
		return fmt.Sprintf("%d to %d", bounds.Low, bounds.High), err == nil && n >= bounds.Low && n <= bounds.High
	case s.Type == Double && s.In == Range{}:
		_, ok := parseDouble(value)
		return "a number", ok
	case s.Type == Double:
		f, ok := parseDouble(value)
		return fmt.Sprintf("%d to %d", bounds.Low, bounds.High), ok && f >= float64(bounds.Low) && f <= float64(bounds.High)
	case s.Choices == nil:
		return "", true
	case s.Type == List:
		wrong := func(item string) bool { return !slices.Contains(s.Choices, item) }
		return "a list of " + strings.Join(s.Choices, " and "), !slices.ContainsFunc(Items(value), wrong)
	}
	return strings.Join(s.Choices, " or "), slices.Contains(s.Choices, value)
}

// Items splits a list.
func Items(list string) []string {
	if strings.TrimSpace(list) == "" {
		return nil
	}
	items := strings.Split(list, ",")
	for i := range items {
		items[i] = strings.TrimSpace(items[i])
	}
	return items
}

// Normal returns a value in the canonical form in which Kafka reports it. For example, " TRUE"
// becomes "true", and "1" becomes "1.0" for a double.
func (s *Setting) Normal(value string) string {
	value = strings.TrimSpace(value)
	switch {
	case s.Type == Boolean:
		return strings.ToLower(value)
	case s.Type == List:
		var items []string
		seen := map[string]bool{}
		for _, item := range Items(value) {
			if !seen[item] {
				seen[item], items = true, append(items, item)
			}
		}
		return strings.Join(items, ",")
	case s.Type.whole():
		if n, err := strconv.ParseInt(value, 10, 64); err == nil {
			return strconv.FormatInt(n, 10)
		}
	case s.Type == Double:
		if f, ok := parseDouble(value); ok {
			return formatDouble(f)
		}
	}
	return value
}

// parseDouble parses a floating-point number. It accepts Java's type suffixes, as in 0.5d, and
// rejects NaN.
func parseDouble(value string) (float64, bool) {
	f, err := strconv.ParseFloat(value, 64)
	if n := len(value) - 1; err != nil && n > 0 && strings.Contains("dDfF", value[n:]) {
		f, err = strconv.ParseFloat(value[:n], 64)
	}
	return f, (err == nil || math.IsInf(f, 0)) && !math.IsNaN(f)
}

// formatDouble formats f like Java's Double.toString.
func formatDouble(f float64) string {
	if math.IsInf(f, 0) {
		return strings.TrimPrefix(fmt.Sprint(f), "+") + "inity"
	}
	digits, exponent := strconv.FormatFloat(f, 'f', -1, 64), ""
	if size := math.Abs(f); size != 0 && (size < 1e-3 || size >= 1e7) {
		digits, exponent, _ = strings.Cut(strconv.FormatFloat(f, 'e', -1, 64), "e")
		n, _ := strconv.Atoi(exponent)
		exponent = "E" + strconv.Itoa(n)
	}
	if !strings.Contains(digits, ".") {
		digits += ".0"
	}
	return digits + exponent
}

// Description returns the text for DescribeConfigs and the manual.
func (s *Setting) Description() string {
	switch {
	case s.Inert != "":
		return "No effect: " + s.Inert + "."
	case s.Topic != "":
		return "The default of " + s.Topic + ". " + cmp.Or(s.Doc, OfTopics().Get(s.Topic).Doc)
	}
	return s.Doc
}

// Table has the settings of topics or of brokers. Do not change its rows.
type Table struct {
	Rows   []*Setting
	byName map[string]*Setting
}

func newTable(rows []*Setting) *Table {
	t := &Table{Rows: rows, byName: map[string]*Setting{}}
	for _, s := range rows {
		if t.byName[s.Name] != nil {
			panic("properties: two rows for " + s.Name)
		}
		s.OfServer = s.OfServer || s.Server != ""
		t.byName[s.Name] = s
	}
	return t
}

// Get returns the setting with the given name, or nil if the name is unknown.
func (t *Table) Get(name string) *Setting { return t.byName[name] }

var (
	// OfTopics returns the settings of a topic.
	OfTopics = sync.OnceValue(func() *Table { return newTable(topicRows()) })
	// OfDirs returns the broker settings that a Dir accepts.
	OfDirs = sync.OnceValue(func() *Table { return newTable(slices.Concat(defaultRows(), dirRows())) })
	// OfBrokers returns the settings of OfDirs, plus the broker settings that only a server accepts.
	OfBrokers = sync.OnceValue(func() *Table { return newTable(slices.Concat(defaultRows(), dirRows(), serverRows())) })
)
