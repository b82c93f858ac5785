package read_test

import (
	"cmp"
	"errors"
	"fmt"
	"iter"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/testkit/effort"
	"github.com/seglog/seglog/segment"
)

// cutReaders read all of a log of 30 records with the timestamps 1 to 30, and return the offsets that they have seen.
var cutReaders = map[string]func(t *testing.T, l *seglog.Log) ([]int64, error){
	"Records": func(t *testing.T, l *seglog.Log) ([]int64, error) {
		return offsetsUntilError(l.Records(t.Context(), 0, nil))
	},
	"committed Records": func(t *testing.T, l *seglog.Log) ([]int64, error) {
		return offsetsUntilError(l.Records(t.Context(), 0, &seglog.IterOptions{Isolation: seglog.ReadCommitted}))
	},
	"RecordsBackward": func(t *testing.T, l *seglog.Log) ([]int64, error) {
		return offsetsUntilError(l.RecordsBackward(t.Context(), 0, nil))
	},
	"Batches": func(t *testing.T, l *seglog.Log) (found []int64, _ error) {
		for b, err := range l.Batches(t.Context(), 0, nil) {
			if err != nil {
				return found, err
			}
			found = append(found, b.BaseOffset())
		}
		return found, nil
	},
	"Cursor": func(t *testing.T, l *seglog.Log) (found []int64, _ error) {
		c := l.Cursor(nil)
		defer c.Close()
		for c.Next(t.Context()) {
			found = append(found, c.Record().Offset)
		}
		return found, c.Err()
	},
	"Count": func(t *testing.T, l *seglog.Log) ([]int64, error) {
		n, err := l.Count(t.Context(), 0, nil)
		return testkit.Span(0, n-1), err
	},
	"Read": eachOffset(func(_ *testing.T, l *seglog.Log, offset int64) (int64, error) {
		res, err := l.Read(offset, 1, nil)
		return res.NextOffset - 1, err
	}),
	"Get": eachOffset(func(_ *testing.T, l *seglog.Log, offset int64) (int64, error) {
		r, err := l.Get(offset)
		return r.Offset, err
	}),
	"RecordForTime": eachOffset(func(_ *testing.T, l *seglog.Log, offset int64) (int64, error) {
		r, _, err := l.RecordForTime(offset + 1)
		return r.Offset, err
	}),
	"OffsetForTime": eachOffset(func(_ *testing.T, l *seglog.Log, offset int64) (int64, error) {
		at, _, err := l.OffsetForTime(offset + 1)
		return at.Offset, err
	}),
	"MaxTimestamp": eachOffset(func(_ *testing.T, l *seglog.Log, offset int64) (int64, error) {
		r, _, err := l.RecordForTime(seglog.MaxTimestamp)
		return offset + r.Offset - 29, err
	}),
	"a range": eachOffset(func(t *testing.T, l *seglog.Log, offset int64) (int64, error) {
		return onlyOffset(l.Records(t.Context(), 0, between(offset+1, offset+2)))
	}),
	"a range backwards": eachOffset(func(t *testing.T, l *seglog.Log, offset int64) (int64, error) {
		return onlyOffset(l.RecordsBackward(t.Context(), 0, between(offset+1, offset+2)))
	}),
	"the count of a range": eachOffset(func(t *testing.T, l *seglog.Log, offset int64) (int64, error) {
		n, err := l.Count(t.Context(), 0, &seglog.IterOptions{Since: time.UnixMilli(offset + 1)})
		return 30 - n, err
	}),
	"RecordsByKey": eachOffset(func(t *testing.T, l *seglog.Log, offset int64) (int64, error) {
		return onlyOffset(l.RecordsByKey(t.Context(), fmt.Append(nil, offset), nil))
	}),
	"LatestByKey": eachOffset(func(t *testing.T, l *seglog.Log, offset int64) (int64, error) {
		r, _, err := l.LatestByKey(t.Context(), fmt.Append(nil, offset))
		return r.Offset, err
	}),
}

func offsetsUntilError(records iter.Seq2[seglog.Record, error]) (found []int64, _ error) {
	for r, err := range records {
		if err != nil {
			return found, err
		}
		found = append(found, r.Offset)
	}
	slices.Sort(found)
	return found, nil
}

func onlyOffset(records iter.Seq2[seglog.Record, error]) (int64, error) {
	found, err := offsetsUntilError(records)
	if len(found) != 1 {
		return -1, err
	}
	return found[0], err
}

// eachOffset makes a reader of a look-up. A wrong answer ends it without an error, also after an earlier error.
func eachOffset(find func(*testing.T, *seglog.Log, int64) (int64, error)) func(*testing.T, *seglog.Log) ([]int64, error) {
	return func(t *testing.T, l *seglog.Log) (found []int64, failed error) {
		for offset := range int64(30) {
			switch got, err := find(t, l, offset); {
			case err != nil:
				failed = cmp.Or(failed, err)
			case got != offset:
				return found, nil
			default:
				found = append(found, got)
			}
		}
		return found, failed
	}
}

