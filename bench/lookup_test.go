package bench

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/record"
)

// events is a log of 2 million JSON events of about 190 bytes, in batches of 100. Event i has the timestamp i+1.
func events(b *testing.B, codec record.Codec, batchesPerSegment int) (l *seglog.Log, n int64) {
	const batch, batches = 100, 20_000
	dir, random := b.TempDir(), rand.New(rand.NewPCG(1, 2))
	opts := seglog.Options{Sync: seglog.SyncNever, Compression: codec}
	l, records := open(b, dir, opts), make([]seglog.Record, batch)
	for i := range batch * batches {
		records[i%batch] = seglog.Record{Timestamp: int64(i + 1), Value: fmt.Appendf(nil,
			`{"id":"%016x","type":"order.%s","customer":%d,"amount":%d,"currency":"EUR","items":[{"sku":"A-%d","quantity":%d}],"source":"checkout-service","sequence":%d}`,
			random.Uint64(), []string{"created", "paid", "shipped"}[random.IntN(3)], random.IntN(1e6), random.IntN(1e5), random.IntN(1e4), random.IntN(9), i)}
		if (i+1)%batch != 0 {
			continue
		}
		_, err := l.Append(records, nil)
		if err == nil && (i+1)/batch%batchesPerSegment == 0 {
			_, err = l.Roll()
		}
		require.NoError(b, err)
	}
	require.NoError(b, l.Close())
	return open(b, dir, opts), batch * batches
}

// warm times lookUp after it has run often enough to fill the caches.
func warm(b *testing.B, name string, lookUp func() error) {
	warmUp := 300_000
	b.Run(name, func(b *testing.B) {
		for ; warmUp > 0; warmUp-- {
			require.NoError(b, lookUp())
		}
		for b.Loop() {
			if err := lookUp(); err != nil {
				b.Fatal(err)
			}
		}
	})
}

func BenchmarkGetByCodec(b *testing.B) {
	for _, codec := range []record.Codec{record.None, record.LZ4, record.Zstd} {
		b.Run(codec.String(), func(b *testing.B) {
			l, n := events(b, codec, 4000)
			random, at := rand.New(rand.NewPCG(3, 4)), int64(0)
			warm(b, "random", func() error {
				_, err := l.Get(random.Int64N(n))
				return err
			})
			warm(b, "neighbours", func() error {
				at = (at + 1) % n
				_, err := l.Get(at)
				return err
			})
		})
	}
}

func BenchmarkTimeBySegments(b *testing.B) {
	for _, segments := range []int{5, 5000} {
		b.Run(fmt.Sprint(segments), func(b *testing.B) {
			l, n := events(b, record.None, 20_000/segments)
			random := rand.New(rand.NewPCG(5, 6))
			warm(b, "random", func() error {
				offset := random.Int64N(n)
				at, _, err := l.OffsetForTime(offset + 1)
				if err == nil && at.Offset != offset {
					err = fmt.Errorf("found offset %d, want %d", at.Offset, offset)
				}
				return err
			})
		})
	}
}
