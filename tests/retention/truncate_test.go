package retention_test

import (
	"fmt"
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/logtest"
	"github.com/seglog/seglog/record"
)

func TestATruncationInsideABatchKeepsTheRecordsBelowIt(t *testing.T) {
	for _, codec := range []record.Codec{record.None, record.Zstd} {
		for _, replicated := range []bool{false, true} {
			for _, offset := range []int64{3, 4, 6, 14} { // in a sealed segment, and in the active one
				t.Run(fmt.Sprint(codec, replicated, offset), func(t *testing.T) {
					opts := testkit.Quick
					opts.Compression, opts.Replicated = codec, replicated
					l := testkit.OpenLog(t, t.TempDir(), opts)
					for i := range int64(3) {
						testkit.Roll(t, l)
						_, err := l.Append(testkit.Many(5, 1+5*i), nil)
						require.NoError(t, err)
					}
					want := storedIn(t, l)[:offset]
					if replicated {
						_, err := l.SetHighWatermark(3)
						require.NoError(t, err)
					}
					require.NoError(t, l.TruncateTo(offset))
					require.Equal(t, want, storedIn(t, l))
					require.Equal(t, seglog.Offsets{Durable: offset, End: offset}, l.Offsets())
					if replicated {
						require.EqualValues(t, 3, l.HighWatermark())
					}
					testkit.AppendEach(t, l, testkit.One(100, "next"))
					l = testkit.Reopen(t, l, opts)
					got := storedIn(t, l)
					require.Equal(t, want, got[:offset])
					require.Equal(t, testkit.Span(0, offset), testkit.OffsetsOf(got))
					testkit.CloseLog(t, l)
					testkit.RequireSound(t, l.Dir())
				})
			}
		}
	}
}

func TestATruncationInsideABatchKeepsTheIndexEntriesBelowIt(t *testing.T) {
	indexes := func(offset int64) (both [2][]byte) {
		l := testkit.OpenLog(t, t.TempDir(), testkit.Quick)
		for i := range int64(22) {
			_, err := l.Append([]seglog.Record{{Timestamp: 1000 + i, Value: make([]byte, 490)}, {Timestamp: 993 + i, Value: make([]byte, 490)}}, nil)
			require.NoError(t, err)
		}
		require.NoError(t, l.TruncateTo(offset))
		testkit.CloseLog(t, l)
		testkit.RequireSound(t, l.Dir())
		for i, suffix := range []string{".index", ".timeindex"} {
			var err error
			both[i], err = os.ReadFile(testkit.SegmentFile(l.Dir(), 0, suffix))
			require.NoError(t, err)
		}
		return both
	}
	between, inside := indexes(38), indexes(39)
	require.Len(t, between[0], 4*8)
	require.Equal(t, between[0], inside[0])
	require.Len(t, inside[1], 5*12, "four entries and the closing one")
	require.Equal(t, between[1][:4*12], inside[1][:4*12])
}

func storedIn(t *testing.T, l *seglog.Log) (all []seglog.Record) {
	for r, err := range l.Records(t.Context(), seglog.FromStart, &seglog.IterOptions{Isolation: seglog.ReadLogEnd}) {
		require.NoError(t, err)
		all = append(all, r.Clone())
	}
	return all
}

// The log has offset 0, and a batch of the offsets 1 to 5.
func TestABatchThatCannotBeSplitLosesNoCommittedRecord(t *testing.T) {
	by := func(p seglog.Producer) func(*testing.T, *seglog.Log) error {
		return func(_ *testing.T, l *seglog.Log) error {
			_, err := l.Append(testkit.Many(5, 2), &seglog.AppendOptions{Producer: &p})
			return err
		}
	}
	for name, write := range map[string]func(*testing.T, *seglog.Log) error{
		"idempotent":    by(seglog.Producer{ID: 7}),
		"transactional": by(seglog.Producer{ID: 7, Transactional: true}),
		"replicated": func(t *testing.T, l *seglog.Log) error {
			_, err := l.AppendReplicated(testkit.PlainBatch(t, 1, 5), nil)
			return err
		},
	} {
		for _, row := range []struct {
			watermark, start int64 // a watermark of -1 is a log without replicas
			refused          bool
		}{{-1, 0, true}, {4, 0, true}, {2, 0, true}, {1, 0, false}, {-1, 3, true}, {-1, 4, false}} {
			t.Run(fmt.Sprint(name, row), func(t *testing.T) {
				opts := testkit.Quick
				opts.Replicated = row.watermark >= 0
				l := testkit.OpenLog(t, t.TempDir(), opts)
				testkit.AppendEach(t, l, testkit.One(1, "first"))
				require.NoError(t, write(t, l))
				if opts.Replicated {
					_, err := l.SetHighWatermark(row.watermark)
					require.NoError(t, err)
				}
				testkit.DeleteBefore(t, l, row.start)
				before := storedIn(t, l)
				err := l.TruncateTo(4)
				if row.refused {
					require.ErrorIs(t, err, seglog.ErrCommitted)
					require.ErrorContains(t, err, "offsets 1 to 5")
					require.Equal(t, before, storedIn(t, l))
					err = l.ForceTruncateTo(4)
				}
				require.NoError(t, err)
				testkit.AppendEach(t, l, testkit.One(100, "next"))
				want := []int64{0, 4}
				if row.start > 0 {
					want = want[1:]
				}
				require.Equal(t, want, testkit.OffsetsOf(storedIn(t, testkit.Reopen(t, l, opts))))
			})
		}
	}
}

func TestABatchSplitOnAFullDiskLosesNothingAndCanBeRetried(t *testing.T) {
	disk, opts := logtest.NewDisk(logtest.DiskOptions{}), testkit.Small
	opts.FS = disk.FS()
	l := testkit.OpenLog(t, "log", opts)
	_, err := l.Append(testkit.Many(5, 1), nil)
	require.NoError(t, err)
	before := storedIn(t, l)
	disk.SetCapacity(0)
	require.ErrorIs(t, l.TruncateTo(4), seglog.ErrNoSpace)
	require.Equal(t, before, storedIn(t, l))
	disk.SetCapacity(1 << 30)
	require.NoError(t, l.TruncateTo(4))
	require.Equal(t, before[:4], storedIn(t, l))
}

func TestARefusedTruncationRewritesNothing(t *testing.T) {
	opts := testkit.Quick
	opts.Replicated = true
	l := testkit.OpenLog(t, t.TempDir(), opts)
	_, err := l.Append(testkit.Many(5, 1), nil)
	require.NoError(t, err)
	_, err = l.SetHighWatermark(3)
	require.NoError(t, err)
	before := testkit.Segments(t, l)
	require.ErrorIs(t, l.TruncateTo(2), seglog.ErrCommitted)
	require.Equal(t, before, testkit.Segments(t, l))
	require.NoError(t, l.ForceTruncateTo(2))
	require.Equal(t, []int64{0, 1}, testkit.OffsetsOf(storedIn(t, l)))
}
