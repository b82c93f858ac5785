// Package bound encodes the bounds of a range: the offset in the options that are named To, and times.
package bound

import (
	"math"
	"time"
)

// empty is the To that excludes every offset. Other negative values are invalid, and this one is far from any
// result of offset arithmetic.
const empty int64 = -3 << 61

// Before returns the To that excludes offset and everything above it.
func Before(offset int64) int64 {
	if offset <= 0 {
		return empty
	}
	return offset
}

// End returns the lowest offset that `to` excludes. It is negative if `to` is invalid.
func End(to int64) int64 {
	switch to {
	case 0:
		return math.MaxInt64
	case empty:
		return 0
	}
	return to
}

// Timestamp returns the timestamp that a record gets at the time t. It is t.UnixMilli, except that it does not overflow.
func Timestamp(t time.Time) int64 {
	const mostSeconds = math.MaxInt64/1000 - 1
	return 1000*min(max(t.Unix(), -mostSeconds), mostSeconds) + int64(t.Nanosecond())/1_000_000
}
