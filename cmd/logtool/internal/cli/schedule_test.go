package cli

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/embedded"
	"github.com/seglog/seglog/schedule"
	"github.com/seglog/seglog/table"
)

// directoryWithJobs has two waiting jobs, with the keys ann and bob, and one key that expires.
func directoryWithJobs(t *testing.T) string {
	ctx, data := t.Context(), t.TempDir()
	node, err := embedded.Open(data)
	require.NoError(t, err)
	_, err = node.Dir().EnsurePartition("Mails", 0)
	require.NoError(t, err)
	for _, name := range []string{"ann", "bob", "cy"} {
		require.NoError(t, node.Schedule().Put(ctx, schedule.Job{ID: "remind-" + name, At: time.Now().Add(time.Hour), Topic: "Mails", Key: []byte(name)}))
	}
	_, err = node.Schedule().Cancel(ctx, "remind-cy")
	require.NoError(t, err)
	log, err := node.Dir().EnsurePartition("sessions", 0)
	require.NoError(t, err)
	sessions, err := table.Open(ctx, log, table.JSON[int](), nil)
	require.NoError(t, err)
	for _, key := range []string{"expires", "renewed"} {
		_, err = sessions.Put(ctx, key, 1, table.TTL(time.Hour))
		require.NoError(t, err)
	}
	_, err = sessions.Put(ctx, "renewed", 2)
	require.NoError(t, err)
	require.NoError(t, sessions.Close())
	_, err = log.Append([]seglog.Record{{Key: []byte("expires")}}, &seglog.AppendOptions{Producer: &seglog.Producer{ID: 7, Transactional: true}})
	require.NoError(t, err)
	require.NoError(t, node.Close())
	return data
}

func TestHandOverSaysWhatIsWaiting(t *testing.T) {
	got := run(t, "handover", directoryWithJobs(t), "--dry-run", "--listen", "127.0.0.1:9092")
	require.Zero(t, got.status, got.stderr)
	require.Contains(t, got.stderr, "_seglog_schedule has 2 waiting jobs, which Kafka will not deliver")
	require.Contains(t, got.stderr, "sessions has 1 key with an expiry")
	require.Contains(t, got.stderr, "topic _seglog_schedule: 1 partition, cleanup.policy=compact, retention.ms=-1")
	require.NotContains(t, got.stderr, "Mails has")
}

func TestEraseReachesTheKeysOfWaitingJobs(t *testing.T) {
	data := directoryWithJobs(t)
	got := run(t, "erase", data, "--topic", "Mails", "--key", "ann", "--yes")
	require.Contains(t, got.stdout+got.stderr, "jobs that wait in the topic _seglog_schedule")
	succeeds(t, "erase", data, "--topic", "*", "--key", "ann", "--yes")

	node, err := embedded.Open(data)
	require.NoError(t, err)
	defer node.Close()
	var ids []string
	for j, err := range node.Schedule().List(t.Context()) {
		require.NoError(t, err)
		ids = append(ids, j.ID)
	}
	require.Equal(t, []string{"remind-bob"}, ids)
}
