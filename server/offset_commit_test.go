package server_test

import (
	"math"
	"testing"
)

func TestNegativeCommitsAreStored(t *testing.T) {
	b, c := start(t)
	for _, offset := range []int64{-1, math.MinInt64, -2} {
		is(t, 0, c.commit(5))
		is(t, 0, c.commit(offset))
		is(t, offset, c.committed().Offset)

		is(t, 0, c.commit(5))
		p := c.transactor()
		is(t, 0, p.sendOffset(5, offset))
		is(t, 0, p.end(5, true).ErrorCode)
		is(t, offset, c.committed().Offset)
	}
	b.Restart()
	is(t, -2, dial(t, b.Addr()).committed().Offset)
}