// The second of three segments loses everything from one byte of a batch on: the file ends there, or has only zeros.
func TestNoReaderPassesTheLostEndOfASealedSegment(t *testing.T) {
	for _, interval := range []int{1, 4096} {
		for _, loss := range []string{"cut", "zeroed"} {
			for _, when := range []string{"before the open", "after the open", "after a read"} {
				t.Run(fmt.Sprint(interval, "/", loss, "/", when), func(t *testing.T) {
					t.Parallel()
					dir := writeThreeSegments(t, interval)
					path := testkit.SegmentFile(dir, 10, ".log")
					whole, err := os.ReadFile(path)
					require.NoError(t, err)
					size := len(whole) / 10
					for _, batch := range effort.Size([]int{5}, []int{0, 5, 9}) {
						for into := range size - 1 { // the last byte is zero
							damaged := slices.Clone(whole[:batch*size+into])
							if loss == "zeroed" {
								damaged = append(damaged, make([]byte, len(whole)-len(damaged))...)
							}
							overwrite(t, path, whole)
							checkLostEnd(t, dir, when, fmt.Sprintf("byte %d of batch %d", into, batch), func() { overwrite(t, path, damaged) })
						}
					}
				})
			}
		}
	}
}

// The last segment is cut under a read-only log, which may have closed that file meanwhile.
func TestNoReaderPassesTheLostEndOfTheLastSegment(t *testing.T) {
	preludes := map[string]func(t *testing.T, l *seglog.Log){
		"after the open": func(*testing.T, *seglog.Log) {},
		"after gets": func(t *testing.T, l *seglog.Log) {
			for _, offset := range []int64{25, 25, 0, 10, 0, 10, 0, 10} {
				_, err := l.Get(offset)
				require.NoError(t, err)
			}
		},
		"after all reads": func(t *testing.T, l *seglog.Log) {
			for name, read := range cutReaders {
				found, err := read(t, l)
				require.NoError(t, err)
				require.Len(t, found, 30, name)
			}
			require.Len(t, offsetsIn(t, l.Records(t.Context(), 0, &seglog.IterOptions{To: 20})), 20)
		},
	}
	for _, interval := range effort.Size([]int{4096}, []int{1, 4096}) {
		for _, mostOpen := range []int{0, 2} {
			for when, prelude := range preludes {
				t.Run(fmt.Sprint(interval, "/", mostOpen, "/", when), func(t *testing.T) {
					t.Parallel()
					dir := writeThreeSegments(t, interval)
					path := testkit.SegmentFile(dir, 20, ".log")
					whole, err := os.ReadFile(path)
					require.NoError(t, err)
					for _, size := range effort.Size([]int{len(whole) / 2}, []int{0, len(whole) / 2, len(whole)/2 + 20, len(whole) / 10 * 9}) {
						for name, read := range cutReaders {
							overwrite(t, path, whole)
							l := testkit.OpenLog(t, dir, seglog.Options{ReadOnly: true, MaxOpenSegments: mostOpen})
							prelude(t, l)
							overwrite(t, path, whole[:size])
							for _, state := range []string{"at first", "after a refresh"} {
								if found, err := read(t, l); !errors.Is(err, seglog.ErrCorrupt) && !slices.Equal(found, testkit.Span(0, 29)) {
									t.Errorf("%d bytes, %s: %s has %d of 30 records, and the error %v", size, state, name, len(found), err)
								}
								require.NoError(t, l.Refresh())
							}
							testkit.CloseLog(t, l)
						}
					}
				})
			}
		}
	}
}

func writeThreeSegments(t *testing.T, interval int) string {
	l := testkit.OpenLog(t, t.TempDir(), seglog.Options{Sync: seglog.SyncNever, IndexIntervalBytes: interval, RetentionTime: -1})
	for offset := range int64(30) {
		if offset == 10 || offset == 20 {
			testkit.Roll(t, l)
		}
		testkit.AppendEach(t, l, seglog.Record{Timestamp: offset + 1, Key: fmt.Append(nil, offset), Value: []byte("value")})
	}
	testkit.CloseLog(t, l)
	return l.Dir()
}

// overwrite keeps the file, as damage does.
func overwrite(t *testing.T, path string, data []byte) {
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	require.NoError(t, err)
	_, err = f.Write(data)
	require.NoError(t, errors.Join(err, f.Truncate(int64(len(data))), f.Close()))
}

func checkLostEnd(t *testing.T, dir, when, place string, damage func()) {
	if when == "before the open" {
		damage()
	}
	l, err := seglog.Open(dir, seglog.Options{ReadOnly: true})
	require.NoError(t, err, place)
	defer l.Close()
	if when == "after a read" {
		require.Len(t, testkit.ReadAll(t, l, 0), 30)
	}
	if when != "before the open" {
		damage()
	}
	for name, read := range cutReaders {
		if found, err := read(t, l); !errors.Is(err, seglog.ErrCorrupt) && !slices.Equal(found, testkit.Span(0, 29)) {
			t.Errorf("%s: %s has %d of 30 records, and the error %v", place, name, len(found), err)
		}
	}
	f, err := segment.OpenFile(filepath.Join(dir, "00000000000000000010.log"))
	require.NoError(t, err, place)
	defer f.Close()
	if found, err := offsetsUntilError(f.Records(10)); !errors.Is(err, seglog.ErrCorrupt) {
		t.Errorf("%s: a File has %d of 10 records, and the error %v", place, len(found), err)
	}
}
