package journal

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestGatheringPausesWhileCallersDoNotReturn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { // the clock stands still
		j := &Journal{gathering: gathering{expected: 2, lastSync: time.Second}}
		j.mu.Lock()
		defer j.mu.Unlock()
		var attempts []int
		for group := range 200 {
			j.gatherLocked(1)
			if j.gathering.paused == 0 {
				attempts = append(attempts, group)
			}
		}
		require.Equal(t, []int{0, 2, 6, 14, 30, 62, 126, 190}, attempts)
		j.entries.Add(2)
		j.gatherLocked(1)
		require.Zero(t, j.gathering.pause)
	})
}
