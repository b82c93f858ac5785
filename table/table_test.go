package table_test

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/table"
)

// counting is a codec that counts its decodes, and refuses values that begin with "bad".
func counting(decodes *atomic.Int64) table.Codec[string] {
	return table.Codec[string]{
		Encode: func(v string) ([]byte, error) { return []byte(v), nil },
		Decode: func(data []byte) (string, error) {
			decodes.Add(1)
			if strings.HasPrefix(string(data), "bad") {
				return "", errBad
			}
			return string(data), nil
		},
	}
}

var errBad = errors.New("bad value")

func open(t *testing.T, l *seglog.Log, opts *table.Options) *table.Table[string] {
	t.Helper()
	tab, err := table.Open(t.Context(), l, counting(new(atomic.Int64)), opts)
	require.NoError(t, err)
	t.Cleanup(func() { _ = tab.Close() })
	return tab
}

func contents(t *testing.T, tab *table.Table[string]) map[string]string {
	t.Helper()
	require.NoError(t, tab.CatchUp(t.Context()))
	entries, err := tab.List("")
	require.NoError(t, err)
	all := map[string]string{}
	for i, e := range entries {
		require.True(t, i == 0 || entries[i-1].Key < e.Key)
		all[e.Key] = e.Value
	}
	return all
}

func put(t *testing.T, tab *table.Table[string], pairs ...string) {
	t.Helper()
	for _, pair := range pairs {
		var err error
		if key, value, ok := strings.Cut(pair, "="); ok {
			_, err = tab.Put(t.Context(), key, value)
		} else {
			_, err = tab.Delete(t.Context(), key)
		}
		require.NoError(t, err)
	}
}

func TestPutGetListAndDelete(t *testing.T) {
	tab := open(t, testkit.OpenLog(t, t.TempDir(), testkit.Compacted), nil)
	put(t, tab, "b/2=x", "a=1", "b/1=y", "=empty key", "c=", "b/2=z")
	value, found, err := tab.Get("b/2")
	require.NoError(t, err)
	require.True(t, found)
	require.Equal(t, "z", value)
	entries, err := tab.List("b/")
	require.NoError(t, err)
	require.Equal(t, []table.Entry[string]{{Key: "b/1", Value: "y", Offset: 2}, {Key: "b/2", Value: "z", Offset: 5}}, entries)

	put(t, tab, "b/1", "b/0=w", "never")
	require.Equal(t, map[string]string{"": "empty key", "a": "1", "b/0": "w", "b/2": "z", "c": ""}, contents(t, tab))
	require.NoError(t, tab.Close())
	require.NoError(t, tab.Close())
	_, _, err = tab.Get("a")
	require.ErrorIs(t, err, table.ErrClosed)
	_, err = tab.Put(t.Context(), "a", "2")
	require.ErrorIs(t, err, table.ErrClosed)
	require.ErrorIs(t, tab.CatchUp(t.Context()), table.ErrClosed)
}

func TestEachWriterReadsItsWrites(t *testing.T) {
	tab := open(t, testkit.OpenLog(t, t.TempDir(), testkit.Compacted), nil)
	var writers sync.WaitGroup
	var stale atomic.Int64
	for w := range 4 {
		writers.Go(func() {
			for i := range 200 {
				_, err := tab.Put(t.Context(), fmt.Sprint(w), fmt.Sprint(i))
				if value, _, _ := tab.Get(fmt.Sprint(w)); err != nil || value != fmt.Sprint(i) {
					stale.Add(1)
				}
			}
		})
	}
	writers.Wait()
	require.Zero(t, stale.Load())
}

func inTransaction(t *testing.T, l *seglog.Log, id int64, key, value string) {
	t.Helper()
	producer := &seglog.Producer{ID: id, Transactional: true}
	_, err := l.Append([]seglog.Record{testkit.KV(key, value)}, &seglog.AppendOptions{Producer: producer})
	require.NoError(t, err)
}

func TestOnlyCommittedRecordsCount(t *testing.T) {
	l := testkit.OpenLog(t, t.TempDir(), testkit.Compacted)
	tab := open(t, l, nil)
	inTransaction(t, l, 1, "aborted", "1")
	inTransaction(t, l, 2, "committed", "2")
	require.Empty(t, contents(t, tab))

	put(t, tab, "behind=3")
	require.Equal(t, map[string]string{"behind": "3"}, contents(t, tab))
	soon, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
	defer cancel()
	require.ErrorIs(t, tab.WaitFor(soon, 1), context.DeadlineExceeded)

	(&testkit.Producer{T: t, Log: l, ID: 2, Txn: true}).End(seglog.Commit)
	marker := (&testkit.Producer{T: t, Log: l, ID: 1, Txn: true}).End(seglog.Abort)
	require.NoError(t, tab.WaitFor(t.Context(), marker.LastOffset))
	require.Equal(t, map[string]string{"committed": "2", "behind": "3"}, contents(t, tab))
}

