package record

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"
)

// mixedRecords have literals and matches of all lengths and distances, and now and then fill a block with noise.
func mixedRecords(random *rand.Rand, n int) []Record {
	noise := func(n int) []byte {
		b := make([]byte, n)
		for i := range b {
			b[i] = byte(random.Uint32())
		}
		return b
	}
	records := make([]Record, n)
	for i := range records {
		value := fmt.Appendf(nil, `{"sequence":%d,"source":"checkout"}`, i)
		switch random.IntN(40) {
		case 0:
			value = noise(random.IntN(140_000))
		case 1, 2, 3, 4, 5, 6:
			value = bytes.Repeat(noise(1+random.IntN(40)), random.IntN(30))
		case 7, 8, 9, 10:
			value = append(noise(random.IntN(300)), value...)
		}
		records[i] = Record{Timestamp: int64(i), Key: noise(random.IntN(20)), Value: value, Headers: []Header{{"h", noise(i % 3)}}}
	}
	return records
}

func TestResetAtFindsEachRecordAndDecompressesLittleMore(t *testing.T) {
	var it Iterator
	for seed := range uint64(12) {
		builder := NewBuilder(BuilderOptions{Codec: LZ4, BaseOffset: 1000})
		for i, r := range mixedRecords(rand.New(rand.NewPCG(seed, 1)), 80) {
			require.NoError(t, builder.AppendAt(1000+2*int64(i), r))
		}
		b := parse(t, built(t, builder))
		all := collect(t, b)
		for offset := int64(999); offset < 1160; offset++ {
			require.NoError(t, it.ResetAt(b, offset))
			if offset > all[79].Offset {
				require.False(t, it.SkipTo(offset))
				continue
			}
			require.True(t, it.SkipTo(offset))
			require.Equal(t, all[(offset-999)/2], it.Record().Clone())
			if offset < 1130 {
				require.False(t, it.Next(), "the whole batch was decompressed for offset %d", offset)
				require.NoError(t, it.Err())
			}
		}
	}
}

func TestResetAtKeepsTheLimitOfDecompression(t *testing.T) {
	b := parse(t, build(t, BuilderOptions{Codec: LZ4}, Record{}, Record{}, Record{}, Record{Value: make([]byte, 5000)}))
	require.ErrorIs(t, NewIterator(DecodeOptions{MaxDecompressed: 1000}).ResetAt(b, 0), ErrTooLarge)
}

// FuzzLZ4Prefix compares the decoder with the library's. It may refuse more, but it must not differ.
func FuzzLZ4Prefix(f *testing.F) {
	random := rand.New(rand.NewPCG(1, 1))
	for range 300 {
		var plain []byte
		for _, r := range mixedRecords(random, 5) {
			plain = append(plain, r.Value[:min(len(r.Value), 600)]...)
		}
		frame := new(lz4Compressor).appendFrame(nil, plain, lz4FastLevel, false)
		frame[lz4HeaderSize+random.IntN(len(frame)-lz4HeaderSize)] ^= byte(random.IntN(3) << random.IntN(8))
		f.Add(frame, uint8(random.Uint32()))
	}
	f.Fuzz(func(t *testing.T, frame []byte, step uint8) {
		const limit = 1 << 20
		var d lz4Prefix
		for ok := d.open(frame, limit); ok; {
			ok = d.extend(len(d.out) + 1 + int(step))
		}
		if want, err := decodeLZ4(nil, frame, false, limit); err == nil {
			require.True(t, bytes.HasPrefix(want, d.out))
		}
	})
}
