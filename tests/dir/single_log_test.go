package dir_test

import (
	"fmt"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/testkit/effort"
	"github.com/seglog/seglog/logtest"
)

// When a log in a log directory is opened standalone and truncated, it lowers its checkpoint entries
// before it removes data. Otherwise a broker or Dir would treat new records as already compacted and
// durable. Only the log start offset is lowered after the data is removed. Until the log is closed, the recovery point
// is at the end of the records that stay, because a crash can leave the log there.
func TestTruncatingAStandaloneLogLowersTheCheckpoints(t *testing.T) {
	effort.Slow(t)
	names := []string{"cleaner-offset-checkpoint", "recovery-point-offset-checkpoint", "log-start-offset-checkpoint"}
	for _, row := range []struct {
		name     string
		truncate func(l *seglog.Log) error
		want     [3]int64
	}{
		{"below the checkpoints", func(l *seglog.Log) error { return l.TruncateTo(5) }, [3]int64{5, 4, 3}},
		{"below the start", func(l *seglog.Log) error { return l.TruncateTo(1) }, [3]int64{1, 0, 1}},
		{"above the checkpoints", func(l *seglog.Log) error { return l.TruncateTo(11) }, [3]int64{10, 10, 3}},
		{"completely", func(l *seglog.Log) error { return l.TruncateFullyAndStartAt(2) }, [3]int64{2, 2, 2}},
		{"completely, to a higher start", func(l *seglog.Log) error { return l.TruncateFullyAndStartAt(50) }, [3]int64{10, 10, 3}},
	} {
		t.Run(row.name, func(t *testing.T) {
			disk := logtest.NewDisk(logtest.DiskOptions{})
			opts := compactedDir
			opts.FS = disk.FS()
			d := testkit.OpenDir(t, "logs", opts)
			testkit.Dirty(t, testkit.Create(t, d, "topic", 0), 5)
			testkit.Dirty(t, testkit.Create(t, d, "other", 7), 5)
			require.NoError(t, d.Clean(t.Context()))
			require.NoError(t, d.Close())
			for _, name := range names {
				at := 10
				if name == "log-start-offset-checkpoint" {
					at = 3
				}
				require.NoError(t, disk.WriteFile("logs/"+name, fmt.Appendf(nil, "0\n2\nother 7 %d\ntopic 0 %d\n", at, at)))
			}
			disk.SyncAll()
			lines := func(disk *logtest.Disk) (all []string) {
				for _, name := range names {
					data, err := disk.ReadFile("logs/" + name)
					require.NoError(t, err)
					all = append(all, string(data))
				}
				return all
			}
			want := func(at [3]int64) []string {
				return []string{
					fmt.Sprintf("0\n2\nother 7 10\ntopic 0 %d\n", at[0]), fmt.Sprintf("0\n2\nother 7 10\ntopic 0 %d\n", at[1]),
					fmt.Sprintf("0\n2\nother 7 3\ntopic 0 %d\n", at[2]),
				}
			}
			logOpts := testkit.Compacted
			logOpts.FS = disk.FS()
			l, err := seglog.Open("logs/topic-0", logOpts)
			require.NoError(t, err)
			testkit.Put(t, l, "k", "v")
			testkit.Put(t, l, "k", "v")
			bytes := func(disk *logtest.Disk) (n int) {
				names, err := disk.ReadDir("logs/topic-0")
				require.NoError(t, err)
				for _, name := range names {
					if strings.HasSuffix(name, ".log") {
						data, err := disk.ReadFile("logs/topic-0/" + name)
						require.NoError(t, err)
						n += len(data)
					}
				}
				return n
			}
			require.NoError(t, l.Sync())
			before, started := bytes(disk), lines(disk)[2]
			disk.OnCrash(4, 1, nil, func(c logtest.Crash) {
				if bytes(c.Disk) < before {
					found, lowered := lines(c.Disk), want(row.want)
					require.Equal(t, lowered[:2], found[:2], c.String())
					require.Contains(t, []string{started, lowered[2]}, found[2], c.String())
				}
			})
			require.NoError(t, row.truncate(l))
			disk.OnOp(nil)
			require.Equal(t, want(row.want), lines(disk))
			closed := row.want
			closed[1] = l.Offsets().End
			require.NoError(t, l.Close())
			require.Equal(t, want(closed), lines(disk))
		})
	}
}

// Standalone logs in one log directory that are truncated concurrently do not overwrite each other's
// checkpoint entries. A corrupt checkpoint is left unchanged if there is nothing to lower.
func TestStandaloneLogsLowerTheirCheckpointsConcurrently(t *testing.T) {
	dir := t.TempDir()
	d := testkit.OpenDir(t, dir, compactedDir)
	const logs = 6
	for i := range int32(logs) {
		testkit.Dirty(t, testkit.Create(t, d, "topic", i), 3)
	}
	require.NoError(t, d.Clean(t.Context()))
	require.NoError(t, d.Close())
	var users sync.WaitGroup
	for i := range logs {
		l := testkit.OpenLog(t, filepath.Join(dir, fmt.Sprint("topic-", i)), testkit.Compacted)
		users.Go(func() {
			for offset := int64(5); offset >= int64(i%3); offset-- {
				if err := l.TruncateTo(offset); err != nil {
					t.Errorf("truncate: %v", err)
				}
			}
			if err := l.Close(); err != nil {
				t.Errorf("close: %v", err)
			}
		})
	}
	users.Wait()
	lines := readCleanerCheckpoint(t, dir)
	for i := range logs {
		require.Contains(t, lines, fmt.Sprintf("topic %d %d\n", i, i%3))
	}

	path := filepath.Join(dir, "cleaner-offset-checkpoint")
	testkit.WriteFile(t, path, []byte("0\n7\ntopic 0 0\nno line\n"))
	l := testkit.OpenLog(t, filepath.Join(dir, "topic-0"), testkit.Compacted)
	testkit.Put(t, l, "k", "v")
	testkit.Put(t, l, "k", "v")
	require.NoError(t, l.TruncateTo(1))
	require.Equal(t, "0\n7\ntopic 0 0\nno line\n", readCleanerCheckpoint(t, dir))
}
