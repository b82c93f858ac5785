package read_test

import (
	"context"
	"fmt"
	"iter"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
)

// A slowRead yields the offsets that a reader gets from an offset on.
type slowRead func(ctx context.Context, l *seglog.Log, from int64, opts seglog.IterOptions) iter.Seq2[int64, error]

var slowReads = map[string]slowRead{
	"Records": func(ctx context.Context, l *seglog.Log, from int64, opts seglog.IterOptions) iter.Seq2[int64, error] {
		return offsetsOfRecords(l.Records(ctx, from, &opts))
	},
	"Batches": func(ctx context.Context, l *seglog.Log, from int64, opts seglog.IterOptions) iter.Seq2[int64, error] {
		return func(yield func(int64, error) bool) {
			for b, err := range l.Batches(ctx, from, &opts) {
				if err != nil {
					yield(0, err)
				} else if !yield(b.BaseOffset(), nil) {
					return
				}
			}
		}
	},
	"Cursor": func(ctx context.Context, l *seglog.Log, from int64, opts seglog.IterOptions) iter.Seq2[int64, error] {
		return func(yield func(int64, error) bool) {
			c := l.Cursor(&opts)
			defer c.Close()
			for ok := c.Seek(ctx, from); ok; ok = c.Next(ctx) {
				if !yield(c.Record().Offset, nil) {
					return
				}
			}
			if c.Err() != nil {
				yield(0, c.Err())
			}
		}
	},
}

func offsetsOfRecords(records iter.Seq2[seglog.Record, error]) iter.Seq2[int64, error] {
	return func(yield func(int64, error) bool) {
		for r, err := range records {
			if !yield(r.Offset, err) {
				return
			}
		}
	}
}

// pausing reads to the end or up to offset 5, and calls pause after the first record.
func pausing(offsets iter.Seq2[int64, error], pause func()) (found []int64, _ error) {
	for offset, err := range offsets {
		if err != nil {
			return found, err
		}
		if found = append(found, offset); len(found) == 1 {
			pause()
		}
		if offset == 5 {
			break
		}
	}
	return found, nil
}

// deletedAnn has a segment for each record, which compaction does not merge. The record 3 deletes the record 0, and the
// timestamps are 1000 plus the offset.
type deletedAnn struct {
	t              *testing.T
	writer, reader *seglog.Log
}

func newDeletedAnn(t *testing.T, readOnly, keyIndex bool) deletedAnn {
	opts := testkit.Compacted
	opts.SegmentBytes, opts.KeyIndex = 1000, keyIndex
	w := testkit.OpenSized(t, t.TempDir(), opts)
	for offset, key := range []string{"ann", "bob", "cy", "ann", "dan", "eve"} {
		r := seglog.Record{Timestamp: 1000 + int64(offset), Key: []byte(key), Value: make([]byte, 600)}
		if offset == 3 {
			r.Value = nil
		}
		testkit.AppendEach(t, w, r)
		testkit.Roll(t, w)
	}
	if readOnly {
		testkit.CloseLog(t, w) // otherwise the reader opens the unsynced segments, and keeps their files
		w = testkit.OpenSized(t, w.Dir(), opts)
		return deletedAnn{t, w, testkit.OpenLog(t, w.Dir(), seglog.Options{ReadOnly: true, KeyIndex: keyIndex})}
	}
	return deletedAnn{t, w, w}
}

func (d deletedAnn) compact() { testkit.Compact(d.t, d.writer, nil) }

func (d deletedAnn) expire() {
	d.compact()
	testkit.Compact(d.t, d.writer, &seglog.CompactOptions{DeleteRetention: -1})
	_, err := d.writer.Get(3)
	require.ErrorIs(d.t, err, seglog.ErrNoRecord)
}

func (d deletedAnn) requireTold(found []int64, err error) {
	d.t.Helper()
	require.ErrorIs(d.t, err, seglog.ErrTombstoneExpired, "after %v", found)
}

