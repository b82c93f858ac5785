package forward_test

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/forward"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/testkit/effort"
	"github.com/seglog/seglog/internal/testkit/simstore"
)

// With this interval, the longest pause of a partition would be 150 seconds.
func TestAPartitionContinuesSoonAfterAnOutageOfTheStore(t *testing.T) {
	effort.Slow(t)
	t.Parallel()
	central, store := newLink(t), simstore.New().Client()
	dir := testkit.OpenDir(t, t.TempDir(), seglog.DirOptions{
		ManualMaintenance: true, Log: seglog.Options{Tiered: true, LocalRetentionBytes: 1}, Remote: seglog.RemoteOptions{Store: store, Timeout: 200 * time.Millisecond},
	})
	log := testkit.Create(t, dir, "orders", 0)
	want := add(t, log, 0, 10)
	testkit.Roll(t, log)
	want = append(want, add(t, log, 10, 11)...)
	require.NoError(t, log.Offload(t.Context()))
	require.EqualValues(t, 10, log.Tiers().LocalStart)
	var away atomic.Bool
	away.Store(true)
	store.SetFaults(func(simstore.Request) simstore.Fault {
		if away.Load() {
			return simstore.Fail
		}
		return simstore.None
	})
	f, err := forward.Start(dir, central.url, forward.Options{Interval: time.Second})
	require.NoError(t, err)
	defer f.Stop()
	await(t, func() bool { return len(f.Stats().Stopped) > 0 || f.Stats().Waiting != nil })
	away.Store(false)
	await(t, func() bool { return f.Stats().Records == 11 })
	require.Equal(t, want, values(t, central.Dir()))
}