func TestATableFollowsAHighWatermarkThatFalls(t *testing.T) {
	l := testkit.OpenLog(t, t.TempDir(), seglog.Options{Replicated: true})
	tab := open(t, l, nil)
	testkit.AppendEach(t, l, testkit.KV("a", "1"), testkit.KV("a", "2"))
	for _, watermark := range []int64{2, 1, 2} {
		_, err := l.SetHighWatermark(watermark)
		require.NoError(t, err)
		require.Equal(t, map[string]string{"a": fmt.Sprint(watermark)}, contents(t, tab))
	}
}

func TestARecordThatCannotBeDecoded(t *testing.T) {
	l := testkit.OpenLog(t, t.TempDir(), testkit.Quick)
	opts := &table.Options{Snapshot: filepath.Join(t.TempDir(), "snapshot")}
	tab := open(t, l, opts)
	put(t, tab, "a=1", "b=bad")
	require.NoError(t, tab.Close())
	tab = open(t, l, opts)
	var bad *table.DecodeError
	_, found, err := tab.Get("b")
	require.False(t, found)
	require.ErrorAs(t, err, &bad)
	require.Equal(t, table.DecodeError{Offset: 1, Key: "b", Err: errBad}, *bad)
	_, err = tab.List("")
	require.ErrorIs(t, err, errBad)
	put(t, tab, "b=2")
	require.Equal(t, map[string]string{"a": "1", "b": "2"}, contents(t, tab))

	testkit.AppendEach(t, l, seglog.Record{Value: []byte("no key")}, testkit.KV("a", "3"))
	require.EqualError(t, tab.CatchUp(t.Context()), "decode the record at offset 3: it has no key")
	_, _, err = tab.Get("a")
	require.ErrorAs(t, err, &bad)
	_, err = l.Erase(t.Context(), &seglog.EraseOptions{Offsets: []seglog.OffsetRange{{First: 3, Next: 4}}})
	require.NoError(t, err)
	require.Equal(t, map[string]string{"a": "3", "b": "2"}, contents(t, tab))
}

func TestWatch(t *testing.T) {
	l := testkit.OpenLog(t, t.TempDir(), testkit.Compacted)
	tab := open(t, l, nil)
	put(t, tab, "u/ann=1", "other=1")
	next, stop := iter.Pull2(tab.Watch(t.Context(), "u/"))
	defer stop()
	expect := func(want table.Entry[string], wantErr error) {
		t.Helper()
		got, err, ok := next()
		require.True(t, ok)
		require.ErrorIs(t, err, wantErr)
		require.Equal(t, want, got)
	}
	expect(table.Entry[string]{Key: "u/ann", Value: "1"}, nil)
	put(t, tab, "u/bob=1", "u/brief=1", "u/ann", "u/bob=2", "u/brief", "u/cy=bad")
	expect(table.Entry[string]{Key: "u/bob", Value: "2", Offset: 5}, nil)
	expect(table.Entry[string]{Key: "u/ann", Deleted: true}, nil)
	expect(table.Entry[string]{Key: "u/cy", Offset: 7}, errBad)

	put(t, tab, "u/cy")
	expect(table.Entry[string]{Key: "u/cy", Deleted: true}, nil)
	_, err := l.Erase(t.Context(), &seglog.EraseOptions{Keys: [][]byte{[]byte("u/bob")}})
	require.NoError(t, err)
	require.NoError(t, tab.CatchUp(t.Context()))
	expect(table.Entry[string]{Key: "u/bob", Deleted: true}, nil)
	require.NoError(t, tab.Close())
	expect(table.Entry[string]{}, table.ErrClosed)
}

