// Package embedding_test tests what applications build on: keys, conditional appends, size limits,
// backups and defaults.
package embedding_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/testkit/effort"
	"github.com/seglog/seglog/internal/testkit/level"
	"github.com/seglog/seglog/logtest"
	"github.com/seglog/seglog/record"
)

func kv(key, value string) []seglog.Record {
	return []seglog.Record{{Key: []byte(key), Value: []byte(value)}}
}

// ok fails the test on an error: ok(t)(l.Append(...)).
func ok(t testing.TB) func(any, error) {
	return func(_ any, err error) {
		t.Helper()
		require.NoError(t, err)
	}
}

func inMemory() seglog.Options {
	return seglog.Options{FS: logtest.NewDisk(logtest.DiskOptions{}).FS(), SegmentIndexBytes: 4096, AheadBytes: -1, Sync: seglog.SyncNever}
}

func byKey(t *testing.T, l *seglog.Log, key string, opts *seglog.KeyOptions) (offsets []int64) {
	t.Helper()
	for r, err := range l.RecordsByKey(t.Context(), []byte(key), opts) {
		require.NoError(t, err)
		offsets = append(offsets, r.Offset)
	}
	return offsets
}

// requireLookupMatchesScan compares look-ups with a plain scan of the log.
func requireLookupMatchesScan(t *testing.T, l *seglog.Log, key string) {
	t.Helper()
	var want []int64
	var to int64 // only for a hanging transaction, at which a search fails
	for r, err := range l.Records(t.Context(), seglog.FromStart, &seglog.IterOptions{To: seglog.Before(testkit.Stable(t, l))}) {
		if err != nil {
			t.Fatal(err)
		}
		if r.Key != nil && string(r.Key) == key {
			want = append(want, r.Offset)
		}
	}
	// Beyond the last stable offset, only an open transaction that has written the key ends the result.
	for r, err := range l.Records(t.Context(), testkit.Stable(t, l), &seglog.IterOptions{Isolation: seglog.ReadUncommitted}) {
		require.NoError(t, err)
		if r.Key == nil || string(r.Key) != key {
			continue
		}
		if _, err := l.Get(r.Offset); errors.Is(err, seglog.ErrTransactionOpen) {
			if hanging := new(seglog.HangingTransactionError); errors.As(err, &hanging) {
				to = seglog.Before(r.Offset)
			}
			break
		} else if !errors.Is(err, seglog.ErrAborted) {
			want = append(want, r.Offset)
		}
	}
	require.Equal(t, want, byKey(t, l, key, &seglog.KeyOptions{To: to}))
	if n := len(want); n > 2 {
		require.Equal(t, want[1:n-1], byKey(t, l, key, &seglog.KeyOptions{From: want[1], To: want[n-1]}))
	}
	slices.Reverse(want)
	require.Equal(t, want, byKey(t, l, key, &seglog.KeyOptions{NewestFirst: true, To: to}))
}

func TestRecordsByKeyFollowsEveryChangeOfTheLog(t *testing.T) {
	for seed := range level.Seeds(6) {
		rng, opts := rand.New(rand.NewPCG(seed, 0)), inMemory()
		opts.KeyIndex, opts.SegmentBytes, opts.CleanupPolicy = true, 2000, seglog.CleanupCompact
		opts.Compression = []record.Codec{record.None, record.Snappy}[seed%2]
		l := testkit.OpenLog(t, "log", opts)
		key := func() string { return strings.Repeat("k", rng.IntN(6)) }
		for step := range 250 {
			at, value := l.Offsets(), strconv.Itoa(step)
			switch rng.IntN(16) {
			case 0:
				require.NoError(t, l.ForceTruncateTo(max(at.Start, at.End-rng.Int64N(9))))
			case 1:
				require.NoError(t, l.DeleteBefore(min(at.End, at.Start+rng.Int64N(9))))
			case 2:
				ok(t)(l.Compact(t.Context(), nil))
			case 3: // also without the index, whose files then go stale
				opts.KeyIndex = rng.IntN(3) > 0
				l = testkit.Reopen(t, l, opts)
			case 4:
				p := seglog.Producer{ID: int64(step), Transactional: true}
				ok(t)(l.Append(kv(key(), value), &seglog.AppendOptions{Producer: &p}))
				ok(t)(l.EndTransaction(p, seglog.TransactionResult(rng.IntN(2)), nil))
			case 5, 6, 7:
				requireLookupMatchesScan(t, l, key())
				open, err := l.Transactions() // a truncation may have removed a marker
				require.NoError(t, err)
				for _, o := range open {
					ok(t)(l.AbortTransaction(o.ProducerID, nil))
				}
			default:
				ok(t)(l.Append(slices.Concat(kv(key(), value), kv(key(), value)), nil))
			}
		}
	}
}

// countingFS is a file system as a user would write one, with public names only.
type countingFS struct {
	seglog.FS
	read *atomic.Int64
}

type countingFile struct {
	seglog.File
	read *atomic.Int64
}

func (c countingFS) OpenFile(name string, flag int, perm os.FileMode) (seglog.File, error) {
	f, err := c.FS.OpenFile(name, flag, perm)
	if err != nil || filepath.Ext(name) != ".log" {
		return f, err
	}
	return countingFile{f, c.read}, nil
}

func (c countingFile) ReadAt(b []byte, at int64) (int, error) {
	c.read.Add(int64(len(b)))
	return c.File.ReadAt(b, at)
}

