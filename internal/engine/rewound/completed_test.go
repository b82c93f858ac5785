package rewound

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/internal/vfs/crashfs"
)

func TestCompletedAddsOnlyTheRewindsThatTheDirectoryLacks(t *testing.T) {
	disk := crashfs.New(crashfs.Options{})
	require.NoError(t, vfs.MakeDirectory(disk, "data/orders-0"))
	named := func(r Rewind) Rewind {
		r.Log = "orders-0"
		return r
	}
	passed, awaiting, inDoubt := New(7), New(5), Rewind{Log: ThisLog, End: 3, Opened: true}
	require.NoError(t, write(disk, "data", []Rewind{named(passed)}))
	require.NoError(t, write(disk, "data/orders-0", []Rewind{passed, awaiting, inDoubt}))

	data, err := Ledger{FS: disk, Dir: "data"}.Completed(map[string]Closed{"orders-0": {disk, 9}})
	require.NoError(t, err)
	require.Equal(t, string(encode([]Rewind{named(passed), named(awaiting)})), string(data))
}
