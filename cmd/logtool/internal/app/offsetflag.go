package app

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/cmd/logtool/internal/typed"
)

// OffsetFlag is a location in a log, as written on the command line:
//
//	start     the log start offset
//	end       the log end offset
//	12345     that offset
//	-100      the log end offset minus 100, but not below the start
//	@TIME     the first record at or after a time, see ParseTime
//
// The zero value means that the flag was not given.
type OffsetFlag struct {
	Text string
	Base OffsetBase
	N    int64 // the offset, the distance from the end, or a Unix time in milliseconds
}

// OffsetBase is the form in which an OffsetFlag was written.
type OffsetBase uint8

// The forms of an OffsetFlag.
const (
	OffsetUnset OffsetBase = iota
	OffsetAbsolute
	OffsetFromStart
	OffsetFromEnd
	OffsetAtTime
)

const offsetSyntax = "want start, end, an offset, -N from the end, or @TIME"

// NewOffsetFlag returns a pflag.Value that sets f. now resolves relative times such as -2h.
func NewOffsetFlag(f *OffsetFlag, now func() time.Time) *offsetValue {
	return &offsetValue{f, now, ParseOffset}
}

// NewPastOffsetFlag is NewOffsetFlag for an offset below which records are deleted or skipped.
func NewPastOffsetFlag(f *OffsetFlag, now func() time.Time) *offsetValue {
	return &offsetValue{f, now, func(s string, now time.Time) (OffsetFlag, error) {
		f, err := ParseOffset(s, now)
		return f, cmp.Or(err, f.Past(now))
	}}
}

type offsetValue struct {
	*OffsetFlag
	now   func() time.Time
	parse func(string, time.Time) (OffsetFlag, error)
}

func (v *offsetValue) Set(s string) error {
	f, err := v.parse(s, v.now())
	if err == nil {
		*v.OffsetFlag = f
	}
	return err
}

func (v *offsetValue) String() string { return v.Text }
func (v *offsetValue) Type() string   { return "OFFSET" }

// ParseOffset parses the value of an OffsetFlag.
func ParseOffset(s string, now time.Time) (OffsetFlag, error) {
	switch {
	case s == "start":
		return OffsetFlag{Text: s, Base: OffsetFromStart}, nil
	case s == "end":
		return OffsetFlag{Text: s, Base: OffsetFromEnd}, nil
	case strings.HasPrefix(s, "@"):
		ms, err := ParseTime(s[1:], now)
		return OffsetFlag{Text: s, Base: OffsetAtTime, N: ms}, err
	}
	n, err := strconv.ParseInt(s, 10, 64)
	if errors.Is(err, strconv.ErrSyntax) && s == strings.TrimSpace(s) { // the @ is optional unless the time is a plain number
		if ms, err := ParseTime(s, now); err == nil || strings.ContainsAny(s, "/:") {
			return OffsetFlag{Text: "@" + s, Base: OffsetAtTime, N: ms}, err
		}
	}
	if err != nil || strings.HasPrefix(s, "+") || n == math.MinInt64 {
		return OffsetFlag{}, errors.New(offsetSyntax)
	}
	if strings.HasPrefix(s, "-") {
		return OffsetFlag{Text: s, Base: OffsetFromEnd, N: -n}, nil
	}
	return OffsetFlag{Text: s, Base: OffsetAbsolute, N: n}, nil
}

// ParseTime parses a TIME argument and returns Unix milliseconds.
func ParseTime(s string, now time.Time) (int64, error) {
	t, err := typed.Time(s, now)
	return t.UnixMilli(), err
}

// ParsePastTime is ParseTime for a time that must not be in the future; see typed.Past.
func ParsePastTime(s string, now time.Time) (int64, error) {
	t, err := typed.Time(s, now)
	return t.UnixMilli(), cmp.Or(err, typed.Past(t, now))
}

// Past refuses a time in the future; see typed.Past.
func (f OffsetFlag) Past(now time.Time) error {
	if f.Base != OffsetAtTime {
		return nil
	}
	return typed.Past(time.UnixMilli(f.N), now)
}

// IsSet reports whether the flag was given.
func (f OffsetFlag) IsSet() bool { return f.Base != OffsetUnset }

