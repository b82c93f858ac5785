package backup

import (
	"math"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestTheEpochFloorOfARestore(t *testing.T) {
	point := time.Unix(1_700_000_000, 0)
	for name, c := range map[string]struct {
		recorded int32
		age      time.Duration
		want     int32
	}{
		"at once":                       {7, 0, 10_007},
		"within the first minute":       {7, 1500 * time.Millisecond, 10_007 + 1500 + 1},
		"after an hour":                 {7, time.Hour, 10_007 + 60_000 + 3600},
		"the clock is behind the point": {7, -time.Hour, 10_007},
		"the clock is a century ahead":  {7, 100 * 365 * 24 * time.Hour, 10_007 + 1<<28},
		"the epochs are nearly used up": {math.MaxInt32 - 1, time.Hour, math.MaxInt32 - 1<<20},
	} {
		var s State
		s.LeaderEpoch, s.Time = c.recorded, point
		require.Equal(t, c.want, cappedEpoch(s.epochFloor(point.Add(c.age))), name)
	}
}
