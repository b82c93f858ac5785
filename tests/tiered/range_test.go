package tiered_test

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
)

func TestARangeDownloadsOnlyTheSegmentsThatMayMatch(t *testing.T) {
	w := newTwins(t, 1, 1<<20)
	for offset := range int64(1000) {
		at := 1000 + offset
		if offset == 777 {
			at = 1351
		}
		testkit.AppendEach(t, w.tiered, seglog.Record{Timestamp: at})
		if offset%100 == 99 {
			testkit.Roll(t, w.tiered)
		}
	}
	require.EqualValues(t, 900, w.offload().LocalStart)
	w.reopen()
	before := len(w.client.Requests())
	var got []int64
	for r, err := range w.tiered.Records(t.Context(), 0, &seglog.IterOptions{Since: time.UnixMilli(1350), Until: time.UnixMilli(1352)}) {
		require.NoError(t, err)
		got = append(got, r.Offset)
	}
	require.Equal(t, []int64{350, 351, 777}, got)
	read := map[string]bool{}
	for _, r := range w.client.Requests()[before:] {
		if r.Verb == "read" && strings.HasSuffix(r.Key, ".log") {
			read[r.Key] = true
		}
	}
	require.Len(t, read, 2)
}
