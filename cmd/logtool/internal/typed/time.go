package typed

import (
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/araddon/dateparse"
)

var errTime = errors.New("want a time, such as 2026-12-23 10:00, yesterday 10:00, 1h ago, -7d, or seconds or milliseconds since 1970")

// Time reads a point in time. Without a zone it is UTC, and so are "today" and
// "yesterday". A date that can be read in two ways is refused.
func Time(s string, now time.Time) (time.Time, error) {
	s = strings.Join(strings.Fields(s), " ")
	lower := strings.ToLower(s)
	if s == "" || len(s) > maxText {
		return time.Time{}, errTime
	}
	if n, err := strconv.ParseUint(s, 10, 63); err == nil {
		return fromNumber(s, int64(n)), nil
	}
	if lower == "now" {
		return now, nil
	}
	if m := ago.FindStringSubmatch(s); m != nil {
		d, err := Duration(m[1] + m[2])
		if err != nil {
			return time.Time{}, errTime
		}
		return now.Add(-d), nil
	}
	s, err := withISODate(s, now.UTC())
	if err != nil {
		return time.Time{}, err
	}
	return absolute(s)
}

var (
	ago         = regexp.MustCompile(`(?i)^(?:(?:now)?-(.+)|(.+) ago)$`)
	clockFirst  = regexp.MustCompile(`^\d{1,2}:\d\d`)
	numericDate = regexp.MustCompile(`^(\d{1,2})[./-](\d{1,2})[./-](\d+),?(.*)$`)
	zoneName    = regexp.MustCompile(`(?i):\d\d(?:[.,]\d+)? ?(?:[ap]m\b)? ?\(?([a-z][a-z/_]*[-+]?)?`)
)

// fromNumber infers the unit from the magnitude. Read as milliseconds, present-day compact dates and
// Unix seconds would all fall in January 1970.
func fromNumber(digits string, n int64) time.Time {
	for _, layout := range []string{"20060102", "200601021504", "20060102150405"} {
		if t, err := time.Parse(layout, digits); err == nil && t.Year() >= 2000 && t.Year() < 2100 {
			return t
		}
	}
	if n >= 1e9 && n < 1e10 {
		return time.Unix(n, 0)
	}
	return time.UnixMilli(n)
}

// withISODate rewrites the day at the start of s as 2006-01-02.
func withISODate(s string, now time.Time) (string, error) {
	word, rest, _ := strings.Cut(s, " ")
	if days, ok := map[string]int{"yesterday": -1, "today": 0, "tomorrow": 1}[strings.ToLower(word)]; ok {
		return strings.TrimSpace(now.AddDate(0, 0, days).Format(time.DateOnly) + " " + strings.TrimPrefix(rest, "at ")), nil
	}
	if clockFirst.MatchString(s) {
		return now.Format(time.DateOnly) + " " + s, nil
	}
	m := numericDate.FindStringSubmatch(s)
	if m == nil {
		return s, nil
	}
	if len(m[3]) != 4 {
		return "", errors.New("write the year with four digits, as in 2026-12-23")
	}
	date := strings.Join(m[1:4], "/")
	dayFirst, dayErr := time.Parse("2/1/2006", date)
	monthFirst, monthErr := time.Parse("1/2/2006", date)
	switch {
	case dayErr == nil && monthErr == nil && !dayFirst.Equal(monthFirst):
		const both = "2 January 2006 (2006-01-02)"
		return "", fmt.Errorf("this may be %s or %s: write the year first", dayFirst.Format(both), monthFirst.Format(both))
	case dayErr == nil:
		return dayFirst.Format(time.DateOnly) + m[4], nil
	case monthErr == nil:
		return monthFirst.Format(time.DateOnly) + m[4], nil
	}
	return "", errors.New("there is no such date")
}

func absolute(s string) (time.Time, error) {
	// Go silently treats an unknown zone name as UTC.
	if m := zoneName.FindStringSubmatch(s[max(0, strings.LastIndex(s, ":")):]); m != nil {
		switch strings.ToUpper(m[1]) {
		case "", "Z", "UTC", "GMT":
		default:
			return time.Time{}, fmt.Errorf("want a UTC offset such as +01:00 instead of %q", m[1])
		}
	}
	if isoDay.MatchString(s) {
		return isoTime(s)
	}
	t, err := dateparse.ParseIn(s, time.UTC)
	if err != nil || t.Year() < 1000 { // without a year it is 0
		return time.Time{}, errTime
	}
	return t, nil
}

var (
	isoDay    = regexp.MustCompile(`^\d{4}-\d\d-\d\d`)
	clockText = strings.NewReplacer(" ", "", "UTC", "", "GMT", "")
)

// isoTime is strict about what follows the day: dateparse skips text that it does not
// understand.
func isoTime(s string) (time.Time, error) {
	day, rest := s[:len(time.DateOnly)], s[len(time.DateOnly):]
	text := day + "T" + strings.TrimPrefix(clockText.Replace(strings.ToUpper(rest)), "T")
	for _, clock := range []string{"", "15:04", "15:04:05", "3PM", "3:04PM", "3:04:05PM"} {
		for _, zone := range []string{"", "Z07:00", "Z0700", "Z07"} {
			if t, err := time.Parse(time.DateOnly+"T"+clock+zone, text); err == nil {
				return t, nil
			}
		}
	}
	return time.Time{}, errTime
}
