package producers_test

import (
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/testkit"
)

// The local batches do not show where the epochs of offloaded records end. With too high an end, a follower keeps
// records that the leader does not have.
func TestTheStoreReplacesALostOrDamagedEpochCheckpoint(t *testing.T) {
	damaged := []byte("0\n3\n0 0\n1 ?")
	for name, content := range map[string][]byte{"lost": nil, "empty": {}, "damaged": damaged, "repaired": damaged} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				dir, store := t.TempDir(), testkit.NewRemote(0).Clone()
				opts := seglog.Options{Tiered: true, LocalRetentionBytes: 1, SegmentIndexBytes: 4096, ManualEpochs: true}
				store.Connect(&opts)
				l := testkit.OpenLog(t, dir, opts)
				for epoch := range int32(3) {
					require.NoError(t, l.SetLeaderEpoch(epoch))
					testkit.Plain(t, l, 2)
				}
				_, err := l.Roll()
				require.NoError(t, err)
				testkit.Plain(t, l, 1)
				require.NoError(t, l.Offload(t.Context()))
				require.EqualValues(t, 6, l.Tiers().LocalStart)
				testkit.CloseLog(t, l)

				path := filepath.Join(dir, layout.LeaderEpochCheckpointName)
				require.NoError(t, os.Remove(path))
				if content != nil {
					require.NoError(t, os.WriteFile(path, content, 0o600))
				}
				var saved []string
				if name == "repaired" {
					for _, apply := range []bool{false, true} {
						report, err := seglog.Repair(t.Context(), dir, seglog.RepairOptions{Remote: store.Store.Client(), Apply: apply})
						require.NoError(t, err)
						require.Equal(t, []string{layout.LeaderEpochCheckpointName}, report.Downloaded)
						saved = report.Saved
					}
				}
				store.Connect(&opts)
				l = testkit.OpenLog(t, dir, opts)
				for epoch, end := range []int64{2, 4, 7} {
					require.Equal(t, seglog.EpochEnd{Epoch: int32(epoch), EndOffset: end}, l.EndOffsetForEpoch(int32(epoch)))
				}
				if len(content) > 0 {
					aside := layout.AsideName(layout.LeaderEpochCheckpointName, 1)
					stats, err := l.Stats()
					require.NoError(t, err)
					require.Equal(t, []string{aside}, append(saved, stats.Recovery.SetAside...))
					require.Equal(t, content, testkit.ReadFile(t, filepath.Join(dir, aside)))
				}
				testkit.CloseLog(t, l)
			})
		})
	}
}
