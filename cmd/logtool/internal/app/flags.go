package app

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/seglog/seglog/cmd/logtool/internal/typed"
)

// EnumFlag is a flag with a fixed list of values.
type EnumFlag struct {
	Value  string
	values []string
}

// NewEnum returns a flag that accepts one of values and defaults to initial.
func NewEnum(initial string, values ...string) *EnumFlag {
	return &EnumFlag{Value: initial, values: values}
}

func (f *EnumFlag) String() string { return f.Value }
func (f *EnumFlag) Type() string   { return "NAME" }

func (f *EnumFlag) Set(s string) error {
	if !slices.Contains(f.values, s) {
		return fmt.Errorf("want %s", f.choices())
	}
	f.Value = s
	return nil
}

// choices formats the values as "a, b or c".
func (f *EnumFlag) choices() string {
	last := len(f.values) - 1
	return strings.Join(f.values[:last], ", ") + " or " + f.values[last]
}

// AddEnumFlag adds an enum flag with shell completion. It appends the list of values to usage.
func AddEnumFlag(cmd *cobra.Command, flags *pflag.FlagSet, f *EnumFlag, name, shorthand, usage string) {
	flags.VarP(f, name, shorthand, usage+": "+f.choices())
	CompleteFlag(cmd, name, f.values...)
}

// countFlag is an integer flag that must be at least 1.
type countFlag struct{ n *int64 }

func (f countFlag) String() string {
	if f.n == nil {
		return "0"
	}
	return strconv.FormatInt(*f.n, 10)
}

func (f countFlag) Type() string { return "N" }

func (f countFlag) Set(s string) error {
	n, err := strconv.ParseInt(s, 10, 64)
	if err != nil || n < 1 {
		return errors.New("want a number, 1 or more")
	}
	*f.n = n
	return nil
}

// AddCountFlag adds a flag for a positive integer. If the flag is not given, n keeps its value.
func AddCountFlag(cmd *cobra.Command, n *int64, name, shorthand, usage string) {
	cmd.Flags().VarP(countFlag{n}, name, shorthand, usage)
	AllowShortCount(cmd, name)
	CompleteFlag(cmd, name)
}

// AddBytesFlag is AddCountFlag for a number of bytes, whose suffixes are those of a size.
func AddBytesFlag(cmd *cobra.Command, n *int64, name, usage string) {
	cmd.Flags().Var(suffixFlag{countFlag{n}, typed.Size}, name, usage)
	CompleteFlag(cmd, name)
}

// AllowShortCount lets an integer flag also take a count such as 10k.
func AllowShortCount(cmd *cobra.Command, name string) {
	f := cmd.Flags().Lookup(name)
	f.Value = suffixFlag{f.Value, typed.Count}
}

// suffixFlag is an integer flag that also takes a number with a suffix.
type suffixFlag struct {
	pflag.Value
	parse func(string) (int64, error)
}

func (f suffixFlag) Set(s string) error {
	if n, err := f.parse(s); err == nil && strings.ContainsFunc(s, unicode.IsLetter) {
		s = strconv.FormatInt(n, 10)
	}
	return f.Value.Set(s)
}

// AddLimitFlag adds -n/--limit, which all listing commands share.
func AddLimitFlag(cmd *cobra.Command, n *int64, what string) {
	*n = math.MaxInt64
	AddCountFlag(cmd, n, "limit", "n", "print at most N "+what)
	cmd.Flag("limit").DefValue = "" // keep MaxInt64 out of the help
}

// CompleteFlag makes the shell complete a flag to values instead of file names.
func CompleteFlag(cmd *cobra.Command, name string, values ...string) {
	// This fails only if the flag does not exist or already has a completion.
	_ = cmd.RegisterFlagCompletionFunc(name, cobra.FixedCompletions(values, cobra.ShellCompDirectiveNoFileComp))
}

// ValuesHelp is the paragraph of the help that explains times and sizes.
const ValuesHelp = `A TIME is '2026-12-23 10:00', 23/12/2026, 'yesterday 10:00', '1h ago', -7d, RFC 3339, or
seconds (10 digits) or milliseconds (13 digits) since 1970. Without a zone it is UTC.
An AGE is 90m, 1.5d or '2 weeks'.
A SIZE is 500MB (powers of 1000), or 10GiB or 0.5g (powers of 1024).
A number of records is 10000, 10k or 1.5M.`

// AgeFlag is a duration flag that also accepts days and weeks.
type AgeFlag time.Duration

func (f *AgeFlag) String() string {
	if *f == 0 {
		return ""
	}
	return time.Duration(*f).String()
}

func (f *AgeFlag) Type() string { return "AGE" }

func (f *AgeFlag) Set(s string) error {
	d, err := typed.Age(s)
	*f = AgeFlag(d)
	return err
}

// AgeOrZeroFlag is an AgeFlag that also accepts 0. It stores that as -1, because in the library's options
// 0 selects the default.
type AgeOrZeroFlag time.Duration

func (f *AgeOrZeroFlag) String() string {
	if *f < 0 {
		return "0"
	}
	return (*AgeFlag)(f).String()
}

func (f *AgeOrZeroFlag) Type() string { return "AGE" }

func (f *AgeOrZeroFlag) Set(s string) error {
	if d, err := typed.Duration(s); err == nil && d == 0 {
		*f = -1
		return nil
	}
	return (*AgeFlag)(f).Set(s)
}

// SizeFlag is a number of bytes, with or without a unit.
type SizeFlag int64

func (f *SizeFlag) String() string {
	if *f == 0 {
		return ""
	}
	return strconv.FormatInt(int64(*f), 10)
}

func (f *SizeFlag) Type() string { return "SIZE" }

func (f *SizeFlag) Set(s string) error {
	n, err := typed.Size(s)
	*f = SizeFlag(n)
	return err
}

// sinceFlag is an age that may also be given as a time in the past.
type sinceFlag struct {
	*AgeFlag
	app  *App
	asOf *time.Time
}

// NewSinceFlag returns a flag that sets age from an AGE, or from a TIME in the past. The age counts back from asOf,
// so that the bound does not move while the command runs.
func NewSinceFlag(a *App, age *time.Duration, asOf *time.Time) pflag.Value {
	return sinceFlag{(*AgeFlag)(age), a, asOf}
}

func (f sinceFlag) Set(s string) error {
	now := f.app.Now()
	*f.asOf = now
	notAnAge := f.AgeFlag.Set(s)
	if notAnAge == nil {
		return nil
	}
	at, err := typed.Time(strings.TrimPrefix(s, "@"), now)
	switch {
	case err != nil && strings.ContainsAny(s, "@/:"):
		return err
	case err == nil && at.After(now):
		return typed.Past(at, now)
	case err != nil || at.Year() <= 1970 || now.Sub(at) < time.Millisecond: // a bare "0" is an age without a unit
		return notAnAge
	}
	f.app.NoteTime(s, at.UnixMilli())
	*f.AgeFlag = AgeFlag(time.UnixMilli(now.UnixMilli()).Sub(time.UnixMilli(at.UnixMilli())))
	return nil
}

// RefuseEmpty returns a PreRunE that refuses an empty value of the named flags. It keeps an unset shell
// variable from silently disabling authentication or TLS.
func RefuseEmpty(want string, names ...string) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, _ []string) error {
		for _, name := range names {
			if f := cmd.Flag(name); f.Changed && strings.TrimSpace(f.Value.String()) == "" {
				return UsageErrorf("--%s is empty, want %s", name, want)
			}
		}
		return nil
	}
}
