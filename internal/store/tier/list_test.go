package tier

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog/internal/base/crc32c"
)

// version1 is a list as the first release with tiers writes it.
const version1 = `{"version":1,"history":"9f2c","store":"s3://bucket/prod","start":7}
{"key":"segments/a","base":0,"last":9,"next":10,"size":700,"max_timestamp":5,"modified":6,"aborted_from":3,"sections":[{"at":0,"size":0},{"at":0,"size":12},{"at":12,"size":10},{"at":22,"size":8},{"at":30,"size":34}],"log_crc":1,"indexes_crc":2}
`

func sealed(body string) []byte { return fmt.Appendf([]byte(body), crcLine, crc32c.Sum([]byte(body))) }

func TestTheFileKeepsItsFormat(t *testing.T) {
	l, err := ParseList(sealed(version1))
	require.NoError(t, err)
	require.Equal(t, []any{Origin{"9f2c", "s3://bucket/prod"}, int64(7), int64(10), int64(64)}, []any{l.Origin, l.Start, l.End(), l.Slice()[0].IndexesSize()})
	require.Equal(t, string(sealed(version1)), string(l.Encode()))
}

func FuzzParseList(f *testing.F) {
	f.Add(version1)
	f.Add(version1 + "null\n")
	f.Add(version1 + `{"key":"b","base":10,"last":10,"next":11,"size":9,"chunks":{"size":4,"ends":[1,2,3]}}`)
	f.Fuzz(func(t *testing.T, body string) {
		l, err := ParseList(sealed(body))
		if err != nil {
			return
		}
		again, err := ParseList(l.Encode())
		require.NoError(t, err)
		require.Equal(t, l.Slice(), again.Slice())
	})
}

func TestAListEqualsASlice(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	var l *List
	var model []*Segment
	var start, end int64
	for range 2_000 {
		offset := start + random.Int64N(end-start+1)
		switch random.IntN(12) {
		case 0:
			start += (offset - start) / 4
			l, model = l.From(start), slices.DeleteFunc(model, func(s *Segment) bool { return s.Next <= start })
		case 1:
			end -= (end - offset) / 4
			l, model = l.Below(end), slices.DeleteFunc(model, func(s *Segment) bool { return s.Next > end })
		default:
			var more []*Segment
			for range 1 + random.IntN(9) {
				base := end + int64(random.IntN(20)/19) // sometimes after a gap
				end = base + 1 + random.Int64N(5)
				more = append(more, &Segment{BaseOffset: base, Next: end})
			}
			l, model = l.With(Origin{}, start, more), append(model, more...)
		}
		to, held := offset+1+random.Int64N(40), int64(0)
		var overlapping []*Segment
		for _, s := range model {
			if s.Next > offset && s.BaseOffset < to {
				overlapping, held = append(overlapping, s), held+min(s.Next, to)-max(s.BaseOffset, offset)
			}
		}
		require.True(t, slices.Equal(model, l.Slice()))
		require.True(t, slices.Equal(overlapping, slices.Collect(l.Between(offset, to))))
		require.Equal(t, held == to-offset, l.Covers(offset, to))
	}
}
