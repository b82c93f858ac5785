package compaction_test

import (
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/testkit/simstore"
)

var compactNow = seglog.CompactOptions{Active: true, DeleteRetention: -1}

// withDeletedKey opens a log in which only offset 2 is live.
func withDeletedKey(t *testing.T, opts seglog.Options) *seglog.Log {
	l := testkit.OpenLog(t, t.TempDir(), opts)
	testkit.AppendEach(t, l, testkit.KV("a", "1"), testkit.KV("b", "1"), testkit.KV("a", "2"), testkit.KV("b", ""))
	return l
}

func requireOffsets(t *testing.T, l *seglog.Log, want ...int64) {
	t.Helper()
	require.Equal(t, want, testkit.OffsetsOf(testkit.ReadAll(t, l, 0)))
}

func TestANegativeDeleteRetentionDropsTombstonesInOneCall(t *testing.T) {
	for _, hasHorizon := range []bool{false, true} {
		l := withDeletedKey(t, testkit.Compacted)
		if hasHorizon {
			testkit.Compact(t, l, &seglog.CompactOptions{Active: true})
			requireOffsets(t, l, 2, 3)
		}
		dry := compactNow
		dry.DryRun = true
		predicted := testkit.Compact(t, l, &dry)
		res := testkit.Compact(t, l, &compactNow)
		requireOffsets(t, l, 2)
		require.EqualValues(t, 1, res.Expired)
		require.Equal(t, res.Kept, predicted.Kept)
		require.EqualValues(t, 4, testkit.Reopen(t, l, testkit.Compacted).Offsets().End)
	}
}

func TestDroppingTombstonesInManyPassesRestoresNoDeletedKey(t *testing.T) {
	l := testkit.OpenLog(t, t.TempDir(), testkit.Compacted)
	for _, value := range []string{"old", "new", ""} {
		for key := range 20 {
			testkit.AppendEach(t, l, testkit.KV(strconv.Itoa(key), value))
		}
	}
	testkit.AppendEach(t, l, testkit.KV("7", "again"))
	opts := compactNow
	opts.MapBytes = 8 * 24
	require.Greater(t, testkit.Compact(t, l, &opts).Passes, 5)
	requireOffsets(t, l, 60)
}

func TestTombstonesStayUntilTheStoreHasTheCompactedLog(t *testing.T) {
	shipping := testkit.Compacted
	shipping.Remote = seglog.RemoteOptions{Store: simstore.New().Client(), Interval: time.Hour}
	l := withDeletedKey(t, shipping)
	require.NoError(t, l.Ship(t.Context()))

	l = testkit.Reopen(t, l, testkit.Compacted)
	_, err := l.Compact(t.Context(), &compactNow)
	require.ErrorIs(t, err, seglog.ErrNotShipped)
	requireOffsets(t, l, 2, 3)

	l = testkit.Reopen(t, l, shipping)
	testkit.AppendEach(t, l, testkit.KV("c", "1"), testkit.KV("c", ""))
	testkit.Compact(t, l, &compactNow)
	requireOffsets(t, l, 2)
}

func TestADryRunOfTheActiveSegmentIgnoresLaterAppends(t *testing.T) {
	l := withDeletedKey(t, testkit.Compacted)
	res := testkit.Compact(t, l, &seglog.CompactOptions{Active: true, DryRun: true, Progress: func(seglog.CompactProgress) {
		testkit.AppendEach(t, l, testkit.KV("a", "later"))
	}})
	require.EqualValues(t, 4, res.Read.Records)
	require.Len(t, testkit.Bases(t, l), 1)
}

func TestCompactReportsWhichLimitStoppedIt(t *testing.T) {
	opts := testkit.Compacted
	opts.MinCompactionLag = time.Hour
	l := testkit.OpenLog(t, t.TempDir(), opts)
	keyed := seglog.Record{Key: []byte("a"), Value: []byte("1"), Timestamp: time.Now().UnixMilli()}
	testkit.AppendEach(t, l, keyed, keyed)
	require.Equal(t, seglog.LimitActiveSegment, testkit.Compact(t, l, nil).Limit)
	require.Equal(t, seglog.LimitMinLag, testkit.Compact(t, l, &seglog.CompactOptions{Active: true}).Limit)
	require.Equal(t, seglog.LimitLogEnd, testkit.Compact(t, l, &seglog.CompactOptions{MinLag: -1}).Limit)
	requireOffsets(t, l, 1)

	_, err := l.Append([]seglog.Record{keyed}, &seglog.AppendOptions{Producer: &seglog.Producer{ID: 1, Transactional: true}})
	require.NoError(t, err)
	require.Equal(t, seglog.LimitLastStable, testkit.Compact(t, l, &compactNow).Limit)

	_, err = l.Compact(t.Context(), &seglog.CompactOptions{SegmentBytes: -1})
	require.ErrorIs(t, err, seglog.ErrOption)
}
