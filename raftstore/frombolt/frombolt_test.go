package frombolt_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/logtest"
	"github.com/seglog/seglog/raftstore"
	"github.com/seglog/seglog/raftstore/frombolt"
)

func ExampleMigrate() {
	ctx := context.Background()
	_, err := frombolt.Migrate(ctx, "data/raft.db", "data/raft", raftstore.Options{})
	if err != nil && !errors.Is(err, fs.ErrExist) && !errors.Is(err, fs.ErrNotExist) {
		log.Fatal(err)
	}
	store, err := raftstore.Open("data/raft", raftstore.Options{})
	if err != nil {
		log.Fatal(err)
	}
	defer store.Close()
}

// The example uses the working directory, so it has no output to compare.
func TestTheExampleWorksAtEachStart(t *testing.T) {
	t.Chdir(t.TempDir())
	require.NoError(t, os.Mkdir("data", 0o755))
	writeBolt(t, "data/raft.db", false, 1, 10)
	for range 2 {
		ExampleMigrate()
		store, err := raftstore.Open("data/raft", raftstore.Options{})
		require.NoError(t, err)
		last, err := store.LastIndex()
		require.NoError(t, errors.Join(err, store.Close()))
		require.EqualValues(t, 10, last)
	}
}

func entry(index uint64) *raft.Log {
	return &raft.Log{
		Index: index, Term: index / 10, Type: raft.LogType(index % 2), Data: fmt.Append(nil, "data ", index),
		Extensions: fmt.Append(nil, index), AppendedAt: time.Unix(int64(index), 7),
	}
}

// writeBolt adds the entries from first to last, and three values, with raft-boltdb itself.
func writeBolt(t *testing.T, path string, newTimeFormat bool, first, last uint64) {
	store, err := raftboltdb.New(raftboltdb.Options{Path: path, NoSync: true, MsgpackUseNewTimeFormat: newTimeFormat})
	require.NoError(t, err)
	var logs []*raft.Log
	for index := first; index <= last; index++ {
		logs = append(logs, entry(index))
	}
	require.NoError(t, errors.Join(store.StoreLogs(logs), store.SetUint64([]byte("CurrentTerm"), last),
		store.Set([]byte("LastVoteCand"), []byte("b")), store.Set([]byte("of the application"), []byte("c")), store.Close()))
}

func requireMigrated(t *testing.T, dir string, opts raftstore.Options, first, last uint64) {
	t.Helper()
	store, err := raftstore.Open(dir, opts)
	require.NoError(t, err)
	defer store.Close()
	gotFirst, _ := store.FirstIndex()
	gotLast, _ := store.LastIndex()
	term, _ := store.GetUint64([]byte("CurrentTerm"))
	require.Equal(t, []uint64{first, last, last}, []uint64{gotFirst, gotLast, term})
	for index := first; index <= last && last > 0; index++ {
		var got raft.Log
		require.NoError(t, store.GetLog(index, &got))
		require.Equal(t, entry(index), &got)
	}
	for key, want := range map[string]string{"LastVoteCand": "b", "of the application": "c"} {
		got, err := store.Get([]byte(key))
		require.NoError(t, err)
		require.Equal(t, want, string(got))
	}
}

func TestMigrateCopiesTheEntriesAfterTheLastGap(t *testing.T) {
	path, dir := filepath.Join(t.TempDir(), "raft.db"), filepath.Join(t.TempDir(), "raft")
	writeBolt(t, path, false, 3, 12)
	writeBolt(t, path, false, 500, 3000)
	writeBolt(t, path, true, 3001, 5000)
	before, err := os.ReadFile(path)
	require.NoError(t, err)
	result, err := frombolt.Migrate(t.Context(), path, dir+"/", raftstore.Options{})
	require.NoError(t, err)
	require.Equal(t, frombolt.Result{First: 500, Last: 5000, Skipped: 10, Values: 3}, result)
	requireMigrated(t, dir, raftstore.Options{}, 500, 5000)
	after, err := os.ReadFile(path)
	require.NoError(t, err)
	require.True(t, bytes.Equal(before, after))
	_, err = frombolt.Migrate(t.Context(), path, dir, raftstore.Options{})
	require.ErrorIs(t, err, fs.ErrExist)
}

func TestMigrateCopiesTheValuesOfAStoreWithoutEntries(t *testing.T) {
	path, dir := filepath.Join(t.TempDir(), "raft.db"), filepath.Join(t.TempDir(), "raft")
	writeBolt(t, path, false, 1, 0)
	_, err := frombolt.Migrate(t.Context(), path, dir, raftstore.Options{})
	require.NoError(t, err)
	requireMigrated(t, dir, raftstore.Options{}, 0, 0)
}

func TestMigrateCanBeRepeatedAfterACrashAtAnyOperation(t *testing.T) {
	path, disk := filepath.Join(t.TempDir(), "raft.db"), logtest.NewDisk(logtest.DiskOptions{})
	writeBolt(t, path, false, 5, 270)
	var left []*logtest.Disk
	disk.OnCrash(1, 1, nil, func(c logtest.Crash) { left = append(left, c.Disk) })
	_, err := frombolt.Migrate(t.Context(), path, "raft", raftstore.Options{FS: disk.FS()})
	require.NoError(t, err)
	disk.OnOp(nil)
	require.Greater(t, len(left), 50)
	for _, disk := range left {
		opts := raftstore.Options{FS: disk.FS()}
		if _, err := frombolt.Migrate(t.Context(), path, "raft", opts); !errors.Is(err, fs.ErrExist) {
			require.NoError(t, err, "%v", disk)
		}
		requireMigrated(t, "raft", opts, 5, 270)
	}
	for after := range disk.States(5, 1) {
		requireMigrated(t, "raft", raftstore.Options{FS: after.FS()}, 5, 270)
	}
}

func TestMigrateNamesWhatIsWrongWithItsSource(t *testing.T) {
	path, dir := filepath.Join(t.TempDir(), "raft.db"), filepath.Join(t.TempDir(), "raft")
	refusal := func() error {
		_, err := frombolt.Migrate(t.Context(), path, dir, raftstore.Options{})
		require.NoDirExists(t, dir)
		return err
	}
	require.ErrorIs(t, refusal(), fs.ErrNotExist)
	require.NoFileExists(t, path)

	writeBolt(t, path, false, 1, 2000)
	running, err := raftboltdb.NewBoltStore(path)
	require.NoError(t, err)
	require.ErrorIs(t, refusal(), seglog.ErrLocked)
	require.NoError(t, running.Close())

	whole, err := os.ReadFile(path)
	require.NoError(t, err)
	metaPages := whole[:2*os.Getpagesize()]
	for _, content := range [][]byte{{}, []byte("text"), metaPages, append(bytes.Clone(metaPages), make([]byte, len(whole))...)} {
		require.NoError(t, os.WriteFile(path, content, 0o600))
		err := refusal()
		require.ErrorContains(t, err, path)
		require.NotErrorIs(t, err, fs.ErrNotExist)
	}
}
