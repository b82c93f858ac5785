package wallclock

import (
	"math"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

const day, year = 24 * time.Hour, 365 * 24 * time.Hour

func TestExtend(t *testing.T) {
	type event struct{ step, run, added time.Duration } // what is added to a week after the step and the run
	for name, events := range map[string][]event{
		"drift":            {{59 * time.Second, day, 0}, {59 * time.Second, day, 0}},
		"forward":          {{year, 0, year}, {0, 7*day - 1, year}, {0, 1, 0}},
		"corrected":        {{year, day, year}, {time.Second - year, 0, 0}},
		"partly corrected": {{year, day, year}, {day - year, 0, day}, {0, 7 * day, 0}},
		"back":             {{-year, day, 0}},
		"back and forward": {{-year, day, 0}, {year, 6 * day, year}, {0, day, 0}},
		"two suspends":     {{day, 2 * day, day}, {day, 4 * day, 2 * day}, {0, day, day}, {0, 2 * day, 0}},
		"beyond the range": {{200 * year, 0, 200 * year}, {200 * year, 0, (math.MaxInt64 - 7*day).Truncate(time.Millisecond)}},
	} {
		t.Run(name, func(t *testing.T) {
			wall, running := time.Unix(1e9, 0), time.Hour
			defer Simulate(func() (time.Time, time.Duration) { return wall, running })()
			for i, e := range events {
				wall = wall.Add(e.step)
				for _, same := range []time.Duration{-1, 0, math.MaxInt64} {
					require.Equal(t, same, Extend(same))
				}
				wall, running = wall.Add(e.run), running+e.run
				require.Equal(t, 7*day+e.added, Extend(7*day), "event %d", i)
			}
		})
	}
}

func TestManyStepsTakeLimitedMemory(t *testing.T) {
	wall := time.Unix(1e9, 0)
	defer Simulate(func() (time.Time, time.Duration) { return wall, 0 })()
	for n := range time.Duration(2 * maxLevels) {
		require.Equal(t, day+n*time.Hour, Extend(day))
		wall = wall.Add(time.Hour)
	}
	require.Len(t, process.earlier, maxLevels)
}

func TestTheClockOfABubbleIsNoStep(t *testing.T) {
	outside := Extend(year)
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(50 * year) // on the test's own clock
		require.Equal(t, year, Extend(year))
	})
	require.Equal(t, outside, Extend(year))
}
