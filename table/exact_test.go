package table_test

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/logtest"
	"github.com/seglog/seglog/table"
)

func commit(t *testing.T, l *seglog.Log, id int64) {
	(&testkit.Producer{T: t, Log: l, ID: id, Txn: true}).End(seglog.Commit)
}

func TestAnOpenTransactionHidesNothingOfOtherKeys(t *testing.T) {
	l := testkit.OpenLog(t, t.TempDir(), testkit.Compacted)
	opts := &table.Options{Snapshot: filepath.Join(t.TempDir(), "snapshot")}
	running := open(t, l, opts)
	put(t, running, "ann=admin")
	writeInTransaction(t, l, 1, testkit.KV("bob", "new"))
	writeInTransaction(t, l, 1, testkit.KV("cy", "overtaken"))
	put(t, running, "ann", "cy")
	require.Empty(t, contents(t, running))
	require.NoError(t, running.Save())
	tables := []*table.Table[string]{running, open(t, l, nil), open(t, l, opts), open(t, testkit.OpenBeside(t, l, seglog.Options{}), nil)}
	for _, tab := range tables {
		require.Empty(t, contents(t, tab))
	}
	commit(t, l, 1)
	for _, tab := range tables {
		require.Equal(t, map[string]string{"bob": "new"}, contents(t, tab))
	}
}

func TestATransactionIsWholeAlthoughAnotherHasBegunWithinIt(t *testing.T) {
	l := testkit.OpenLog(t, t.TempDir(), testkit.Compacted)
	tab := open(t, l, nil)
	put(t, tab, "a=100", "b=0")
	writeInTransaction(t, l, 1, testkit.KV("a", "70"))
	writeInTransaction(t, l, 2, testkit.KV("other", "1"))
	writeInTransaction(t, l, 1, testkit.KV("b", "30"))
	require.Equal(t, map[string]string{"a": "100", "b": "0"}, contents(t, tab))
	commit(t, l, 1)
	require.Equal(t, map[string]string{"a": "70", "b": "30"}, contents(t, tab))
	require.Equal(t, map[string]string{"a": "70", "b": "30"}, contents(t, open(t, l, nil)))
}

func TestNoReadSeesAPartOfABatch(t *testing.T) {
	l := testkit.OpenLog(t, t.TempDir(), testkit.Compacted)
	tab := open(t, l, nil)
	const size, rounds = 5000, 10
	var writer sync.WaitGroup
	defer writer.Wait()
	writer.Go(func() {
		for round := range rounds {
			batch := make([]seglog.Record, size)
			for i := range batch {
				batch[i] = testkit.KV(fmt.Sprintf("%04d", i), fmt.Sprint(round))
			}
			_, _ = l.Append(batch, nil) // the reader would not end
		}
	})
	for last := ""; last != fmt.Sprint(rounds-1); {
		first, _, err := tab.Get("0000")
		require.NoError(t, err)
		last, _, err = tab.Get("4999")
		require.NoError(t, err)
		require.GreaterOrEqual(t, last, first)
		entries, err := tab.List("")
		require.NoError(t, err)
		if len(entries) > 0 {
			require.Len(t, entries, size)
			require.Equal(t, entries[0].Value, entries[size-1].Value)
		}
	}
}

func TestAHighWatermarkWithinABatchShowsNoneOfIt(t *testing.T) {
	l := testkit.OpenLog(t, t.TempDir(), seglog.Options{Replicated: true})
	tab := open(t, l, nil)
	_, err := l.Append([]seglog.Record{testkit.KV("a", "1"), testkit.KV("b", "1")}, nil)
	require.NoError(t, err)
	for watermark, want := range []map[string]string{{}, {}, {"a": "1", "b": "1"}} {
		_, err := l.SetHighWatermark(int64(watermark))
		require.NoError(t, err)
		require.Equal(t, want, contents(t, tab))
	}
}

func TestAWaitingPutLearnsOfATruncation(t *testing.T) {
	for _, replaced := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			l := testkit.OpenLog(t, "log", seglog.Options{FS: logtest.NewDisk(logtest.DiskOptions{}).FS(), Replicated: true})
			tab := open(t, l, nil)
			failed := make(chan error)
			go func() {
				_, err := tab.Put(context.Background(), "a", "mine")
				failed <- err
			}()
			synctest.Wait()
			require.NoError(t, l.TruncateTo(0))
			if replaced {
				testkit.Put(t, l, "a", "another")
				_, err := l.SetHighWatermark(1)
				require.NoError(t, err)
			}
			require.ErrorIs(t, <-failed, seglog.ErrTruncated)
		})
	}
}

