package testkit

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/logtest"
	"github.com/stretchr/testify/require"
)

// AheadLog is a log on a simulated disk, which supports preallocation on every system.
type AheadLog struct {
	*seglog.Log
	t    *testing.T
	Disk *logtest.Disk
	Next int
}

func OpenAhead(t *testing.T, disk *logtest.Disk, opts seglog.Options) *AheadLog {
	t.Helper()
	opts.FS = disk.FS()
	l, err := seglog.Open("log", opts)
	require.NoError(t, err)
	t.Cleanup(func() { l.Close() })
	return &AheadLog{Log: l, t: t, Disk: disk}
}

// Fill appends n records, each a batch of about 180 bytes.
func (l *AheadLog) Fill(n int) {
	l.t.Helper()
	for range n {
		l.Next++
		_, err := l.Append([]seglog.Record{{Timestamp: 5, Value: fmt.Appendf(nil, "%0100d", l.Next)}}, nil)
		require.NoError(l.t, err)
	}
}

var Roomy = seglog.Options{Sync: seglog.SyncNever, TimestampAfterMax: -1, AheadBytes: 64 << 10}

type ExpectedLookup struct {
	Timestamp, Offset, Found int64
}

// FirstSince is the reference implementation of a lookup by time. It finds the first record whose
// timestamp is >= the given timestamp and is not negative.
func FirstSince(records []seglog.Record, timestamp int64) ExpectedLookup {
	for _, r := range records {
		if r.Timestamp >= timestamp && r.Timestamp >= 0 {
			return ExpectedLookup{timestamp, r.Offset, r.Timestamp}
		}
	}
	return ExpectedLookup{timestamp, -1, -1}
}

// Dense holds options that give an index entry to every batch except the first of each segment.
var Dense = seglog.Options{IndexIntervalBytes: 1, Sync: seglog.SyncNever, TimestampAfterMax: -1}

// SealedAndActive creates a closed log and returns its directory. The log has a sealed segment at
// offset 0 and an active segment at offset 10. Each has ten one-record batches, indexed as with Dense.
// Each record's timestamp is start + offset.
func SealedAndActive(t testing.TB, start int64) string {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "orders-0")
	l, err := seglog.Open(dir, Dense)
	require.NoError(t, err)
	AppendEach(t, l, Many(10, start)...)
	_, err = l.Roll()
	require.NoError(t, err)
	AppendEach(t, l, Many(10, start+10)...)
	CloseLog(t, l)
	return dir
}

// RequireTwenty checks that the 20 records written by SealedAndActive can be found by offset and by
// time.
func RequireTwenty(t testing.TB, l *seglog.Log, start int64) {
	t.Helper()
	require.Equal(t, Span(0, 19), OffsetsOf(ReadAll(t, l, 0)))
	for o := range int64(20) {
		r, err := l.GetUncommitted(o)
		require.NoError(t, err)
		require.Equal(t, start+o, r.Timestamp)
		require.Equal(t, o, OffsetForTime(t, l, start+o))
	}
	require.Equal(t, int64(-1), OffsetForTime(t, l, start+20))
}

func OffsetsOf(records []seglog.Record) []int64 {
	list := []int64{}
	for _, r := range records {
		list = append(list, r.Offset)
	}
	return list
}

// Noise returns n pseudo-random bytes, which are the same on every call.
func Noise(n int) []byte {
	b := make([]byte, n)
	x := uint64(88172645463325252)
	for i := range b {
		x ^= x << 13
		x ^= x >> 7
		x ^= x << 17
		b[i] = byte(x >> 32)
	}
	return b
}

// Meanwhile is a context that calls Do during the second call to Err. A log makes that call in the
// middle of a read, so a test can use Do to change the log at that moment.
type Meanwhile struct {
	context.Context
	Asked int
	Do    func()
}

func (m *Meanwhile) Err() error {
	m.Asked++
	if m.Asked == 2 {
		m.Do()
	}
	return m.Context.Err()
}

// OpenBeside opens a log a second time, read-only, as another process would.
func OpenBeside(t *testing.T, l *seglog.Log, opts seglog.Options) *seglog.Log {
	t.Helper()
	opts.ReadOnly = true
	return OpenLog(t, l.Dir(), opts)
}

// FiveSegments appends 5 segments of 10 records each to a log. The last segment stays active.
func FiveSegments(t *testing.T, l *seglog.Log) {
	t.Helper()
	for i := range int64(5) {
		if i > 0 {
			Roll(t, l)
		}
		AppendEach(t, l, Many(10, 10*i)...)
	}
}

const Day = 24 * time.Hour

// Kafka returns a path under testdata/kafka, which holds files written by real brokers.
func Kafka(elem ...string) string {
	return filepath.Join(moduleRoot(), "testdata", "kafka", filepath.Join(elem...))
}

// moduleRoot returns the nearest directory that contains testdata/kafka, searching upward from the
// working directory.
var moduleRoot = sync.OnceValue(func() string {
	dir, _ := os.Getwd()
	for ; dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		if _, err := os.Stat(filepath.Join(dir, "testdata", "kafka", "README.md")); err == nil {
			break
		}
	}
	return dir
})
