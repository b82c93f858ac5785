package record

import (
	"bytes"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"
)

func largeBatch(t *testing.T, codec Codec) (Batch, [][]byte) {
	b, rng := NewBuilder(BuilderOptions{Codec: codec}), rand.New(rand.NewPCG(1, uint64(codec)))
	var values [][]byte
	for b.RecordsSize() < wholeBytes+windowBytes {
		value := bytes.Repeat([]byte{byte(len(values))}, rng.IntN(1<<rng.IntN(20)))
		require.NoError(t, b.Append(Record{Value: value, Headers: []Header{{Key: "h"}}[:rng.IntN(2)]}))
		values = append(values, value)
	}
	data, err := b.Build()
	require.NoError(t, err)
	return Batch{b: data}, values
}

func TestStreamedBatchReadsLikeBufferedBatch(t *testing.T) {
	for codec := Gzip; codec <= Zstd; codec++ {
		b, want := largeBatch(t, codec)
		var it Iterator
		require.NoError(t, it.Reset(b))
		require.NotNil(t, it.stream)
		for _, step := range []int{1, 17} {
			kept := map[int][]byte{}
			for i := 0; it.SkipTo(int64(i)); i += step {
				kept[i] = it.Record().Value
				next, ok := it.Peek()
				require.Equal(t, i+1 < len(want), ok && next == int64(i+1))
			}
			require.NoError(t, it.Err())
			require.Len(t, kept, (len(want)+step-1)/step)
			for i, value := range kept {
				require.True(t, bytes.Equal(want[i], value), "%v: record %d stays valid", codec, i)
			}
			it.Rewind()
		}
		require.ErrorIs(t, NewIterator(DecodeOptions{MaxDecompressed: int64(it.size - 1)}).Reset(b), ErrTooLarge)
		require.ErrorIs(t, it.Reset(Batch{b: b.b[:len(b.b)-9]}), ErrInvalid)
		for _, count := range []int{0, 1, len(want) + 1} {
			be.PutUint32(b.b[countPos:], uint32(count))
			b.putCRC()
			require.ErrorIs(t, b.Verify(&it), ErrInvalid)
		}
		require.Zero(t, it.borrowed)
	}
}

func TestReadersShareOneBudget(t *testing.T) {
	b, _ := largeBatch(t, LZ4)
	holders := make([]Iterator, DecompressionBudget/codecMemory)
	for i := range holders {
		holders[i].SetOptions(DecodeOptions{KeepBudget: true})
		require.NoError(t, holders[i].Reset(b))
		defer holders[i].Close()
	}
	done := make(chan error, 1)
	go func() { done <- new(Iterator).Reset(b) }()
	for waits := false; !waits; {
		require.Empty(t, done)
		shared.mu.Lock()
		waits = shared.freed != nil
		shared.mu.Unlock()
	}
	holders[0].Release()
	require.NoError(t, <-done)
}
