package segment

import (
	"fmt"
)

// OffsetRange is the half-open range of offsets [First, Next).
type OffsetRange struct{ First, Next int64 }

// String formats the range with its first and last offset, both inclusive.
func (r OffsetRange) String() string { return fmt.Sprintf("offsets %d to %d", r.First, r.Next-1) }
