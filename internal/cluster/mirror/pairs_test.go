package mirror

import (
	"encoding/json"
	"math"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/seglog/seglog/internal/testkit/doccomment"
	_ "github.com/seglog/seglog/internal/testkit/effort" // for the seed of rapid
	"github.com/seglog/seglog/offsetslog"
)

// stored returns a position as a later session reads it.
func stored(t require.TestingT, pos *position) *position {
	tp := offsetslog.TopicPartition{Topic: "orders"}
	reader := stateReader{name: "n", values: map[string][]byte{}}
	reader.apply(stateRecord(positionKey("n", tp), pos))
	for _, p := range pos.full {
		reader.apply(stateRecord(pageKey("n", tp, p), storedPage{stateVersion, p}))
	}
	all, err := reader.positions()
	require.NoError(t, err)
	return all[tp]
}

func TestTranslationIsExactAboveWhatWasForgotten(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		pos := &position{Version: stateVersion, Foreign: -1}
		var want []int64 // by source offset
		for range rapid.IntRange(0, 400).Draw(t, "runs") {
			r := offsetRun{int64(len(want) + rapid.IntRange(0, 3).Draw(t, "gap")), pos.TargetEnd + rapid.Int64Range(0, 300).Draw(t, "shift"), rapid.Int64Range(1, 4).Draw(t, "count")}
			for offset := int64(len(want)); offset < r.source+r.count; offset++ {
				want = append(want, r.target+max(0, offset-r.source))
			}
			pos.pair(r)
		}
		start := rapid.Int64Range(0, int64(len(want))).Draw(t, "start")
		pos.forget(start, math.MaxInt64)
		pos = stored(t, pos)
		for offset, at := range append(want, pos.TargetEnd, pos.TargetEnd) {
			if got := pos.translate(int64(offset)); int64(offset) >= start && got != at || got > at {
				t.Fatalf("offset %d gives %d, want %d", offset, got, at)
			}
		}
	})
}

func TestPairsStayForTheOldestGroupAndAreBoundedWithoutOne(t *testing.T) {
	pos := &position{Foreign: -1}
	for n := range int64(100000) {
		pos.pair(offsetRun{n, 2 * n, 1})
	}
	require.Empty(t, pos.forget(0, -1), "the groups are not known yet")
	require.NotEmpty(t, pos.forget(0, 500))
	require.EqualValues(t, 1000, pos.translate(500))
	pos.forget(0, math.MaxInt64)
	require.Len(t, pos.full, keptPages)
	require.Zero(t, pos.translate(500))
}

func TestMalformedStateIsAnError(t *testing.T) {
	for key, value := range map[string]string{
		"n/orders/0": `{"version":1,"runs":"gA=="}`, "n/orders/1": `{"version":1,"runs":"AAAA"}`, "n/orders/0/5": `[]`,
		"n/orders/2": `{"version":1,"runs":"//////////9/AH8="}`, "n/orders": `{"version":1}`, "n/orders/x": `{"version":1}`, "n/7": `{"version":1}`,
	} {
		_, err := (&stateReader{name: "n", values: map[string][]byte{key: []byte(value)}}).positions()
		require.ErrorContains(t, err, key)
	}
}

func TestTheExampleOfThePackageCommentIsRead(t *testing.T) {
	example := []byte(doccomment.Example(t, "doc.go", "{"))
	all, err := (&stateReader{values: map[string][]byte{"default/orders/0": example}}).positions()
	require.NoError(t, err)
	pos := all[offsetslog.TopicPartition{Topic: "orders"}]
	require.Equal(t, []int64{0, 2, 4, 5, 6}, []int64{pos.translate(0), pos.translate(12), pos.translate(13), pos.translate(16), pos.translate(17)})
	again, err := json.Marshal(pos)
	require.NoError(t, err)
	require.JSONEq(t, string(example), string(again))
}
