// Package specimen makes closed logs for the tests of verify and repair, and damages their files.
package specimen

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
	"testing"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/record"
	"github.com/stretchr/testify/require"
)

// A Log is a directory that a test damages.
type Log struct {
	T   testing.TB
	Dir string
}

// New creates a closed log with the given number of batches and of records per batch. The records have
// consecutive timestamps. Every batch except the first of a segment has an index entry.
func New(t testing.TB, batches, records int, segmentBytes int64) Log {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "orders-0")
	l, err := seglog.Open(dir, seglog.Options{SegmentBytes: segmentBytes, IndexIntervalBytes: 1, Sync: seglog.SyncNever})
	require.NoError(t, err)
	n := 0
	for range batches {
		set := make([]seglog.Record, records)
		for i := range set {
			set[i] = seglog.Record{Timestamp: int64(1000 + n), Key: fmt.Appendf(nil, "k%03d", n), Value: fmt.Appendf(nil, "value %03d", n)}
			n++
		}
		_, err := l.Append(set, nil)
		require.NoError(t, err)
	}
	require.NoError(t, l.Close())
	return Log{t, dir}
}

func Copy(t testing.TB, from string) Log {
	t.Helper()
	dir := filepath.Join(t.TempDir(), filepath.Base(from))
	require.NoError(t, os.CopyFS(dir, os.DirFS(from)))
	return Log{t, dir}
}

func (v Log) Path(name string) string { return filepath.Join(v.Dir, name) }

func (v Log) Read(name string) []byte {
	v.T.Helper()
	data, err := os.ReadFile(v.Path(name))
	require.NoError(v.T, err)
	return data
}

func (v Log) Write(name string, data []byte) {
	v.T.Helper()
	require.NoError(v.T, os.WriteFile(v.Path(name), data, 0o644))
}

func (v Log) Edit(name string, change func(data []byte) []byte) {
	v.T.Helper()
	v.Write(name, change(v.Read(name)))
}

func (v Log) Remove(name string) {
	v.T.Helper()
	require.NoError(v.T, os.Remove(v.Path(name)))
}

func (v Log) Verify(opts seglog.VerifyOptions) seglog.VerifyReport {
	v.T.Helper()
	r, err := seglog.Verify(v.T.Context(), v.Dir, opts)
	require.NoError(v.T, err)
	return r
}

// Lines returns one line for each problem in r, with its severity, kind and message.
func Lines(r seglog.VerifyReport) []string {
	var all []string
	for _, p := range r.Problems {
		all = append(all, p.Severity.String()+" "+p.Kind+" "+p.String())
	}
	return all
}

func KindsOf(r seglog.VerifyReport) []string {
	var all []string
	for _, p := range r.Problems {
		all = append(all, p.Kind)
	}
	return all
}

// Positions returns the start position of each batch in the content of a .log file, followed by the
// end position of the last batch.
func Positions(t testing.TB, log []byte) []int64 {
	t.Helper()
	var all []int64
	at := 0
	for ; at < len(log); all = append(all, int64(at)) {
		b, err := record.Parse(log[at:])
		require.NoError(t, err)
		if len(all) > 0 {
			all = all[:len(all):len(all)]
		}
		at += b.Size()
	}
	starts := []int64{0}
	return append(starts, all...)
}

var (
	FirstLog       = layout.LogName(0)
	FirstIndex     = layout.OffsetIndexName(0)
	FirstTimeIndex = layout.TimeIndexName(0)
)

// Flip returns an edit that inverts one bit of the byte at the given position.
func Flip(at int64, bit int) func([]byte) []byte {
	return func(data []byte) []byte {
		data[at] ^= 1 << bit
		return data
	}
}

func Put(at int64, b ...byte) func([]byte) []byte {
	return func(data []byte) []byte {
		copy(data[at:], b)
		return data
	}
}

func Grow(n int) func([]byte) []byte {
	return func(data []byte) []byte { return append(data, make([]byte, n)...) }
}

// Seal returns an edit that recomputes the checksum of the magic 2 batch at pos.
func Seal(pos int64) func([]byte) []byte {
	return func(data []byte) []byte {
		size := int64(binary.BigEndian.Uint32(data[pos+8:])) + record.LogOverhead
		sum := crc32.Checksum(data[pos+21:pos+size], crc32.MakeTable(crc32.Castagnoli))
		binary.BigEndian.PutUint32(data[pos+17:], sum)
		return data
	}
}

var KafkaDirs = []string{testkit.Kafka("4.3.1"), testkit.Kafka("4.3.1-recovered")}

func Partitions(t testing.TB, root string) []string {
	t.Helper()
	entries, err := os.ReadDir(root)
	require.NoError(t, err)
	var all []string
	for _, e := range entries {
		if e.IsDir() {
			all = append(all, filepath.Join(root, e.Name()))
		}
	}
	require.NotEmpty(t, all)
	return all
}
