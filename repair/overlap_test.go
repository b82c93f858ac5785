package repair_test

import (
	"encoding/binary"
	"fmt"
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
				second := specimen.Positions(t, v.Read(specimen.FirstLog))[1]
				v.Edit(specimen.FirstLog, specimen.Put(second, binary.BigEndian.AppendUint64(nil, wrong)...))

				r := v.Repaired()
				require.Len(t, r.Removed, 1)
				require.Equal(t, specimen.FirstLog, r.Removed[0].File)
				require.Equal(t, "offsets 10 to 19", r.Removed[0].Offsets())

				log, err = seglog.Open(v.Dir, seglog.AppOptions())
				require.NoError(t, err)
				defer log.Close()
				var got []int64
				for rec, err := range log.Records(t.Context(), seglog.FromStart, nil) {
					require.NoError(t, err)
					got = append(got, rec.Offset)
				}
				require.Equal(t, want, got)
				require.EqualValues(t, 20+later, log.Offsets().End)
			})
		}
	}
}
