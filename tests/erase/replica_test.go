package erase_test

import (
	"fmt"
	"math/rand/v2"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/testkit/effort"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/record"
)

// This file tests what a replica, which gets only the batches, learns from an erased log.

// replicate copies the stored batches that the replica lacks.
func replicate(t *testing.T, replica, l *seglog.Log) {
	t.Helper()
	for b, err := range l.Batches(t.Context(), replica.Offsets().End, &seglog.IterOptions{Isolation: seglog.ReadLogEnd}) {
		require.NoError(t, err)
		_, err = replica.AppendReplicated(b.Bytes(), nil)
		require.NoError(t, err)
	}
}

func emptyReplica(t *testing.T) *seglog.Log {
	opts := unrolled
	opts.ManualEpochs = true
	return shaped(t, opts, "")
}

// randomShape is an argument for appendShape. It leaves no transaction open.
func randomShape(random *rand.Rand) string {
	var words []string
	open := map[string]bool{}
	end := func(id string) {
		if open[id] {
			words, open[id] = append(words, id+[]string{"c", "a"}[random.IntN(2)]), false
		}
	}
	for range random.IntN(12) {
		id := []string{"", "", "1", "2", "7", "8"}[random.IntN(6)]
		words = append(words, id+[]string{"x", "x", "x", "xx", ".", ".x", "x."}[random.IntN(7)])
		open[id] = id >= "7"
		switch n := random.IntN(10); {
		case n < 4:
			words = append(words, "|")
		case n < 5:
			words = append(words, "^")
		case n < 7:
			end(id)
		}
	}
	end("7")
	end("8")
	return strings.Join(words, " ")
}

func committed(t *testing.T, l *seglog.Log) (offsets []int64) {
	for r, err := range l.Records(t.Context(), 0, &seglog.IterOptions{Isolation: seglog.ReadCommitted}) {
		require.NoError(t, err)
		if string(r.Key) != victim {
			offsets = append(offsets, r.Offset)
		}
	}
	return offsets
}

// requireKafkaFindsByTime follows UnifiedLog.fetchOffsetByTimestamp, which searches only the first segment that is new
// enough.
func requireKafkaFindsByTime(t *testing.T, l *seglog.Log) {
	for timestamp := int64(1000); timestamp < 1000+l.Offsets().End; timestamp++ {
		want := testkit.OffsetForTime(t, l, timestamp)
		for _, s := range testkit.Segments(t, l) {
			largest := s.MaxTimestamp
			if largest < 0 {
				info, err := os.Stat(testkit.SegmentFile(l.Dir(), s.BaseOffset, ".log"))
				require.NoError(t, err)
				largest = info.ModTime().UnixMilli()
			}
			if largest >= timestamp {
				require.Less(t, want, s.NextOffset, "time %d", timestamp)
				break
			}
		}
	}
}

func TestTheBatchesOfAnErasedLogGiveAReplicaItsWholeState(t *testing.T) {
	t.Parallel()
	for seed := range uint64(effort.Long(25, 600)) {
		random := rand.New(rand.NewPCG(seed, 0))
		parts := []string{randomShape(random), randomShape(random), randomShape(random)}
		t.Run(fmt.Sprint(seed, " ", strings.Join(parts, ", ")), func(t *testing.T) {
			t.Parallel()
			opts := unrolled
			opts.Compression = []record.Codec{record.None, record.Gzip}[seed%2]
			l, whole := shaped(t, opts, ""), emptyReplica(t)
			for _, part := range parts {
				appendShape(t, l, part)
				replicate(t, whole, l)
				eraseAsPlanned(t, l, byKey(victim))
			}
			require.Empty(t, testkit.Gaps(t, l, 0))
			require.NotContains(t, shapeOf(t, l), fmt.Sprint(year2037))
			requireKafkaFindsByTime(t, l)

			replica := emptyReplica(t)
			replicate(t, replica, l)
			for _, l := range []*seglog.Log{l, replica} {
				require.Equal(t, whole.Offsets().End, l.Offsets().End)
				require.Equal(t, committed(t, whole), committed(t, l))
				require.ElementsMatch(t, sequencesOf(t, whole), sequencesOf(t, l))
				for offset := range l.Offsets().End {
					require.Equal(t, whole.LeaderEpochAt(offset), l.LeaderEpochAt(offset), "offset %d", offset)
				}
				testkit.CloseLog(t, l)
				requireIntact(t, vfs.OS, l.Dir())
				report, err := seglog.Repair(t.Context(), l.Dir(), seglog.RepairOptions{})
				require.NoError(t, err)
				require.False(t, report.Needed(), "%+v", report)
			}
		})
	}
}

func TestAReplicaThatEndsAmongErasedOffsetsCatchesUp(t *testing.T) {
	t.Parallel()
	for _, id := range []string{"", "1"} {
		l, replica := shaped(t, unrolled, fmt.Sprintf(". %sx", id)), emptyReplica(t)
		replicate(t, replica, l)
		appendShape(t, l, fmt.Sprintf("%[1]sx %[1]sx .", id))
		erase(t, l, byKey(victim))
		replicate(t, replica, l)
		require.EqualValues(t, 5, replica.Offsets().End)
		require.Empty(t, testkit.Gaps(t, replica, 0))
		require.Equal(t, sequencesOf(t, l), sequencesOf(t, replica))
	}
}