// offsetSource is what an OffsetFlag is resolved against, usually a *seglog.Log.
type offsetSource interface {
	Offsets() seglog.Offsets
	OffsetForTime(timestamp int64) (seglog.TimestampOffset, bool, error)
}

// Resolve returns the offset that f denotes in a log. For a time after the last record it returns the
// log end offset and found is false. An absolute offset is returned without a range check.
func (f OffsetFlag) Resolve(log offsetSource) (offset int64, found bool, err error) {
	bounds := log.Offsets()
	if f.Base != OffsetAtTime {
		return f.within(bounds), true, nil
	}
	at, found, err := offsetAt(log, f.N)
	if err != nil {
		return 0, false, fmt.Errorf("find %s: %w", f.Text, err)
	}
	if !found {
		return bounds.End, false, nil
	}
	return at.Offset, true, nil
}

// within is Resolve for a flag that is no time.
func (f OffsetFlag) within(bounds seglog.Offsets) int64 {
	switch f.Base {
	case OffsetFromStart:
		return bounds.Start
	case OffsetFromEnd:
		// Clamp to the log start offset; N may exceed the log end offset.
		return max(bounds.Start, bounds.End-min(f.N, bounds.End))
	}
	return f.N
}

// Range holds the flags --from (inclusive) and --to (exclusive).
type Range struct{ From, To OffsetFlag }

// AddFlags adds --from and --to to a command.
func (r *Range) AddFlags(cmd *cobra.Command, now func() time.Time) {
	cmd.Flags().Var(NewOffsetFlag(&r.From, now), "from", "first offset: start, end, N, -N from the end, or @TIME")
	cmd.Flags().Var(NewOffsetFlag(&r.To, now), "to", "stop before this offset; same syntax as --from")
	CompleteFlag(cmd, "from", "start", "end")
	CompleteFlag(cmd, "to", "start", "end")
}

// IsSet reports whether either flag was given.
func (r *Range) IsSet() bool { return r.From.IsSet() || r.To.IsSet() }

// OnlyAbsolute reports whether each flag is unset or a plain offset, so that no log is needed to
// resolve it.
func (r *Range) OnlyAbsolute() bool {
	plain := func(f OffsetFlag) bool { return f.Base == OffsetUnset || f.Base == OffsetAbsolute }
	return plain(r.From) && plain(r.To)
}

// Absolute returns the flags as plain offsets. from and to are the defaults for unset flags.
func (r *Range) Absolute(from, to int64) (int64, int64) {
	if r.From.IsSet() {
		from = r.From.N
	}
	if r.To.IsSet() {
		to = r.To.N
	}
	return from, to
}

// Resolve returns [from, to), by default the whole log. An absolute --from outside the log returns a
// *seglog.OffsetError. --to is clamped to the log end offset.
func (r *Range) Resolve(log offsetSource) (from, to int64, err error) {
	plain := *r
	for _, f := range []*OffsetFlag{&plain.From, &plain.To} {
		if f.Base == OffsetAtTime {
			f.N, _, err = f.Resolve(log)
			if err != nil {
				return 0, 0, err
			}
			f.Base = OffsetAbsolute
		}
	}
	return plain.Within(log.Offsets())
}

// Within is Resolve for a range without times; see Split.
func (r *Range) Within(bounds seglog.Offsets) (from, to int64, _ error) {
	from, to = bounds.Start, bounds.End
	if r.From.IsSet() {
		from = r.From.within(bounds)
	}
	if r.To.IsSet() {
		to = r.To.within(bounds)
	}
	if from < bounds.Start || from > bounds.End {
		return 0, 0, &seglog.OffsetError{Offset: from, Start: bounds.Start, End: bounds.End}
	}
	return from, min(to, bounds.End), nil
}

// offsetAt is OffsetForTime extended to times before 1970, which batch headers cannot index. For such a
// time, a source that has only headers returns its start offset.
func offsetAt(source offsetSource, ms int64) (seglog.TimestampOffset, bool, error) {
	if ms >= 0 {
		return source.OffsetForTime(ms)
	}
	if log, ok := source.(*seglog.Log); ok {
		return log.OffsetAtOrAfter(time.UnixMilli(ms))
	}
	return seglog.TimestampOffset{Offset: source.Offsets().Start}, true, nil
}