func TestAnIterationThatHasMissedATombstoneFails(t *testing.T) {
	for kind, read := range slowReads {
		for name, opts := range map[string]seglog.IterOptions{
			"plain": {}, "following": {Follow: true}, "up to it": {To: 4}, "skipping damage": {SkipDamaged: true},
			"range": {Since: time.UnixMilli(1000), Until: time.UnixMilli(1004)},
		} {
			for _, readOnly := range []bool{false, true} {
				t.Run(fmt.Sprint(kind, "/", name, "/", readOnly), func(t *testing.T) {
					d := newDeletedAnn(t, readOnly, false)
					d.requireTold(pausing(read(t.Context(), d.reader, 0, opts), d.expire))

					found, err := pausing(read(t.Context(), d.reader, 1, opts), func() {})
					require.NoError(t, err, "the next iteration")
					require.EqualValues(t, 1, found[0])
				})
			}
		}
		t.Run(kind+"/below a later one", func(t *testing.T) {
			d := newDeletedAnn(t, false, false)
			testkit.AppendEach(t, d.writer, seglog.Record{Key: []byte("other")})
			testkit.Put(t, d.writer, "last", "value")
			testkit.Roll(t, d.writer)
			d.requireTold(pausing(read(t.Context(), d.reader, 0, seglog.IterOptions{To: 5}), d.expire))
		})
	}
}

func TestAnIterationThatCannotHaveMissedATombstoneGoesOn(t *testing.T) {
	for kind, read := range slowReads {
		for _, readOnly := range []bool{false, true} {
			for name, c := range map[string]struct {
				from   int64
				opts   seglog.IterOptions
				before func(deletedAnn)
				last   int64
			}{
				"it has the tombstone":         {from: 3, last: 5},
				"it ends before the tombstone": {opts: seglog.IterOptions{To: 3}, last: 2},
				"the value was gone":           {before: deletedAnn.compact, last: 5},
				"both were gone":               {before: deletedAnn.expire, last: 5},
			} {
				t.Run(fmt.Sprint(kind, "/", name, "/", readOnly), func(t *testing.T) {
					d := newDeletedAnn(t, readOnly, false)
					if c.before != nil {
						c.before(d)
					}
					if readOnly && name != "both were gone" {
						require.NoError(t, d.reader.Refresh())
					}
					found, err := pausing(read(t.Context(), d.reader, c.from, c.opts), d.expire)
					require.NoError(t, err)
					require.Equal(t, c.last, found[len(found)-1])
				})
			}
		}
	}
}

func TestRecordsByKeyFailsOnlyIfItsKeyMayHaveLostATombstone(t *testing.T) {
	for _, readOnly := range []bool{false, true} {
		for _, keyIndex := range []bool{false, true} {
			byKey := func(key string, opts *seglog.KeyOptions) (deletedAnn, []int64, error) {
				d := newDeletedAnn(t, readOnly, keyIndex)
				found, err := pausing(offsetsOfRecords(d.reader.RecordsByKey(t.Context(), []byte(key), opts)), d.expire)
				return d, found, err
			}
			d, found, err := byKey("ann", nil)
			if err != nil || len(found) < 2 { // it may have read both records at once
				d.requireTold(found, err)
			}
			_, found, err = byKey("bob", nil)
			require.NoError(t, err)
			require.Equal(t, []int64{1}, found)
			_, _, err = byKey("ann", &seglog.KeyOptions{To: 3})
			require.NoError(t, err)
			_, found, err = byKey("ann", &seglog.KeyOptions{NewestFirst: true})
			require.NoError(t, err)
			require.EqualValues(t, 3, found[0])
		}
	}
}

func TestACursorThatHasGoneBackwardsNeedsTheTombstonesAhead(t *testing.T) {
	d := newDeletedAnn(t, false, false)
	c := d.reader.Cursor(nil)
	defer c.Close()
	require.True(t, c.SeekBefore(t.Context(), 1))
	d.expire()
	require.False(t, c.Next(t.Context()))
	require.ErrorIs(t, c.Err(), seglog.ErrTombstoneExpired)
}

func TestAReadOnlyLogReturnsNoOldValueWhoseTombstoneHasExpired(t *testing.T) {
	d := newDeletedAnn(t, true, false)
	_, err := d.reader.Get(0) // its file stays open
	require.NoError(t, err)
	d.expire()
	found := offsetsIn(t, d.reader.RecordsBackward(t.Context(), seglog.FromStart, nil))
	if found[len(found)-1] == 0 {
		require.Contains(t, found, int64(3))
	}
}
