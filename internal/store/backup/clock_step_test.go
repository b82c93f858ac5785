package backup

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog/internal/base/wallclock"
)

func TestAStepOfTheClockRemovesNoRestorePointEarly(t *testing.T) {
	wall, running := time.Unix(1e9, 0), time.Duration(0)
	defer wallclock.Simulate(func() (time.Time, time.Duration) { return wall, running })()
	w := &Writer{Config: Config{Window: 24 * time.Hour}}
	snapshots := []snapshotRef{{written: wall.Add(-30 * time.Hour)}, {written: wall.Add(-25 * time.Hour)}, {written: wall}}
	wall = wall.AddDate(1, 0, 0)
	require.Equal(t, 1, w.horizon(snapshots, wall))
	wall, running = wall.Add(w.Window), w.Window
	require.Equal(t, 2, w.horizon(snapshots, wall))
}
