package dir_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/testkit/brokerdir"
)

// brokerWithoutFirstSegments returns a broker's directory in which seglog has written events-0 up to the offset 4. A
// broker has then loaded that log, and the segments below the offset 2 are gone. Its leader epochs still begin at 0.
func brokerWithoutFirstSegments(t *testing.T, isTiered bool) (root, log string) {
	root = stoppedBroker(t, "events")
	log = filepath.Join(root, "events-0")
	l := testkit.OpenLog(t, log, seglog.Options{})
	for range 3 {
		testkit.AppendEach(t, l, testkit.One(1, "v"))
		testkit.Roll(t, l)
	}
	testkit.CloseLog(t, l)
	for _, pattern := range []string{layout.UntouchedName, "00000000000000000000.*", "00000000000000000001.*"} {
		names, _ := filepath.Glob(filepath.Join(log, pattern))
		require.NotEmpty(t, names, pattern)
		for _, name := range names {
			require.NoError(t, os.Remove(name))
		}
	}
	if isTiered {
		require.NoError(t, brokerdir.Apply(root, brokerdir.SetTopic("events", "remote.storage.enable", "true")))
		testkit.WriteFile(t, filepath.Join(root, layout.LogStartName), []byte("0\n1\nevents 0 0\n"))
	}
	return root, log
}

func TestSegmentsThatABrokerHasOffloadedAreNotLost(t *testing.T) {
	uses := map[string]func(t *testing.T, root, log string) seglog.Recovery{
		"Open": func(t *testing.T, _, log string) seglog.Recovery {
			return appendAndClose(t, testkit.OpenLog(t, log, seglog.Options{}), nil)
		},
		"OpenDir": func(t *testing.T, root, _ string) seglog.Recovery {
			d := testkit.OpenDir(t, root, seglog.DirOptions{ManualMaintenance: true, Served: true})
			return appendAndClose(t, testkit.Partition(t, d, "events", 0), d)
		},
	}
	for name, use := range uses {
		for _, disk := range []string{"with the metadata", "without the metadata"} {
			t.Run(name+" "+disk, func(t *testing.T) {
				root, log := brokerWithoutFirstSegments(t, true)
				if disk == "without the metadata" {
					require.NoError(t, os.RemoveAll(filepath.Join(root, "__cluster_metadata-0")))
				}
				epochs := func() string {
					text, err := os.ReadFile(filepath.Join(log, layout.LeaderEpochCheckpointName))
					require.NoError(t, err)
					return string(text)
				}
				require.Contains(t, epochs(), "\n0 0\n")
				for range 2 { // the second time, seglog was the last writer
					plan, err := seglog.Repair(t.Context(), log, seglog.RepairOptions{})
					require.NoError(t, err)
					require.Zero(t, plan.Damage)
					require.False(t, plan.Needed())
					require.Empty(t, use(t, root, log).Missing)
					require.Contains(t, epochs(), "\n0 0\n", "the broker finds its remote segments by their epochs")
				}
			})
		}
	}
}

func appendAndClose(t *testing.T, l *seglog.Log, d *seglog.Dir) seglog.Recovery {
	stats, err := l.Stats()
	require.NoError(t, err)
	require.EqualValues(t, 2, l.Offsets().Start)
	testkit.AppendEach(t, l, testkit.One(1, "v"))
	if d != nil {
		require.NoError(t, d.Close())
	} else {
		testkit.CloseLog(t, l)
	}
	return stats.Recovery
}

func TestVerifyTellsABrokersOffloadedSegmentsFromLostOnes(t *testing.T) {
	for _, isTiered := range []bool{true, false} {
		for _, hasMetadata := range []bool{true, false} {
			root, log := brokerWithoutFirstSegments(t, isTiered)
			if !hasMetadata {
				require.NoError(t, os.RemoveAll(filepath.Join(root, "__cluster_metadata-0")))
			}
			report, err := seglog.Verify(t.Context(), log, seglog.VerifyOptions{})
			require.NoError(t, err)
			require.Equal(t, isTiered, report.Damage == 0, "tiered %t, metadata %t: %v", isTiered, hasMetadata, report)
		}
	}
}
