package operator

import (
	"bytes"
	"fmt"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/remote"
)

// With fixed keys and values of one size, Kafka's cleaner gives the first segment the same size again.
func TestKafkaCompactsATopicThatWasBackedUp(t *testing.T) {
	t.Parallel()
	n := newNode(t, nil)
	n.format()
	n.start()
	n.create("users", 1, 1, "cleanup.policy", "compact", "segment.ms", "1000", "min.cleanable.dirty.ratio", "0.001")
	n.updateUsers(0, "a", "b", "a", "a")
	n.process.Stop()

	store, err := remote.NewDirectory(filepath.Join(n.home, "shipped"), nil)
	require.NoError(t, err)
	require.Equal(t, []string{"b=1", "a=2", "a=3"}, readUsers(t, n.data, store))
	n.shell(`logtool backup data "file://$PWD/once"`)
	first := filepath.Join(n.data, "users-0", layout.LogName(0))
	old := testkit.ReadFile(t, first)

	n.own()
	n.start("users")
	n.updateUsers(4, "a", "a")
	n.process.Stop()
	compacted := testkit.ReadFile(t, first)
	require.Len(t, compacted, len(old))
	require.NotEqual(t, old, compacted)

	n.shell(`mkdir moved; cp -r data/users-0 moved/; logtool verify data`)
	for _, name := range []string{"once", "shipped"} {
		require.Contains(t, n.shell(`logtool repair data/users-0 --yes --remote "file://$PWD/`+name+`"`), "nothing to repair")
	}
	n.shell(`logtool backup data "file://$PWD/once"`)
	want := []string{"b=1", "a=4", "a=5"}
	require.Equal(t, want, readUsers(t, n.data, store))
	require.Equal(t, compacted, testkit.ReadFile(t, first))
	n.shell(`logtool restore "file://$PWD/once" from-once; logtool restore "file://$PWD/shipped" from-shipped`)
	for _, name := range []string{"moved", "from-once", "from-shipped"} {
		require.Equal(t, want, readUsers(t, filepath.Join(n.home, name), nil), name)
	}
}

// updateUsers writes a record for each key, from an offset on, and waits for the cleaner. Each record is an hour
// newer than the last, so it begins a segment.
func (n *node) updateUsers(from int, keys ...string) {
	for i, key := range keys {
		at := time.Now().Add(time.Duration(from+i-24) * time.Hour)
		n.produce("users", &kgo.Record{Key: []byte(key), Value: fmt.Append(nil, from+i), Timestamp: at})
	}
	cleaned := fmt.Appendf(nil, "users 0 %d\n", from+len(keys)-1)
	n.process.Await("the cleaner", func() bool {
		return bytes.Contains(testkit.ReadFile(n.t, filepath.Join(n.data, layout.CleanerOffsetName)), cleaned)
	})
}

// readUsers opens a directory for writing, and ships it if the store is not nil.
func readUsers(t *testing.T, path string, store remote.Store) (records []string) {
	d := testkit.OpenDir(t, path, seglog.DirOptions{ManualMaintenance: true, Remote: seglog.RemoteOptions{Store: store}})
	for _, r := range testkit.ReadAll(t, testkit.Partition(t, d, "users", 0), 0) {
		records = append(records, fmt.Sprintf("%s=%s", r.Key, r.Value))
	}
	require.NoError(t, d.Close())
	return records
}