func TestKeyIndexReducesReadsAndIsRebuiltIfLostOrCorrupt(t *testing.T) {
	effort.Slow(t)
	var read atomic.Int64
	opts := seglog.Options{KeyIndex: true, Sync: seglog.SyncNever, LookupBytes: -1, FS: countingFS{seglog.OSFS(), &read}}
	l := testkit.OpenLog(t, t.TempDir(), opts)
	batch, now := make([]seglog.Record, 100), time.Now().UnixMilli()
	for i := range 280_000 {
		// An open reads all batches that have the newest timestamp, so their number must not depend on the clock.
		batch[i%100].Timestamp = now - 2800 + int64(i/100)
		if batch[i%100].Key = strconv.AppendInt(nil, int64(i%100_000), 10); i%100 == 99 {
			batch[0].Key, batch[1].Key = []byte("hot"), nil
			ok(t)(l.Append(batch, nil))
		}
	}
	want := []int64{70_077, 170_077, 270_077}
	requireLookupMatchesScan(t, l, "hot")
	for name, spoil := range map[string]func(string){
		"whole":   func(string) {},
		"removed": func(f string) { require.NoError(t, os.Remove(f)) },
		"header":  func(f string) { testkit.Edit(t, f, func(b []byte) []byte { b[30]++; return b }) },
		"entries": func(f string) { testkit.Edit(t, f, func(b []byte) []byte { clear(b[len(b)/6:]); return b }) },
	} {
		require.NoError(t, l.Close())
		files, _ := filepath.Glob(filepath.Join(l.Dir(), "*.keyindex"))
		require.Len(t, files, 3)
		spoil(files[1])
		l = testkit.OpenLog(t, l.Dir(), opts)
		require.Equal(t, want, byKey(t, l, "70077", nil), name)

		read.Store(0)
		l = testkit.Reopen(t, l, opts)
		require.Equal(t, want, byKey(t, l, "70077", nil), name)
		require.Empty(t, byKey(t, l, "", nil), "a null key is not an empty one")
		require.Less(t, read.Load(), testkit.Stats(t, l).Size/10, name)
	}
	for _, p := range findings(t, opts.FS, l.Dir()) {
		require.NotContains(t, p.File, ".keyindex")
	}
	opts.ReadOnly = true
	reader := testkit.OpenLog(t, l.Dir(), opts)
	require.Equal(t, want, byKey(t, reader, "70077", nil))
	require.NoError(t, l.TruncateTo(279_900))
	ok(t)(l.Append(append(kv("70077", ""), batch...), nil))
	require.NoError(t, reader.Refresh())
	require.Equal(t, append(want, 279_900), byKey(t, reader, "70077", nil))
}

func TestConflictErrorReportsTheActualOffset(t *testing.T) {
	l := testkit.OpenLog(t, "log", inMemory())
	a := []byte("a")
	try := func(c seglog.Condition, p *seglog.Producer) (conflict *seglog.ConflictError) {
		if _, err := l.AppendAsyncWith(kv("a", "v"), &seglog.AppendOptions{If: c, Producer: p}); err != nil {
			require.ErrorIs(t, err, seglog.ErrConflict)
			require.ErrorAs(t, err, &conflict)
		}
		return conflict
	}
	require.Equal(t, &seglog.ConflictError{Key: a, Expected: 0, Actual: seglog.NoOffset}, try(seglog.KeyAt(a, 0), nil))
	require.Nil(t, try(seglog.EndsAt(0), nil))
	require.Equal(t, &seglog.ConflictError{Expected: 0, Actual: 1}, try(seglog.EndsAt(0), nil))
	require.Equal(t, &seglog.ConflictError{Key: a, Expected: seglog.NoOffset, Actual: 0}, try(seglog.KeyAt(a, seglog.NoOffset), nil))

	p := seglog.Producer{ID: 1, Transactional: true}
	require.Nil(t, try(seglog.KeyAt(a, 0), &p))
	require.Nil(t, try(seglog.KeyAt(a, 0), &p), "a retry is a duplicate, not a conflict")
	require.EqualValues(t, 1, try(seglog.KeyAt(a, 0), nil).Actual, "an open transaction counts")
	ok(t)(l.EndTransaction(p, seglog.Abort, nil))
	require.Nil(t, try(seglog.KeyAt(a, 0), nil), "an aborted transaction does not count")
	require.EqualValues(t, 4, l.Offsets().End)

	_, err := l.AppendBatch(testkit.PlainBatch(t, 0, 0), &seglog.AppendOptions{If: seglog.EndsAt(3)})
	require.ErrorIs(t, err, seglog.ErrConflict)
	_, err = l.AppendReplicated(testkit.PlainBatch(t, 4, 4), &seglog.AppendOptions{If: seglog.EndsAt(3)})
	require.ErrorIs(t, err, seglog.ErrOption)
}

func TestConditionalAppendsLoseNoUpdate(t *testing.T) {
	for _, indexed := range []bool{true, false} {
		opts := inMemory()
		opts.KeyIndex, opts.SegmentBytes = indexed, 8000
		l := testkit.OpenLog(t, "log", opts)
		var wg sync.WaitGroup
		for w := range 8 {
			wg.Go(func() {
				key, last := strconv.Itoa(w%2), seglog.NoOffset
				for done := 0; done < 100; {
					var conflict *seglog.ConflictError
					at, err := l.Append(kv(key, fmt.Sprint(last)), &seglog.AppendOptions{If: seglog.KeyAt([]byte(key), last)})
					if errors.As(err, &conflict) {
						last = conflict.Actual
					} else if last, done = at.LastOffset, done+1; !assert.NoError(t, err) {
						return
					}
				}
			})
		}
		wg.Wait()
		last := map[string]int64{"0": -1, "1": -1}
		for _, r := range testkit.ReadAll(t, l, 0) {
			require.Equal(t, fmt.Sprint(last[string(r.Key)]), string(r.Value), "each record names the one before it")
			last[string(r.Key)] = r.Offset
		}
		require.EqualValues(t, 800, l.Offsets().End)
	}
}
