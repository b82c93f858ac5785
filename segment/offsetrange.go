package segment

import (
	"fmt"
)

// OffsetRange is the offsets from First on, up to but without Next.
type OffsetRange struct{ First, Next int64 }

// String is the first offset and the last.
func (r OffsetRange) String() string { return fmt.Sprintf("offsets %d to %d", r.First, r.Next-1) }
