package robustness_test

import (
	"bytes"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"math"
	"path/filepath"
	"testing"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/record"
	"github.com/stretchr/testify/require"
)

// FuzzRecover opens a directory whose only segment holds arbitrary bytes. The checksums are optionally
// corrected, so that the code after the checksum check is reached too.
//
//   - Opening and reading never panic or hang. They fail only with the
//     typed errors that say where the damage is.
//   - A read-only open changes no byte, and repeated reads return the same offsets.
//   - After an open for writing, the log accepts an append, and reopens cleanly
//     with the appended records.
func FuzzRecover(f *testing.F) {
	add := func(data []byte) {
		f.Add(data, false)
		f.Add(data, true)
	}
	batch := testkit.PlainBatch(f, 0, 2)
	add([]byte{})
	add(batch)
	add(append(bytes.Clone(batch), testkit.PlainBatch(f, 3, 3)...))
	add(append(bytes.Clone(batch), batch...))
	add(append(bytes.Clone(batch), make([]byte, 100)...))
	add(batch[:70])
	add(testkit.PlainBatch(f, math.MaxInt32, math.MaxInt32+1))
	add(testkit.LegacyMessage(0, 0, 0, 0, []byte("k"), []byte("v")))
	add(testkit.LegacyMessage(1, 1, 5, 1, nil, testkit.Gzipped(f, append(
		testkit.LegacyMessage(1, 0, 5, 0, nil, []byte("a")), testkit.LegacyMessage(1, 1, 5, 0, nil, []byte("b"))...))))
	add(record.AppendEmptyBatch(nil, record.BatchHeader{BaseOffset: 4, LastOffsetDelta: 3, Attributes: 0x30, ProducerID: 1}))
	f.Fuzz(func(t *testing.T, data []byte, correct bool) {
		data = bytes.Clone(data) // the fuzzer owns the original
		if correct {
			correctChecksums(data)
		}
		dir := filepath.Join(t.TempDir(), "0")
		path := testkit.WriteLog(t, dir, 0, data)
		ro, err := seglog.Open(dir, seglog.Options{ReadOnly: true})
		if err == nil {
			found, _ := testkit.OffsetsFrom(t, ro, ro.Offsets().Start)
			again, _ := testkit.OffsetsFrom(t, ro, ro.Offsets().Start)
			require.Equal(t, found, again)
			require.NoError(t, ro.Close())
		}
		require.Equal(t, data, append([]byte{}, testkit.ReadFile(t, path)...))

		l, err := seglog.Open(dir, testkit.Dense)
		if err != nil {
			require.True(t, errors.Is(err, seglog.ErrCorrupt), "%v", err)
			return
		}
		defer l.Close()
		_, _ = testkit.OffsetsFrom(t, l, l.Offsets().Start)
		end := l.Offsets().End
		res, err := l.Append(testkit.Many(2, 1), nil)
		if errors.Is(err, seglog.ErrUnexpectedOffset) {
			return // the input has reached the maximum offset
		}
		require.NoError(t, err)
		require.Equal(t, end, res.BaseOffset)
		require.NoError(t, l.Close())

		l, err = seglog.Open(dir, testkit.Dense)
		require.NoError(t, err)
		require.True(t, testkit.Stats(t, l).Recovery.Clean)
		require.Equal(t, end+2, l.Offsets().End)
		require.Equal(t, []int64{end, end + 1}, testkit.OffsetsOf(testkit.ReadAll(t, l, end)))
		require.NoError(t, l.Close())
	})
}

// correctChecksums recomputes the checksum of each batch, and stops at the first invalid size.
func correctChecksums(data []byte) {
	for len(data) > record.MinFrame {
		frame, err := record.ParseFrame(data)
		if err != nil || frame.Size > len(data) {
			return
		}
		switch batch := data[:frame.Size]; {
		case frame.Magic == 2 && frame.Size >= record.HeaderSize:
			testkit.SetCRC(batch)
		case frame.Magic < 2:
			binary.BigEndian.PutUint32(batch[12:], crc32.ChecksumIEEE(batch[16:]))
		}
		data = data[frame.Size:]
	}
}
