package record

import (
	"math"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
)

func skimmable(tb testing.TB, records ...Record) []byte {
	var b Builder
	b.Reset(BuilderOptions{})
	for _, r := range records {
		require.NoError(tb, b.Append(r))
	}
	built, err := b.Build()
	require.NoError(tb, err)
	return built
}

// skimAgrees reports whether Skim accepts the batch. If so, Next must find the same.
func skimAgrees(t *testing.T, encoded []byte) bool {
	var it Iterator
	b, err := Parse(encoded)
	if err != nil || it.Reset(b) != nil {
		return false
	}
	got, ok := it.Skim()
	if !ok {
		return false
	}
	want := Skimmed{Oldest: math.MaxInt64, Newest: math.MinInt64}
	for offset := b.BaseOffset(); it.Next(); offset++ {
		r := it.Record()
		require.True(t, offset == r.Offset, "%x", encoded)
		want = Skimmed{min(want.Oldest, r.Timestamp), max(want.Newest, r.Timestamp), want.Keyless || r.Key == nil}
	}
	require.True(t, it.Err() == nil && want == got, "%x: %v, want %v, got %v", encoded, it.Err(), want, got)
	return true
}

func TestSkimAgreesWithNextWhateverByteChanges(t *testing.T) {
	alike := func(r Record) []byte { return skimmable(t, r, r, r, r) }
	for _, sound := range [][]byte{
		skimmable(t,
			Record{Timestamp: 100_000, Key: []byte{}, Value: make([]byte, 64)},
			Record{Timestamp: 100_100, Key: []byte("short")},
			Record{Timestamp: 5, Key: []byte("k"), Headers: []Header{{Key: "a"}, {Key: "", Value: []byte("b")}}},
			Record{Timestamp: 9_000_000, Key: []byte{0}, Value: []byte{}}),
		alike(Record{}),
		alike(Record{Key: []byte("key")}),
		alike(Record{Value: make([]byte, 64)}),
		alike(Record{Key: []byte("key"), Value: []byte("value")}),
		alike(Record{Value: []byte("v"), Headers: []Header{{Key: "a", Value: []byte{}}}}),
	} {
		skimEachChange(t, sound, attributesPos, len(sound))
	}
}

// The offset delta takes a second byte from 64 on, and a third from 8,192 on.
func TestSkimAgreesWithNextWhereOffsetsGrowLonger(t *testing.T) {
	records := slices.Repeat([]Record{{Value: []byte("abc")}}, 8200)
	require.True(t, skimAgrees(t, skimmable(t, records...)))
	for _, index := range []int{64, 128} {
		from, to := len(skimmable(t, records[:index-1]...)), len(skimmable(t, records[:index+2]...))
		skimEachChange(t, skimmable(t, records[:index+4]...), from, to)
	}
}

func skimEachChange(t *testing.T, sound []byte, from, to int) {
	require.True(t, skimAgrees(t, sound))
	for at := from; at < to; at++ {
		changed := slices.Clone(sound)
		for range 255 {
			changed[at]++
			skimAgrees(t, changed)
		}
	}
}

func BenchmarkSkim(b *testing.B) {
	var it Iterator
	usual := Record{Timestamp: 1, Value: make([]byte, 100)}
	for name, second := range map[string]Record{
		"SkimAlike":      usual,
		"SkimOtherSizes": {Timestamp: 1, Value: make([]byte, 101)},
		"SkimOtherTimes": {Timestamp: 2, Value: usual.Value},
	} {
		batch, _ := Parse(skimmable(b, slices.Repeat([]Record{usual, second}, 500)...))
		require.NoError(b, it.Reset(batch))
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				it.Skim()
			}
		})
	}
	b.Run("Next", func(b *testing.B) {
		for b.Loop() {
			for it.Rewind(); it.Next(); {
			}
		}
	})
}