func TestRetentionDeletesKeysFromTheTableAndItsSnapshot(t *testing.T) {
	l, dir := testkit.OpenLog(t, t.TempDir(), seglog.Options{CleanupPolicy: seglog.CleanupCompactDelete}), t.TempDir()
	opts := &table.Options{Snapshot: filepath.Join(dir, "snapshot")}
	tab := open(t, l, opts)
	put(t, tab, "oldest=1", "older=1", "renewed=1", "renewed=2")
	testkit.DeleteBefore(t, l, 1)
	testkit.Eventually(t, func() bool { _, found, _ := tab.Get("oldest"); return !found })
	require.NoError(t, tab.Close())

	testkit.DeleteBefore(t, l, 3)
	tab = open(t, l, opts)
	require.Equal(t, map[string]string{"renewed": "2"}, contents(t, tab))
	require.NoError(t, tab.Close())
	require.Empty(t, testkit.FilesWith(t, seglog.OSFS(), dir, "older"))
}

func keysOf(t *testing.T, tab *table.Table[string], r table.Range) (keys []string) {
	for e, err := range tab.Scan(t.Context(), r) {
		if err != nil {
			require.ErrorIs(t, err, errBad)
			e.Key += "!"
		}
		keys = append(keys, e.Key)
	}
	return keys
}

func TestScan(t *testing.T) {
	tab := open(t, testkit.OpenLog(t, t.TempDir(), testkit.Compacted), nil)
	put(t, tab, "=1", "a=1", "b=1", "b/1=bad", "b/2=1", "b0=1", "c\xff=1", "c\xff\xff=1", "d=1", "\xff=1")
	for r, want := range map[table.Range][]string{
		{}:                                      {"", "a", "b", "b/1!", "b/2", "b0", "c\xff", "c\xff\xff", "d", "\xff"},
		{Prefix: "b/"}:                          {"b/1!", "b/2"},
		{Prefix: "c\xff"}:                       {"c\xff", "c\xff\xff"},
		{Prefix: "\xff"}:                        {"\xff"},
		{From: "a", To: "b/2"}:                  {"a", "b", "b/1!"},
		{Prefix: "b", From: "b/2", To: "c"}:     {"b/2", "b0"},
		{Prefix: "b", From: "a", To: "b/1\x00"}: {"b", "b/1!"},
		{From: "d", To: "a"}:                    nil,
		{Prefix: "none"}:                        nil,
	} {
		require.Equal(t, want, keysOf(t, tab, r), "%+v", r)
		r.Reverse = true
		reversed := keysOf(t, tab, r)
		slices.Reverse(reversed)
		require.Equal(t, want, reversed, "%+v", r)
	}
}

func TestAScanHasOneStateUntilAnErasure(t *testing.T) {
	l := testkit.OpenLog(t, t.TempDir(), testkit.Compacted)
	tab := open(t, l, nil)
	put(t, tab, "a=1", "b=1", "secret=1")
	var got []string
	for e, err := range tab.Scan(t.Context(), table.Range{}) {
		got = append(got, fmt.Sprint(e.Key, e.Value, " ", err))
		if e.Key == "a" {
			put(t, tab, "b=2", "a1=1")
		} else if e.Key == "b" {
			_, err := l.Erase(t.Context(), &seglog.EraseOptions{Keys: [][]byte{[]byte("secret")}})
			require.NoError(t, err)
			require.NoError(t, tab.CatchUp(t.Context()))
		}
	}
	require.Equal(t, []string{"a1 <nil>", "b1 <nil>", " " + table.ErrReloaded.Error()}, got)
}

// blockingFS stops each rename until `release` is closed.
type blockingFS struct {
	seglog.FS
	reached, release chan struct{}
}

func (f blockingFS) Rename(from, to string) error {
	f.reached <- struct{}{}
	<-f.release
	return f.FS.Rename(from, to)
}

func TestOnlyAReloadDelaysARead(t *testing.T) {
	l := testkit.OpenLog(t, t.TempDir(), testkit.Compacted)
	fsys := blockingFS{seglog.OSFS(), make(chan struct{}, 2), make(chan struct{})}
	var decoding sync.RWMutex
	codec := table.Codec[string]{
		Encode: func(v string) ([]byte, error) { return []byte(v), nil },
		Decode: func(data []byte) (string, error) {
			decoding.RLock()
			defer decoding.RUnlock()
			return string(data), nil
		},
	}
	tab, err := table.Open(t.Context(), l, codec, &table.Options{Snapshot: filepath.Join(t.TempDir(), "snapshot"), FS: fsys})
	require.NoError(t, err)
	defer tab.Close()
	put(t, tab, "a=1", "secret=1")
	saved := make(chan error)
	go func() { saved <- tab.Save() }()
	<-fsys.reached
	put(t, tab, "a=2")
	require.Equal(t, map[string]string{"a": "2", "secret": "1"}, contents(t, tab))
	close(fsys.release)
	require.NoError(t, <-saved)

	decoding.Lock()
	defer decoding.Unlock()
	_, err = l.Erase(t.Context(), &seglog.EraseOptions{Keys: [][]byte{[]byte("secret")}})
	require.NoError(t, err)
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	testkit.Eventually(t, func() bool { _, _, err := tab.Lookup(ended, "a"); return err == context.Canceled })
}
