package remote_test

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/testkit/simstore"
)

func TestALostDirectoryComesBackAndGoesOn(t *testing.T) {
	store, root := simstore.New(), t.TempDir()
	want := []seglog.Record{}
	for life := range 4 {
		path, client := filepath.Join(root, fmt.Sprint(life)), store.Client()
		_, err := seglog.TakeOver(t.Context(), client, path, seglog.RestoreFromOptions{})
		require.NoError(t, err)
		opts := seglog.AppDirOptions()
		opts.Log.SegmentBytes = 20_000
		opts.Remote = seglog.RemoteOptions{Store: client, Sync: true, Interval: 5 * time.Millisecond, Window: 50 * time.Millisecond}
		d, err := seglog.OpenDir(path, opts)
		require.NoError(t, err)
		l, err := d.EnsurePartition("orders", 0)
		require.NoError(t, err)
		require.Equal(t, want, testkit.ReadAll(t, l, 0))
		for i := range 100 {
			_, err := l.Append([]seglog.Record{{Value: []byte(strings.Repeat(fmt.Sprint(life, i), 100))}}, nil)
			require.NoError(t, err)
		}
		want = testkit.ReadAll(t, l, 0)
		require.NoError(t, d.RemoteStats().CleanupErr)
		client.Kill()
		require.NoError(t, d.Close(), "the store has all records")
		report, err := seglog.VerifyBackup(t.Context(), store.Client(), seglog.VerifyBackupOptions{})
		require.NoError(t, err)
		require.Empty(t, report.Damage)
		t.Log(report, len(store.Objects()), len(client.Requests()))
	}
}
