package app

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/seglog/seglog/cmd/logtool/internal/escaping"
	"github.com/seglog/seglog/record"
)

// plainTime reports whether milliseconds since 1970 can be written as RFC 3339,
// which has four digits for the year.
func plainTime(ms int64) bool {
	const first, end = -62135596800000, 253402300800000 // years 1 and 10000
	return first <= ms && ms < end
}

// TimeText formats a timestamp as RFC 3339 with milliseconds, or "-" if there is none.
func TimeText(ms int64) string { return string(AppendTime(make([]byte, 0, 32), ms)) }

// AppendTime appends TimeText(ms) to dst.
func AppendTime(dst []byte, ms int64) []byte { return appendTime(dst, ms, true) }

// TimeTextSeconds is like TimeText, without milliseconds.
func TimeTextSeconds(ms int64) string { return string(appendTime(nil, ms, false)) }

func appendTime(dst []byte, ms int64, millis bool) []byte {
	switch {
	case ms == record.NoTimestamp:
		return append(dst, '-')
	case !plainTime(ms):
		return strconv.AppendInt(dst, ms, 10)
	}
	// Time.AppendFormat takes several times as long, and a command may print millions of times.
	t := time.UnixMilli(ms).UTC()
	year, month, day := t.Date()
	hour, minute, second := t.Clock()
	two := func(n int) {
		dst = append(dst, byte('0'+uint(n)/10), byte('0'+uint(n)%10))
	}
	field := func(separator byte, n int) {
		dst = append(dst, separator)
		two(n)
	}
	two(year / 100)
	two(year % 100)
	field('-', int(month))
	field('-', day)
	field('T', hour)
	field(':', minute)
	field(':', second)
	if n := t.Nanosecond() / 1e6; millis {
		field('.', n/10)
		dst = append(dst, byte('0'+n%10))
	}
	return append(dst, 'Z')
}

// SizeText formats a size in B, KiB or MiB.
func SizeText(n int64) string {
	switch {
	case n < 1<<10:
		return strconv.FormatInt(n, 10) + " B"
	case n < 1<<20:
		return fmt.Sprintf("%.1f KiB", float64(n)/(1<<10))
	default:
		tenths := (n>>10*10 + 1<<9) >> 10
		return Commas(tenths/10) + "." + strconv.FormatInt(tenths%10, 10) + " MiB"
	}
}

// Commas formats n with thousands separators.
func Commas(n int64) string {
	s := strconv.FormatInt(n, 10)
	sign := ""
	if s[0] == '-' {
		sign, s = "-", s[1:]
	}
	var b strings.Builder
	b.WriteString(sign)
	for i := range len(s) {
		if i > 0 && (len(s)-i)%3 == 0 {
			b.WriteByte(',')
		}
		b.WriteByte(s[i])
	}
	return b.String()
}

// Plural formats a count with its noun: "1 segment", "2 segments", "1,234 batches".
func Plural(n int64, one, many string) string {
	if n == 1 {
		return "1 " + one
	}
	return Commas(n) + " " + many
}

// Quoted formats stored bytes as a quoted Go string, or as null if b is nil. It truncates after max
// bytes unless max is 0.
func Quoted(b []byte, max int) string { return string(AppendQuoted(nil, b, max)) }

// AppendQuoted appends Quoted(b, max) to dst.
func AppendQuoted(dst, b []byte, max int) []byte {
	if b == nil {
		return append(dst, "null"...)
	}
	if max > 0 && len(b) > max {
		cut := max
		for cut > max-utf8.UTFMax && !utf8.RuneStart(b[cut]) {
			cut--
		}
		dst = append(strconv.AppendQuote(dst, string(b[:cut])), "... ("...)
		return append(append(dst, SizeText(int64(len(b)))...), ')')
	}
	return strconv.AppendQuote(dst, string(b))
}

// Visible escapes control characters and other unprintable characters as in a Go string, so that file
// contents and file names are safe to print on a terminal.
func Visible(s string) string { return escape(s, "") }

// VisibleLines is like Visible but keeps newlines and tabs.
func VisibleLines(s string) string { return escape(s, "\n\t") }

