package testkit

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"path/filepath"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/record"
	"github.com/stretchr/testify/require"
)

// IndexEntry is an entry of a .index file. TimeEntry is an entry of a .timeindex file.
type IndexEntry struct{ Offset, Position int64 }

type TimeEntry struct{ Timestamp, Offset int64 }

func IndexEntries(t TB, dir string, base int64) []IndexEntry {
	t.Helper()
	data := ReadFile(t, SegmentFile(dir, base, ".index"))
	require.Zero(t, len(data)%8)
	entries := []IndexEntry{}
	for ; len(data) > 0; data = data[8:] {
		entries = append(entries, IndexEntry{
			base + int64(int32(binary.BigEndian.Uint32(data))), int64(int32(binary.BigEndian.Uint32(data[4:])))})
	}
	return entries
}

func TimeEntries(t TB, dir string, base int64) []TimeEntry {
	t.Helper()
	data := ReadFile(t, SegmentFile(dir, base, ".timeindex"))
	require.Zero(t, len(data)%12)
	entries := []TimeEntry{}
	for ; len(data) > 0; data = data[12:] {
		entries = append(entries, TimeEntry{
			int64(binary.BigEndian.Uint64(data)), base + int64(int32(binary.BigEndian.Uint32(data[8:])))})
	}
	return entries
}

// Stored is a batch together with its position in a file.
type Stored struct {
	Position int64
	record.Batch
}

// BatchesOf parses a .log file directly with package record, without opening the log.
func BatchesOf(t TB, dir string, base int64) []Stored {
	t.Helper()
	return ParseAll(t, ReadFile(t, SegmentFile(dir, base, ".log")))
}

func ParseAll(t TB, data []byte) []Stored {
	t.Helper()
	var all []Stored
	for pos := 0; pos < len(data) && len(bytes.Trim(data[pos:], "\x00")) > 0; { // zeros follow if the log was not closed
		b, err := record.Parse(data[pos:])
		require.NoError(t, err)
		require.NoError(t, b.Check())
		all = append(all, Stored{int64(pos), b})
		pos += b.Size()
	}
	return all
}

// RequireSound checks the files of a closed log against the rules of the format: checksums are valid,
// offsets increase within and across segments, and every index entry matches the batches. These checks
// use only package record, so they are independent of the log's own code.
func RequireSound(t TB, dir string) {
	t.Helper()
	next := int64(0)
	logs, err := filepath.Glob(filepath.Join(dir, "*.log"))
	require.NoError(t, err)
	require.NotEmpty(t, logs)
	for _, path := range logs {
		var base int64
		_, err := fmt.Sscanf(filepath.Base(path), "%020d.log", &base)
		require.NoError(t, err)
		require.GreaterOrEqual(t, base, next, "segment %d overlaps the one before", base)
		next = RequireSoundSegment(t, dir, base)
	}
	// Also require that seglog.Verify finds no damage.
	report, err := seglog.Verify(t.Context(), dir, seglog.VerifyOptions{Jobs: 1})
	require.NoError(t, err)
	require.Zero(t, report.Damage, "%+v", report.Problems)
}

func RequireSoundSegment(t TB, dir string, base int64) (next int64) {
	t.Helper()
	batches := BatchesOf(t, dir, base)
	starts := map[int64]record.Batch{}
	next = base
	for _, b := range batches {
		first, err := b.FirstOffset(nil)
		require.NoError(t, err)
		require.GreaterOrEqual(t, first, next, "batch at %d of segment %d", b.Position, base)
		next = b.NextOffset()
		starts[b.Position] = b.Batch
	}
	last := IndexEntry{base - 1, -1}
	for i, e := range IndexEntries(t, dir, base) {
		b, ok := starts[e.Position]
		require.True(t, ok, "segment %d, index entry %d: no batch at %d", base, i, e.Position)
		require.LessOrEqual(t, b.BaseOffset(), e.Offset, "segment %d, index entry %d", base, i)
		require.Greater(t, e.Offset, last.Offset)
		require.Greater(t, e.Position, last.Position)
		last = e
	}
	requireSoundTimes(t, dir, base, batches)
	return next
}

// requireSoundTimes checks a time index. No record at or before an entry's offset may be newer than
// the entry's timestamp, and the last entry must hold the segment's largest timestamp.
func requireSoundTimes(t TB, dir string, base int64, batches []Stored) {
	t.Helper()
	entries := TimeEntries(t, dir, base)
	newest := int64(-1)
	for _, b := range batches {
		newest = max(newest, b.MaxTimestamp())
	}
	if n := len(entries); n > 0 {
		require.Equal(t, newest, entries[n-1].Timestamp, "last time index entry of segment %d", base)
	} else {
		require.Negative(t, newest, "segment %d has no time index entry", base)
	}
	for i, e := range entries {
		if i > 0 {
			require.Greater(t, e.Timestamp, entries[i-1].Timestamp)
			require.GreaterOrEqual(t, e.Offset, entries[i-1].Offset)
		}
		for _, b := range batches {
			if b.LastOffset() <= e.Offset {
				require.LessOrEqual(t, b.MaxTimestamp(), e.Timestamp, "segment %d, time index entry %d", base, i)
			}
		}
	}
}
