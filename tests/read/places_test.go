package read_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"strings"
	"testing"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/testkit/effort"
	"github.com/seglog/seglog/record"
	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"
)

// requireSameLookups looks up every offset in two logs of one directory, in random order. It does so twice,
// so that the second round hits the position cache.
func requireSameLookups(t testkit.TB, cached, plain *seglog.Log, random *rand.Rand) {
	t.Helper()
	at := cached.Offsets()
	for range 2 {
		for _, i := range random.Perm(int(at.End-at.Start) + 1) {
			offset := at.Start + int64(i)
			want, wantErr := plain.Get(offset)
			got, err := cached.Get(offset)
			require.Equal(t, wantErr, err, "offset %d", offset)
			require.Equal(t, want, got, "offset %d", offset)
			timestamp := 1000 + offset + int64(random.IntN(3)) - 1
			wantAt, wantFound, wantErr := plain.OffsetForTime(timestamp)
			gotAt, found, err := cached.OffsetForTime(timestamp)
			require.Equal(t, wantErr, err, "time %d", timestamp)
			require.Equal(t, wantFound, found, "time %d", timestamp)
			require.Equal(t, wantAt, gotAt, "time %d", timestamp)
		}
	}
}

// For any mix of batches, a lookup returns the same record with the position cache as with a scan.
func TestLookupsAreTheSameWithAndWithoutThePositionCache(t *testing.T) {
	effort.Slow(t)
	t.Parallel()
	root := t.TempDir()
	rapid.Check(t, func(t *rapid.T) {
		dir, err := os.MkdirTemp(root, "")
		require.NoError(t, err)
		opts := testkit.Quick
		opts.SegmentBytes = rapid.SampledFrom([]int64{16_000, 50_000}).Draw(t, "segment bytes")
		opts.IndexIntervalBytes = rapid.SampledFrom([]int{1, 300, 4096}).Draw(t, "index interval")
		opts.LookupBytes = rapid.SampledFrom([]int64{1, 1000, 20_000, 0}).Draw(t, "memory")
		l := testkit.OpenLog(t, dir, opts)
		random := rand.New(rand.NewPCG(rapid.Uint64().Draw(t, "seed"), 1))
		fill := func() {
			for range 1 + random.IntN(20) {
				var set []byte
				next := l.Offsets().End
				for range 1 + random.IntN(3) {
					b, last := anyBatch(t, random, next)
					if set, next = append(set, b...), last+1; len(set) > 1000 {
						break
					}
				}
				_, err := l.AppendReplicated(set, nil)
				require.NoError(t, err)
			}
		}
		compare := func() {
			plain, err := seglog.Open(dir, seglog.Options{ReadOnly: true, LookupBytes: -1})
			require.NoError(t, err)
			defer plain.Close()
			requireSameLookups(t, l, plain, random)
		}
		fill()
		compare()
		at := l.Offsets()
		require.NoError(t, l.ForceTruncateTo(rapid.Int64Range(at.Start, at.End).Draw(t, "truncate")))
		fill() // new records at positions that were cached
		compare()
		l = testkit.Reopen(t, l, opts)
		compare()
		testkit.CloseLog(t, l)
	})
}

// anyBatch returns a random batch of a kind that a follower may receive.
func anyBatch(t testkit.TB, random *rand.Rand, next int64) (b []byte, last int64) {
	base := next + int64([]int{0, 0, 0, 1, 7}[random.IntN(5)])
	o := record.BuilderOptions{BaseOffset: base}
	if random.IntN(4) == 0 {
		o.Codec = record.Codec(1 + random.IntN(4))
	}
	if random.IntN(4) == 0 {
		o.TimestampType, o.LogAppendTime = record.LogAppendTime, 1000+base
	}
	var records []seglog.Record
	offset := base
	for range []int{1, 1, 2, 9, 40}[random.IntN(5)] {
		if random.IntN(10) == 0 {
			offset += 3 // a compaction gap, possibly before the first record
		}
		timestamp := 1000 + offset
		switch random.IntN(12) {
		case 0: // an equal or out-of-order timestamp
			timestamp -= int64(1 + random.IntN(60))
		case 1:
			timestamp += int64(random.IntN(20))
		}
		r := testkit.At(offset, timestamp, string(make([]byte, []int{0, 10, 300}[random.IntN(3)])))
		r.Key = fmt.Append(nil, offset)
		if offset%2 == 0 {
			r.Headers = []record.Header{{Key: "h", Value: fmt.Append(nil, offset)}}
		}
		records = append(records, r)
		offset++
	}
	return testkit.BatchAt(t, o, records...), offset - 1
}

// Truncating an mmapped file must not crash the process. Records before the new end stay readable.
func TestGetReturnsAnErrorWhenAMappedFileIsTruncated(t *testing.T) {
	for _, batch := range []int64{1, 10} {
		t.Run(fmt.Sprint("batches of ", batch), func(t *testing.T) {
			dir := t.TempDir()
			opts := testkit.Quick
			opts.SegmentBytes = 1 << 20
			l := testkit.OpenLog(t, dir, opts)
			for first := int64(0); first < 2000; first += batch {
				var records []seglog.Record
				for i := first; i < first+batch; i++ {
					records = append(records, testkit.One(1000+i, fmt.Sprintf("%0200d", i)))
				}
				_, err := l.Append(records, nil)
				require.NoError(t, err)
			}
			get := func(offset int64) error {
				r, err := l.Get(offset)
				if err == nil {
					require.Equal(t, fmt.Sprintf("%0200d", offset), string(r.Value))
				}
				return err
			}
			for i := range int64(2000) {
				require.NoError(t, get(i))
			}
			// In the middle of a page: the rest of it reads as zeros.
			require.NoError(t, os.Truncate(testkit.SegmentFile(dir, 0, ".log"), 100_000))
			failed := 0
			for i := range int64(2000) {
				if err := get(i); err != nil {
					require.ErrorIs(t, err, seglog.ErrCorrupt, "offset %d", i)
					failed++
				}
			}
			require.Greater(t, failed, 1000)
			require.Less(t, failed, 1800)
		})
	}
}

