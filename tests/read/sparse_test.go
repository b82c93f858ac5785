package read_test

import (
	"bytes"
	"encoding/binary"
	"math"
	"os"
	"path/filepath"
	"testing"

	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/testkit/effort"
	"github.com/seglog/seglog/record"
	"github.com/stretchr/testify/require"
)

// The segment is a sparse file of nearly 2 GiB. Only the batch headers take disk space, and the bodies are
// holes. The checksum does not cover the base offset, so batches of equal size can share it.
func TestASegmentOfTwoGiBIsReadRecoveredAndRolled(t *testing.T) {
	if effort.Race {
		t.Skip("too slow under the race detector; CI runs it with the plain tests")
	}
	t.Parallel()
	const (
		target = 2147483547
		hole   = 32 << 20
	)
	dir := filepath.Join(t.TempDir(), "orders-0")
	require.NoError(t, os.Mkdir(dir, 0o755))
	f, err := os.Create(testkit.SegmentFile(dir, 0, ".log"))
	require.NoError(t, err)
	last := testkit.PlainBatch(t, 0, 0)
	offset, position := int64(0), int64(0)
	header := zerosBatch(hole)
	for position+hole <= target-int64(len(last))-record.HeaderSize {
		position = putHole(t, f, header, position, hole, offset)
		offset++
	}
	rest := target - int64(len(last)) - position
	position = putHole(t, f, zerosBatch(int(rest)), position, rest, offset)
	offset++
	lastOffset, lastPosition := offset, position
	mustParse(t, last).SetBaseOffset(lastOffset)
	_, err = f.WriteAt(last, position)
	require.NoError(t, err)
	require.NoError(t, f.Close())
	require.Equal(t, int64(target), testkit.FileSize(t, testkit.SegmentFile(dir, 0, ".log")))

	opts := testkit.Quick
	opts.SegmentBytes = math.MaxInt32
	l := testkit.OpenLog(t, dir, opts) // runs recovery, because there is no clean-close state
	require.Equal(t, lastOffset+1, l.Offsets().End)
	require.Empty(t, testkit.Stats(t, l).Recovery.Cut)
	r, err := l.Get(lastOffset)
	require.NoError(t, err)
	require.Equal(t, "value 0", string(r.Value))
	for _, limit := range []int{0, 1, math.MaxInt32} {
		res, err := l.Read(lastOffset, limit, nil)
		require.NoError(t, err)
		require.True(t, bytes.Equal(last, res.Batches), "limit %d", limit)
		require.Equal(t, lastOffset+1, res.NextOffset)
	}
	entries := testkit.Segments(t, l)[0].IndexEntries
	require.Positive(t, entries)

	res, err := l.AppendReplicated(testkit.BatchOfSize(t, 200, lastOffset+1, 5), nil)
	require.NoError(t, err)
	require.Equal(t, lastOffset+1, res.BaseOffset)
	require.Equal(t, []int64{0, lastOffset + 1}, testkit.Bases(t, l))
	require.Equal(t, []int64{lastOffset, lastOffset + 1}, testkit.OffsetsOf(testkit.ReadAll(t, l, lastOffset)))
	require.Equal(t, int64(target), testkit.FileSize(t, testkit.SegmentFile(dir, 0, ".log")))
	testkit.CloseLog(t, l)
	written := testkit.IndexEntries(t, dir, 0)
	require.Equal(t, testkit.IndexEntry{Offset: lastOffset, Position: lastPosition}, written[len(written)-1])
}

// zerosBatch returns the header of a batch of the given size whose body is all zeros. The test never decodes
// it.
func zerosBatch(size int) []byte {
	b := make([]byte, size)
	copy(b, record.AppendEmptyBatch(nil, record.BatchHeader{MaxTimestamp: 1, ProducerID: -1, ProducerEpoch: -1, BaseSequence: -1}))
	binary.BigEndian.PutUint32(b[8:], uint32(size-12))
	binary.BigEndian.PutUint32(b[57:], 1)
	return testkit.SetCRC(b)[:record.HeaderSize]
}

func putHole(t *testing.T, f *os.File, header []byte, position, size, offset int64) int64 {
	binary.BigEndian.PutUint64(header, uint64(offset))
	_, err := f.WriteAt(header, position)
	require.NoError(t, err)
	return position + size
}

func mustParse(t *testing.T, b []byte) record.Batch {
	batch, err := record.Parse(b)
	require.NoError(t, err)
	return batch
}
