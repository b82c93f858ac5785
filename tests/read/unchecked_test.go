package read_test

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/segment"
)

// flipBit changes a file in place, so an open log and its mappings see the change.
func flipBit(t *testing.T, path string, bit int) {
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	require.NoError(t, err)
	var b [1]byte
	_, err = f.ReadAt(b[:], int64(bit/8))
	require.NoError(t, err)
	b[0] ^= 1 << (bit % 8)
	_, err = f.WriteAt(b[:], int64(bit/8))
	require.NoError(t, err)
	require.NoError(t, f.Close())
}

// Each call must return what was appended, or report the damage. That holds for a log that has read everything
// before, and for one that has just been opened.
func TestNoReadReturnsAResultFromAFlippedBit(t *testing.T) {
	dir := t.TempDir()
	m := newOutcomes(t, testkit.OpenLog(t, dir, seglog.Options{KeyIndex: true, IndexIntervalBytes: 150}))
	m.send(0, 0, "a")
	m.send(1, 0, "a", "b")
	m.send(2, 0, "b")
	m.send(0, 0, "c")
	m.end(1, seglog.Abort)
	m.end(2, seglog.Commit)
	m.send(0, 0, "c", "c")
	testkit.Roll(t, m.log)
	m.send(0, 0, "c")
	m.log = testkit.Reopen(t, m.log, seglog.Options{KeyIndex: true})
	m.require(m.log)

	path := filepath.Join(dir, "00000000000000000000.log")
	content := testkit.ReadFile(t, path)
	lastBatch := slices.Max(startsOf(t, content))
	for bit := range 8 * len(content) {
		if !testkit.InSample(bit) {
			continue
		}
		flipBit(t, path, bit)
		check := func(call string, want, got []string, err error) {
			if err != nil {
				require.ErrorIs(t, err, seglog.ErrCorrupt, "%s, byte %d, bit %d", call, bit/8, bit%8)
			} else if !slices.Equal(want, got) {
				t.Errorf("%s, byte %d, bit %d: got %q, want %q", call, bit/8, bit%8, got, want)
			}
		}
		m.compare(m.log, check)
		fresh, err := seglog.Open(dir, seglog.Options{ReadOnly: true})
		if check("Open", nil, nil, err); err == nil {
			m.compare(fresh, check)
			require.NoError(t, fresh.Close())
		}
		// Nothing within one file contradicts a higher base offset of its last batch.
		if at := bit/8 - lastBatch; at < 0 || at >= 8 {
			m.compareFile(path, check)
		}
		flipBit(t, path, bit)
	}
}

// compareFile is like compare, for the first segment by itself.
func (m *outcomes) compareFile(path string, check func(call string, want, got []string, err error)) {
	f, err := segment.OpenFile(path)
	if check("OpenFile", nil, nil, err); err != nil {
		return
	}
	defer f.Close()
	for i, want := range m.records[:len(m.records)-1] {
		if m.errs[i] != seglog.ErrNoRecord {
			r, err := f.Get(want.Offset)
			check(fmt.Sprint("File.Get ", i), []string{lineOf(want)}, []string{lineOf(r)}, err)
		}
	}
}

// With 16 bits of a CRC-32C, one in 65,536 single bits goes unnoticed. This test finds those of its record.
func TestACachedGetNoticesEachBitOfALargeRecord(t *testing.T) {
	dir := t.TempDir()
	l := testkit.OpenLog(t, dir, seglog.Options{})
	value := bytes.Repeat([]byte("v"), 64<<10)
	_, err := l.Append([]seglog.Record{{Value: value}, {}, {}, {}}, nil)
	require.NoError(t, err)
	testkit.Roll(t, l)
	path := filepath.Join(dir, "00000000000000000000.log")
	end := bytes.Index(testkit.ReadFile(t, path), value) + len(value)

	// A CRC is linear, so the effect of a bit depends only on its distance from the end. A header count follows the value.
	var bits []int
	effect := uint32(1)
	for distance := 1; distance <= 8*len(value); distance++ {
		if effect = effect>>1 ^ 0x82f63b78*(effect&1); distance > 8 && uint16(effect) == 0 {
			bits = append(bits, 8*(end+1)-distance)
		}
	}
	require.NotEmpty(t, bits)
	for _, bit := range bits {
		for range 8 {
			r, err := l.Get(0)
			require.NoError(t, err)
			require.True(t, bytes.Equal(value, r.Value))
		}
		flipBit(t, path, bit)
		_, err := l.Get(0)
		require.ErrorIs(t, err, seglog.ErrCorrupt, "bit %d", bit)
		flipBit(t, path, bit)
	}
}
