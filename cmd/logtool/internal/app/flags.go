package app

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/seglog/seglog/cmd/logtool/internal/typed"
)

// EnumFlag is a flag with a fixed list of values.
type EnumFlag struct {
	Value  string
	values []string
}

// NewEnum returns a flag that accepts values, and is initial until it is set.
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

// choices is the values in words: a, b or c.
func (f *EnumFlag) choices() string {
	last := len(f.values) - 1
	return strings.Join(f.values[:last], ", ") + " or " + f.values[last]
}

// AddEnumFlag adds a flag that completes to its values, which usage need not
// list.
func AddEnumFlag(cmd *cobra.Command, flags *pflag.FlagSet, f *EnumFlag, name, shorthand, usage string) {
	flags.VarP(f, name, shorthand, usage+": "+f.choices())
	CompleteFlag(cmd, name, f.values...)
}

// countFlag is a number of things, of which there is at least one.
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

// AddCountFlag adds a flag that sets n, which stays as it is without.
func AddCountFlag(cmd *cobra.Command, n *int64, name, shorthand, usage string) {
	cmd.Flags().VarP(countFlag{n}, name, shorthand, usage)
	CompleteFlag(cmd, name)
}

// AddLimitFlag adds -n, which means the same in every command that lists.
func AddLimitFlag(cmd *cobra.Command, n *int64, what string) {
	*n = math.MaxInt64
	AddCountFlag(cmd, n, "limit", "n", "at most N "+what)
	cmd.Flag("limit").DefValue = "" // nobody wants to read it
}

// CompleteFlag completes a flag to values, and never to files.
func CompleteFlag(cmd *cobra.Command, name string, values ...string) {
	// It fails for a flag that does not exist or completes already.
	_ = cmd.RegisterFlagCompletionFunc(name, cobra.FixedCompletions(values, cobra.ShellCompDirectiveNoFileComp))
}

// ValuesHelp is what the help of the tool says about times and sizes.
const ValuesHelp = `A TIME is '2026-12-23 10:00', 23/12/2026, 'yesterday 10:00', '1h ago', -7d, RFC 3339, or
seconds or milliseconds since 1970. Without a zone it is UTC. An AGE is 90m, 1.5d or
'2 weeks'. A SIZE is 500MB (powers of 1000), or 10GiB or 0.5g (powers of 1024).`

// AgeFlag is a duration that may be in days.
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
	app *App
}

// NewSinceFlag returns a flag that sets age from an AGE, or from a TIME in the past.
func NewSinceFlag(a *App, age *time.Duration) pflag.Value { return sinceFlag{(*AgeFlag)(age), a} }

func (f sinceFlag) Set(s string) error {
	notAnAge := f.AgeFlag.Set(s)
	if notAnAge == nil {
		return nil
	}
	now := f.app.Now()
	at, err := typed.Time(strings.TrimPrefix(s, "@"), now)
	switch {
	case err != nil && strings.ContainsAny(s, "/:"):
		return err
	case err != nil || at.Year() <= 1970 || now.Sub(at) < time.Millisecond: // "7" lacks its unit
		return notAnAge
	}
	f.app.NoteTime(s, at.UnixMilli())
	*f.AgeFlag = AgeFlag(now.Sub(at))
	return nil
}