func TestASnapshotSavesTheReplay(t *testing.T) {
	l := testkit.OpenLog(t, t.TempDir(), testkit.Compacted)
	want := map[string]string{}
	for i := range 10_000 { // more than one step, and more than one batch of the snapshot
		key, value := fmt.Sprint(i%3000), fmt.Sprintf("%0200d", i)
		want[key] = value
		testkit.Put(t, l, key, value)
		if i == 0 {
			defer func(tab *table.Table[string]) { require.Equal(t, want, contents(t, tab)) }(open(t, l, nil))
		}
	}
	opts := &table.Options{Snapshot: filepath.Join(t.TempDir(), "snapshot")}
	require.NoError(t, open(t, l, opts).Save())
	testkit.Put(t, l, "later", "1")
	want["later"] = "1"

	var decodes atomic.Int64
	tab, err := table.Open(t.Context(), l, counting(&decodes), opts)
	require.NoError(t, err)
	defer tab.Close()
	require.EqualValues(t, 3001, decodes.Load())
	require.Equal(t, want, contents(t, tab))
}

func TestADamagedSnapshotIsNeverUsed(t *testing.T) {
	l := testkit.OpenLog(t, t.TempDir(), testkit.Compacted)
	path := filepath.Join(t.TempDir(), "snapshot")
	opts := &table.Options{Snapshot: path}
	tab := open(t, l, opts)
	put(t, tab, "a=0", "a=1", "b=2")
	require.NoError(t, tab.Close())
	whole := testkit.ReadFile(t, path)
	want := []table.Entry[string]{{Key: "a", Value: "1", Offset: 1}, {Key: "b", Value: "2", Offset: 2}}
	opts.FS = noSaves{seglog.OSFS()}
	for at := range whole {
		flipped := append([]byte{}, whole...)
		flipped[at] ^= 1
		for _, damaged := range [][]byte{flipped, whole[:at], append(make([]byte, at+12), whole[min(at+12, len(whole)):]...)} {
			require.NoError(t, os.WriteFile(path, damaged, 0o600))
			tab, err := table.Open(t.Context(), l, counting(new(atomic.Int64)), opts)
			require.NoError(t, err)
			entries, err := tab.List("")
			require.NoError(t, err)
			require.Equal(t, want, entries, "byte %d", at)
			require.ErrorIs(t, tab.Close(), os.ErrPermission)
		}
	}
}

func TestAnotherFileIsNotTakenForASnapshot(t *testing.T) {
	l := testkit.OpenLog(t, t.TempDir(), testkit.Compacted)
	testkit.Put(t, l, "a", strings.Repeat("long", 100))
	path := filepath.Join(t.TempDir(), "notes")
	for _, data := range [][]byte{[]byte("a note"), testkit.ReadFile(t, testkit.SegmentFile(l.Dir(), 0, ".log"))} {
		require.NoError(t, os.WriteFile(path, data, 0o600))
		_, err := table.Open(t.Context(), l, counting(new(atomic.Int64)), &table.Options{Snapshot: path})
		require.ErrorContains(t, err, "is not the snapshot of a table")
		require.Equal(t, data, testkit.ReadFile(t, path))
	}
}

// noSaves fails the creation of files, and skips syncs.
type noSaves struct{ seglog.FS }

func (noSaves) SyncDir(string) error { return nil }

func (f noSaves) OpenFile(name string, flag int, perm os.FileMode) (seglog.File, error) {
	if flag&os.O_CREATE != 0 {
		return nil, os.ErrPermission
	}
	return f.FS.OpenFile(name, flag, perm)
}

func TestAnErasedKeyLeavesTheSnapshot(t *testing.T) {
	for _, when := range []string{"open", "closing", "closed"} {
		t.Run(when, func(t *testing.T) {
			l, dir := testkit.OpenLog(t, t.TempDir(), testkit.Compacted), t.TempDir()
			opts := &table.Options{Snapshot: filepath.Join(dir, "snapshot")}
			if when == "closing" {
				opts.Interval = time.Hour
			}
			tab := open(t, l, opts)
			put(t, tab, "ann=1", "secret=2")
			require.NoError(t, tab.Save())
			require.Len(t, testkit.FilesWith(t, seglog.OSFS(), dir, "secret"), 1)
			if when == "closed" {
				require.NoError(t, tab.Close())
			}
			_, err := l.Erase(t.Context(), &seglog.EraseOptions{Keys: [][]byte{[]byte("secret")}})
			require.NoError(t, err)
			switch when {
			case "open":
				testkit.Eventually(t, func() bool { _, found, _ := tab.Get("secret"); return !found })
			case "closing":
				require.NoError(t, tab.Close())
			case "closed":
				open(t, l, opts)
			}
			require.Empty(t, testkit.FilesWith(t, seglog.OSFS(), dir, "secret"))
			require.Equal(t, map[string]string{"ann": "1"}, contents(t, open(t, l, opts)))
		})
	}
}

// warnings counts what a table logs.
type warnings struct {
	slog.Handler
	count *atomic.Int64
}

