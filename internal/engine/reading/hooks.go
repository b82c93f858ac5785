package reading

import (
	"github.com/seglog/seglog/internal/base/hooks"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/segment"
)

// These are private methods of packages record and segment, where they have their comments.
var (
	decodeRecords = hooks.IteratorFill.(func(it *record.Iterator, dst []record.Record, from, to int64) int)

	countRecords = hooks.ScannerCount.(func(*segment.Scanner) (n int64, control bool, err error))
	countHeld    = hooks.ScannerCountHeld.(func(c *segment.Scanner, to int64) int64)
	retain       = hooks.ScannerRetain.(func(c *segment.Scanner, limit int, until int64))
	retains      = hooks.ScannerRetains.(func(*segment.Scanner) bool)
	endRetain    = hooks.ScannerEndRetain.(func(*segment.Scanner))
)
