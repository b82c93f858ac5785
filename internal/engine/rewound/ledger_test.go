package rewound

import (
	"slices"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/files/partitionlist"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/internal/vfs/crashfs"
)

func TestEachChangeWaitsForAnotherProcess(t *testing.T) {
	for name, change := range map[string]func(Ledger) error{
		"loss":       func(l Ledger) error { return l.RecordLoss("a-0", 5) },
		"truncation": func(l Ledger) error { return l.Record(Rewind{Log: "a-0", End: 5, Truncated: true}) },
		"restore":    Ledger.RecordRestore,
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				l := Ledger{FS: crashfs.New(crashfs.Options{}), Dir: "data"}
				require.NoError(t, vfs.MakeDirectory(l.FS, "data/a-0"))
				require.NoError(t, vfs.MakeEmpty(l.FS, "data/"+partitionlist.FileName))
				other, err := checkpoint.Lock(l.FS, l.Dir)
				require.NoError(t, err)
				done := make(chan error, 1)
				go func() { done <- change(l) }()
				synctest.Wait()
				require.NoError(t, write(l.FS, l.Dir, []Rewind{{Log: "b-0"}})) // the other process had read no entry
				require.NoError(t, other.Close())
				require.NoError(t, <-done)
				all, err := l.Pending()
				require.NoError(t, err)
				require.Len(t, all, 2)
			})
		})
	}
}

func TestOnlySimilarRewindsThatNobodyUsesAreMerged(t *testing.T) {
	l := Ledger{FS: crashfs.New(crashfs.Options{}), Dir: "data", Exclusive: true, InUse: func(r Rewind) bool { return r.ID == 1 }}
	apart := []Rewind{
		{Log: "a-0", Opened: true, ID: 1},
		{Log: "a-0"},
		{Log: "a-0", Opened: true, Truncated: true},
		{Log: "a-0", Opened: true, Done: []string{"x"}},
		{Log: "b-0", Opened: true},
	}
	similar := []Rewind{{Log: "a-0", Opened: true, End: 5, Time: 1}, {Log: "a-0", Opened: true, End: 9, Time: 2}}
	require.Equal(t, append(apart, Rewind{Log: "a-0", Opened: true, End: 5, Time: 2}), l.merged(slices.Concat(apart, similar)))
}

func TestAMergeKeepsTheLongestPause(t *testing.T) {
	all := []Rewind{{End: 1, Time: 1}, {End: 2, Time: 2}, {End: 50, Time: 1000}, {End: 51, Time: 1001}}
	require.Equal(t, []Rewind{{End: 1, Time: 2}, {End: 50, Time: 1001}}, merge(all, 2, func(Rewind) bool { return true }))
}