func (w warnings) Enabled(context.Context, slog.Level) bool { return true }
func (w warnings) WithAttrs([]slog.Attr) slog.Handler       { return w }
func (w warnings) Handle(context.Context, slog.Record) error {
	w.count.Add(1)
	return nil
}

func TestCompactionDoesNotRebuildATableThatKeepsUp(t *testing.T) {
	l := testkit.OpenLog(t, t.TempDir(), testkit.Compacted)
	var rebuilds atomic.Int64
	opts := &table.Options{Snapshot: filepath.Join(t.TempDir(), "snapshot"), Logger: slog.New(warnings{count: &rebuilds})}
	for range 3 {
		tab := open(t, l, opts)
		put(t, tab, "a=1", "b=1", "a=2", "b")
		testkit.Compact(t, l, &seglog.CompactOptions{Active: true, DeleteRetention: -1})
		require.Equal(t, map[string]string{"a": "2"}, contents(t, tab))
		require.NoError(t, tab.Close())
	}
	require.Zero(t, rebuilds.Load())

	testkit.AppendEach(t, l, seglog.Record{Key: []byte("a")})
	testkit.Compact(t, l, &seglog.CompactOptions{Active: true, DeleteRetention: -1})
	require.Empty(t, contents(t, open(t, l, opts)))
	require.EqualValues(t, 1, rebuilds.Load())
}

func TestASnapshotOfAnotherHistoryIsNotUsed(t *testing.T) {
	dir, backup := filepath.Join(t.TempDir(), "log"), filepath.Join(t.TempDir(), "backup")
	opts := &table.Options{Snapshot: filepath.Join(t.TempDir(), "snapshot"), Logger: slog.New(slog.DiscardHandler)}
	l := testkit.OpenLog(t, dir, testkit.Compacted)
	testkit.AppendEach(t, l, testkit.KV("ann", "1"), testkit.KV("bob", "1"), testkit.KV("bob", "2"))
	testkit.Compact(t, l, &seglog.CompactOptions{Active: true})
	_, err := l.Backup(t.Context(), backup)
	require.NoError(t, errors.Join(err, l.Close(), os.RemoveAll(dir)))

	l = testkit.OpenLog(t, dir, testkit.Compacted)
	tab := open(t, l, opts)
	put(t, tab, "x=1", "y=1")
	require.NoError(t, errors.Join(tab.Close(), l.Close(), os.RemoveAll(dir)))

	_, err = seglog.Restore(t.Context(), backup, dir, nil)
	require.NoError(t, err)
	require.Equal(t, map[string]string{"ann": "1", "bob": "2"}, contents(t, open(t, testkit.OpenLog(t, dir, testkit.Compacted), opts)))
}

func TestATableGetsTheKeysThatARestoreHasBroughtBack(t *testing.T) {
	dir, backup := filepath.Join(t.TempDir(), "log"), filepath.Join(t.TempDir(), "backup")
	opts := &table.Options{Snapshot: filepath.Join(t.TempDir(), "snapshot")}
	l := testkit.OpenLog(t, dir, testkit.Compacted)
	testkit.AppendEach(t, l, testkit.KV("ann", "1"), testkit.KV("bob", "1"))
	_, err := l.Backup(t.Context(), backup)
	require.NoError(t, err)
	testkit.DeleteBefore(t, l, 1)
	require.NoError(t, errors.Join(open(t, l, opts).Close(), l.Close(), os.RemoveAll(dir)))

	_, err = seglog.Restore(t.Context(), backup, dir, nil)
	require.NoError(t, err)
	require.Equal(t, map[string]string{"ann": "1", "bob": "1"}, contents(t, open(t, testkit.OpenLog(t, dir, testkit.Compacted), opts)))
}

func TestATablePassesADeletedMarker(t *testing.T) {
	l := testkit.OpenLog(t, t.TempDir(), testkit.Compacted)
	producer := seglog.Producer{ID: 1, Transactional: true}
	_, err := l.Append([]seglog.Record{testkit.KV("ann", "1")}, &seglog.AppendOptions{Producer: &producer})
	require.NoError(t, err)
	_, err = l.EndTransaction(producer, seglog.Commit, nil)
	require.NoError(t, err)
	tab := open(t, testkit.OpenBeside(t, l, seglog.Options{}), &table.Options{Interval: time.Hour})
	testkit.AppendEach(t, l, testkit.KV("bob", "1"))
	testkit.DeleteBefore(t, l, 2)
	require.Equal(t, "1", contents(t, tab)["bob"])
}
