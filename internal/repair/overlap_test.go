package repair_test

import (
	"encoding/binary"
	"fmt"
	"iter"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit/specimen"
)

// No checksum covers a base offset. If that of a segment's last batch has grown, the batch overlaps the
// next segment. That segment is intact, even if it has fewer records than the batch, or none.
func TestAWrongBaseOffsetDoesNotDisplaceTheNextSegment(t *testing.T) {
	for _, later := range []int{3, 0} {
		for _, wrong := range []uint64{14, 4106} {
			t.Run(fmt.Sprintf("%d later records, base offset %d", later, wrong), func(t *testing.T) {
				v := specimen.New(t, 2, 10, 1<<20)
				log, err := seglog.Open(v.Dir, seglog.AppOptions())
				require.NoError(t, err)
				_, err = log.Roll()
				require.NoError(t, err)
				want := []int64{0, 1, 2, 3, 4, 5, 6, 7, 8, 9}
				for range later {
					at, err := log.Append([]seglog.Record{{Value: []byte("later")}}, nil)
					require.NoError(t, err)
					want = append(want, at.BaseOffset)
				}
				require.NoError(t, log.Close())
				if later > 0 { // without a manifest, an empty segment counts as left by a failed roll
					v.ForgetState() // as in a Kafka broker's log
				}
				second := specimen.Positions(t, v.Read(specimen.FirstLog))[1]
				v.Edit(specimen.FirstLog, specimen.Put(second, binary.BigEndian.AppendUint64(nil, wrong)...))

				r := v.Repaired()
				require.Len(t, r.Removed, 1)
				require.Equal(t, specimen.FirstLog, r.Removed[0].File)
				require.Equal(t, "offsets 10 to 19", r.Removed[0].Offsets())

				log, err = seglog.Open(v.Dir, seglog.AppOptions())
				require.NoError(t, err)
				defer log.Close()
				got, err := offsetsOf(log.Records(t.Context(), seglog.FromStart, nil))
				require.NoError(t, err)
				require.Equal(t, want, got)
				require.EqualValues(t, 20+later, log.Offsets().End)
			})
		}
	}
}

func TestABatchWithTheOffsetsOfADamagedNeighbourIsRemoved(t *testing.T) {
	const magic, records = 16, 62
	for _, damaged := range []int64{magic, records} {
		v := specimen.New(t, 4, 10, 1<<20)
		at := specimen.Positions(t, v.Read(specimen.FirstLog))
		v.Edit(specimen.FirstLog, specimen.Put(at[1], binary.BigEndian.AppendUint64(nil, 20)...))
		v.Edit(specimen.FirstLog, specimen.Put(at[2]+damaged, 0xff))

		r := v.Repaired()
		require.Len(t, r.Removed, 1)
		require.Equal(t, "offsets 10 to 29", r.Removed[0].Offsets())
		require.EqualValues(t, 20, r.Records)
	}
}

// After a compaction, the batch need not fill the space before the next segment.
func TestAWrongBaseOffsetAfterAGapDoesNotDisplaceTheNextSegment(t *testing.T) {
	t.Run("with a manifest", func(t *testing.T) { wrongBaseOffsetAfterAGap(t, true) })
	t.Run("without one", func(t *testing.T) { wrongBaseOffsetAfterAGap(t, false) })
}

func wrongBaseOffsetAfterAGap(t *testing.T, manifest bool) {
	v := specimen.Log{T: t, Dir: filepath.Join(t.TempDir(), "keys-0")}
	opts := seglog.AppOptions()
	opts.CleanupPolicy = seglog.CleanupCompact
	log, err := seglog.Open(v.Dir, opts)
	require.NoError(t, err)
	appendKeys := func(keys string) {
		var records []seglog.Record
		for _, key := range []byte(keys) {
			records = append(records, seglog.Record{Key: []byte{key}, Value: []byte("v")})
		}
		_, err := log.Append(records, nil)
		require.NoError(t, err)
	}
	appendKeys("a")
	appendKeys("b") // removed by the compaction
	appendKeys("bcdef")
	_, err = log.Compact(t.Context(), &seglog.CompactOptions{Active: true})
	require.NoError(t, err)
	appendKeys("z")
	require.NoError(t, log.Close())
	if !manifest {
		v.ForgetState()
	}
	second := specimen.Positions(t, v.Read(specimen.FirstLog))[1]
	v.Edit(specimen.FirstLog, specimen.Put(second, binary.BigEndian.AppendUint64(nil, 18)...))

	r := v.Repaired()
	require.Len(t, r.Removed, 1)
	require.Equal(t, specimen.FirstLog, r.Removed[0].File)
	require.Equal(t, "offsets 1 to 6", r.Removed[0].Offsets())
}

// No batch follows the last one of a log, so only the end that a clean close has recorded contradicts its base offset.
func TestAWrongBaseOffsetOfTheLastBatchIsReportedAndRepaired(t *testing.T) {
	for _, wrong := range []uint64{11, 20, 4106} {
		t.Run(fmt.Sprint("base offset ", wrong), func(t *testing.T) {
			v := specimen.New(t, 2, 10, 1<<20)
			second := specimen.Positions(t, v.Read(specimen.FirstLog))[1]
			v.Edit(specimen.FirstLog, specimen.Put(second, binary.BigEndian.AppendUint64(nil, wrong)...))
			intact := []int64{0, 1, 2, 3, 4, 5, 6, 7, 8, 9}

			log, err := seglog.Open(v.Dir, seglog.Options{ReadOnly: true})
			require.NoError(t, err)
			defer log.Close()
			for range 2 {
				require.EqualValues(t, 20, log.Offsets().End)
				got, err := offsetsOf(log.Records(t.Context(), seglog.FromStart, nil))
				require.ErrorIs(t, err, seglog.ErrCorrupt)
				require.Equal(t, intact, got)
				got, err = offsetsOf(log.RecordsBackward(t.Context(), 19, nil))
				require.ErrorIs(t, err, seglog.ErrCorrupt)
				require.Empty(t, got)
				_, err = log.Get(19)
				require.ErrorIs(t, err, seglog.ErrCorrupt)
				cursor := log.Cursor(nil)
				require.False(t, cursor.Seek(t.Context(), 15))
				require.ErrorIs(t, cursor.Err(), seglog.ErrCorrupt)
				cursor.Close()
				require.NoError(t, log.Refresh())
			}
			require.Equal(t, "[offsets from 10 on]", fmt.Sprint(v.Verify(seglog.VerifyOptions{}).DamagedOffsets))

			_, recovered := v.Recovered(seglog.RecoverOptions{})
			require.EqualValues(t, 10, recovered.Records)
			require.False(t, recovered.Stopped)

			r := v.Repaired()
			require.Len(t, r.Removed, 1)
			require.Equal(t, second, r.Removed[0].Position)
			require.EqualValues(t, 20, r.End)

			require.NoError(t, log.Refresh())
			got, err := offsetsOf(log.Records(t.Context(), seglog.FromStart, nil))
			require.NoError(t, err)
			require.Equal(t, intact, got)
		})
	}
}

// offsetsOf returns the offsets of the records before the first error.
func offsetsOf(records iter.Seq2[seglog.Record, error]) (offsets []int64, _ error) {
	for rec, err := range records {
		if err != nil {
			return offsets, err
		}
		offsets = append(offsets, rec.Offset)
	}
	return offsets, nil
}