func escape(s, except string) string {
	shown := func(r rune) bool { return unicode.IsPrint(r) || strings.ContainsRune(except, r) }
	if rest := s[escaping.PlainLen(s):]; utf8.ValidString(rest) && !strings.ContainsFunc(rest, func(r rune) bool { return !shown(r) }) {
		return s
	}
	var b strings.Builder
	for len(s) > 0 {
		r, n := utf8.DecodeRuneInString(s)
		if r != utf8.RuneError && shown(r) || r == utf8.RuneError && n > 1 {
			b.WriteString(s[:n])
		} else {
			quoted := strconv.Quote(s[:n])
			b.WriteString(quoted[1 : len(quoted)-1])
		}
		s = s[n:]
	}
	return b.String()
}

// shortened elides the middle of each long line. Only quoted input makes a line that long. It keeps all lines, because
// an error has one for each partition or file that has failed.
func shortened(message string) string {
	const end = 700
	lines := strings.Split(message, "\n")
	for i, line := range lines {
		if len(line) > 3*end {
			lines[i] = strings.ToValidUTF8(line[:end]+" ... "+line[len(line)-end:], "")
		}
	}
	return strings.Join(lines, "\n")
}

// Escaped returns s unchanged if it is printable, and otherwise as a quoted Go string.
func Escaped(s string) string {
	if utf8.ValidString(s) && !strings.ContainsFunc(s, func(r rune) bool { return !unicode.IsPrint(r) }) {
		return s
	}
	return strconv.Quote(s)
}

// OrDash formats a number, or "-" if it is negative.
func OrDash(n int64) string {
	if n < 0 {
		return "-"
	}
	return fmt.Sprint(n)
}

// AgeText formats the time that has passed between two timestamps.
func AgeText(now, then int64) string {
	if then == record.NoTimestamp {
		return "-"
	}
	d := time.Duration(now-then) * time.Millisecond
	switch {
	case d >= 48*time.Hour:
		return fmt.Sprintf("%dd", d/(24*time.Hour))
	case d >= time.Minute:
		return strings.TrimSuffix(d.Round(time.Minute).String(), "0s")
	}
	return d.Round(time.Second).String()
}

var escapes = map[byte]byte{'n': '\n', 't': '\t', 'r': '\r', '0': 0, '\\': '\\'}

// CutEscape decodes the escape at the start of s, which follows a backslash.
func CutEscape(s string) (decoded, rest string, err error) {
	if s == "" {
		return "", "", fmt.Errorf(`trailing \; write \\ for a backslash`)
	}
	c, known := escapes[s[0]]
	if !known {
		return "", "", fmt.Errorf(`unknown escape \%c`, s[0])
	}
	return string(c), s[1:], nil
}

// Unescape replaces \n, \t, \r, \0 and \\ in a separator, which the shell passes on as typed.
func Unescape(s string) (string, error) {
	var b strings.Builder
	for {
		before, after, found := strings.Cut(s, `\`)
		b.WriteString(before)
		if !found {
			return b.String(), nil
		}
		decoded, rest, err := CutEscape(after)
		if err != nil {
			return "", err
		}
		b.WriteString(decoded)
		s = rest
	}
}

// Unique removes duplicates from names and keeps the order.
func Unique(names []string) (first []string) {
	for _, name := range names {
		if !slices.Contains(first, name) {
			first = append(first, name)
		}
	}
	return first
}

// OrderedSet keeps strings in the order in which they were first added.
type OrderedSet struct {
	List []string
	Seen map[string]bool
}

// AddIf adds item if wanted is true and the set does not have it yet.
func (s *OrderedSet) AddIf(wanted bool, item string) {
	if !wanted || s.Seen[item] {
		return
	}
	if s.Seen == nil {
		s.Seen = map[string]bool{}
	}
	s.List, s.Seen[item] = append(s.List, item), true
}

func (s *OrderedSet) String() string {
	const most = 5
	if len(s.List) > most {
		return fmt.Sprintf("%s and %d more", strings.Join(s.List[:most], ", "), len(s.List)-most)
	}
	return strings.Join(s.List, ", ")
}