// Lookups stay correct while the log is repeatedly truncated and rewritten.
func TestTruncationInvalidatesThePositionCache(t *testing.T) {
	opts := testkit.Quick
	opts.SegmentBytes, opts.IndexIntervalBytes = 4000, 100
	l := testkit.OpenLog(t, t.TempDir(), opts)
	for round := range int64(30) {
		for i := l.Offsets().End; i < 100; i++ {
			testkit.AppendEach(t, l, testkit.One(1000+round, fmt.Sprint("record ", i, " of round ", round)))
		}
		for i := range int64(100) {
			r, err := l.Get(i)
			require.NoError(t, err)
			require.Equal(t, fmt.Sprint("record ", i, " of round ", r.Timestamp-1000), string(r.Value))
			if i >= 100-round {
				require.Equal(t, round, r.Timestamp-1000)
			}
		}
		require.NoError(t, l.TruncateTo(99-round))
		_, err := l.Get(99 - round)
		var outside *seglog.OffsetError
		require.True(t, errors.As(err, &outside), "%v", err)
	}
}

// The cache is too small for the log, so most lookups cache nothing.
func TestLookupsAreCorrectWhenThePositionCacheIsFull(t *testing.T) {
	opts := testkit.Quick
	opts.LookupBytes = 4096
	l := testkit.OpenLog(t, t.TempDir(), opts)
	for i := range int64(300) {
		_, err := l.Append(testkit.Many(20, 1000*i), nil)
		require.NoError(t, err)
	}
	want := testkit.ReadAll(t, l, 0)
	require.Len(t, want, 6000)
	for range 2 {
		for offset := int64(0); offset < 6000; offset += 7 {
			got, err := l.Get(offset)
			require.NoError(t, err)
			require.Equal(t, want[offset], got)
		}
	}
}

// compressedLog returns the directory of a closed log, whose first segment has five batches with the value.
func compressedLog(t *testing.T, value string) string {
	opts := testkit.Quick
	opts.Compression, opts.IndexIntervalBytes = record.LZ4, 1
	l := testkit.OpenLog(t, t.TempDir(), opts)
	for range 5 {
		_, err := l.Append([]seglog.Record{testkit.One(1, value), testkit.One(1, value)}, nil)
		require.NoError(t, err)
	}
	_, err := l.Roll()
	require.NoError(t, errors.Join(err, l.Close()))
	return l.Dir()
}

func TestAReaderDoesNotServeACachedBatchThatAnotherProcessHasReplaced(t *testing.T) {
	dir := compressedLog(t, strings.Repeat("a", 200))
	reader := testkit.OpenLog(t, dir, seglog.Options{ReadOnly: true})
	for range 3 {
		_, err := reader.Get(4)
		require.NoError(t, err)
	}
	other, err := os.ReadFile(testkit.SegmentFile(compressedLog(t, strings.Repeat("b", 200)), 0, ".log"))
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(testkit.SegmentFile(dir, 0, ".log"), other, 0o644))
	r, err := reader.Get(4)
	require.NoError(t, err)
	require.Equal(t, strings.Repeat("b", 200), string(r.Value))
}

func TestRepeatedGetsEnforceMaxDecompressedBytes(t *testing.T) {
	value := strings.Repeat("a", 5000)
	limited := testkit.OpenLog(t, compressedLog(t, value), seglog.Options{MaxDecompressedBytes: 1000})
	unlimited := testkit.OpenLog(t, compressedLog(t, value), seglog.Options{LookupBytes: -1})
	for range 4 {
		_, err := unlimited.Get(4) // logs share their decoders, so this leaves one with the default limit
		require.NoError(t, err)
		_, err = limited.Get(4)
		require.ErrorIs(t, err, record.ErrTooLarge)
	}
}

// When the cache is too small for the log, it stores one position for each group of records.
func TestLookupsAreCorrectWhenPositionsAreCachedPerGroup(t *testing.T) {
	effort.Slow(t)
	random := rand.New(rand.NewPCG(1, 1))
	l := testkit.OpenLog(t, t.TempDir(), seglog.Options{Sync: seglog.SyncNever, IndexIntervalBytes: 1, SegmentBytes: 200_000, LookupBytes: 9000})
	for range 40 {
		records, size := make([]seglog.Record, 32+random.IntN(120)), 1+random.IntN(900)
		for i := range records {
			offset := l.Offsets().End + int64(i)
			records[i] = testkit.One(1000+offset/3*3, fmt.Sprintf("%0*d", random.IntN(size), offset))
		}
		_, err := l.Append(records, nil)
		require.NoError(t, err)
	}
	requireSameLookups(t, l, testkit.OpenLog(t, l.Dir(), seglog.Options{ReadOnly: true, LookupBytes: -1}), random)
}
