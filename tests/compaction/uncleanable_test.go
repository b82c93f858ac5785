package compaction_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
)

func TestCompactionResumesOnceTheDamagedSegmentIsGone(t *testing.T) {
	for name, remove := range map[string]func(*testing.T, *seglog.Log){
		"retention": func(t *testing.T, l *seglog.Log) {
			res, err := l.ApplyRetention(t.Context())
			require.NoError(t, err)
			require.EqualValues(t, 1, res.Segments)
		},
		"deletion":   func(t *testing.T, l *seglog.Log) { testkit.DeleteBefore(t, l, 2) },
		"truncation": func(t *testing.T, l *seglog.Log) { require.NoError(t, l.TruncateTo(1)) },
	} {
		t.Run(name, func(t *testing.T) {
			l := testkit.OpenLog(t, t.TempDir(), seglog.Options{CleanupPolicy: seglog.CleanupCompactDelete, RetentionTime: testkit.Week, AheadBytes: -1})
			addSegment := func(timestamp int64) {
				r := seglog.Record{Key: []byte("k"), Value: []byte("value"), Timestamp: timestamp}
				testkit.AppendEach(t, l, r, r)
				testkit.Roll(t, l)
			}
			addSegment(1)
			addSegment(0) // now
			testkit.Edit(t, testkit.SegmentFile(l.Dir(), 0, ".log"), func(b []byte) []byte {
				b[len(b)-2] ^= 1
				return b
			})
			cleaner, err := seglog.NewCleaner(seglog.CleanerOptions{MapBytes: 1 << 16})
			require.NoError(t, err)
			cleans := func() bool {
				cleaned, err := cleaner.CleanWorst(t.Context(), []*seglog.Log{l})
				return err == nil && cleaned == l
			}
			testkit.Eventually(t, func() bool { return !cleans() && cleaner.Stats().Failed > 0 })
			addSegment(0)
			require.False(t, cleans())
			require.EqualValues(t, 1, cleaner.Stats().Failed, "the damage is not read again")

			remove(t, l)
			require.Empty(t, cleaner.Stats().Uncleanable)
			dirtiness, err := l.Dirtiness()
			require.NoError(t, err)
			require.NoError(t, dirtiness.Uncleanable)
			addSegment(0)
			testkit.Eventually(t, cleans)
		})
	}
}
