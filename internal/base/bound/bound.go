// Package bound encodes the upper offset bound in the options that are named To.
package bound

import "math"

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
