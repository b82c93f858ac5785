package read_test

import (
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/segment"
)

// eachWriter runs a test beside each kind of writer of the segment at path.
func eachWriter(t *testing.T, test func(t *testing.T, path string, add func(record.Record) error)) {
	t.Run("File", func(t *testing.T) {
		f, err := segment.CreateFile(t.TempDir(), 0, nil)
		require.NoError(t, err)
		defer f.Close()
		test(t, f.Path(), func(r record.Record) error {
			_, err := f.Append(r)
			return err
		})
	})
	beside := func(t *testing.T, l *seglog.Log) {
		test(t, testkit.SegmentFile(l.Dir(), 0, ".log"), func(r record.Record) error {
			_, err := l.Append([]record.Record{r}, nil)
			return err
		})
	}
	t.Run("Log", func(t *testing.T) { beside(t, testkit.OpenLog(t, t.TempDir(), testkit.Quick)) })
	t.Run("Dir", func(t *testing.T) {
		beside(t, testkit.Create(t, testkit.OpenDir(t, t.TempDir(), testkit.Manual), "orders", 0))
	})
}

func writeAt(t *testing.T, path string, position int64, data []byte) {
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	require.NoError(t, err)
	defer f.Close()
	_, err = f.WriteAt(data, position)
	require.NoError(t, err)
}

func TestOpenFileEndsBeforeTheBatchInProgress(t *testing.T) {
	eachWriter(t, func(t *testing.T, path string, add func(record.Record) error) {
		require.NoError(t, add(testkit.One(1, "whole")))
		end := openFile(t, path).Size()
		next := testkit.PlainBatch(t, 1, 3)
		for _, written := range []int{9, 30, record.HeaderSize, len(next) - 3} {
			writeAt(t, path, end, next[:written])
			f := openFile(t, path)
			got, err := recordsOf(f, 0)
			require.NoError(t, err)
			require.Len(t, got, 1)
			require.EqualValues(t, 1, f.NextOffset())
			_, err = f.Get(1)
			require.ErrorIs(t, err, segment.ErrNotFound)
		}
	})
}

func TestOpenFileBesideAWriterStillReportsDamage(t *testing.T) {
	f, _ := randomFile(t, 3, nil)
	writeAt(t, f.Path(), f.Size()-2, []byte("x"))
	_, err := recordsOf(openFile(t, f.Path()), 0)
	require.ErrorIs(t, err, segment.ErrCorrupt)

	l := testkit.OpenLog(t, t.TempDir(), seglog.Options{AheadBytes: -1})
	testkit.AppendEach(t, l, testkit.Many(3, 1)...)
	testkit.Roll(t, l)
	l = testkit.Reopen(t, l, seglog.Options{})
	sealed := filepath.Join(l.Dir(), "00000000000000000000.log")
	require.NoError(t, os.Truncate(sealed, testkit.FileSize(t, sealed)-3))
	_, err = recordsOf(openFile(t, sealed), 0)
	require.ErrorIs(t, err, segment.ErrCorrupt)
}

func TestOpenFileHasEveryAcknowledgedRecordOfARunningWriter(t *testing.T) {
	eachWriter(t, func(t *testing.T, path string, add func(record.Record) error) {
		const records = 400
		var acknowledged atomic.Int64
		var writer sync.WaitGroup
		defer writer.Wait()
		writer.Go(func() {
			noise := testkit.Noise(90_000)
			for i := range records {
				assert.NoError(t, add(record.Record{Value: noise[:i*7919%len(noise)]}))
				acknowledged.Add(1)
			}
		})
		for least := int64(0); least < records; {
			least = acknowledged.Load()
			f, err := segment.OpenFile(path)
			require.NoError(t, err)
			from := max(0, least-1)
			got, err := recordsOf(f, from)
			require.NoError(t, f.Close())
			require.NoError(t, err)
			require.GreaterOrEqual(t, f.NextOffset(), least)
			require.Len(t, got, int(f.NextOffset()-from))
		}
	})
}
