package compaction_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
)

func TestTheLastRecordOfEachKeyIsKept(t *testing.T) {
	dir := t.TempDir()
	l := testkit.OpenLog(t, dir, testkit.Compacted)
	for i := range 10 {
		testkit.Put(t, l, fmt.Sprint("k", i%3), fmt.Sprint("v", i))
		if i%4 == 3 {
			testkit.Roll(t, l)
		}
	}
	testkit.Roll(t, l)
	testkit.Put(t, l, "k1", "active")
	res := testkit.Compact(t, l, nil)
	require.Equal(t, []string{"7 k1=v7", "8 k2=v8", "9 k0=v9", "10 k1=active"}, testkit.Contents(t, l))
	require.EqualValues(t, 7, res.Superseded)
	require.EqualValues(t, 10, res.FirstDirty)
	require.Equal(t, []int64{0, 10}, testkit.Bases(t, l))
	for i := range int64(10) {
		_, err := l.Get(i)
		if i < 7 {
			require.ErrorIs(t, err, seglog.ErrNoRecord)
		} else {
			require.NoError(t, err)
		}
	}
	require.Equal(t, 0, testkit.Compact(t, l, nil).Passes, "nothing is dirty")
	l = testkit.Reopen(t, l, testkit.Compacted)
	require.Equal(t, []string{"7 k1=v7", "8 k2=v8", "9 k0=v9", "10 k1=active"}, testkit.Contents(t, l))
	require.Equal(t, 0, testkit.Compact(t, l, nil).Passes, "nothing is dirty")
	testkit.CloseLog(t, l)
	testkit.RequireSound(t, dir)
}

func TestATombstoneIsRemovedAtItsDeleteHorizon(t *testing.T) {
	dir := t.TempDir()
	opts := testkit.Compacted
	opts.DeleteRetention = 10 * time.Second
	l := testkit.OpenLog(t, dir, opts)
	testkit.Put(t, l, "k", "v")
	testkit.Put(t, l, "k", "")
	testkit.Roll(t, l)
	at := func(ms int64) *seglog.CompactOptions {
		return &seglog.CompactOptions{Full: true, Now: time.UnixMilli(ms)}
	}
	for _, now := range []int64{50_000, 59_999} {
		testkit.Compact(t, l, at(now))
		require.Equal(t, []string{"1 k=null"}, testkit.Contents(t, l))
		testkit.CloseLog(t, l)
		b := testkit.BatchesOf(t, dir, 0)
		require.Len(t, b, 1)
		horizon, ok := b[0].DeleteHorizon()
		require.True(t, ok)
		require.EqualValues(t, 60_000, horizon)
		require.EqualValues(t, 60_000, b[0].BaseTimestamp())
		l = testkit.OpenLog(t, dir, opts)
	}
	res := testkit.Compact(t, l, at(60_000))
	require.EqualValues(t, 1, res.Expired)
	require.Empty(t, testkit.Contents(t, l))
	require.EqualValues(t, 2, l.Offsets().End)
}
